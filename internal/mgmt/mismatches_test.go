package mgmt_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// Any node shows the declarations of all nodes' clients. Only some users see who has made them.
func TestDeclareMismatches(t *testing.T) { bubble.Run(t, testDeclareMismatches) }

func testDeclareMismatches(t *testing.T) {
	hosts := three(t)
	const queue = "/api/queues/%2F/orders"
	hosts[0].must(201, "PUT", queue, `{"durable": true, "arguments": {"x-max-length": 10}}`)
	hosts[0].must(400, "PUT", queue, `{"durable": true}`)
	hosts[0].must(201, "PUT", "/api/policies/%2F/p", `{"pattern": "", "definition": {"declare-mismatch": "accept"}}`)
	hosts[0].must(201, "PUT", "/api/users/modest", `{"password": "modest", "tags": "management"}`)
	hosts[0].must(201, "PUT", "/api/permissions/%2F/modest", `{"configure": "", "write": "", "read": ""}`)
	for range 2 {
		_, err := dial(t, hosts[1].amqp).QueueDeclare("orders", false, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
	}
	if a := hosts[1].as("modest", "PUT", queue, `{}`); a.status != 401 {
		t.Errorf("without the permission: %+v", a)
	}
	type detail struct {
		Argument, Declared, Current, User, Node string
		Accepted                                bool
		Count                                   int
	}
	accepted := detail{"durable", "false", "true", "guest", "1@test", true, 2}
	refused := detail{"x-max-length", "none", "10", "guest", "0@test", false, 1}
	for _, h := range hosts {
		body := h.must(200, "GET", queue, "").body
		got := parse[struct {
			Count   int      `json:"declare_mismatches"`
			Details []detail `json:"declare_mismatch_details"`
		}](t, body)
		if got.Count != 3 || len(got.Details) != 2 || got.Details[0] != accepted || got.Details[1] != refused {
			t.Errorf("%+v", got)
		}
		if body := h.as("modest", "GET", queue, "").body; strings.Contains(body, "guest") {
			t.Errorf("another user sees the client: %s", body)
		}
	}
}
