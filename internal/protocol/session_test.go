package protocol

import (
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/transport"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

func (c *client) RetryHeld() {
	c.waiting.Retry(&c.Session, func(input string) bool {
		c.input = append(c.input, input...)
		return true
	})
}

// The held publishes of all protocols count against one budget. A session that holds any is no longer read when the
// budget is used up, and gets its held input back when the alarm ends.
func TestHeldPublishesShareOneBudget(t *testing.T) {
	withRig(t, func(r rig) {
		small, large, other := r.connect("one"), r.connect("two"), r.connect("one")
		r.Broker.Alarms.SetMemory(true)
		small.do(func() {
			if _, err := small.Admit(admission.Append, admission.Cost{Messages: 1}); err == ErrHold {
				small.waiting.Add(&small.Session, "held, ", 6)
			}
		})
		large.do(func() { large.waiting.Add(&large.Session, "", int(r.Broker.Pools.Held.Room())) })
		small.do(func() {})
		go small.socket.Write([]byte("later")) // ends when it is read
		other.socket.Write([]byte("read"))
		time.Sleep(3 * transport.SweepEvery)
		synctest.Wait()
		if state := small.Connection().State; len(small.input) > 0 || string(other.input) != "read" ||
			state != "blocked" {
			r.Errorf("during the alarm %q and %q were read; the state is %s", small.input, other.input, state)
		}
		r.Broker.Alarms.SetMemory(false)
		synctest.Wait()
		if got := string(small.input); got != "held, later" {
			r.Errorf("after the alarm %q was read", got)
		}
		large.Close("test")
		synctest.Wait()
		if n := r.HeldBytes(); n != 0 {
			r.Errorf("%d bytes are still charged", n)
		}
	})
}

// A protocol that only calls its channel gets confirms and deliveries, and shows with them in the broker's lists. Its
// unacknowledged deliveries return to the queue when the connection ends.
func TestPublishConsumeAndSettle(t *testing.T) {
	withRig(t, func(r rig) {
		c := r.connect("new")
		var q *broker.Queue
		c.do(func() {
			q = r.declare(c, broker.QueueSpec{Name: "q"})
			c.ch.Deliveries.SetPrefetch(2)
			r.must(c.ch.EnableConfirms(), c.ch.Deliveries.Consume("q", ConsumeOptions{}, ignore))
			for range 5 {
				r.must(c.ch.Publisher.Publish(c.compose("", "q", new(amqp.Properties), []byte("m")), false))
			}
		})
		c.do(func() { r.must(c.ch.Deliveries.Settle(1, false, Ack)) })
		if info := r.Broker.Clients.All()[0].Channels()[0]; c.confirmed != 5 || c.delivered != 3 || info.Unacked != 2 {
			r.Errorf("%d confirmed, %d delivered, %d unacknowledged", c.confirmed, c.delivered, info.Unacked)
		}
		c.socket.Close()
		synctest.Wait()
		if st, _ := q.Stats(); st.Ready != 4 || len(r.Broker.Clients.All()) > 0 {
			r.Errorf("after the end %d messages are ready, and there are %d clients", st.Ready,
				len(r.Broker.Clients.All()))
		}
	})
}

// The input by which a shared listener has chosen the protocol reaches the protocol without waiting for more.
func TestReceiveAfterPrefix(t *testing.T) {
	withRig(t, func(r rig) {
		ours, theirs := net.Pipe()
		defer ours.Close()
		c := &client{service: r.NewService(Spec{})}
		r.Transport.ServeInProcess(theirs, transport.ByPrefix(nil, map[string]transport.Protocol{"HELLO": opener{c}}))
		ours.Write([]byte("HELLO there"))
		synctest.Wait()
		if got := string(c.input); got != "HELLO there" {
			r.Errorf("got %q", got)
		}
	})
}

// Each protocol has its own counters, without any code of its own.
func TestLoginsAreCountedByProtocol(t *testing.T) {
	withRig(t, func(r rig) {
		c := r.connect("new")
		c.do(func() {
			if _, err := c.Authenticate("PLAIN", []byte("\x00ann\x00wrong")); err == nil {
				r.Error("a wrong password is accepted")
			}
		})
		time.Sleep(time.Minute) // the delay of the refusal
		want := []totals.Logins{
			{Protocol: "http"}, {Protocol: "amqp091"}, {Protocol: "stream"}, {Protocol: "new", All: 2, Refused: 1},
		}
		if got := r.Broker.Totals.Logins(); !slices.Equal(got, want) {
			r.Errorf("got %v, want %v", got, want)
		}
	})
}

// No consumer is left without the permission to read, whenever the permission is lost, and whatever the protocol does
// with the error.
func TestConsumerNeedsPermission(t *testing.T) {
	for _, when := range []string{"before", "while starting", "after"} {
		withRig(t, func(r rig) {
			lose := func(now string) {
				if now == when {
					r.must(r.Users.SetPermission("ann", "/", auth.Permission{Configure: ".*", Write: ".*", Read: "^$"}))
				}
			}
			c := r.connect("new")
			var q *broker.Queue
			var err error
			c.do(func() {
				q = r.declare(c, broker.QueueSpec{Name: "q"})
				lose("before")
				err = c.ch.Deliveries.Consume("q", ConsumeOptions{Tag: "t"}, func(*Consumer) { lose("while starting") })
				lose("after")
				if e := c.ReviewRights(nil); e != nil {
					r.Error(e)
				}
			})
			st, _ := q.Stats()
			if (err == nil) != (when == "after") || (len(c.cancelled) > 0) != (when == "after") || st.Consumers > 0 {
				r.Errorf("lost %s: error %v, cancelled %v, %d consumers", when, err, c.cancelled, st.Consumers)
			}
		})
	}
}

// A session that keeps creating and losing queues remembers only a few of them.
func TestDeletedQueuesAreForgotten(t *testing.T) {
	withRig(t, func(r rig) {
		c := r.connect("new")
		c.do(func() {
			d := &c.ch.Deliveries
			for i := range 1000 {
				r.declare(c, broker.QueueSpec{Name: fmt.Sprint(i), Exclusive: true, AutoDelete: true})
				r.must(d.Consume(fmt.Sprint(i), ConsumeOptions{Tag: "tag", NoAck: true}, ignore))
				d.Cancel("tag")
			}
			if exclusive, joined := c.exclusive.queues.len(), d.joined.queues.len(); max(exclusive, joined) > 200 {
				r.Errorf("%d exclusive queues and %d that were consumed from are remembered", exclusive, joined)
			}
		})
	})
}

// A reply that is in transit when its consumer is cancelled is not delivered after the cancellation: some clients would
// close the channel.
func TestDirectReplyAfterCancel(t *testing.T) {
	withRig(t, func(r rig) {
		c := r.connect("new")
		d := &c.ch.Deliveries
		var consumer *Consumer
		c.do(func() {
			r.must(d.ConsumeReplies(ConsumeOptions{Tag: "t", NoAck: true}, func(c *Consumer) { consumer = c }))
		})
		m := amqp.Compose("", consumer.replyName, new(amqp.Properties), nil)
		defer m.Release(1)
		r.Broker.Replies.Reply(consumer.replyName, m)
		c.do(func() { d.Cancel("t") })
		(*queueSession)(d).Deliver(&consumer.inQueue, []queue.Delivery{{Message: m}})
		if c.delivered != 1 || c.ch.counts.deliverNoAck != 1 {
			r.Errorf("%d replies are delivered and %d counted, want 1", c.delivered, c.ch.counts.deliverNoAck)
		}
	})
}

type streamOwner struct{ stream.Owner }

// A stream fills only a part of an outbox, and other queues all of it.
func TestRoomForStreams(t *testing.T) {
	engines := map[queue.Type]queue.EngineFactory{queue.Stream: stream.Engine(streamOwner{})}
	for typ, want := range map[queue.Type]int{queue.Classic: outboxMax, queue.Stream: streamOutboxMax} {
		withRig(t, func(r rig) {
			c := r.connect("new")
			cfg := queue.Config{Type: typ}
			q := queue.NewProxyWithEngine(engines[typ], cfg, queue.NoSettings(), queuetest.NopOwner{}, 0)
			c.Out.Lock()
			defer c.Out.Unlock()
			for range want / transport.RoomStep {
				c.Out.Buf = append(c.Out.Buf, make([]byte, c.Room(q))...)
			}
			if room := c.Room(q); c.Out.Size() != want || room > 0 {
				r.Errorf("a %s queue has room for %d bytes at %d, want none at %d", typ, room, c.Out.Size(), want)
			}
		})
	}
}

func (c *client) compose(exchange, key string, p *amqp.Properties, body []byte) *amqp.Message {
	return c.Build(amqp.AppendAddress(nil, exchange, key), amqp.AppendHeader(nil, p, uint64(len(body))), len(body),
		func(b []byte) []byte { return append(b, body...) })
}

func TestLoginWithKey(t *testing.T) {
	withRig(t, func(r rig) {
		r.Broker.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		_, _, err := r.Users.AddAccessKey("ann", "/", "id", "right")
		r.must(err)
		for _, secret := range []string{"wrong", "right"} {
			c := r.dial("signing")
			c.do(func() {
				key, err := c.LoginWithKey("id", func(known []byte) bool { return string(known) == secret })
				opened, right := c.Open(key.VHost), secret == "right"
				if (err == nil) != right || (opened == nil) != right || right != (key.User == "ann") {
					t.Errorf("the %s secret gives %+v, %v, and then %v", secret, key, err, opened)
				}
			})
		}
	})
}
