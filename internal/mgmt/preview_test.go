package mgmt_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestPolicyPreview checks that a preview lists the objects that the policy later applies to, and changes nothing.
func TestPolicyPreview(t *testing.T) { bubble.Run(t, testPolicyPreview) }

func testPolicyPreview(t *testing.T) {
	h := start(t, nil)
	for _, q := range []string{"a.1", "a.2", "b.1"} {
		h.must(201, "PUT", "/api/queues/%2F/"+q, `{"durable":true}`)
	}
	h.must(201, "PUT", "/api/policies/%2F/strong", `{"pattern":"^a.1","definition":{"max-length":1},"priority":5}`)
	for _, tt := range []struct{ body, want string }{
		{`{"pattern":"^a","definition":{},"apply-to":"queues"}`,
			`{"matches":2,"holds":1,"items":[{"name":"a.1","kind":"queue","holds":false,"now":"strong"},` +
				`{"name":"a.2","kind":"queue","holds":true,"now":null}]}`},
		{`{"pattern":"^a","definition":{},"apply-to":"queues","priority":6}`,
			`{"matches":2,"holds":2,"items":[{"name":"a.1","kind":"queue","holds":true,"now":"strong"},` +
				`{"name":"a.2","kind":"queue","holds":true,"now":null}]}`},
		{`{"pattern":"^amq.topic$","definition":{}}`,
			`{"matches":1,"holds":1,"items":[{"name":"amq.topic","kind":"exchange","holds":true,"now":null}]}`},
		{`{"pattern":"^none","definition":{}}`, `{"matches":0,"holds":0,"items":[]}`},
	} {
		if a := h.must(200, "POST", "/api/warren/preview/policies/%2F/new", tt.body); a.body != tt.want {
			t.Errorf("%s matches %s, want %s", tt.body, a.body, tt.want)
		}
	}
	h.must(400, "POST", "/api/warren/preview/policies/%2F/new", `{"pattern":"(","definition":{}}`)
	if a := h.must(200, "GET", "/api/policies?columns=name", ""); a.body != `[{"name":"strong"}]` {
		t.Errorf("a preview has set something: %s", a.body)
	}
}
