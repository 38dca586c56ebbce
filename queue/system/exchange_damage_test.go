package system

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
)

// damage makes the stored messages with a body unreadable. Their bodies become "?".
func (s *target) damage(body string) {
	s.log.Mu.Lock()
	defer s.log.Mu.Unlock()
	for i := range s.log.Live {
		if m := &s.log.Live[i]; string(m.Body) == body {
			m.Body, m.Err = []byte("?"), errors.New("damaged")
		}
	}
}

// stored returns the bodies of the messages in the log.
func (s *target) stored() string {
	s.log.Mu.Lock()
	defer s.log.Mu.Unlock()
	var bodies []string
	for _, m := range s.log.Live {
		if m.Kind == store.KindMessage {
			bodies = append(bodies, string(m.Body))
		}
	}
	return strings.Join(bodies, " ")
}

func TestDuplicateReplacesADamagedFirstCopy(t *testing.T) {
	for name, f := range map[string]func(g *exchangeRig, damaged *target){
		"the confirm waits for the new copy": func(g *exchangeRig, damaged *target) {
			g.send("a a")
			g.answers("")
			damaged.log.Commit()
			g.answers("ack ack")
			g.send("a")
			g.answers("ack")
		},
		"a failed write is refused, and the next duplicate is stored": func(g *exchangeRig, damaged *target) {
			g.send("a")
			damaged.log.Fail()
			g.answers("nack")
			g.send("a")
			damaged.log.Commit()
			g.answers("ack")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &exchangeRig{T: t, log: fakelog.New(t)}
				g.start()
				defer g.q.Stop()
				intact, damaged := g.add(), g.add()
				g.send("a")
				intact.log.Commit()
				damaged.log.Commit()
				g.answers("ack")
				damaged.damage("a")
				f(g, damaged)
				g.want("intact queue", intact.stored(), "a")
				g.want("damaged queue", damaged.stored(), "? a")
			})
		})
	}
}

func TestConversionStoresNoDuplicateOfAnExchange(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		g := &exchangeRig{T: r.T, log: fakelog.New(r.T)}
		g.start()
		defer g.q.Stop()
		s := g.add()
		s.log.Eager = true
		g.send("a")
		cv, _ := s.q.BeginConversion(r.T.Context())
		cv.Freeze(r.T.Context())
		g.send("a a a")
		s.q.ReplaceBy(r.Queue)
		cv.End()
		g.answers("ack ack ack ack")
		r.Want("duplicates in the stream", r.Queue.StatsSnapshot().Stream.Next, "0")
	})
}

func TestQueueRemembersALossAcrossARestart(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		g := &exchangeRig{T: r.T, log: fakelog.New(r.T)}
		g.start()
		defer g.q.Stop()
		s := new(target)
		open := func() {
			if s.q != nil {
				s.q.Halt()
				s.q.Stop()
				r.Restart()
			}
			st := queue.Storage{Cache: &queue.Cache{Limit: 1 << 20}, Recovered: true}
			st.Open = func() queue.Log { return r.Store.Queue(5) }
			s.q = queue.New(queue.Config{Name: "q", Durable: true}, queue.NoSettings(), g, 0, st)
			s.q.Start()
			g.to = []*queue.Queue{s.q}
		}
		a, b := strings.Repeat("a", 200), strings.Repeat("b", 200)
		open()
		g.send(a + " " + b)
		open()
		r.FlipIn([]byte(a))
		r.FlipIn([]byte(b))
		g.send(a)
		open()
		g.send(b)
		g.answers("ack ack ack ack")
		g.want("messages", strings.NewReplacer(a, "a", b, "b").Replace(s.get()), "a b")
		s.q.Stop()
	})
}

// Each case damages message a in the queue s, and publishes the message again.
func TestRetryThroughAnExchangeIsStored(t *testing.T) {
	for name, f := range map[string]func(g *exchangeRig, s *target){
		"another queue has not answered yet": func(g *exchangeRig, s *target) {
			slow := g.add()
			g.send("a")
			s.damage("a")
			g.send("a")
			slow.log.Commit()
		},
		"the message was in flight during the purge": func(g *exchangeRig, s *target) {
			slow := g.add()
			g.send("a")
			s.damage("a")
			s.q.ForgetIDs([]uint64{2})
			g.q.Purge()
			g.to = g.to[:1]
			g.send("b")
			slow.log.Commit()
			time.Sleep(time.Hour)
			g.start()
			g.send("a")
		},
		"the record of its key is damaged too, before the tail": func(g *exchangeRig, s *target) {
			g.send("a")
			record := len(s.log.Live) - 1
			g.send("b")
			persistent := amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}
			for range 300 {
				m := amqp.Compose("", "q", &persistent, make([]byte, 5000))
				queuetest.Apply(s.q, queue.Publish(m, nil, 0))
				m.Release(1)
			}
			s.q.Stop()
			s.damage("a")
			s.log.Live[record].Err = errors.New("damaged")
			g.to[0] = queue.New(*s.q.Config(), queue.NoSettings(), g, 0, recovering(s.log))
			g.send("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &exchangeRig{T: t, log: fakelog.New(t)}
				g.log.Eager = true
				g.start()
				s := g.add()
				s.log.Eager = true
				f(g, s)
				synctest.Wait()
				if all := s.stored(); all[0] != '?' || !strings.HasSuffix(all, " a") {
					t.Error("the retry is not stored")
				}
				g.q.Stop()
			})
		})
	}
}
