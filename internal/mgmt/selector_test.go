package mgmt_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

func selecting(text string) string { return "selector=" + url.QueryEscape(text) }

// numbered publishes messages with the numbers below n as their bodies, and in the header n.
func (s *streamRig) numbered(queue string, n int) {
	s.t.Helper()
	for i := range n {
		s.publish("", queue, fmt.Sprint(i), amqp.Table{"n": int32(i), "odd": i%2 == 1})
	}
}

// bodies returns the bodies of the messages that a query finds.
func (s *streamRig) bodies(queue, query string) string {
	s.t.Helper()
	var all []string
	for _, m := range s.browse(queue, query) {
		all = append(all, m.Payload)
	}
	return strings.Join(all, " ")
}

// purge purges with a selector, and returns the number in the answer.
func (s *streamRig) purge(queue, selector string) int {
	s.t.Helper()
	a := s.must(200, "DELETE", "/api/queues/%2F/"+queue+"/contents?"+selecting(selector), "")
	return parse[struct{ Purged int }](s.t, a.body).Purged
}

// TestSelectors checks each tool with a selector, for each type of queue.
func TestSelectors(t *testing.T) { bubble.Run(t, testSelectors) }

func testSelectors(t *testing.T) {
	s := newStreamRig(t, "to")
	for _, kind := range []string{"classic", "quorum", "stream"} {
		s.declare(kind, amqp.Table{"x-queue-type": kind})
		s.numbered(kind, 8)
		for query, want := range map[string]string{
			selecting("n BETWEEN 2 AND 5") + "&count=1":                                   "2 3 4 5",
			selecting("n > 4") + "&filter=" + url.QueryEscape(`{"headers":{"odd":true}}`): "5 7",
			selecting("routing_key = '" + kind + "' AND n < 2 AND NOT JMSRedelivered"):    "0 1",
			selecting("missing = 1"): "",
			selecting(" "):           "0 1 2 3 4 5 6 7",
		} {
			s.want(kind+": "+query, s.bodies(kind, query), want)
		}
		s.transfer(kind+"/copy", `"selector": "n > 2", "filter": {"headers": {"odd": true}}, "count": 2, `+
			`"to": {"queue": "to", "routing_key": "k"}`)
		s.want(kind+": copied", s.drain("to"), "k:3 k:5")
		if kind == "stream" {
			continue
		}
		s.transfer(kind+"/move", `"selector": "n = 6", "to": {"queue": "to", "routing_key": "k"}`)
		s.want(kind+": moved", s.drain("to"), "k:6")
		for _, count := range []int{2, 1} {
			s.must(200, "POST", "/api/queues/%2F/"+kind+"/get",
				fmt.Sprintf(`{"count": %d, "ackmode": "reject_requeue_true", "encoding": "auto"}`, count))
		}
		s.want(kind+": redelivered", s.bodies(kind, selecting("JMSRedelivered")), "0 1")
		s.want(kind+": delivered twice", s.bodies(kind, selecting("JMSXDeliveryCount = 3")), "0")
		held, _, err := s.ch.Get(kind, false)
		if err != nil {
			t.Fatal(err)
		}
		s.want(kind+": purged", s.purge(kind, "NOT odd"), 2)
		s.want(kind+": purged again", s.purge(kind, "NOT odd"), 0)
		s.want("requeue", held.Nack(false, true), nil)
		s.await(kind, 5)
		s.want(kind+": left", s.bodies(kind, ""), "0 1 3 5 7")
	}
}

func TestSelectedDeadLetters(t *testing.T) { bubble.Run(t, testSelectedDeadLetters) }

func testSelectedDeadLetters(t *testing.T) {
	s := newStreamRig(t, "dead")
	s.declare("work", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"})
	s.numbered("work", 6)
	s.must(200, "POST", "/api/queues/%2F/work/get",
		`{"count": 6, "ackmode": "reject_requeue_false", "encoding": "auto"}`)
	s.await("dead", 6)
	s.numbered("dead", 2)
	a := parse[struct {
		Groups []struct{ Messages int } `json:"dead_letters"`
		Others int
	}](t, s.must(200, "GET", "/api/queues/%2F/dead/dead-letters?"+selecting("odd"), "").body)
	s.want("counted", a, "{Groups:[{Messages:3}] Others:1}")
	s.transfer("dead/move", `"selector": "odd AND \"x-last-death-reason\" = 'rejected'", "to": {"origin": "queue"}`)
	s.want("returned", s.bodies("work", ""), "1 3 5")
}

// TestSelectorRefused checks that no message leaves its queue because of a selector that is wrong, empty or misplaced.
func TestSelectorRefused(t *testing.T) { bubble.Run(t, testSelectorRefused) }

func testSelectorRefused(t *testing.T) {
	s := newStreamRig(t, "q", "to")
	s.declare("log", asStream)
	s.numbered("q", 3)
	const (
		wrong   = "invalid selector: column 7, at the end"
		empty   = "the selector is empty"
		encoded = "the query is not percent-encoded"
	)
	for _, tt := range []struct{ method, path, body, reason string }{
		{"GET", "q/messages?" + selecting("n > 1 AND"), "", "invalid selector: column 10, at the end"},
		{"GET", "q/messages?selector=a+LIKE+'%'", "", encoded},
		{"GET", "q/dead-letters?" + selecting("n IN ("), "", wrong},
		{"POST", "q/move", `"selector": "n IN ("`, wrong},
		{"POST", "q/move", `"selector": " "`, empty},
		{"POST", "q/move", `"selector": null`, empty},
		{"POST", "q/move", `"selector": 1`, "selector is not a string"},
		{"POST", "q/move", `"selector": "odd", "messages": []`, "messages and selector exclude each other"},
		{"DELETE", "q/contents?" + selecting("n IN ("), "", wrong},
		{"DELETE", "q/contents?selector=", "", empty},
		{"DELETE", "q/contents?selector", "", empty},
		{"DELETE", "q/contents?" + selecting(" \t\n"), "", empty},
		{"DELETE", "q/contents?selector=a+LIKE+'%'", "", encoded},
		{"DELETE", "q/contents?selector=a='b;c'", "", encoded},
		{"DELETE", "q/contents?selecter=odd", "", "there is no 'selecter'"},
		{"DELETE", "q/contents?selector=TRUE&selector=odd", "", "selector is given twice"},
		{"DELETE", "q/contents", `"selector": "odd"`, "the selector belongs in the query"},
		{"DELETE", "q/messages", "", empty},
		{"DELETE", "q/messages?selector=TRUE&count=1", "", "there is no 'count'"},
		{"DELETE", "q/messages?selector=TRUE&next=1", "", "invalid value of next"},
		{"DELETE", "log/contents?selector=odd", "", "is a stream"},
	} {
		if tt.body != "" {
			tt.body = `{"to": {"queue": "to"}, ` + tt.body + "}"
		}
		a := s.do(tt.method, "/api/queues/%2F/"+tt.path, tt.body)
		if a.status != 400 || !strings.Contains(a.body, tt.reason) {
			t.Errorf("%s %s %s: %d %s, want 400 %s", tt.method, tt.path, tt.body, a.status, a.body, tt.reason)
		}
	}
	s.want("left", s.bodies("q", ""), "0 1 2")

	s.must(201, "PUT", "/api/users/ann", `{"password": "ann", "tags": "management"}`)
	s.must(201, "PUT", "/api/permissions/%2F/ann", `{"configure": ".*", "write": ".*", "read": "^$"}`)
	for _, path := range []string{"contents", "messages"} {
		s.want("without permission", s.as("ann", "DELETE", "/api/queues/%2F/q/"+path+"?selector=odd", "").status, 401)
	}
}

// TestPurgeBacklog purges several batches from queues that are mostly on disk, and consumes the rest.
func TestPurgeBacklog(t *testing.T) { bubble.Run(t, testPurgeBacklog) }

func testPurgeBacklog(t *testing.T) {
	long.SkipIfShort(t)
	h := start(t, func(c *config.Config) { c.CacheBytes = 1 << 20 })
	s := &streamRig{h, dial(t, h.amqp)}
	const n = 3000
	for name, args := range map[string]amqp.Table{
		"plain": nil, "priorities": {"x-max-priority": 1}, "keys": {"x-message-group": "key"},
	} {
		s.declare(name, args)
		for i := range n {
			s.want("publish", s.ch.Publish("", name, false, false, amqp.Publishing{
				DeliveryMode: uint8(1 + i%2), Priority: uint8(i / 2 % 2), Body: make([]byte, 1000),
				Headers: amqp.Table{"n": int32(i), "key": fmt.Sprint(i % 7)},
			}), nil)
		}
		s.await(name, n)
		s.want(name+": purged", s.purge(name, "n % 10 > 0"), n/10*9)
		s.await(name, n/10)
		in, err := s.ch.Consume(name, "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		for range n / 10 {
			if d := <-in; d.Headers["n"].(int32)%10 > 0 {
				t.Fatalf("%s: message %d is still there", name, d.Headers["n"])
			}
		}
	}
}

// purgeInCluster checks that any node purges with a selector, whichever leads the queue.
func purgeInCluster(t *testing.T, hosts [3]*host) {
	s := &streamRig{hosts[0], dial(t, hosts[0].amqp)}
	s.want("confirm mode", s.ch.Confirm(false), nil)
	for _, name := range []string{"single/ü", "mirrored too"} {
		s.declare(name, nil)
		s.numbered(name, 7)
		queue := url.PathEscape(name)
		count := func(n int) {
			t.Helper()
			if n != 1 && (n != 0 || name == "single/ü") { // a leader that moves may leave a batch uncounted
				t.Errorf("%s: %d messages are purged, want 1", name, n)
			}
		}
		for i, h := range hosts {
			other := &streamRig{host: h}
			count(other.purge(queue, fmt.Sprint("n = ", i)))
			a := h.must(200, "DELETE", "/api/queues/%2F/"+queue+"/messages?"+selecting(fmt.Sprint("n = ", i+3)), "")
			count(parse[struct{ Purged int }](t, a.body).Purged)
			a = h.must(400, "DELETE", "/api/queues/%2F/"+queue+"/contents?selector=", "")
			s.want("an empty selector", strings.Contains(a.body, "the selector is empty"), true)
		}
		s.want("left", strings.TrimSuffix(s.drain(name), "+"), name+":6")
	}
}
