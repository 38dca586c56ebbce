package mgmt_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

var asStream = amqp.Table{"x-queue-type": "stream"}

// A stretch is a range of offsets in a response.
type stretch struct{ From, Until int }

// A streamPage is a response to browsing a stream.
type streamPage struct {
	Messages []struct {
		Offset, Timestamp int64
		ID, Payload       string
	}
	Next string
}

// A replayed is a response to copying from a stream.
type replayed struct {
	Done, Gone, Bytes int
	First             int `json:"first_offset"`
	Last              int `json:"last_offset"`
	Range, Rest       *stretch
	Stopped, Next     string
}

func (s *streamRig) page(query string) streamPage {
	s.t.Helper()
	return parse[streamPage](s.t, s.must(200, "GET", "/api/queues/%2F/log/messages?"+query, "").body)
}

// payloads returns the bodies of the messages that a query finds in the stream log, on pages of two.
func (s *streamRig) payloads(query string) (all string) {
	s.t.Helper()
	for _, m := range s.browse("log", "count=2&"+query) {
		all += m.Payload
	}
	return all
}

// replay sends one request to copy from the stream log. what is JSON without its braces.
func (s *streamRig) replay(what string) replayed {
	s.t.Helper()
	return parse[replayed](s.t, s.must(200, "POST", "/api/queues/%2F/log/copy", "{"+what+"}").body)
}

// burst publishes n messages to the stream log, and waits for their confirms.
func (s *streamRig) burst(n, size int) {
	s.t.Helper()
	for range n - 1 {
		if err := s.ch.Publish("", "log", false, false, amqp.Publishing{Body: make([]byte, size)}); err != nil {
			s.t.Fatal(err)
		}
	}
	s.publish("", "log", string(make([]byte, size)), nil)
}

// newLog returns a node with the queue to, and the stream log with the messages 0 to 9. The routing key of the odd
// ones is orders.odd. No two have the same timestamp.
func newLog(t *testing.T) *streamRig {
	s := newStreamRig(t, "to")
	s.declare("log", asStream)
	if err := s.ch.QueueBind("log", "#", "amq.topic", false, nil); err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		s.publish("amq.topic", []string{"even", "orders.odd"}[i%2], fmt.Sprint(i), amqp.Table{"n": int32(i)})
		time.Sleep(time.Millisecond) // each message has another timestamp
	}
	return s
}

func TestBrowseStream(t *testing.T) { bubble.Run(t, testBrowseStream) }

func testBrowseStream(t *testing.T) {
	s := newLog(t)
	all := s.page("").Messages
	at := func(i int) string { return time.UnixMilli(all[i].Timestamp).UTC().Format(time.RFC3339Nano) }
	filter := func(f string) string { return "filter=" + url.QueryEscape(f) }
	for query, want := range map[string]string{
		"": "0123456789", "from=3&until=7": "34567", "from=0&until=0": "0", "until=99&from=9": "9", "from=10": "",
		"from=-3": "789", "from=-99&until=-9": "01", "until=-11": "", "from=8&until=-5": "", "position=9": "89",
		"from=9223372036854775807": "", "from=-9223372036854775808&until=9223372036854775807": "0123456789",
		"from=" + at(2) + "&until=" + at(5): "234", "from=7&until=" + at(9): "78",
		"from=1h": "0123456789", "until=1h": "", "from=2999-01-01T00:00:00Z": "", "id=" + all[0].ID: "0",
		"from=2&until=8&" + filter(`{"routing_key": "orders.#"}`): "357", filter(`{"headers": {"n": 4}}`): "4",
	} {
		s.want(query, s.payloads(query), want)
	}
	s.want("offset", s.page("from=6").Messages[0].Offset, 6)

	first := s.page("count=9")
	s.publish("", "log", "later", nil)
	s.want("the end is that of the first request", len(s.page("next="+first.Next).Messages), 1)

	peeked := s.must(200, "GET", "/api/queues/%2F/log/peek/3", "").body
	s.want("peek", parse[struct {
		Payload string
		Left    int `json:"message_count"`
	}](t, peeked), "{Payload:2 Left:8}")
}

func TestReplay(t *testing.T) { bubble.Run(t, testReplay) }

func testReplay(t *testing.T) {
	s := newLog(t)
	const what = `"from": 2, "until": "8", "filter": {"routing_key": "orders.#"}, "to": {"queue": "to"}`
	for _, dry := range []bool{true, false} {
		r := s.replay(fmt.Sprint(what, `, "dry_run": `, dry))
		s.want("result", fmt.Sprint(r.Done, r.Bytes, r.First, r.Last, r.Range, r.Rest), "3 3 3 7 &{2 8} <nil>")
	}
	d, _, err := s.ch.Get("to", true)
	s.want("a copy", fmt.Sprintln(d.Exchange, d.Headers, d.DeliveryMode, err),
		"amq.topic map[n:3 x-stream-offset:3] 2 <nil>\n")
	s.want("the others", s.drain("to"), "orders.odd:5 orders.odd:7")

	all := s.page("").Messages
	r := s.replay(fmt.Sprintf(`"messages": [%q, %q, "0-3-00000000"], "to": {"exchange": "", "routing_key": "to"}`,
		all[9].ID, all[0].ID))
	s.want("by ID", fmt.Sprintln(r.Gone, s.drain("to")), "1 to:0 to:9\n")

	s.declare("full", amqp.Table{"x-max-length-bytes": 2, "x-overflow": "reject-publish"})
	r = s.replay(`"from": 4, "to": {"queue": "full"}`)
	s.want("a full queue", fmt.Sprint(r.Done, r.Last, r.Rest, r.Stopped != ""), "2 5 &{6 9} true")
	s.drain("full")
	s.replay(fmt.Sprintf(`"next": %q, "to": {"queue": "full"}`, r.Next))
	s.want("continued", s.drain("full"), "even:6 orders.odd:7")

	s.burst(2490, 1)
	s.want("into itself, in several batches", s.transfer("log/copy", `"to": {"queue": "log"}`).Done, 2500)
	s.want("its end", s.page("from=-1").Messages[0].Offset, 4999)
}

// TestReplayAfterRetention checks that messages that retention has removed are reported if the range names them.
func TestReplayAfterRetention(t *testing.T) { bubble.Run(t, testReplayAfterRetention) }

func testReplayAfterRetention(t *testing.T) {
	s := newStreamRig(t, "to")
	s.declare("log", amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": 5000})
	for range 20 {
		s.burst(1, 1000)
	}
	var oldest int
	wait.UntilNil(t, "the expected response", func() error { // retention has no deadline
		before := s.page("").Messages
		r := s.replay(`"from": 1, "to": {"queue": "to"}, "dry_run": true`)
		oldest = int(before[0].Offset)
		if oldest < 10 || r.Gone != oldest-1 || r.Done != 20-oldest {
			return fmt.Errorf("%+v, and the oldest is %d", r, oldest)
		}
		return nil
	})
	s.want("all gone", s.replay(`"from": 2, "until": 5, "to": {"queue": "to"}`).Gone, 4)
	s.want("from the oldest", s.replay(`"to": {"queue": "to"}`).Gone, 0)
}

// TestDeadLettersInStream finds dead letters in a stream, and returns copies.
func TestDeadLettersInStream(t *testing.T) { bubble.Run(t, testDeadLettersInStream) }

func testDeadLettersInStream(t *testing.T) {
	s := newStreamRig(t)
	s.declare("log", asStream)
	s.declare("q", amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "log"})
	s.publish("", "log", "alive", nil)
	s.publish("", "q", "dead", nil)
	s.must(200, "POST", "/api/queues/%2F/q/get", `{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}`)
	s.await("log", 2)
	s.want("deaths", parse[struct {
		List   []struct{ Queue string } `json:"dead_letters"`
		Others int
	}](t, s.must(200, "GET", "/api/queues/%2F/log/dead-letters", "").body), "{List:[{Queue:q}] Others:1}")
	s.replay(`"to": {"origin": "queue"}`)
	s.want("returned", s.drain("q"), "q:dead")
}

func TestReplayRefused(t *testing.T) { bubble.Run(t, testReplayRefused) }

func testReplayRefused(t *testing.T) {
	s := newLog(t)
	for name, p := range map[string]string{
		"reader": `{"configure": "", "read": "^log$", "write": ""}`,
		"writer": `{"configure": "", "read": "^to$", "write": ".*"}`,
	} {
		s.must(201, "PUT", "/api/users/"+name, fmt.Sprintf(`{"password": %q, "tags": "management"}`, name))
		s.must(201, "PUT", "/api/permissions/%2F/"+name, p)
	}
	refused := func(user, path, what string, status int, reason string) {
		t.Helper()
		method := "GET"
		if what != "" {
			method, what = "POST", `{"to": {"queue": "to"}, `+what+"}"
		}
		a := s.as(user, method, "/api/queues/%2F/"+path, what)
		var got struct{ Reason string }
		json.Unmarshal([]byte(a.body), &got)
		if a.status != status || !strings.Contains(got.Reason, reason) {
			t.Errorf("%s %s %s: %d %s, want %d %s", user, path, what, a.status, a.body, status, reason)
		}
	}
	refused("reader", "log/messages?from=1h", "", 200, "")
	refused("writer", "log/messages?from=1h", "", 401, "read access")
	refused("reader", "log/copy", `"from": 0`, 401, "write access")
	refused("writer", "log/copy", `"from": 0`, 401, "read access")
	refused("guest", "log/move", `"from": 0`, 400, "copy them instead")
	refused("guest", "log/copy", `"from": 5, "until": 4`, 400, "ends before it begins")
	refused("guest", "log/copy", `"from": "1h", "until": "2h"`, 400, "ends before it begins")
	refused("guest", "log/copy", `"until": "14:00"`, 400, "'14:00' is not first, last")
	refused("guest", "log/copy", `"from": 1.5`, 400, "from is not a string")
	refused("guest", "log/copy", `"from": 1, "messages": []`, 400, "messages excludes from and until")
	refused("guest", "log/messages?from=1&position=2", "", 400, "position excludes from and until")
	refused("guest", "to/copy", `"from": 1`, 400, "from and until are for streams")

	next := fmt.Sprintf(`"next": %q`, s.page("count=1").Next)
	s.must(204, "DELETE", "/api/queues/%2F/log", "")
	refused("guest", "log/copy", next, 404, "")
	s.declare("log", asStream)
	refused("guest", "log/copy", next, 404, "has no offset 9")
	s.want("copied", s.drain("to"), "")
}

func TestReplayDuringAlarm(t *testing.T) { bubble.Run(t, testReplayDuringAlarm) }

func testReplayDuringAlarm(t *testing.T) {
	s := newLog(t)
	dir := s.node.Settings().DataDir
	s.ch.Close()
	s.node.Close()
	s = &streamRig{host: start(t, func(c *config.Config) { c.DataDir, c.DiskFreeLimit = dir, 1<<60 })}
	wait.UntilNil(t, "the expected response", func() error {
		if a := s.do("GET", "/api/health/checks/alarms", ""); a.status == 200 {
			return errors.New("no alarm")
		}
		return nil
	})
	s.want("a dry run", s.replay(`"to": {"queue": "to"}, "dry_run": true`).Done, 10)
	s.must(503, "POST", "/api/queues/%2F/log/copy", `{"to": {"queue": "to"}}`)
}

// replayInCluster browses and copies through the leader of a stream, and through the other nodes.
func replayInCluster(t *testing.T, hosts [3]*host) {
	s := &streamRig{hosts[0], dial(t, hosts[0].amqp)}
	if err := s.ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	s.declare("log", amqp.Table{"x-queue-type": "stream", "x-initial-cluster-size": 2})
	for i, h := range hosts {
		other := &streamRig{h, dial(t, h.amqp)}
		from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
		other.declare(from, nil)
		s.declare(to, nil)
		s.publish("", from, fmt.Sprint(i), nil)
		other.want("moved into the stream", other.transfer(from+"/move", `"to": {"queue": "log"}`).Done, 1)
		other.want("browsed", other.payloads("from=1h"), "012"[:i+1])
		other.want("copied", other.replay(`"from": -1, "to": {"queue": "`+to+`"}`).Last, i)
		other.want("left and arrived", s.drain(from)+s.drain(to), fmt.Sprint(from, ":", i))
	}
}
