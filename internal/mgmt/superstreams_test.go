package mgmt_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

const superStreams = "/api/stream/super-streams"

func TestSuperStreams(t *testing.T) { bubble.Run(t, testSuperStreams) }

func testSuperStreams(t *testing.T) {
	h := start(t, nil)
	h.must(204, "PUT", superStreams+"/%2F/n", `{"partitions": "3", "routing": "hash",
		"arguments": {"max-age": "1D", "max-length-bytes": "1000", "x-initial-cluster-size": 1}}`)
	h.must(204, "PUT", superStreams+"/%2F/k", `{"binding-keys": "west, east,"}`)
	const k = `{"name": "k", "vhost": "/", "routing": "key",
		"partitions": [{"name": "k-west", "binding_key": "west"}, {"name": "k-east", "binding_key": "east"}]}`
	agree(t, []*host{h}, map[string]string{
		superStreams + "?columns=name,routing": `[{"name": "k", "routing": "key"}, {"name": "n", "routing": "hash"}]`,
		superStreams + "/%2F?columns=name":     `[{"name": "k"}, {"name": "n"}]`,
		superStreams + "/%2F/k":                k,
		"/api/queues/%2F/n-2?columns=arguments": `{"arguments": {"x-max-age": "1D", "x-max-length-bytes": 1000,
			"x-initial-cluster-size": 1, "x-queue-leader-locator": "balanced", "x-queue-type": "stream"}}`,
	})
	explained := parse[explanation](t, h.must(200, "POST", "/api/exchanges/%2F/n/route", `{"routing_key": "1"}`).body)
	if len(explained.Queues) != 1 || explained.Queues[0].Name != "n-2" {
		t.Errorf("the key 1 leads to %+v, want n-2", explained.Queues)
	}
	for body, want := range map[string]string{
		`{}`:                                     "Must specify",
		`{"partitions": 1, "binding-keys": "a"}`: "not both",
		`{"partitions": 0}`:                      "greater than 0",
		`{"partitions": 1000000000000}`:          "must not exceed",
		`{"partitions": "many"}`:                 "not a whole number",
		`{"binding-keys": " ,"}`:                 "greater than 0",
		`{"binding-keys": "a,a"}`:                "two partitions",
		`{"partitions": 1}`:                      "already an exchange named k",
	} {
		if got := h.must(400, "PUT", superStreams+"/%2F/k", body).body; !strings.Contains(string(got), want) {
			t.Errorf("%s: got %s, want %q in it", body, got, want)
		}
	}
	h.must(204, "DELETE", superStreams+"/%2F/n", "")
	h.must(404, "GET", "/api/queues/%2F/n-0", "")
	h.must(201, "PUT", "/api/exchanges/%2F/x", `{}`)
	for _, name := range []string{"n", "x"} {
		h.must(404, "GET", superStreams+"/%2F/"+name, "")
		h.must(404, "DELETE", superStreams+"/%2F/"+name, "")
	}
}
