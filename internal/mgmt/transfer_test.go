package mgmt_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// A streamRig is a node with a client, which examines the queues.
type streamRig struct {
	*host
	ch *amqp.Channel
}

func newStreamRig(t *testing.T, queues ...string) *streamRig {
	s := &streamRig{host: start(t, nil)}
	s.ch = dial(t, s.amqp)
	if err := s.ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for _, name := range queues {
		s.declare(name, nil)
	}
	return s
}

func (s *streamRig) declare(name string, args amqp.Table) {
	s.t.Helper()
	if _, err := s.ch.QueueDeclare(name, true, false, false, false, args); err != nil {
		s.t.Fatal(err)
	}
}

// publish publishes a message and waits for its confirm.
func (s *streamRig) publish(exchange, key, body string, headers amqp.Table) {
	s.t.Helper()
	d, err := s.ch.PublishWithDeferredConfirm(exchange, key, false, false,
		amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers, Body: []byte(body)})
	if err != nil || !d.Wait() {
		s.t.Fatalf("%s is not confirmed: %v", body, err)
	}
}

// drain consumes all messages of a queue, and returns the routing key and the body of each, with a + if it was
// redelivered.
func (s *streamRig) drain(queue string) string {
	s.t.Helper()
	var all []string
	for {
		d, ok, err := s.ch.Get(queue, true)
		if err != nil {
			s.t.Fatal(err)
		}
		if !ok {
			return strings.Join(all, " ")
		}
		all = append(all, d.RoutingKey+":"+string(d.Body)+strings.Repeat("+", btoi(d.Redelivered)))
	}
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// await waits until a queue has this number of ready messages.
func (s *streamRig) await(queue string, ready int) {
	s.t.Helper()
	for end := time.Now().Add(5 * time.Minute); ; time.Sleep(5 * time.Millisecond) {
		q, err := s.ch.QueueDeclarePassive(queue, true, false, false, false, nil)
		switch {
		case err != nil:
			s.t.Fatal(err)
		case q.Messages == ready:
			return
		case time.Now().After(end):
			s.t.Fatalf("%s has %d messages, want %d", queue, q.Messages, ready)
		}
	}
}

// A seen is one message of a response.
type seen struct {
	Position    int
	ID          string
	Redelivered bool
	Exchange    string
	Key         string `json:"routing_key"`
	Payload     string
	Encoding    string `json:"payload_encoding"`
	Properties  json.RawMessage
}

// browse returns the messages of all pages of a list. query may be "".
func (s *streamRig) browse(queue, query string) (all []seen) {
	s.t.Helper()
	for next := ""; ; {
		a := parse[struct {
			Messages []seen
			Next     string
		}](s.t, s.must(200, "GET", "/api/queues/%2F/"+queue+"/messages?"+query+"&next="+next, "").body)
		all = append(all, a.Messages...)
		next = a.Next
		if next == "" {
			return all
		}
	}
}

// An outcome is the sum of the responses to a transfer.
type outcome struct {
	Found, Done, Nowhere, Gone int
	Queues                     map[string]int
	Stopped                    string
	Next                       string
}

// transfer repeats a request until the transfer is complete. what is JSON without its braces.
func (s *streamRig) transfer(path, what string) (all outcome) {
	s.t.Helper()
	all.Queues = map[string]int{}
	for next := ""; ; {
		request := fmt.Sprintf(`{%s, "next": %q}`, what, next)
		a := parse[outcome](s.t, s.must(200, "POST", "/api/queues/%2F/"+path, request).body)
		all.Found += a.Found
		all.Done += a.Done
		all.Nowhere += a.Nowhere
		all.Gone += a.Gone
		for name, n := range a.Queues {
			all.Queues[name] += n
		}
		all.Stopped = a.Stopped
		if a.Stopped != "" || a.Next == "" {
			return all
		}
		next = a.Next
	}
}

func (s *streamRig) want(what string, got, want any) {
	s.t.Helper()
	if g, w := fmt.Sprintf("%+v", got), fmt.Sprintf("%+v", want); g != w {
		s.t.Errorf("%s: %s, want %s", what, g, w)
	}
}

// TestBrowse checks that browsing changes no message, regardless of their number and of where they are stored.
func TestBrowse(t *testing.T) { bubble.Run(t, testBrowse) }

func testBrowse(t *testing.T) {
	s := newStreamRig(t, "q")
	for i := range 30 {
		s.publish("", "q", fmt.Sprint("m", i), amqp.Table{"odd": i%2 == 1, "n": int32(i)})
	}
	all := s.browse("q", "count=7")
	if len(all) != 30 {
		t.Fatalf("%d messages", len(all))
	}
	for i, m := range all {
		s.want("message", fmt.Sprintln(m.Position, m.Payload, m.Redelivered, m.Exchange, m.Key),
			fmt.Sprintln(i+1, fmt.Sprint("m", i), false, "", "q"))
	}
	s.want("from a position", s.browse("q", "position=29")[0].Payload, "m28")
	byID := s.browse("q", "id="+all[4].ID)
	s.want("by its id", fmt.Sprint(len(byID), byID[0].Payload), "1m4")
	s.want("an id of none", len(s.browse("q", "id=0-5-00000000")), 0)
	s.want("behind the last", len(s.browse("q", "position=31")), 0)
	bodies := func(filter string) string {
		var out []string
		escaped := strings.NewReplacer(`"`, "%22", "{", "%7B", "}", "%7D", " ", "", "#", "%23").Replace(filter)
		for _, m := range s.browse("q", "count=2&filter="+escaped) {
			out = append(out, fmt.Sprint(m.Position, ":", m.Payload))
		}
		return strings.Join(out, " ")
	}
	s.want("a value", bodies(`{"headers": {"n": 7}}`), "8:m7")
	s.want("its text", bodies(`{"headers": {"n": "7", "odd": "true"}}`), "8:m7")
	s.want("another", bodies(`{"headers": {"n": 7, "odd": false}}`), "")
	s.want("a header that is there", len(strings.Fields(bodies(`{"headers": {"n": null}}`))), 30)
	s.want("a key", len(strings.Fields(bodies(`{"routing_key": "#.q"}`))), 30)
	s.want("another key", bodies(`{"routing_key": "*.q"}`), "")
	s.want("dead letters", bodies(`{"reason": "expired"}`), "")
	for query, reason := range map[string]string{
		"count=0":      "count is no number from 1",
		"position=x":   "position is no number from 1",
		"next=1":       "invalid value of next: '1'",
		"encoding=hex": "Unsupported encoding. Please use auto or base64.", "filter=1": "filter is not an object",
		"filter=%7B%22x%22:1%7D": `there is no 'x', only ["routing_key" "headers" "body" "queue" "reason" ` +
			`"died_from" "died_until"]`,
	} {
		got := parse[struct{ Reason string }](t, s.must(400, "GET", "/api/queues/%2F/q/messages?"+query, "").body)
		if got.Reason != reason {
			t.Errorf("%s: %q, want %q", query, got.Reason, reason)
		}
	}
	s.publish("", "q", "中文", nil)
	s.want("a cut character", s.browse("q", "position=31&truncate=4")[0].Payload, "中")
	if got := s.drain("q"); strings.Contains(got, "+") || len(strings.Fields(got)) != 31 {
		t.Errorf("after that: %s", got)
	}
}

func TestMove(t *testing.T) { bubble.Run(t, testMove) }

func testMove(t *testing.T) {
	s := newStreamRig(t, "from", "to")
	if err := s.ch.QueueBind("from", "k.#", "amq.topic", false, nil); err != nil {
		t.Fatal(err)
	}

	ids := s.refill("a b c d")
	some := fmt.Sprintf(`"messages": [%q, %q], "to": {"queue": "to"}`, ids["d"], ids["b"])
	s.want("a dry run", s.transfer("from/move", some+`, "dry_run": true`),
		outcome{Found: 2, Done: 2, Queues: map[string]int{"to": 2}})
	s.want("two", s.transfer("from/move", some), outcome{Found: 2, Done: 2, Queues: map[string]int{"to": 2}})
	s.want("again", s.transfer("from/move", some), outcome{Gone: 2, Queues: map[string]int{}})
	s.drainBoth("two", "k.a:a k.c:c", "k.b:b k.d:d")

	ids = s.refill("a b c")
	s.want("a copy", s.transfer("from/copy", fmt.Sprintf(`"messages": [%q], "to": {"queue": "to"}`, ids["b"])).Done, 1)
	s.drainBoth("a copy", "k.a:a k.b:b k.c:c", "k.b:b")

	s.refill("a b c d e")
	s.want("some",
		s.transfer("from/move", `"filter": {"routing_key": "k.*"}, "count": 3,
			"to": {"queue": "to", "routing_key": "new"}`).Done, 3)
	s.drainBoth("some", "k.d:d k.e:e", "new:a new:b new:c")

	s.refill("a b c")
	s.want("by a header", s.transfer("from/move", `"filter": {"headers": {"is": "b"}}, "to": {"queue": "to"}`).Done, 1)
	s.drainBoth("by a header", "k.a:a k.c:c", "k.b:b")

	s.refill("a b")
	s.want("through an exchange",
		s.transfer("from/move", `"to": {"exchange": "amq.default", "routing_key": "to"}`).Done, 2)
	s.drainBoth("through an exchange", "", "to:a to:b")

	s.refill("a b")
	s.want("nowhere", s.transfer("from/move", `"to": {"exchange": "amq.direct"}`),
		outcome{Found: 2, Nowhere: 2, Queues: map[string]int{}})
	s.want("round", s.transfer("from/move", `"to": {"exchange": "amq.topic"}`),
		outcome{Found: 2, Done: 2, Queues: map[string]int{"from": 2}})
	s.drainBoth("round", "k.a:a k.b:b", "")

	s.refill("a b c")
	d, _, err := s.ch.Get("from", false) // delivered to a client
	if err != nil {
		t.Fatal(err)
	}
	s.want("beside a client", s.transfer("from/move", `"to": {"queue": "to"}`).Done, 2)
	d.Nack(false, true)
	s.await("from", 1)
	s.drainBoth("beside a client", "k.a:a+", "k.b:b k.c:c")

	s.declare("small", amqp.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
	s.refill("a b c d")
	got := s.transfer("from/move", `"to": {"queue": "small"}`)
	s.want("a full queue", fmt.Sprint(got.Found, got.Done, ": ", got.Stopped),
		"4 2: 2 messages refused by their destination: a queue is full, or cannot store messages now")
	s.want("a full queue", s.drain("small"), "k.a:a k.b:b")
	s.drainBoth("a full queue", "k.c:c k.d:d", "")

	ids = s.refill("a")
	if _, err := s.ch.QueueDelete("from", false, false, false); err != nil {
		t.Fatal(err)
	}
	s.declare("from", nil)
	s.publish("", "from", "x", nil) // takes the position of the deleted message
	s.want("a queue that is declared anew",
		s.transfer("from/move", fmt.Sprintf(`"messages": [%q], "to": {"queue": "to"}`, ids["a"])).Gone, 1)
	s.drainBoth("a queue that is declared anew", "from:x", "")
}

// refill empties the queues from and to, and publishes the words of bodies to the first. It returns their IDs.
func (s *streamRig) refill(bodies string) (ids map[string]string) {
	s.t.Helper()
	s.drain("from")
	s.drain("to")
	for b := range strings.FieldsSeq(bodies) {
		s.publish("amq.topic", "k."+b, b, amqp.Table{"is": b})
	}
	ids = map[string]string{}
	for _, m := range s.browse("from", "") {
		ids[m.Payload] = m.ID
	}
	return ids
}

// drainBoth checks the contents of the queues from and to, and empties them.
func (s *streamRig) drainBoth(what, from, to string) {
	s.t.Helper()
	s.want(what+": from", s.drain("from"), from)
	s.want(what+": to", s.drain("to"), to)
}

// TestMoveUnderTopicPermission checks that the key of each message counts, or the one that replaces it.
func TestMoveUnderTopicPermission(t *testing.T) { bubble.Run(t, testMoveUnderTopicPermission) }

func testMoveUnderTopicPermission(t *testing.T) {
	s := newStreamRig(t, "app.a", "other.a", "to")
	s.must(201, "POST", "/api/bindings/%2F/e/amq.topic/q/to", `{"routing_key": "#"}`)
	s.publish("", "app.a", "m", nil)
	s.publish("", "other.a", "m", nil)
	s.must(201, "PUT", "/api/topic-permissions/%2F/guest", `{"exchange": "amq.topic", "write": "^app", "read": ""}`)
	for _, tt := range []struct {
		from, key string
		allowed   bool
	}{
		{"app.a", ``, true},
		{"app.a", `, "routing_key": "other.b"`, false},
		{"other.a", ``, false},
		{"other.a", `, "routing_key": "app.b"`, true},
	} {
		a := s.do("POST", "/api/queues/%2F/"+tt.from+"/copy", `{"to": {"exchange": "amq.topic"`+tt.key+`}}`)
		if copied := a.status == 200 && parse[struct{ Done int }](t, a.body).Done == 1; copied != tt.allowed {
			t.Errorf("from %s%s: %d %s", tt.from, tt.key, a.status, a.body)
		}
	}
}

// TestMoveRefused checks that nothing is moved without read permission for the source and write permission for the
// destination, or by an invalid request.
func TestMoveRefused(t *testing.T) { bubble.Run(t, testMoveRefused) }

func testMoveRefused(t *testing.T) {
	s := newStreamRig(t, "from", "to")
	s.publish("", "from", "m", nil)
	for name, p := range map[string]string{
		"reader": `{"configure": "", "read": ".*", "write": ""}`,
		"writer": `{"configure": "", "read": "^to$", "write": ".*"}`,
	} {
		s.must(201, "PUT", "/api/users/"+name, fmt.Sprintf(`{"password": %q, "tags": "management"}`, name))
		s.must(201, "PUT", "/api/permissions/%2F/"+name, p)
		for _, to := range []string{`{"queue": "to"}`, `{"exchange": "amq.fanout"}`, `{"origin": "queue"}`} {
			if a := s.as(name, "POST", "/api/queues/%2F/from/move", `{"to": `+to+`}`); a.status != 401 {
				t.Errorf("%s to %s: %d %s", name, to, a.status, a.body)
			}
		}
	}
	id := s.browse("from", "")[0].ID
	for _, tt := range []struct {
		body, reason string
		status       int
	}{
		{`{}`, "to has not one of queue, exchange and origin", 400},
		{`{"to": {"queue": "to", "exchange": "x"}}`, "to has not one of queue, exchange and origin", 400},
		{`{"to": {"queue": "none"}}`, "no queue 'none' in vhost '/'", 404},
		{`{"to": {"exchange": "none"}}`, "no exchange 'none' in vhost '/'", 404},
		{`{"to": {"queue": "to"}, "filters": {}}`, "", 400},
		{`{"to": {"queue": "to"}, "messages": ["1"]}`, "invalid message ID '1'", 400},
		{`{"to": {"queue": "to"}, "count": 0}`, "count is no number from 1", 400},
		{`{"to": {"queue": "to"}, "payload": "", "payload_encoding": "string", "properties": {}}`,
			"payload and properties are for one message", 400},
		{`{"to": {"queue": "to"}, "messages": ["` + id + `"], "payload": "", "payload_encoding": "string",
			"properties": {"user_id": "boss"}}`,
			"user_id property set to 'boss' but authenticated user was 'guest'", 400},
	} {
		a := s.must(tt.status, "POST", "/api/queues/%2F/from/move", tt.body)
		if got := parse[struct{ Reason string }](t, a.body); tt.reason != "" && got.Reason != tt.reason {
			t.Errorf("%s: %q, want %q", tt.body, got.Reason, tt.reason)
		}
	}
	s.want("the message", s.drain("from"), "from:m")
}

// fullQueue are the arguments of a queue that has room for one message and dead-letters refused ones.
var fullQueue = amqp.Table{
	"x-max-length":              1,
	"x-overflow":                "reject-publish-dlx",
	"x-dead-letter-exchange":    "",
	"x-dead-letter-routing-key": "dead",
}

// toFull moves and copies messages to the queue full, which has the arguments fullQueue. Messages that it refuses must
// stay in their queue, and be in no other.
func (s *streamRig) toFull() {
	s.t.Helper()
	for i := range 3 {
		s.publish("", "from", fmt.Sprint(i), nil)
	}
	s.want("moved", s.transfer("from/move", `"to": {"queue": "full"}`).Done, 1)
	s.want("copied", s.transfer("from/copy", `"to": {"queue": "full"}`).Done, 0)
	s.want("where they were", s.drain("from"), "from:1 from:2")
	s.want("where they go", s.drain("full"), "from:0")
	s.want("dead letters", s.drain("dead"), "")
}

func TestMoveToFullQueue(t *testing.T) { bubble.Run(t, testMoveToFullQueue) }

func testMoveToFullQueue(t *testing.T) {
	s := newStreamRig(t, "from", "dead")
	s.declare("full", fullQueue)
	s.toFull()
}

// TestDeadLetters checks that dead letters can be found by the queue and the reason of their death, and returned to
// that queue, edited or not.
func TestDeadLetters(t *testing.T) { bubble.Run(t, testDeadLetters) }

func testDeadLetters(t *testing.T) {
	s := newStreamRig(t, "dead")
	for _, name := range []string{"orders", "bills"} {
		s.declare(name, amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
		if err := s.ch.QueueBind(name, name+".*", "amq.topic", false, nil); err != nil {
			t.Fatal(err)
		}
	}
	kill := func(queue string, bodies ...string) {
		t.Helper()
		for _, b := range bodies {
			s.publish("amq.topic", queue+"."+b, b, nil)
			d, ok, err := s.ch.Get(queue, false)
			if err != nil || !ok {
				t.Fatal(err)
			}
			d.Reject(false)
		}
	}
	kill("orders", "a", "b")
	kill("bills", "c")
	s.await("dead", 3)
	s.publish("", "dead", "alive", nil)
	a := parse[struct {
		Letters []struct {
			Queue, Reason  string
			Messages       int
			Oldest, Newest int64
		} `json:"dead_letters"`
		Others int
	}](t, s.must(200, "GET", "/api/queues/%2F/dead/dead-letters", "").body)
	found := map[string]int{}
	for _, l := range a.Letters {
		found[l.Queue+" "+l.Reason] = l.Messages
		if l.Oldest == 0 || l.Newest < l.Oldest {
			t.Errorf("%+v", l)
		}
	}
	if want := map[string]int{"orders rejected": 2, "bills rejected": 1}; !maps.Equal(found, want) || a.Others != 1 {
		t.Errorf("found %v and %d others, want %v", found, a.Others, want)
	}

	of := `"filter": {"queue": "orders", "reason": "rejected"}, `
	s.want("a dry run", s.transfer("dead/move", of+`"to": {"origin": "queue"}, "dry_run": true`),
		outcome{Found: 2, Done: 2, Queues: map[string]int{"orders": 2}})
	s.want("to the queue", s.transfer("dead/move", of+`"count": 1, "to": {"origin": "queue"}`).Queues,
		map[string]int{"orders": 1})
	s.want("through the exchange",
		s.transfer("dead/move", of+`"to": {"origin": "exchange"}, "forget_deaths": false`).Queues,
		map[string]int{"orders": 1})
	back := s.browse("orders", "")
	if len(back) != 2 || strings.Contains(string(back[0].Properties), "death") ||
		!strings.Contains(string(back[1].Properties), `"x-death"`) {
		t.Errorf("in orders: %+v", back)
	}
	s.want("orders", s.drain("orders"), "orders.a:a orders.b:b")
	s.want("those that never died", s.transfer("dead/copy", `"to": {"origin": "queue"}`),
		outcome{Found: 2, Done: 1, Nowhere: 1, Queues: map[string]int{"bills": 1}})
	s.want("bills", s.drain("bills"), "bills.c:c")

	id := s.browse("dead", "")[0].ID
	s.want("an edited one", s.transfer("dead/move", `"messages": ["`+id+`"],
		"to": {"origin": "exchange", "routing_key": "bills.new"},
		"payload": "Zml4ZWQ=", "payload_encoding": "base64", "properties": {"headers": {"by": "hand"}}`).Done, 1)
	s.want("its headers", string(s.browse("bills", "")[0].Properties), `{"headers":{"by":"hand"}}`)
	s.want("an edited one", s.drain("bills"), "bills.new:fixed")
	s.want("what is left", s.drain("dead"), "dead:alive")
}

// TestMoveInCluster checks that any node can move messages between queues that other nodes serve; here there are three.
func TestMoveInCluster(t *testing.T) { bubble.Run(t, testMoveInCluster) }

func testMoveInCluster(t *testing.T) {
	hosts := three(t)
	hosts[0].must(201, "PUT", "/api/policies/%2F/ha", `{"pattern": "^mirrored", "definition": {"ha-mode": "all"}}`)
	for i, name := range []string{"from", "to", "mirrored"} {
		s := &streamRig{hosts[i], dial(t, hosts[i].amqp)}
		s.declare(name, nil)
		if name == "to" {
			s.declare("dead", nil)
			s.declare("full", fullQueue)
		}
	}
	s := &streamRig{hosts[2], dial(t, hosts[2].amqp)}
	if err := s.ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		s.publish("", "from", fmt.Sprint(i), nil)
	}
	ids := s.browse("from", "count=6")
	if len(ids) != 20 {
		t.Fatalf("%d messages are seen", len(ids))
	}
	s.want("one by its id",
		s.transfer("from/move", fmt.Sprintf(`"messages": [%q], "to": {"queue": "to"}`, ids[3].ID)).Done, 1)
	s.want("to another node", s.transfer("from/move", `"count": 2, "to": {"queue": "to"}`).Done, 2)
	s.want("to all nodes", s.transfer("from/move", `"to": {"queue": "mirrored"}`).Done, 17)
	s.want("a copy from there",
		s.transfer("mirrored/copy", `"count": 1, "to": {"exchange": "", "routing_key": "from"}`).Done, 1)
	s.want("from", s.drain("from"), "from:2")
	s.want("to", s.drain("to"), "from:3 from:0 from:1")
	s.want("mirrored", len(strings.Fields(s.drain("mirrored"))), 17)
	s.toFull()
	replayInCluster(t, hosts)
	purgeInCluster(t, hosts)
}
