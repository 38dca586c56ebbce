package mgmt_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestPoliciesOfStreams checks which policies cut a stream that exists, and that previews and explanations agree.
func TestPoliciesOfStreams(t *testing.T) { bubble.Run(t, testPoliciesOfStreams) }

func testPoliciesOfStreams(t *testing.T) {
	h := start(t, nil)
	const stream = "/api/queues/%2F/s"
	h.must(201, "PUT", "/api/policies/%2F/loose", `{"pattern":"^s$","definition":{"max-length-bytes":1000000}}`)
	h.must(201, "PUT", stream, `{"durable":true,"arguments":{"x-queue-type":"stream","x-max-length-bytes":1500}}`)
	foreign := `{"pattern":"^s$","priority":1,"definition":{"ha-mode":"all","max-length-bytes":1}}`
	a := h.must(200, "POST", "/api/warren/preview/policies/%2F/ha", foreign)
	if !strings.Contains(a.body, `"holds":0`) || !strings.Contains(a.body, `"places_replicas":true`) {
		t.Errorf("the preview is %s", a.body)
	}
	h.must(201, "PUT", "/api/policies/%2F/ha", foreign)
	for range 5 {
		h.must(200, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"s","properties":{},"payload_encoding":"string","payload":"`+strings.Repeat("x", 1000)+`"}`)
	}
	retains := func(want string) {
		wait.UntilNil(t, "the expected response", func() error {
			if got := h.must(200, "GET", stream+"?columns=messages", "").body; got != want {
				return errors.New("the stream has " + got + ", want " + want)
			}
			return nil
		})
	}
	retains(`{"messages":5}`)
	why := h.must(200, "GET", "/api/warren/explain/queues/%2F/s", "").body
	for _, want := range []string{"it only places the stream's replicas", "a policy overrides an argument"} {
		if !strings.Contains(why, want) {
			t.Errorf("the explanation lacks %q: %s", want, why)
		}
	}

	h.must(204, "DELETE", "/api/policies/%2F/loose", "")
	retains(`{"messages":1}`)
}
