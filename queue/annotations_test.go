package queue_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A historyRig describes the failures and the headers of deliveries and dead letters.
type historyRig struct {
	queuetest.DeadLetterRig
	got, letter string
}

func newHistoryRig(rig *queuetest.Rig) *historyRig {
	return &historyRig{Rig: rig}
}

func headersOf(m *amqp.Message) (text string) {
	p, _ := amqp.ParseProperties(m.Header)
	for _, f := range p.Headers {
		if f.Name != OffsetHeader {
			text += fmt.Sprintf(" %s=%.5s", f.Name, fmt.Sprint(f.Value))
		}
	}
	return text
}

func (r *historyRig) DeadLetter(q *Queue, d *Dropped) {
	r.DeadLetterRig.DeadLetter(q, d)
	r.letter = string(d.Reason) + headersOf(d.Message)
}

func (r *historyRig) Got(d Delivery, noAck bool, ready int) {
	r.DeadLetterRig.Got(d, noAck, ready)
	r.got = fmt.Sprint(d.Failures, headersOf(d.Message))
}

// open returns a queue in log number 2, which is led by another node if away is true.
func (r *historyRig) open(cfg Config, set Settings, away bool) (q, leader *Queue) {
	open := func() Log { return r.Store.Queue(2) }
	leader = New(cfg, set, r, DefaultInboxMax, Storage{Open: open, Recovered: true, Cache: &r.Cache})
	r.Adopt(leader)
	if cfg.Subscribed != nil {
		leader.UseStream(r.Queue)
	}
	leader.Start()
	q = leader
	if away {
		q = NewProxy(cfg, set, r, DefaultInboxMax)
		q.Follow(queuetest.Connect(r.T, q, leader).Ends[0])
		r.Adopt(q)
	}
	synctest.Wait()
	return q, leader
}

// fill gives q n messages.
func (r *historyRig) fill(q *Queue, n int, m queuetest.Message) {
	if q.Config().Subscribed != nil {
		r.Publish(1, n, 20)
		time.Sleep(3 * time.Second)
		return
	}
	msg := m.Compose()
	defer msg.Release(1)
	for range n {
		queuetest.Apply(q, Publish(msg, nil, 0))
	}
}

// next settles the next message of q, and returns its description.
func (r *historyRig) next(q *Queue, how func(Handle) Event, annotation ...any) string {
	r.T.Helper()
	if got, err := q.Get(r, false); !got {
		r.T.Fatalf("no message: %v", err)
	}
	ev := how(r.LastHandle())
	if annotation != nil {
		ev = Modify(ev, Annotation(annotation[0].(string), annotation[1]))
	}
	queuetest.Apply(q, ev)
	return r.got
}

func fail(h Handle) Event   { return Reject(h, true) }
func reject(h Handle) Event { return Reject(h, false) }

var historyCases = map[string]struct {
	cfg         Config
	keep        time.Duration
	away, evict bool
}{
	"classic":      {},
	"proxy":        {away: true},
	"evicted":      {evict: true},
	"priorities":   {cfg: Config{MaxPriority: 3}},
	"retained":     {keep: time.Hour},
	"subscription": {cfg: Config{Subscribed: &Subscribed{Stream: "s"}}},
}

func TestDeliveryTimeDelaysTheRetry(t *testing.T) {
	for name, c := range historyCases {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r := newHistoryRig(rig)
			c.cfg.Name, c.cfg.Durable = "q", true
			q, _ := r.open(c.cfg, queuetest.DeadLetterSettings(c.keep), c.away)
			r.fill(q, 1, queuetest.Message{Body: "m", Persistent: true})
			r.next(q, Return, amqp.DeliveryTimeHeader, clock.Millis()+60_000)
			time.Sleep(59 * time.Second)
			if got, _ := q.Get(r, false); got {
				t.Fatalf("%s: the message is back early", name)
			}
			time.Sleep(2 * time.Second)
			r.next(q, Return) // that time has passed
			r.next(q, Ack)
		})
	}
}

func TestHistorySurvivesRestarts(t *testing.T) {
	Tiny(t)
	for name, c := range historyCases {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r, set := newHistoryRig(rig), queuetest.DeadLetterSettings(c.keep)
			c.cfg.Name, c.cfg.Durable = "q", true
			if c.evict {
				r.Cache.Limit = 0
			}
			q, _ := r.open(c.cfg, set, c.away)
			restart := func() {
				time.Sleep(2 * ProgressEvery * time.Millisecond)
				r.Restart()
				q, _ = r.open(c.cfg, set, c.away)
			}
			r.fill(q, 3, queuetest.Message{Body: "m", Persistent: true})
			r.Want(name, r.next(q, fail, "x-a", "1"), "0")
			r.Want(name, r.next(q, Return, "x-b", "2"), "1 x-a=1")
			restart()
			r.Want(name, r.next(q, fail, "x-a", "3"), "1 x-a=1 x-b=2")
			restart()
			r.Want(name, r.next(q, reject, "x-c", "4"), "2 x-b=2 x-a=3")
			r.Want(name, r.letter, "rejected x-b=2 x-a=3 x-c=4")
			r.Arrived[0](false)
			r.letter = ""
			restart()
			time.Sleep(ResendPauseMin * time.Millisecond)
			synctest.Wait()
			r.Want(name+", the repeated letter", r.letter, "rejected x-b=2 x-a=3 x-c=4")
			r.Arrived[len(r.Arrived)-1](true)

			r.Want(name+", the next message", r.next(q, Return, "x-d", "5"), "0")
			r.Want(name, r.next(q, Ack), "0 x-d=5")
			r.next(q, Return, "x-e", "6")
			restart()
			if n, err := q.Purge(); n != 1 || err != nil {
				t.Errorf("%s: %d purged, %v", name, n, err)
			}
			time.Sleep(2 * ProgressEvery * time.Millisecond)
			r.Want(name+", bytes in the end", r.Tracking.Usage().Used, "0")
		})
	}
}

func TestDeliveryLimitKeepsAnnotations(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r, set := newHistoryRig(rig), queuetest.DeadLetterSettings(0)
		set.DeliveryLimit = 1
		q, _ := r.open(Config{Name: "q"}, set, false)
		r.fill(q, 1, queuetest.Message{})
		r.next(q, Return, "x-a", "1")
		r.Want("delivery", r.next(q, Return, "x-b", "2"), "0 x-a=1 x-delivery-count=1")
		r.Want("letter", r.letter, "delivery_limit x-a=1 x-b=2")
		r.Want("bytes", r.Tracking.Usage().Used, "0")
	})
}

// The message stays as it was.
func TestAnnotationsAreLimited(t *testing.T) {
	large := strings.Repeat("v", 15<<10)
	for _, c := range []struct {
		name, value string
		header      int // bytes of the message's own header
		limit, want string
	}{
		{"x-c", large, 0, LimitOfMessage, "0 own= x-a=vvvvv x-b=vvvvv"},
		{"x-key", "k", 0, "", "0 own="},
		{"x-c", "v", 100_000, LimitOfMessage, "0 own=hhhhh"},
	} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r, set := newHistoryRig(rig), NoSettings()
			set.Group = Grouping{Header: "x-key", InFlight: 1}
			q, _ := r.open(Config{Name: "q"}, set, false)
			own := amqp.Table{{Name: "own", Value: strings.Repeat("h", c.header)}}
			m := amqp.Compose("", "q", &amqp.Properties{Flags: amqp.FlagHeaders, Headers: own}, nil)
			defer m.Release(1)
			queuetest.Apply(q, Publish(m, nil, 0))
			r.next(q, Return, "x-a", large)
			r.next(q, Return, "x-b", large)
			r.next(q, Return, c.name, c.value)
			r.Want(c.name, r.next(q, Ack), c.want)
			r.Want("reported", r.Reached(c.limit), "true")
		})
	}
}

// During an upgrade the log has plain counts, and the other node gets no failures.
func TestCountsDuringUpgrade(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := newHistoryRig(rig)
		r.Upgrading.Store(true)
		q, _ := r.open(Config{Name: "q", Durable: true}, NoSettings(), true)
		r.fill(q, 1, queuetest.Message{Persistent: true})
		r.next(q, fail)
		r.Want("failures", r.next(q, Return), "0")
		var counts []uint32
		r.Store.Queue(2).Deliveries(func(_ uint64, n uint32) { counts = append(counts, n) })
		r.Want("stored", counts, "[2]")
	})
}
