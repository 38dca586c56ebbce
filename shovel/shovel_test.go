package shovel_test

import (
	"bytes"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

func TestMain(m *testing.M) { linktest.Main(m) }

type object = map[string]any

// shovel defines a shovel with a short reconnect delay.
func shovel(s *linktest.Site, name string, members object) {
	s.T.Helper()
	members["reconnect-delay"] = 0.1
	s.Parameter("shovel", name, members)
}

// status returns the status of a shovel, nil if there is none.
func status(s *linktest.Site, name string) object {
	s.T.Helper()
	var all []object
	s.Must(s.API.Get(s.T.Context(), "/shovels"+s.Path(), &all))
	for _, o := range all {
		if o["name"] == name {
			return o
		}
	}
	return nil
}

// TestWays checks all kinds of sources and destinations, the changes to messages, and the end of a shovel.
func TestWays(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	ch := s.Channel()
	s.Must(ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	for _, tt := range []struct {
		name    string
		members object
		from    string // exchange; "" publishes directly to the queue named by key
		key     string
		to      string // queue
		want    func(d *amqp.Delivery) bool
	}{
		{"queue to queue", object{"src-queue": "a", "dest-queue": "b"}, "", "a", "b",
			func(d *amqp.Delivery) bool { return d.RoutingKey == "b" && d.Headers["h"] == "v" && d.MessageId == "m" }},
		{"exchange to queue", object{"src-exchange": "x", "src-exchange-key": "c.#", "dest-queue": "d"},
			"x", "c.1", "d",
			func(d *amqp.Delivery) bool { return d.Exchange == "" }},
		{"queue to exchange", object{"src-queue": "e", "dest-exchange": "x", "dest-exchange-key": "f"}, "", "e", "f",
			func(d *amqp.Delivery) bool { return d.Exchange == "x" && d.RoutingKey == "f" }},
		{"properties", object{"src-queue": "g", "dest-queue": "h", "dest-publish-properties": object{
			"delivery_mode": 1, "content_type": "text/x", "priority": 3, "timestamp": 7,
		}},
			"", "g", "h", func(d *amqp.Delivery) bool {
				return d.DeliveryMode == 1 && d.ContentType == "text/x" && d.Priority == 3 &&
					d.Timestamp.Unix() == 7 && d.Headers["h"] == "v"
			}},
		{"headers", object{
			"src-queue": "i", "dest-queue": "j", "dest-add-forward-headers": true, "dest-add-timestamp-header": true,
		}, "", "i", "j", func(d *amqp.Delivery) bool {
			hops, _ := d.Headers["x-shovelled"].([]any)
			at, _ := d.Headers["x-shovelled-timestamp"].(int64)
			want := amqp.Table{
				"shovelled-by": "here", "shovel-type": "dynamic", "shovel-name": "headers", "shovel-vhost": "/",
				"src-uri": "amqp://", "dest-uri": "amqp://", "src-queue": "i", "dest-queue": "j",
			}
			return at > 1e9 && len(hops) == 1 && fmt.Sprint(hops[0]) == fmt.Sprint(want)
		}},
		{"no acknowledgement", object{"src-queue": "k", "dest-queue": "l", "ack-mode": "no-ack"}, "", "k", "l", nil},
		{"acknowledged when published", object{"src-queue": "m", "dest-queue": "n", "ack-mode": "on-publish"},
			"", "m", "n", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ch.QueueDeclare(tt.to, true, false, false, false, nil)
			s.Must(err)
			if to, ok := tt.members["dest-exchange-key"].(string); ok {
				s.Must(ch.QueueBind(tt.to, to, "x", false, nil))
			}
			tt.members["src-uri"], tt.members["dest-uri"] = "amqp://", []string{"amqp://"}
			shovel(s, tt.name, tt.members)
			wait.Until(s.T, "the shovel runs", func() bool { return status(s, tt.name)["state"] == "running" })
			m := amqp.Publishing{Headers: amqp.Table{"h": "v"}, MessageId: "m", UserId: "guest", Body: []byte("body")}
			s.Must(ch.Publish(tt.from, tt.key, false, false, m))
			in, err := s.Channel().Consume(tt.to, "", true, false, false, false, nil)
			s.Must(err)
			if d := <-in; string(d.Body) != "body" || tt.want != nil && !tt.want(&d) {
				t.Errorf("there came %+v", d)
			}
		})
	}
}

// TestCommitted checks that the message of a committed transaction does not wait for another commit at the destination.
func TestCommitted(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	s.Queue("from")
	s.PutWith("", "from", amqp.Table{"x-transaction-id": int32(1), "x-transaction": "prepare"})
	s.PutWith("", "amq.transactions", amqp.Table{"x-transaction-id": "1", "x-transaction": "commit"})
	shovel(s, "s", object{"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://", "dest-queue": "to"})
	s.Arrived("to", 1)
}

// TestLetterL checks that a shovel forwards a message with a large number in a header whose publisher encodes it with
// the letter L, as Celery does.
func TestLetterL(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	shovel(s, "s", object{"src-uri": "amqp://", "src-queue": "a", "dest-uri": s.URI, "dest-queue": "b"})
	wait.Until(s.T, "the shovel runs", func() bool { return status(s, "s")["state"] == "running" })
	conn, err := amqp.DialConfig(s.URI, amqp.Config{Dial: func(network, addr string) (net.Conn, error) {
		nc, err := net.Dial(network, addr)
		return bigL{nc}, err
	}})
	s.Must(err)
	defer conn.Close()
	ch, err := conn.Channel()
	s.Must(err)
	const eta = int64(1766534400000)
	s.Must(ch.Publish("", "a", false, false, amqp.Publishing{Headers: amqp.Table{"eta": eta}}))
	there := s.Channel()
	wait.Until(s.T, "the message comes", func() bool {
		d, ok, err := there.Get("b", true)
		s.Must(err)
		if ok && d.Headers["eta"] != eta {
			t.Errorf("there came %+v", d)
		}
		return ok
	})
}

// bigL encodes the header eta with the letter L.
type bigL struct{ net.Conn }

func (c bigL) Write(b []byte) (int, error) {
	return c.Conn.Write(bytes.ReplaceAll(b, []byte("\x03etal"), []byte("\x03etaL")))
}

// TestDeleteAfter checks that a shovel deletes itself after the configured number of messages, and moves exactly these.
func TestDeleteAfter(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	for after, want := range map[any]int{"queue-length": 10, 3: 3, 0: 0} {
		name := fmt.Sprint("after ", after)
		s.Queue(name)
		s.Put("", name, 0, 10)
		shovel(s, name, object{
			"src-uri": "amqp://", "src-queue": name, "dest-uri": "amqp://", "dest-queue": name + " moved",
			"src-delete-after": after,
		})
		wait.Until(s.T, "the shovel is done", func() bool {
			var all []any
			s.Must(s.API.Get(t.Context(), "/parameters/shovel"+s.Path(), &all))
			return len(all) == 0 && status(s, name) == nil
		})
		if got := s.Ready(name); got != 10-want {
			t.Errorf("%s: %d messages are left, want %d", name, got, 10-want)
		}
		if got := s.Ready(name + " moved"); got != want {
			t.Errorf("%s: %d messages have moved, want %d", name, got, want)
		}
	}
}

// TestBreaks checks that no message is lost if either broker or the connection fails.
func TestBreaks(t *testing.T) {
	t.Parallel()
	local, remote := linktest.Start(t, "near"), linktest.Start(t, "far")
	way := linktest.NewProxy(t, remote.Addr)
	local.Queue("q")
	uris := []string{"amqp://guest:guest@127.0.0.1:1", "amqp://guest:guest@" + way.Addr}
	shovel(local, "s", object{"src-uri": "amqp://", "src-queue": "q", "dest-uri": uris, "dest-queue": "q"})
	const n = 500
	local.Put("", "q", 0, n)
	way.Cut()
	local.Put("", "q", n, n)
	wait.Until(local.T, "one sees why the shovel does not run", func() bool {
		reason, _ := status(local, "s")["reason"].(string)
		return strings.HasPrefix(reason, "destination: amqp://127.0.0.1:")
	})
	way.Restore()
	remote.Restart()
	local.Put("", "q", 2*n, n)
	local.Restart()
	local.Put("", "q", 3*n, n)
	remote.Kill()
	local.Put("", "q", 4*n, n)
	remote.Restart()
	remote.Arrived("q", 5*n)
	wait.Until(local.T, "the source is empty", func() bool { return local.Ready("q") == 0 })
}

// TestRefusals checks that messages that the destination refuses at first are delivered later, and none is lost.
func TestRefusals(t *testing.T) {
	t.Parallel()
	s, remote := linktest.Start(t, "here"), linktest.Start(t, "far")
	remote.Must(remote.API.Put(t.Context(), "/users/other", object{"password": "other", "tags": ""}))
	all := object{"configure": ".*", "write": ".*", "read": ".*"}
	remote.Must(remote.API.Put(t.Context(), "/permissions"+remote.Path()+"/other", all))
	s.Queue("q")
	ch := remote.Channel()
	args := amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}
	_, err := ch.QueueDeclare("q", true, false, false, false, args)
	remote.Must(err)
	shovel(s, "s", object{
		"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://other:other@" + remote.Addr, "dest-queue": "q",
	})

	s.Put("", "q", 0, 5) // the queue has room for one message at a time
	remote.Arrived("q", 5)

	_, err = ch.QueueDelete("q", false, false, false)
	remote.Must(err)
	s.Put("", "q", 5, 5)
	remote.Arrived("q", 5)

	s.Must(s.Channel().Publish("", "q", false, false, amqp.Publishing{UserId: "guest", Body: []byte("guest's")}))
	got := remote.Channel()
	wait.Until(remote.T, "the message of a user whom they do not know there comes", func() bool {
		d, _, err := got.Get("q", true) // a duplicate of another message may be in front
		remote.Must(err)
		return string(d.Body) == "guest's"
	})
	wait.Until(s.T, "the source is empty", func() bool { return s.Ready("q") == 0 })
}

// TestTrouble checks that the status of a failing shovel has the reason, and that the shovel keeps trying without
// affecting its queues.
func TestTrouble(t *testing.T) {
	t.Parallel()
	s, remote := linktest.Start(t, "here"), linktest.Start(t, "far")
	for _, tt := range []struct {
		name    string
		members object
		want    string
	}{
		{"nobody listens", object{"src-uri": "amqp://127.0.0.1:1"},
			"source: amqp://127.0.0.1:1: connect: connection refused"},
		{"no such host", object{"src-uri": "amqp://host.invalid"}, "source: amqp://host.invalid: lookup host.invalid"},
		{"wrong password", object{"dest-uri": "amqp://guest:wrong@" + remote.Addr},
			"destination: amqp://" + remote.Addr + ": username or password not allowed"},
		{"missing vhost", object{"dest-uri": remote.URI + "/missing"},
			"destination: amqp://" + remote.Addr + "/missing: NOT_ALLOWED - vhost missing not found"},
		{"no such user", object{"dest-uri": "amqp://nobody@"}, "destination: amqp://: there is no user 'nobody'"},
		{"not TLS", object{"dest-uri": "amqps://guest:guest@" + remote.Addr},
			"destination: amqps://" + remote.Addr + ": "},
		{"no web server", object{"dest-uri": "http://ann:s3cret@127.0.0.1:1/s3cret"},
			"destination: http://127.0.0.1:1: connect: connection refused"},
		{"missing exchange", object{"dest-exchange": "missing"},
			"destination: NOT_FOUND - no exchange 'missing' in vhost '/'"},
		{"itself", object{"dest-queue": "itself"}, "the destination is the source"},
		{"itself by another way", object{"dest-queue": "itself by another way", "dest-uri": s.URI},
			"the destination is the source"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s.Queue(tt.name)
			s.Put("", tt.name, 0, 1)
			all := object{"src-uri": "amqp://", "dest-uri": "amqp://"}
			if tt.members["src-protocol"] == nil {
				all["src-queue"] = tt.name
			}
			maps.Copy(all, tt.members)
			shovel(s, tt.name, all)
			var reason string
			wait.Until(s.T, "the shovel says what is wrong", func() bool {
				o := status(s, tt.name)
				reason, _ = o["reason"].(string)
				return o["state"] == "terminated"
			})
			if !strings.HasPrefix(reason, tt.want) {
				t.Errorf("the reason is %q, want %q", reason, tt.want)
			}
			s.Must(s.API.Delete(t.Context(), "/shovels/vhost"+s.Path()+linktest.Path(tt.name)))
			wait.Until(s.T, "its message is where it was", func() bool { return s.Ready(tt.name) == 1 })
		})
	}
}

// TestCheck checks that a shovel can be tested before it is defined.
func TestCheck(t *testing.T) {
	t.Parallel()
	s, remote := linktest.Start(t, "here"), linktest.Start(t, "far")
	s.Must(s.API.Put(t.Context(), "/users/reader", object{"password": "reader", "tags": ""}))
	readOnly := object{"configure": "", "write": "", "read": ".*"}
	s.Must(s.API.Put(t.Context(), "/permissions"+s.Path()+"/reader", readOnly))
	s.Queue("q")
	s.Put("", "q", 0, 1)
	for _, tt := range []struct {
		src, dest object
		want      string
	}{
		{object{"src-uri": "amqp://", "src-queue": "q"}, object{"dest-uri": remote.URI, "dest-queue": "q"}, ""},
		{object{"src-uri": "amqp://", "src-exchange": "amq.topic"},
			object{"dest-uri": remote.URI, "dest-exchange": "amq.topic"}, ""},
		{object{"src-uri": "amqp://", "src-queue": "q"}, object{"dest-uri": "amqp://reader@", "dest-queue": "q"},
			"destination: publish to exchange '': ACCESS_REFUSED"},
		{object{"src-uri": "amqp://", "src-queue": "none", "src-predeclared": true}, object{"dest-uri": remote.URI},
			"source: find queue 'none': NOT_FOUND"},
		{object{"src-uri": []string{"amqp://", "amqp://127.0.0.1:1"}, "src-queue": "q"}, object{"dest-uri": remote.URI},
			"source: log in to amqp://127.0.0.1:1: connect: connection refused"},
		{object{"src-uri": "amqp://", "src-queue": "q"}, object{"dest-uri": remote.URI, "dest-exchange": "none"},
			"destination: publish to exchange 'none': NOT_FOUND"},
	} {
		maps.Copy(tt.src, tt.dest)
		if got := s.Check("shovel", tt.src); !strings.HasPrefix(got, tt.want) || tt.want == "" && got != "" {
			t.Errorf("%v: %q, want %q", tt.src, got, tt.want)
		}
	}
	if remote.Ready("q") != -1 || s.Ready("q") != 1 {
		t.Error("a check has changed something")
	}
}

// TestReasonOfClose checks that the reason for which a broker closed a channel is returned, even if it did so before
// the next call.
func TestReasonOfClose(t *testing.T) {
	t.Parallel()
	remote := linktest.Start(t, "far")
	dialer := link.Dialer{Network: machine.OS.Network}
	c, err := dialer.Open(t.Context(), []string{remote.URI}, "/", "test")
	remote.Must(err)
	defer c.Close()
	err = c.On(func(ch *amqp.Channel) error {
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		remote.Must(ch.Publish("none", "", false, false, amqp.Publishing{}))
		<-closed
		return ch.Tx()
	})
	if link.Code(err) != amqp.NotFound {
		t.Errorf("%v, want NOT_FOUND", err)
	}
}

// TestStatic checks that a shovel configured in the settings declares its queues and exchanges.
func TestStatic(t *testing.T) {
	t.Parallel()
	remote := linktest.Start(t, "far")
	s := linktest.Start(t, "here", "warren.shovel.s", `{
		"src-uri": "amqp://", "dest-uri": "`+remote.URI+`", "reconnect-delay": 0.1, "dest-add-forward-headers": true,
		"src-declarations": [
			{"exchange.declare": {"exchange": "in", "type": "fanout", "durable": true}},
			{"queue.declare": {"exclusive": true}},
			{"queue.bind": {"exchange": "in"}}],
		"dest-declarations": [
			{"exchange.declare": {"exchange": "out", "type": "topic"}},
			{"queue.declare": {"queue": "q", "durable": true}},
			{"queue.bind": {"queue": "q", "exchange": "out", "routing_key": "#"}}],
		"dest-exchange": "out"}`)
	wait.Until(s.T, "the shovel runs", func() bool {
		var all []object
		s.Must(s.API.Get(t.Context(), "/shovels", &all))
		return len(all) == 1 && all[0]["state"] == "running" && all[0]["type"] == "static"
	})
	s.Put("in", "k", 0, 1)
	in, err := remote.Channel().Consume("q", "", true, false, false, false, nil)
	remote.Must(err)
	if d := <-in; d.RoutingKey != "k" || d.Exchange != "out" || d.Headers["x-shovelled"] == nil {
		t.Errorf("there came %+v", d)
	}
}

// TestBlocked checks that the status shows that the destination has too little memory or disk space, and that the
// messages arrive afterwards.
func TestBlocked(t *testing.T) {
	t.Parallel()
	local, remote := linktest.Start(t, "near"), linktest.Start(t, "far", "disk_free_limit.absolute", "1000TB")
	local.Queue("q")
	local.Put("", "q", 0, 10)
	shovel(local, "s", object{"src-uri": "amqp://", "src-queue": "q", "dest-uri": remote.URI, "dest-queue": "q"})
	is := func(want string) func() bool {
		return func() bool {
			var all []object
			local.Must(local.API.Get(t.Context(), "/shovels", &all))
			return len(all) == 1 && all[0]["blocked_status"] == want
		}
	}
	wait.Until(local.T, "the shovel is blocked", is("blocked"))
	remote.Must(remote.API.Put(t.Context(), "/warren/disk-free-limit", object{"absolute": "0"}))
	remote.Arrived("q", 10)
	wait.Until(local.T, "the shovel is not blocked", is("running"))
}

// TestRabbitMQ checks that Warren's shovels move messages between a RabbitMQ and a Warren, and that RabbitMQ's do.
func TestRabbitMQ(t *testing.T) {
	t.Parallel()
	rabbit, warren := linktest.RabbitMQ(t), linktest.Start(t, "warren")
	const n = 500
	for i, by := range []*linktest.Site{rabbit, warren} {
		for j, way := range []struct{ from, to *linktest.Site }{{rabbit, warren}, {warren, rabbit}} {
			name := fmt.Sprint("q", i, j)
			way.from.Queue(name)
			way.from.Put("", name, 0, n)
			road := linktest.NewProxy(t, way.to.Addr)
			by.Parameter("shovel", name, object{
				"src-uri": way.from.URI + way.from.Path(), "src-queue": name,
				"dest-uri": "amqp://guest:guest@" + road.Addr + way.to.Path(), "dest-queue": name,
				"add-forward-headers": true, "reconnect-delay": 1,
			})
			wait.Until(way.to.T, "the queue is made", func() bool { return way.to.Ready(name) >= 0 })
			for body, times := range way.to.Arrived(name, n) {
				if times != 1 {
					t.Errorf("message %s came %d times", body, times)
				}
			}
			way.from.Put("", name, n, n) // some are on their way when the connection is cut
			road.Cut()
			way.from.Put("", name, 2*n, n)
			road.Restore()
			way.to.Arrived(name, 2*n)
		}
	}
	var theirs, ours []object
	rabbit.Must(rabbit.API.Get(t.Context(), "/shovels"+rabbit.Path(), &theirs))
	warren.Must(warren.API.Get(t.Context(), "/shovels"+warren.Path(), &ours))
	if len(theirs) != 2 || len(ours) != 2 {
		t.Fatalf("there are shovels %v and %v", theirs, ours)
	}
	ofVersion4 := []string{"pending", "remaining", "remaining_unacked"}
	for member := range theirs[0] {
		if _, ok := ours[0][member]; !ok && !slices.Contains(ofVersion4, member) {
			t.Errorf("a shovel's status has no %s, which RabbitMQ's has: %v", member, theirs[0])
		}
	}
	selectFromRabbitMQ(warren, rabbit)
	if rabbit.IsRabbitMQ4() { // 3.13 would need a plugin
		needs.Protocols(t, needs.AMQP10)
		runCases10(t, warren, rabbit)
	}
}

// TestCluster checks that any node of a cluster lists each shovel once, and can restart it wherever it runs.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := linktest.StartCluster(t, "cluster", 2)
	one := nodes[0]
	one.Queue("q")
	names := []string{"a", "b", "c"}
	for _, name := range names {
		shovel(one, name, object{"src-uri": "amqp://", "src-queue": "q", "dest-uri": "amqp://", "dest-queue": name})
	}
	run := func(s *linktest.Site) func() bool {
		return func() bool {
			var all []object
			s.Must(s.API.Get(t.Context(), "/shovels", &all))
			down := func(o object) bool { return o["state"] != "running" }
			return len(all) == len(names) && !slices.ContainsFunc(all, down)
		}
	}
	for _, s := range nodes {
		wait.Until(s.T, "a node shows that each runs on one", run(s))
	}
	for _, s := range nodes {
		for _, name := range names {
			s.Must(s.API.Delete(t.Context(), linktest.Path("shovels", "vhost", "/", name, "restart")))
		}
		wait.Until(s.T, "they run again", run(s))
	}
}

// A shovel has one login for the messages of all users, so their sequence numbers do not count at its destination. Even
// equal messages may come from different users.
func TestSequenceNumbersOfSeveralUsers(t *testing.T) {
	t.Parallel()
	s := linktest.Start(t, "here")
	s.Queue("all")
	sources := []string{"ann", "bob"}
	for _, source := range sources {
		s.Queue(source)
		s.PutWith("", source, amqp.Table{"x-producer-id": "p", "x-producer-sequence": int64(1)})
		shovel(s, source, object{"src-uri": "amqp://", "src-queue": source, "dest-uri": "amqp://", "dest-queue": "all"})
	}
	wait.Until(s.T, "both messages arrive", func() bool { return s.Ready("all") == len(sources) })
}
