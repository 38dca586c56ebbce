package system

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/dedup"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
)

// An exchangeRig is the queue of a deduplicating exchange, with its destinations and its publisher.
type exchangeRig struct {
	*testing.T
	queuetest.NopOwner
	log     *fakelog.Log
	q       *queue.Queue
	to      []*queue.Queue
	headers amqp.Table // of all messages, besides the id

	mu       sync.Mutex // guards outcomes
	outcomes []string
}

func (g *exchangeRig) Route(_ *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return append(list, g.to...)
}

func (g *exchangeRig) RouteFirstCopy(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return g.Route(m, list)
}

func (g *exchangeRig) Confirmed(seqs []uint64, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for range seqs {
		g.outcomes = append(g.outcomes, map[bool]string{true: "ack", false: "nack"}[ok])
	}
}

// start makes a new queue, with the ids that are durable in the log.
func (g *exchangeRig) start() {
	if g.q != nil {
		g.q.Stop()
	}
	g.log.Prompt = true
	g.log.Live = slices.DeleteFunc(g.log.Live, func(m store.Message) bool { return m.Seq > g.log.Safe })
	engine := Deduplicate(g, func() queue.Deduplication { return queue.Deduplication{Size: 1 << 20} }, 7)
	cfg := queue.Config{Name: "x", Durable: true}
	g.q = queue.NewWithEngine(engine, cfg, queue.NoSettings(), g, 0, queuetest.Recovering(g.log))
}

// send publishes one batch with a persistent message for each id. The id is also the body.
func (g *exchangeRig) send(ids string) {
	var events []queue.Event
	for i, id := range strings.Fields(ids) {
		p := amqp.Properties{Flags: amqp.FlagHeaders | amqp.FlagDeliveryMode, DeliveryMode: 2}
		p.Headers = g.headers.With(amqp.DeduplicationHeader, id)
		m := amqp.Compose("", "q", &p, []byte(id))
		defer m.Release(1)
		events = append(events, queue.Publish(m, g, uint64(i)))
	}
	synctest.Wait()
	queuetest.Apply(g.q, events...)
}

func (g *exchangeRig) want(what, got, want string) {
	g.Helper()
	if got != want {
		g.Errorf("%s: %q, want %q", what, got, want)
	}
}

func (g *exchangeRig) answers(want string) {
	g.Helper()
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.want("answers", strings.Join(g.outcomes, " "), want)
	g.outcomes = nil
}

// A target is a destination of the exchange, with a session that gets its messages.
type target struct {
	queuetest.NopSession
	log    *fakelog.Log
	q      *queue.Queue
	bodies []string
}

// add adds a destination.
func (g *exchangeRig) add() *target {
	s := &target{log: fakelog.New(g.T)}
	s.log.Prompt = true
	s.q = queue.New(queue.Config{Name: "q", Durable: true}, queue.NoSettings(), g, 0, queuetest.NewStorage(s.log))
	g.to = append(g.to, s.q)
	return s
}

func (s *target) Got(d queue.Delivery, _ bool, _ int) {
	s.bodies = append(s.bodies, string(d.Message.Body))
}

// get takes all messages, and returns their bodies.
func (s *target) get() string {
	s.bodies = nil
	for got := true; got; {
		got, _ = s.q.Get(s, true)
	}
	return strings.Join(s.bodies, " ")
}

func (s *target) ready() int {
	st, _ := s.q.Stats()
	return st.Ready
}

func TestDeduplicatingExchange(t *testing.T) {
	for name, f := range map[string]func(g *exchangeRig){
		"an id is remembered once a queue has the message": func(g *exchangeRig) {
			g.send("a")
			g.answers("ack")
			s := g.add()
			g.send("a a")
			g.answers("")
			s.log.Commit()
			g.answers("ack ack")
			g.want("messages", s.get(), "a")
		},
		"a purge forgets the ids, also in the log": func(g *exchangeRig) {
			first := g.add()
			g.send("a")
			first.log.Commit()
			g.log.Commit()
			later := g.add()
			g.send("a")
			g.answers("ack ack")
			g.want("before", later.get(), "")
			go g.q.Purge()
			synctest.Wait()
			g.log.Commit()
			g.start()
			g.send("a")
			later.log.Commit()
			g.want("after", first.get()+" "+later.get(), "a a")
		},
		"a repeat replaces a copy that fails, where it has failed": func(g *exchangeRig) {
			good, bad := g.add(), g.add()
			g.send("a a a")
			g.want("duplicates so far", fmt.Sprint(g.q.StatsSnapshot().Counters.Duplicates), "0")
			good.log.Commit()
			bad.log.Fail()
			g.answers("nack")
			bad.log.Commit()
			g.answers("ack ack")
			g.want("messages", good.get()+" "+bad.get(), "a a")
			g.want("duplicates", fmt.Sprint(g.q.StatsSnapshot().Counters.Duplicates), "1")
		},
		"ids survive a restart, unless their messages were on the way": func(g *exchangeRig) {
			s := g.add()
			g.send("a")
			s.log.Commit()
			synctest.Wait()
			g.log.Fail()
			time.Sleep(2 * time.Second)
			g.send("b")
			g.log.Commit()
			g.start()
			g.to = nil
			fresh := g.add()
			g.send("a b")
			fresh.log.Commit()
			g.want("messages", fresh.get(), "b")
		},
		"destinations recognise all that a slow disk has not stored": func(g *exchangeRig) {
			s := g.add()
			s.log.Eager = true
			for i := range dedup.KeyWindow/256 + 1 {
				var ids []string
				for k := range 256 {
					ids = append(ids, fmt.Sprint("m", 256*i+k))
				}
				g.send(strings.Join(ids, " "))
			}
			g.start()
			before := s.ready()
			g.send("m0")
			g.want("messages", fmt.Sprint(s.ready()), fmt.Sprint(before))
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &exchangeRig{T: t, log: fakelog.New(t)}
				g.start()
				f(g)
				g.q.Stop()
			})
		})
	}
}
