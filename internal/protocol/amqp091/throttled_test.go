package amqp091

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/parameter"
	"github.com/warrenmq/warren/internal/definitions/policy"
	"github.com/warrenmq/warren/internal/protocol"
)

// A quotaHost is a host with quotas, the fake clock, and the queues "in" and "out".
type quotaHost struct {
	*host
	warnings lineCounter
}

type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(line []byte) (int, error) {
	c.Add(1)
	return len(line), nil
}

func withQuotas(t *testing.T, test func(*testing.T, *quotaHost)) {
	synctest.Test(t, func(t *testing.T) {
		h := new(quotaHost)
		h.host = startWithoutPort(t, func(o *options) {
			o.Options.Log = slog.New(slog.NewTextHandler(&h.warnings, &slog.HandlerOptions{Level: slog.LevelWarn}))
			o.ConsumerTimeout = 5 * time.Second
		})
		h.broker.Gate().Set(&versions.State{Finalized: versions.Newest(), Active: versions.Newest()})
		defer h.broker.Quotas().Start(nil)()
		r := h.client(0)
		for _, name := range []string{"in", "out"} {
			r.call(1, &amqp.QueueDeclare{Queue: name}, &amqp.QueueDeclareOk{})
		}
		test(t, h)
	})
}

func (h *quotaHost) vhost() *broker.VHost { return mustVHost(h.t, h.host) }

// client returns a client with channel 1.
func (h *quotaHost) client(heartbeat uint16) *raw {
	r := h.pipe(heartbeat)
	r.open(1)
	return r
}

// limit sets a limit of the vhost, and waits until the limit applies.
func (h *quotaHost) limit(name string, n int64) {
	must(h.t, h.vhost().SetLimit(name, n))
	time.Sleep(50 * time.Millisecond)
}

// expect checks that a queue has from least to most ready messages.
func (h *quotaHost) expect(queue string, least, most int) {
	h.t.Helper()
	synctest.Wait()
	q, err := h.vhost().Queue(queue, nil)
	must(h.t, err)
	if n := q.StatsSnapshot().Ready; n < least || n > most {
		h.t.Errorf("queue %s has %d messages, want %d to %d", queue, n, least, most)
	}
}

// fill publishes n messages on channel 1.
func (r *raw) fill(queue string, n int) {
	for i := range n {
		r.publish(1, "", queue, false, strconv.Itoa(i))
	}
	r.flush()
}

// discard reads and drops all further output.
func (r *raw) discard() {
	go func() { // ends with the connection
		for _, err := r.tryFrame(); err == nil; _, err = r.tryFrame() {
		}
	}()
}

// flood publishes messages of 4000 bytes without end, and discards all output.
func (r *raw) flood(queue string) {
	r.discard()
	go func() { // ends with the connection
		for err := error(nil); err == nil; err = r.tryFlush() {
			r.publish(1, "", queue, false, strings.Repeat("x", 4000))
		}
	}()
}

func (h *quotaHost) throttled() (n int) {
	h.each(func(c *conn) {
		if c.Connection().State == "throttled" {
			n++
		}
	})
	return n
}

// The limit reaches an open connection. Settlements overtake the held publishes of their channel.
func TestThrottledPublisherConsumes(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		r := h.client(0)
		r.fill("in", 10)
		h.limit(parameter.MaxPublishRate, 100)
		r.call(1, &amqp.BasicQos{PrefetchCount: 1}, &amqp.BasicQosOk{})
		r.call(1, &amqp.BasicConsume{Queue: "in"}, &amqp.BasicConsumeOk{})
		r.fill("out", 1000)
		time.Sleep(2 * time.Second) // steps of the held input have passed
		for range 10 {
			r.send(1, &amqp.BasicAck{DeliveryTag: r.until(1, &amqp.BasicDeliver{}).(*amqp.BasicDeliver).DeliveryTag})
			r.flush()
		}
		r.discard()
		h.expect("out", 290, 325)
		if n := h.throttled(); n != 1 {
			t.Errorf("%d connections are throttled", n)
		}
		must(t, mustVHost(t, h.host).ClearLimit(parameter.MaxPublishRate))
		time.Sleep(3 * time.Second)
		h.expect("out", 1000, 1000)
		if h.throttled() != 0 || h.env.HeldBytes() != 0 {
			t.Errorf("without the limit a connection is throttled, or %d bytes are held", h.env.HeldBytes())
		}
	})
}

// A client that never stops sending is bounded by TCP. Neither its heartbeats nor its deliveries time out, although
// they may be waiting behind its publishes.
func TestThrottledClientIsNeverCutOff(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		r := h.client(1)
		r.fill("in", 1)
		r.call(1, &amqp.BasicGet{Queue: "in"}, &amqp.BasicGetOk{})
		h.limit(parameter.MaxPublishBytesRate, 20_000)
		r.flood("out")
		time.Sleep(time.Minute)
		h.expect("out", 300, 306)
		h.expect("in", 0, 0)
		if n := h.env.HeldBytes(); n > protocol.HeldMax+512<<10 {
			t.Errorf("%d bytes are held", n)
		}
	})
}

// A large message waits before its body is read, and counts once.
func TestThrottledLargeMessageIsNotRead(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		const size = 3 * protocol.HeldMax
		h.limit(parameter.MaxPublishBytesRate, size/10)
		r := h.client(0)
		r.send(1, &amqp.BasicPublish{RoutingKey: "out"})
		r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &amqp.Properties{}, size))
		for range size / 2048 {
			r.out = amqp.AppendFrame(r.out, amqp.FrameBody, 1, make([]byte, 2048))
		}
		go r.flush() // ends when all is read
		time.Sleep(8 * time.Second)
		if n := h.env.HeldBytes(); n == 0 || n > protocol.HeldMax+512<<10 {
			t.Errorf("%d bytes are held", n)
		}
		time.Sleep(2 * time.Second)
		h.expect("out", 1, 1)
	})
}

func TestLargeHeadersCountForBytesRate(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.limit(parameter.MaxPublishBytesRate, 2000)
		r := h.client(0)
		large := amqp.Table{{Name: "a", Value: strings.Repeat("x", 3000)}}
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: large}
		for range 20 {
			r.send(1, &amqp.BasicPublish{RoutingKey: "in"})
			r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &p, 0))
		}
		r.flush()
		time.Sleep(5 * time.Second)
		h.expect("in", 5, 6)
	})
}

// Each channel keeps its order, although frames are interleaved, and alarms come and go.
func TestThrottledKeepsOrder(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		const messages = 300
		r := h.client(0)
		r.open(2)
		r.call(2, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		h.limit(parameter.MaxPublishRate, 50)
		r.discard()
		random := rand.New(rand.NewPCG(1, 2))
		var frames [2][]byte
		for i, queue := range []string{"in", "out"} {
			for n := range messages {
				r.publish(amqp.ChannelID(i+1), "", queue, false, fmt.Sprintf("%-*d", 3+random.IntN(900), n))
				if i == 1 && n%10 == 9 {
					r.send(2, &amqp.TxCommit{})
				}
			}
			frames[i], r.out = r.out, nil
		}
		for len(frames[0])+len(frames[1]) > 0 {
			if from := &frames[random.IntN(2)]; len(*from) > 0 {
				n := len(amqp.FirstFrame(*from).Payload) + amqp.FrameOverhead
				r.out, *from = append(r.out, (*from)[:n]...), (*from)[n:]
			}
			if random.IntN(50) == 0 {
				r.flush()
				h.broker.Alarms.SetMemory(random.IntN(8) == 0)
				time.Sleep(50 * time.Millisecond)
			}
		}
		r.flush()
		h.broker.Alarms.SetMemory(false)
		time.Sleep(20 * time.Second)
		reader := h.client(0)
		for _, queue := range []string{"in", "out"} {
			h.expect(queue, messages, messages)
			for n := 0; n < messages && !t.Failed(); n++ {
				reader.call(1, &amqp.BasicGet{Queue: queue, NoAck: true}, &amqp.BasicGetOk{})
				reader.frame()
				if got := strings.TrimSpace(string(reader.frame().Payload)); got != strconv.Itoa(n) {
					t.Errorf("message %d of %s is %s", n, queue, got)
				}
			}
		}
	})
}

func TestThrottledClientCloses(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after int // publishes before and after connection.close
	}{{"the close waits for held publishes", 400, 0}, {"publishes behind the close are slowed too", 0, 400}} {
		t.Run(tt.name, func(t *testing.T) {
			withQuotas(t, func(t *testing.T, h *quotaHost) {
				h.limit(parameter.MaxPublishRate, 10)
				r, began := h.client(0), time.Now()
				for range tt.before {
					r.publish(1, "", "out", false, "m")
				}
				r.send(0, &amqp.ConnectionClose{})
				go r.fill("out", tt.after) // ends when all is read
				r.until(0, &amqp.ConnectionCloseOk{})
				h.expect("out", 400, 400)
				if took := time.Since(began); took < 38*time.Second {
					t.Errorf("the close has taken only %v", took)
				}
			})
		})
	}
}

// The held publishes of a client that hangs up overdraw the rate. Beyond that they are dropped, with a warning.
func TestThrottledClientHangsUp(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.limit(parameter.MaxPublishRate, 10)
		hangUp := func() (warnings int64) {
			r := h.client(0)
			r.fill("out", 80)
			r.c.Close()
			synctest.Wait()
			return h.warnings.Swap(0)
		}
		plain := hangUp()
		h.expect("out", 80, 80)
		if n := hangUp(); n != plain+1 {
			t.Errorf("%d warnings, and %d without a loss", n, plain)
		}
		h.expect("out", 109, 111)
	})
}

// A client that is no longer read is noticed when it hangs up, and gives back what it has.
func TestUnreadClientHangsUp(t *testing.T) {
	for _, heartbeat := range []uint16{0, 2} {
		withQuotas(t, func(t *testing.T, h *quotaHost) {
			r := h.client(heartbeat)
			r.fill("in", 1)
			r.call(1, &amqp.BasicGet{Queue: "in"}, &amqp.BasicGetOk{})
			h.limit(parameter.MaxPublishBytesRate, 1000)
			r.flood("out")
			time.Sleep(5 * time.Second)
			h.expect("in", 0, 0)
			r.c.Close()
			time.Sleep(2 * time.Second)
			h.expect("in", 1, 1)
			if n := h.env.HeldBytes(); n != 0 {
				t.Errorf("heartbeat %d: %d bytes are held", heartbeat, n)
			}
		})
	}
}

func TestDeliverRate(t *testing.T) {
	for name, limit := range map[string]func(*quotaHost) error{
		"vhost": func(h *quotaHost) error { return h.vhost().SetLimit(parameter.MaxDeliverRate, int64(50)) },
		"user":  func(h *quotaHost) error { return h.users.SetLimit("guest", parameter.MaxDeliverRate, int64(50)) },
		"queue": func(h *quotaHost) error {
			definition := map[string]any{parameter.MaxDeliverRate: int64(50)}
			return h.vhost().SetPolicy(policy.Policy{Name: "p", Pattern: "^in$", Definition: definition}, true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withQuotas(t, func(t *testing.T, h *quotaHost) {
				r := h.client(0)
				r.fill("in", 2000)
				must(t, limit(h))
				time.Sleep(time.Second)
				began := time.Now()
				for range 150 {
					r.call(1, &amqp.BasicGet{Queue: "in", NoAck: true}, &amqp.BasicGetOk{})
				}
				// A burst has the tokens of a second, and of up to a quarter of a second more: see limiter.take.
				if took := time.Since(began); took < 1750*time.Millisecond || took > 2100*time.Millisecond {
					t.Errorf("150 gets have taken %v", took)
				}
				r.discard()
				for i := range 20 {
					r.send(1, &amqp.BasicConsume{Queue: "in", NoAck: i%2 == 0})
				}
				r.flush()
				time.Sleep(4 * time.Second)
				h.expect("in", 1645, 1655)
			})
		})
	}
}

func TestWaitingGetEndsWithItsClient(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.client(0).fill("in", 10)
		h.limit(parameter.MaxDeliverRate, 1)
		var clients []*raw
		for range 10 {
			r := h.client(0)
			r.send(1, &amqp.BasicGet{Queue: "in", NoAck: true})
			r.flush()
			clients = append(clients, r)
		}
		synctest.Wait()
		for _, r := range clients {
			r.c.Close()
		}
		time.Sleep(time.Minute)
		h.expect("in", 8, 9) // only a probe shows that a pipe is closed, so a second get may pass
	})
}

func TestFullVHost(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		r := h.client(0)
		dying := amqp.Table{
			{Name: "x-message-ttl", Value: int64(1000)},
			{Name: "x-dead-letter-exchange", Value: ""}, {Name: "x-dead-letter-routing-key", Value: "out"},
		}
		r.call(1, &amqp.QueueDeclare{Queue: "dying", Arguments: dying}, &amqp.QueueDeclareOk{})
		r.open(2)
		r.open(3)
		r.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		r.call(3, &amqp.TxSelect{}, &amqp.TxSelectOk{})
		h.limit(parameter.MaxBytes, 10)
		publish := func(queue string, want amqp.Method) {
			t.Helper()
			r.publish(1, "", queue, false, "12345")
			r.flush()
			if got := r.parse(r.frame()); got.ID() != want.ID() {
				t.Errorf("a publish to %s gets %v, want %v", queue, got.ID(), want.ID())
			}
			time.Sleep(20 * time.Millisecond)
		}
		r.publish(3, "", "in", false, "")
		publish("in", &amqp.BasicAck{})
		publish("dying", &amqp.BasicAck{})
		publish("in", &amqp.BasicNack{})
		publish("no queue", &amqp.BasicAck{})
		r.publish(2, "", "in", false, "dropped")
		r.call(3, &amqp.TxCommit{}, &amqp.TxCommitOk{})
		r.publish(3, "", "in", false, "refused")
		r.flush()
		r.until(3, &amqp.ChannelClose{})
		time.Sleep(2 * time.Second)
		h.expect("in", 2, 2)
		h.expect("out", 1, 1)
		r.call(2, &amqp.QueueDelete{Queue: "out"}, &amqp.QueueDeleteOk{})
		time.Sleep(time.Second)
		publish("in", &amqp.BasicAck{})
	})
}

func TestOpenTransactionCountsAsStored(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.limit(parameter.MaxBytes, 12)
		r := h.client(0)
		r.open(2)
		for _, ch := range []amqp.ChannelID{1, 2} {
			r.call(ch, &amqp.TxSelect{}, &amqp.TxSelectOk{})
			r.publish(ch, "", "in", false, "12345")
		}
		expectStored := func(want int64, when string) {
			time.Sleep(time.Second)
			if got := h.vhost().Usage()[parameter.MaxBytes]; got != want {
				t.Errorf("%s: %d bytes count, want %d", when, got, want)
			}
		}
		r.flush()
		expectStored(10, "with two open transactions")
		r.publish(2, "", "in", false, "123")
		r.flush()
		r.until(2, &amqp.ChannelClose{})
		expectStored(5, "after the refusal")
		r.publish(1, "", "in", false, "1234567")
		r.flush()
		expectStored(12, "at the limit")
		r.call(1, &amqp.TxCommit{}, &amqp.TxCommitOk{})
		expectStored(12, "after the commit")
		h.expect("in", 2, 2)
	})
}

// A refusal would leave a gap in the producer's numbers of which the queue knows nothing.
func TestSequencedPublishWaitsForRoom(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.limit(parameter.MaxBytes, 5)
		r := h.client(0)
		r.publish(1, "", "out", false, "12345")
		r.call(1, &amqp.ConfirmSelect{}, &amqp.ConfirmSelectOk{})
		time.Sleep(time.Second)
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{
			{Name: "x-producer-id", Value: "p"}, {Name: "x-producer-sequence", Value: int64(1)},
		}}
		r.send(1, &amqp.BasicPublish{RoutingKey: "in"})
		r.out = amqp.AppendFrame(r.out, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &p, 0))
		r.flush()
		time.Sleep(time.Minute)
		h.expect("in", 0, 0)
		h.client(0).call(1, &amqp.QueuePurge{Queue: "out"}, &amqp.QueuePurgeOk{})
		if got := r.parse(r.frame()); got.ID() != amqp.IDBasicAck {
			t.Errorf("the publish gets %v", got.ID())
		}
		h.expect("in", 1, 1)
	})
}

func TestChannelsOfVHost(t *testing.T) {
	withQuotas(t, func(t *testing.T, h *quotaHost) {
		h.limit(parameter.MaxChannels, 2)
		r := h.client(0)
		r.send(2, &amqp.ChannelOpen{})
		r.flush()
		got := r.until(0, &amqp.ConnectionClose{}).(*amqp.ConnectionClose)
		if !strings.Contains(got.ReplyText, "vhost") {
			t.Errorf("the third channel is refused with %q", got.ReplyText)
		}
	})
}
