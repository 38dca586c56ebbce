package mgmt_test

import (
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestPeek checks that a message can be shown any number of times without a change.
func TestPeek(t *testing.T) { bubble.Run(t, testPeek) }

func testPeek(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-queue-type": "quorum"}}`)
	for _, body := range []string{"first", "/w==", "third"} {
		encoding := "string"
		if strings.HasSuffix(body, "==") {
			encoding = "base64"
		}
		h.must(200, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key": "q", "payload": "`+body+`", "payload_encoding": "`+encoding+`",
				"properties": {"delivery_mode": 2}}`)
	}
	for range 2 {
		for _, tt := range []struct {
			path, want string
			status     int
		}{
			{"1", `{"payload_bytes":5,"redelivered":false,"exchange":"","routing_key":"q","message_count":2,` +
				`"properties":{"delivery_mode":2},"payload":"first","payload_encoding":"string"}`, 200},
			{"2?columns=payload,payload_encoding", `{"payload":"/w==","payload_encoding":"base64"}`, 200},
			{"3?columns=payload,payload_bytes&truncate=2", `{"payload_bytes":5,"payload":"th"}`, 200},
			{"3?columns=payload&encoding=base64", `{"payload":"dGhpcmQ="}`, 200},
			{"4", `{"error":"not_found","reason":"Target queue does not have a message at that position"}`, 404},
			{"0", `{"error":"bad_request","reason":"a position is a number from 1"}`, 400},
			{"1?truncate=-1", `{"error":"bad_request","reason":"truncate is a number of bytes"}`, 400},
			{"1?encoding=hex",
				`{"error":"bad_request","reason":"Unsupported encoding. Please use auto or base64."}`, 400},
		} {
			if a := h.do("GET", "/api/queues/%2F/q/peek/"+tt.path, ""); a.status != tt.status || a.body != tt.want {
				t.Errorf("peek/%s: %d %s, want %d %s", tt.path, a.status, a.body, tt.status, tt.want)
			}
		}
	}
	h.must(201, "PUT", "/api/users/modest", `{"password": "modest", "tags": "management"}`)
	h.must(201, "PUT", "/api/permissions/%2F/modest", `{"configure": ".*", "write": ".*", "read": "^other"}`)
	if a := h.as("modest", "GET", "/api/queues/%2F/q/peek/1", ""); a.status != 401 {
		t.Errorf("who may not read the queue sees %d %s", a.status, a.body)
	}
}

// TestQuorumQueues checks RabbitMQ 4's paths for the replicas of quorum queues.
func TestQuorumQueues(t *testing.T) { bubble.Run(t, testQuorumQueues) }

func testQuorumQueues(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-queue-type": "quorum"}}`)
	h.must(201, "PUT", "/api/queues/%2F/c", `{"durable": true}`)
	type member struct {
		Node  string `json:"Node Name"`
		State string `json:"Raft State"`
	}
	got := parse[[]member](t, h.must(200, "GET", "/api/queues/quorum/%2F/q/status", "").body)
	if len(got) != 1 || got[0].State != "leader" || got[0].Node == "" {
		t.Errorf("the queue is on %v", got)
	}
	h.must(503, "GET", "/api/queues/quorum/%2F/c/status", "")
	h.must(404, "GET", "/api/queues/quorum/%2F/none/status", "")
	h.must(405, "POST", "/api/queues/quorum/%2F/q/replicas/add", `{"node": "a@b"}`)
	h.must(405, "DELETE", "/api/queues/quorum/%2F/q/replicas/delete", `{"node": "a@b"}`)
	h.must(405, "POST", "/api/queues/quorum/replicas/on/a@b/grow", `{}`)
	h.must(405, "DELETE", "/api/queues/quorum/replicas/on/a@b/shrink", "")
}

func TestRuntime(t *testing.T) { bubble.Run(t, testRuntime) }

func testRuntime(t *testing.T) {
	h := start(t, nil)
	got := parse[struct {
		Goroutines int
		Stuck      []string
	}](t, h.must(200, "GET", "/api/warren/stuck", "").body)
	if got.Goroutines < 2 || got.Stuck == nil || len(got.Stuck) > 0 {
		t.Errorf("of %d goroutines are stuck: %q", got.Goroutines, got.Stuck)
	}
	sample := parse[struct {
		Microseconds int
		Threads      []struct{ ID, Running, Waiting int }
	}](t, h.must(200, "GET", "/api/warren/threads?seconds=0.01", "").body)
	if sample.Microseconds < 10000 || len(sample.Threads) == 0 {
		t.Errorf("the threads are %+v", sample)
	}
	h.must(400, "GET", "/api/warren/threads?seconds=NaN", "")
}
