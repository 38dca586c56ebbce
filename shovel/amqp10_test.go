package shovel_test

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A case10 is one case with AMQP 1.0. Its shovel runs at here, and moves from the queue a to the queue b of there.
type case10 struct {
	*testing.T
	here, there *linktest.Site
	uri         string // of there, for the shovel
}

var cases10 = []struct {
	name string
	run  func(case10)
}{
	{"unchanged", unchanged10},
	{"changes", changes10},
	{"to 0-9-1", to091},
	{"from 0-9-1", from091},
	{"to a web server", toWeb10},
	{"full queue", fullQueue10},
	{"unroutable", unroutable10},
	{"broken connection", brokenConnection10},
	{"delete after", deleteAfter10},
	{"selector", selector10},
	{"stream", stream10},
	{"user id", userID10},
	{"faults", faults10},
}

// TestAMQP10 runs the cases with another Warren, and with the shovel's own node.
func TestAMQP10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	t.Parallel()
	here := linktest.Start(t, "here")
	t.Run("remote", func(t *testing.T) { runCases10(t, here, linktest.Start(t, "there")) })
	t.Run("local", func(t *testing.T) { runCases10(t, here, here) })
}

// TestAlarmOverTLS10 checks that a shovel waits for a destination without disk space, and says so.
func TestAlarmOverTLS10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	t.Parallel()
	certs, err := filepath.Abs("../testdata/tls")
	if err != nil {
		t.Fatal(err)
	}
	addr := freeport.Addr()
	here, there := linktest.Start(t, "here"), linktest.Start(t, "there", "disk_free_limit.absolute", "1000TB",
		"listeners.ssl.test", addr, "ssl_options.certfile", certs+"/server_cert.pem",
		"ssl_options.keyfile", certs+"/server_key.pem")
	c := case10{t, here, there, "amqps://guest:guest@" + addr + "?cacertfile=" + certs + "/ca_cert.pem"}
	const n = 3000
	here.Queue("a")
	there.Queue("b")
	here.Put("", "a", 0, n)
	c.shovel(object{"src-uri": "amqp://"})
	c.shows("blocked_reason", "low on memory or disk space")
	there.Must(there.API.Put(t.Context(), "/warren/disk-free-limit", object{"absolute": "0"}))
	c.expect(0, n)
	c.shows("blocked_status", "running")
}

func runCases10(t *testing.T, here, there *linktest.Site) {
	for i, tt := range cases10 {
		t.Run(tt.name, func(t *testing.T) {
			vhost := fmt.Sprint("ten ", i)
			c := case10{T: t, here: here.In(t, vhost)}
			c.there, c.uri = c.here, "amqp://"+c.here.Path()
			if there != here {
				c.there = there.In(t, vhost)
				c.uri = c.there.URI + c.there.Path()
			}
			c.declare("a", amqp.Table{"x-queue-type": "quorum"})
			c.declare("b", nil)
			tt.run(c)
		})
	}
}

// declare replaces a queue.
func (c case10) declare(name string, args amqp.Table) {
	ch := c.there.Channel()
	_, err := ch.QueueDelete(name, false, false, false)
	c.there.Must(err)
	_, err = ch.QueueDeclare(name, true, false, false, false, args)
	c.there.Must(err)
}

// definition returns a definition with AMQP 1.0 at both ends, and with members. A member nil removes a member.
func (c case10) definition(members object) object {
	all := object{
		"src-protocol": "amqp10", "src-uri": c.uri, "src-address": "/queues/a",
		"dest-protocol": "amqp10", "dest-uri": c.uri, "dest-address": "/queues/b",
	}
	maps.Copy(all, members)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	return all
}

func (c case10) shovel(members object) { shovel(c.here, "s", c.definition(members)) }

// shows waits until a member of the shovel's status contains text.
func (c case10) shows(member, text string) {
	c.Helper()
	wait.UntilNil(c.T, "the status changes", func() error {
		if now := status(c.here, "s"); !strings.Contains(fmt.Sprint(now[member]), text) {
			return fmt.Errorf("%s lacks %q in %v", member, text, now)
		}
		return nil
	})
}

func (c case10) holds(queue string, n int) {
	c.Helper()
	wait.Until(c.T, "a queue has the expected length", func() bool { return c.there.Ready(queue) == n })
}

// get takes the next message of b.
func (c case10) get() (d amqp.Delivery) {
	c.Helper()
	ch := c.there.Channel()
	wait.Until(c.T, "a message comes", func() (ok bool) {
		var err error
		d, ok, err = ch.Get("b", true)
		c.there.Must(err)
		return ok
	})
	return d
}

// expect takes the messages with the numbers from first to before end from b, which must come in order.
func (c case10) expect(first, end int) {
	c.Helper()
	for i, m := range c.there.Receive10("/queues/b", nil, end-first) {
		var parsed amqp10.Message
		c.there.Must(parsed.ParseTransfer(m))
		if body := string(parsed.AppendBody(nil)); body != strconv.Itoa(first+i) {
			c.Fatalf("got message %s, want %d", body, first+i)
		}
	}
}

func unchanged10(c case10) {
	messages := [][]byte{
		linktest.Bare(""), linktest.Bare(strings.Repeat("several frames ", 30000)),
		linktest.Section(0x77, amqp10.Map{{Key: int8(2), Value: amqp10.Symbols{"a"}}, {Key: int8(1), Value: nil}}),
		slices.Concat(linktest.Section(0x75, []byte("one")), linktest.Section(0x75, []byte("two"))),
	}
	for i := range 300 {
		messages = append(messages, linktest.Bare(strconv.Itoa(i)))
	}
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		c.there.Send10("/queues/a", messages...)
		c.shovel(object{"ack-mode": mode, "src-prefetch-count": 70, "src-delete-after": "queue-length"})
		for i, got := range c.there.Receive10("/queues/b", nil, len(messages)) {
			if !bytes.HasSuffix(got, messages[i]) {
				c.Fatalf("%s: message %d is %.300q, want %.300q", mode, i, got, messages[i])
			}
		}
		wait.Until(c.T, "the shovel is done", func() bool { return status(c.here, "s") == nil })
		c.holds("a", 0)
	}
}

func changes10(c case10) {
	c.there.Send10("/queues/a", linktest.Bare("body"))
	c.shovel(object{
		"dest-properties":             object{"content_type": "new/type", "creation_time": "9000"},
		"dest-application-properties": object{"y": "new"}, "dest-message-annotations": object{"x-new": "v"},
		"dest-add-forward-headers": true, "dest-add-timestamp-header": true,
	})
	d := c.get()
	at, _ := d.Headers["x-opt-shovelled-timestamp"].(int64)
	got := fmt.Sprintln(d.ContentType, d.Timestamp.Unix(), d.MessageId, d.DeliveryMode, at > 1e12,
		d.Headers["y"], d.Headers["z"], d.Headers["x-new"], d.Headers["x-opt-shovel-name"], string(d.Body))
	if want := "new/type 9 7 2 true new symbol v s body\n"; got != want {
		c.Errorf("got %q, want %q", got, want)
	}
	c.shows("src_address", "/queues/a")
	c.shows("dest_protocol", "amqp10")
}

// to091Members make the destination one of AMQP 0-9-1.
func to091Members(more object) object {
	more["dest-protocol"], more["dest-address"] = nil, nil
	return more
}

func to091(c case10) {
	c.there.Must(c.there.Channel().QueueBind("b", "a", "amq.direct", false, nil))
	c.there.Send10("/queues/a", slices.Concat(
		linktest.Section(0x72, amqp10.Map{{Key: amqp10.Symbol("x-list"), Value: []any{amqp10.Timestamp(5000)}}}),
		linktest.Section(0x73, []any{"id"}), linktest.Section(0x77, "text")))
	c.shovel(to091Members(object{"dest-exchange": "amq.direct", "dest-add-forward-headers": true}))
	if d := c.get(); string(d.Body) != "text" || d.MessageId != "id" || d.RoutingKey != "a" || d.DeliveryMode != 2 ||
		!strings.Contains(fmt.Sprint(d.Headers["x-shovelled"]), "/queues/a") || d.Headers["x-list"] == nil {
		c.Errorf("there came %+v", d)
	}
}

func from091(c case10) {
	c.shovel(object{"src-protocol": nil, "src-address": nil, "src-queue": "a"})
	sent := amqp.Publishing{
		Headers:   amqp.Table{"n": int32(1), "x-table": amqp.Table{"a": []any{"b"}}},
		MessageId: "id", ReplyTo: "answers", Type: "kind", AppId: "app", Priority: 3, DeliveryMode: 2,
		Body: []byte("body"),
	}
	c.there.Must(c.there.Channel().Publish("", "a", false, false, sent))
	d := c.get()
	got := fmt.Sprintln(d.Headers["n"], d.Headers["x-table"], d.MessageId, d.ReplyTo, d.Type, d.AppId, d.Priority,
		d.DeliveryMode, string(d.Body))
	if want := "1 map[a:[b]] id answers kind app 3 2 body\n"; got != want {
		c.Errorf("got %q, want %q", got, want)
	}
}

func toWeb10(c case10) {
	posted := make(chan string, 1)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		posted <- r.Header.Get("Content-Type") + " " + string(body)
	}))
	defer web.Close()
	c.there.Send10("/queues/a", linktest.Bare("body"))
	c.shovel(to091Members(object{"dest-uri": web.URL}))
	c.shows("forwarded", "1")
	if got := <-posted; got != "text/x body" {
		c.Errorf("got %q", got)
	}
}

// fullQueue10 checks that refusals, and a destination that is deleted, return no message to the source.
func fullQueue10(c case10) {
	c.declare("a", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0})
	c.declare("b", amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	c.there.Put("", "a", 0, 1)
	c.shovel(nil)
	c.shows("blocked_reason", "refuses a message")
	c.there.Put("", "a", 1, 4)
	_, err := c.there.Channel().QueueDelete("b", false, false, false)
	c.there.Must(err)
	c.shows("blocked_reason", "amqp:not-found")
	c.there.Queue("b")
	c.expect(0, 5)
	c.shows("blocked_status", "running")
}

func unroutable10(c case10) {
	c.there.Put("", "a", 0, 1)
	c.shovel(object{"dest-address": "/exchanges/amq.direct/k"})
	c.shows("blocked_reason", "released")
	c.there.Must(c.there.Channel().QueueBind("b", "k", "amq.direct", false, nil))
	c.expect(0, 1)
}

func brokenConnection10(c case10) {
	const n = 300
	road := linktest.NewProxy(c, c.there.Addr)
	uri := "amqp://guest:guest@" + road.Addr + "?hostname=vhost:" + c.there.Path()[1:]
	c.shovel(object{"src-uri": uri, "dest-uri": uri})
	c.shows("state", "running")
	c.there.Put("", "a", 0, n) // some are on their way when the connections are cut
	road.Cut()
	c.shows("state", "terminated")
	c.there.Put("", "a", n, n)
	road.Restore()
	c.there.Arrived("b", 2*n)
}

func deleteAfter10(c case10) {
	c.declare("a", amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 0}) // a surplus delivery would be lost
	c.there.Put("", "a", 0, 10)
	c.shovel(object{"src-delete-after": 4, "src-prefetch-count": 3})
	c.expect(0, 4)
	wait.Until(c.T, "the shovel is done", func() bool { return status(c.here, "s") == nil })
	c.holds("a", 6)
	c.holds("b", 0)
}

func selector10(c case10) {
	c.declare("a", nil)
	c.there.PutWith("", "a", amqp.Table{"n": int32(1)})
	c.there.PutWith("", "a", amqp.Table{"n": int32(2)})
	c.shovel(object{"src-selector": "n = 2"})
	if c.there.IsRabbitMQ4() {
		c.shows("reason", "knows no selectors")
		c.holds("a", 2)
		return
	}
	if d := c.get(); d.Headers["n"] != int32(2) {
		c.Errorf("there came %+v", d)
	}
	c.holds("a", 1)
}

func stream10(c case10) {
	c.declare("a", amqp.Table{"x-queue-type": "stream"})
	c.there.Put("", "a", 0, 5)
	road := linktest.NewProxy(c, c.there.Addr)
	c.shovel(object{
		"src-uri":           "amqp://guest:guest@" + road.Addr + c.there.Path(),
		"src-consumer-args": object{"x-stream-offset": 2},
	})
	c.shows("forwarded", "3")
	road.Cut()
	c.there.Put("", "a", 5, 2)
	road.Restore()
	c.expect(2, 7)
}

func userID10(c case10) {
	c.there.Must(c.there.API.Put(c.Context(), "/users/ten", object{"password": "p", "tags": ""}))
	defer c.there.API.Delete(c.Context(), "/users/ten")
	all := object{"configure": ".*", "write": ".*", "read": ".*"}
	c.there.Must(c.there.API.Put(c.Context(), linktest.Path("permissions", c.there.VHost, "ten"), all))
	c.there.Send10("/queues/a",
		append(linktest.Section(0x73, []any{"id", []byte("guest")}), linktest.Section(0x77, "")...))
	c.shovel(object{"dest-uri": "amqp://ten:p@" + c.there.Addr + c.there.Path()})
	if d := c.get(); d.UserId != "" || d.MessageId != "id" {
		c.Errorf("there came %+v", d)
	}
}

func faults10(c case10) {
	if faults := c.here.Check("shovel", c.definition(nil)); faults != "" {
		c.Error(faults)
	}
	for _, tt := range []struct {
		members object
		reason  string
	}{
		{object{"src-address": "/queues/none"}, "amqp:not-found"},
		{object{"dest-address": "/exchanges/none"}, "amqp:not-found"},
		{object{"dest-uri": "amqp://guest:wrong@" + c.there.Addr}, "the login was refused"},
		{object{"dest-properties": object{"colour": "red"}}, "there is no property 'colour'"},
		{object{"dest-properties": object{"group_sequence": "-1"}}, "group_sequence is not a number"},
		{object{"dest-message-annotations": object{"a": "b"}}, "'a' is reserved"},
	} {
		if faults := c.here.Check("shovel", c.definition(tt.members)); !strings.Contains(faults, tt.reason) {
			c.Errorf("%v: the check finds %q, want %s", tt.members, faults, tt.reason)
		}
		c.shovel(tt.members)
		c.shows("reason", tt.reason)
	}
	c.shovel(object{"dest-address": "/amq/queue/a"})
	c.shows("reason", "the destination is the source")
}
