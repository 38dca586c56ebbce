package mgmt_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// Any node changes a queue, and knows the consumers of the other nodes.
func TestPatchQueueInCluster(t *testing.T) { bubble.Run(t, testPatchQueueInCluster) }

func testPatchQueueInCluster(t *testing.T) {
	hosts := three(t)
	const queue = "/api/queues/%2F/a%2Fb"
	hosts[0].must(201, "PUT", queue, `{"durable": true, "arguments": {"x-queue-leader-locator": "client-local"}}`)
	hosts[0].must(200, "POST", "/api/exchanges/%2F/amq.default/publish",
		`{"routing_key": "a/b", "payload": "1", "payload_encoding": "string", "properties": {"delivery_mode": 2}}`)
	if _, err := dial(t, hosts[2].amqp).Consume("a/b", "greedy", false, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	refusal := hosts[1].must(409, "PATCH", queue, `{"type": "stream"}`).body
	if !strings.Contains(refusal, `"error":"cancel_consumers"`) || !strings.Contains(refusal, "'greedy'") {
		t.Errorf("the refusal is %s", refusal)
	}
	hosts[1].must(200, "PATCH", queue, `{"type": "stream", "name": "log", "cancel_consumers": true}`)
	for _, h := range hosts {
		const want = `[{"vhost":"/","alias":"a/b","queue":"log"}]`
		if got := h.must(200, "GET", "/api/queue-aliases", "").body; got != want {
			t.Errorf("the aliases are %s", got)
		}
	}
	if got := hosts[2].must(200, "GET", "/api/queues/%2F/log?columns=type", "").body; got != `{"type":"stream"}` {
		t.Errorf("the queue is %s", got)
	}
}

func TestPatchQueueRefusals(t *testing.T) { bubble.Run(t, testPatchQueueRefusals) }

func testPatchQueueRefusals(t *testing.T) {
	h := start(t, nil)
	const queue = "/api/queues/%2F/orders"
	h.must(201, "PUT", "/api/queues/%2F/old", `{"durable": true}`)
	h.must(200, "PATCH", "/api/queues/%2F/old", `{"name": "orders"}`)
	h.must(201, "PUT", "/api/queues/%2F/mine", `{"durable": true}`)
	for _, user := range []string{"tenant", "stranger"} {
		h.must(201, "PUT", "/api/users/"+user, `{"password": "`+user+`", "tags": "management"}`)
	}
	const own = `"^(mine|old)"`
	h.must(201, "PUT", "/api/permissions/%2F/tenant", `{"configure": `+own+`, "write": `+own+`, "read": `+own+`}`)
	before := h.must(200, "GET", "/api/definitions/%2F", "").body
	for _, tt := range []struct {
		user, method, path, body string
		status                   int
		says                     string
	}{
		{"guest", "PATCH", queue, `{"name": "x", "dryrun": true}`, 400, "dryrun"},
		{"guest", "PATCH", queue + "?dry_run=true", `{"name": "x"}`, 400, "dry_run"},
		{"guest", "PATCH", queue, `{"name": "x", "dry_run": 1}`, 400, "dry_run"},
		{"guest", "PATCH", queue, `{"name": ""}`, 400, "name is empty"},
		{"guest", "PATCH", queue, `{"arguments": 5}`, 400, "not an object"},
		{"guest", "PATCH", queue, `{"arguments": {"x-max-length": {"a": null}}}`, 400, "null"},
		{"guest", "PATCH", queue, `{"arguments": {"durable": false}}`, 400, "begins with x-"},
		{"guest", "PATCH", queue, `{"arguments": {"x-colour": 1}, "dry_run": true}`, 200, "no effect"},
		{"guest", "PATCH", queue, `{"name": "mine"}`, 409, "name_taken"},
		{"guest", "PATCH", "/api/queues/%2F/mine", `{"name": "old"}`, 409, "name_taken"},
		{"guest", "PATCH", "/api/queues/%2F/old", `{"name": "x"}`, 400, "alias of the queue 'orders'"},
		{"guest", "PATCH", "/api/queues/%2F/none", `{"name": "x"}`, 404, ""},
		{"guest", "DELETE", "/api/queue-aliases/%2F/orders", "", 404, ""},
		{"guest", "GET", "/api/warren/queues/%2F/orders/consumers", "", 404, ""},
		{"tenant", "PATCH", queue, `{"name": "mine.too"}`, 401, ""},
		{"tenant", "PATCH", "/api/queues/%2F/old", `{"name": "mine.too"}`, 401, ""},
		{"tenant", "PATCH", "/api/queues/%2F/mine", `{"name": "theirs"}`, 401, ""},
		{"tenant", "PATCH", "/api/queues/%2F/mine", `{"arguments": {"x-dead-letter-exchange": "amq.topic"}}`, 401, ""},
		{"tenant", "DELETE", "/api/queue-aliases/%2F/old", "", 401, ""},
		{"stranger", "PATCH", queue, `{"dry_run": true}`, 401, ""},
		{"stranger", "GET", "/api/queue-aliases/%2F", "", 401, ""},
		{"stranger", "GET", "/api/queue-aliases", "", 200, "[]"},
	} {
		a := h.as(tt.user, tt.method, tt.path, tt.body)
		if a.status != tt.status || !strings.Contains(a.body, tt.says) {
			t.Errorf("%+v: %d %s", tt, a.status, a.body)
		}
	}
	if after := h.must(200, "GET", "/api/definitions/%2F", "").body; after != before {
		t.Errorf("a refused request has changed the definitions:\n%s\n%s", before, after)
	}
}
