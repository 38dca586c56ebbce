package mgmt_test

import (
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestSubscriptions checks that each node shows subscriptions and selectors, and rewinds. A single node plays all three
// parts.
func TestSubscriptions(t *testing.T) {
	run := func(t *testing.T, h [3]*host) {
		h[0].must(201, "PUT", "/api/queues/%2F/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
		h[1].must(201, "PUT", "/api/queues/%2F/all", `{"durable":true,"arguments":{"x-subscribe":"log"}}`)
		h[2].must(201, "PUT", "/api/queues/%2F/big",
			`{"durable":true,"arguments":{"x-subscribe":"log","x-selector":"n > 2"}}`)
		h[1].must(201, "PUT", "/api/queues/%2F/kept", `{"durable":true}`)
		h[0].must(201, "PUT", "/api/policies/%2F/keep", `{"pattern":"","definition":{"keep-acked":"1h"}}`)
		agree(t, h[:], map[string]string{"/api/queues/%2F/kept?columns=messages_kept": `{"messages_kept":0}`})
		for n := range 5 {
			h[0].post("%2F/amq.default", "log", fmt.Sprint(`"n":`, n))
			h[0].post("%2F/amq.default", "kept", fmt.Sprint(`"n":`, n))
		}
		rewinds(t, h)
		showsSelectors(t, h)
		h[1].must(201, "PUT", "/api/queues/%2F/idle", `{"arguments":{"x-subscribe":"log","x-stream-offset":"first"}}`)
		h[2].must(204, "DELETE", "/api/queues/%2F/log", "")
		agree(t, h[:], map[string]string{"/api/queues?columns=name": `[{"name":"kept"}]`})
		agree(t, h[:], map[string]string{
			"/api/overview?columns=queue_totals.messages": `{"queue_totals":{"messages":5}}`,
		})
	}
	bubble.Subtest(t, "one", func(t *testing.T) {
		h := start(t, nil)
		run(t, [3]*host{h, h, h})
	})
	bubble.Subtest(t, "three", func(t *testing.T) { run(t, three(t)) })
}

// acks consumes from a queue, and returns a function that checks and acknowledges the next messages by their header n.
func acks(t *testing.T, h *host, queue string) (ch *amqp.Channel, next func(again bool, numbers ...int64)) {
	ch = dial(t, h.amqp)
	got, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	return ch, func(again bool, numbers ...int64) {
		t.Helper()
		for _, n := range numbers {
			if d := <-got; d.Headers["n"] != n || d.Redelivered != again || d.Ack(false) != nil {
				t.Fatalf("%s has %v, redelivered: %v; want %d", queue, d.Headers, d.Redelivered, n)
			}
		}
	}
}

func rewinds(t *testing.T, h [3]*host) {
	_, all := acks(t, h[0], "all")
	_, big := acks(t, h[1], "big")
	ch, kept := acks(t, h[2], "kept")
	all(false, 0, 1, 2, 3, 4)
	big(false, 3, 4)
	kept(false, 0, 1, 2, 3, 4)
	settled := map[string]string{
		"/api/queues/%2F/log/subscriptions?columns=name,subscription,consumers": `[
			{"name":"all","consumers":1,"subscription":
				{"stream":"log","selector":null,"start_offset":0,"offset":5,"lag":0,"skipped":0}},
			{"name":"big","consumers":1,"subscription":
				{"stream":"log","selector":"n > 2","start_offset":0,"offset":5,"lag":0,"skipped":0}}]`,
		"/api/queues?columns=name,subscriptions,consumers,messages_kept,message_bytes_kept": `[
			{"name":"all","consumers":1}, {"name":"big","consumers":1},
			{"name":"kept","consumers":1,"messages_kept":5,"message_bytes_kept":20},
			{"name":"log","consumers":2,"subscriptions":2}]`,
		"/api/queues/%2F/all?columns=subscription.offset": `{"subscription":{"offset":5}}`,
		"/api/queues/%2F/kept/subscriptions":              `[]`,
	}
	agree(t, h[:], settled)
	for _, tt := range []struct{ queue, to, want string }{
		{"all", `"first"`, `{"messages":5,"dry_run":true,"offset":0,"gone":0}`},
		{"all", `1`, `{"messages":4,"dry_run":true,"offset":1,"gone":0}`},
		{"all", `"-2"`, `{"messages":2,"dry_run":true,"offset":3,"gone":0}`},
		{"all", `"1h"`, `{"messages":5,"dry_run":true,"offset":0,"gone":0}`},
		{"all", `"2200-01-01T00:00:00Z"`, `{"messages":0,"dry_run":true,"offset":5,"gone":0}`},
		{"big", `0`, `{"messages":2,"dry_run":true,"offset":0,"gone":0}`},
		{"kept", `"1h"`, `{"messages":5,"dry_run":true}`},
		{"kept", `-2`, `{"messages":2,"dry_run":true}`},
	} {
		for i := range h {
			a := h[i].must(200, "POST", "/api/queues/%2F/"+tt.queue+"/rewind", `{"dry_run":true,"to":`+tt.to+`}`)
			if got := strings.TrimSpace(a.body); got != tt.want {
				t.Errorf("node %d, %s to %s: got %s, want %s", i, tt.queue, tt.to, got, tt.want)
			}
		}
	}
	for _, tt := range []struct {
		status          int
		path, body, why string
	}{
		{400, "all/rewind", `{}`, "to must be"},
		{400, "all/rewind", `{"to":1.5}`, "to must be"},
		{400, "all/rewind", `{"to":""}`, "is not first"},
		{400, "all/rewind", `{"to":0,"dryrun":true}`, "there is no 'dryrun'"},
		{400, "all/rewind", `{"to":0,"dry_run":"yes"}`, "neither true nor false"},
		{400, "all/rewind?dry_run=true", `{"to":0}`, "belong in the body"},
		{400, "log/rewind", `{"to":0}`, "is a stream"},
		{404, "none/rewind", `{"to":0}`, "Not Found"},
	} {
		if a := h[0].must(tt.status, "POST", "/api/queues/%2F/"+tt.path, tt.body); !strings.Contains(a.body, tt.why) {
			t.Errorf("%s %s: got %s, want %q", tt.path, tt.body, a.body, tt.why)
		}
	}
	for i := range h { // two of the nodes do not lead the queue
		for _, queue := range []string{"all", "big", "kept"} {
			h[i].must(200, "POST", "/api/queues/%2F/"+queue+"/rewind", `{"to":-3}`)
		}
		all(true, 2, 3, 4)
		big(true, 3, 4)
		kept(true, 2, 3, 4)
		agree(t, h[:], settled)
	}
	ch.Close()
}

func showsSelectors(t *testing.T, h [3]*host) {
	h[0].must(200, "POST", "/api/queues/%2F/kept/rewind", `{"to":"first"}`)
	ch := dial(t, h[0].amqp)
	for _, text := range []string{"n = 4", "n=4"} {
		if _, err := ch.Consume("kept", "", false, false, false, false, amqp.Table{"x-selector": text}); err != nil {
			t.Fatal(err)
		}
	}
	agree(t, h[:], map[string]string{
		"/api/queues/%2F/kept/selectors": `[
			{"selector":"n = 4","consumers":2,"examined":5,"matches":0,"unexamined":0}]`,
		"/api/queues/%2F/kept?columns=selector_evaluations": `{"selector_evaluations":5}`,
		"/api/queues/%2F/log/selectors":                     `[]`,
		"/api/topology/%2F?queue=big&columns=nodes.name,edges.from,edges.to,edges.by": `{
			"nodes":[{"name":"all"},{"name":"big"},{"name":"log"}],
			"edges":[{"from":2,"to":0,"by":"subscription"},{"from":2,"to":1,"by":"subscription"}]}`,
	})
}

// TestRightsToSubscriptions checks that nobody gets the messages of a stream without the right to read it.
func TestRightsToSubscriptions(t *testing.T) { bubble.Run(t, testRightsToSubscriptions) }

func testRightsToSubscriptions(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	h.must(201, "PUT", "/api/queues/%2F/sub", `{"arguments":{"x-subscribe":"log"}}`)
	for _, tt := range []struct {
		user, read                string
		declare, reselect, rewind int
	}{
		{"own", "^sub$", 401, 401, 401},
		{"stream", "^log$", 201, 204, 401},
		{"both", "^(log|sub)$", 201, 204, 200},
	} {
		h.must(201, "PUT", "/api/users/"+tt.user, fmt.Sprintf(`{"password":%q,"tags":"management"}`, tt.user))
		h.must(201, "PUT", "/api/permissions/%2F/"+tt.user, `{"configure":".*","write":"","read":"`+tt.read+`"}`)
		body := `{"arguments":{"x-subscribe":"log","x-selector":"who = '` + tt.user + `'"}}`
		got := [...]int{
			h.as(tt.user, "PUT", "/api/queues/%2F/"+tt.user, body).status,
			h.as(tt.user, "PUT", "/api/queues/%2F/sub", body).status,
			h.as(tt.user, "POST", "/api/queues/%2F/sub/rewind", `{"to":0}`).status,
		}
		if want := [...]int{tt.declare, tt.reselect, tt.rewind}; got != want {
			t.Errorf("%s: got %v, want %v", tt.user, got, want)
		}
	}
}

// TestExplainSubscription checks that the keys of a policy that a subscription ignores are not shown as in force.
func TestExplainSubscription(t *testing.T) { bubble.Run(t, testExplainSubscription) }

func testExplainSubscription(t *testing.T) {
	h := start(t, nil)
	h.must(201, "PUT", "/api/queues/%2F/log", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	h.must(201, "PUT", "/api/queues/%2F/sub", `{"arguments":{"x-subscribe":"log"}}`)
	for overflow, want := range map[string]string{
		"drop-head":      `[{"value":null},{"value":9},{"value":"drop-head"},{"value":"log"}]`,
		"reject-publish": `[{"value":null},{"value":null},{"value":null},{"value":"log"}]`,
	} {
		h.do("PUT", "/api/policies/%2F/p",
			`{"pattern":"sub","definition":{"keep-acked":"1h","max-length":9,"overflow":"`+overflow+`"}}`)
		got := h.must(200, "GET", "/api/warren/explain/queues/%2F/sub?columns=settings.value", "").body
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", overflow, got, want)
		}
	}
}

// TestDefinitionsOfSubscriptions imports subscriptions that come before their stream, or have none.
func TestDefinitionsOfSubscriptions(t *testing.T) { bubble.Run(t, testDefinitionsOfSubscriptions) }

func testDefinitionsOfSubscriptions(t *testing.T) {
	h := start(t, nil)
	document := func(selector string) string {
		return `{"queues":[
			{"vhost":"/","name":"a","durable":true,"arguments":{"x-subscribe":"log","x-selector":"` + selector + `"}},
			{"vhost":"/","name":"lost","durable":true,"arguments":{"x-subscribe":"none"}},
			{"vhost":"/","name":"wrong","durable":true,"arguments":{"x-subscribe":"a"}},
			{"vhost":"/","name":"log","durable":true,"arguments":{"x-queue-type":"stream"}}],
			"bindings":[{"vhost":"/","source":"amq.fanout","destination":"a","destination_type":"queue"}]}`
	}
	says := func(a answer, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if !strings.Contains(a.body, text) {
				t.Errorf("%q is not in %s", text, a.body)
			}
		}
	}
	refusals := []string{"no stream 'none'", "queue 'a' is not a stream", "bind its stream instead"}
	says(h.must(200, "POST", "/api/definitions?dry_run=diff", document("n = 1")), append(refusals, `"new":2`)...)
	says(h.must(200, "POST", "/api/definitions?report=true", document("n = 1")), append(refusals, `"refused":3`)...)
	says(h.must(200, "POST", "/api/definitions?dry_run=diff", document("n = 2")), `"kept":1`, "arguments.x-selector")

	h.must(204, "PUT", "/api/queues/%2F/a", `{"durable":true,"arguments":{"x-subscribe":"log","x-selector":"n = 3"}}`)
	fresh := start(t, nil)
	fresh.must(204, "POST", "/api/definitions?strict=true", h.must(200, "GET", "/api/definitions", "").body)
	fresh.post("%2F/amq.default", "log", `"n":3`)
	agree(t, []*host{fresh}, map[string]string{"/api/queues/%2F/a?columns=subscription": `{"subscription":
		{"stream":"log","selector":"n = 3","start_offset":0,"offset":0,"lag":1,"skipped":0}}`})
}
