package system

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/internal/dedup"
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

// withExchangeTo calls f with an exchange that routes to a queue.
func withExchangeTo(t *testing.T, to *queue.Queue, f func(*exchangeRig)) {
	g := &exchangeRig{T: t, log: fakelog.New(t), to: []*queue.Queue{to}}
	g.log.Eager = true
	g.start()
	f(g)
	g.q.Stop()
}

func TestOldDuplicateReplacesADamagedFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := (&exchangeRig{T: t}).add()
		s.log.Eager = true
		withExchangeTo(t, s.q, func(g *exchangeRig) {
			var ids strings.Builder
			for i := range dedup.KeyWindow {
				fmt.Fprint(&ids, " ", i)
			}
			g.send("a" + ids.String())
			g.send("a")
			g.want("copies", fmt.Sprint(strings.Count(s.stored(), "a")), "1")
			s.damage("a")
			g.send("a a")
			g.send("a")
			g.want("copies after the damage", fmt.Sprint(strings.Count(s.stored(), "a")), "1")
		})
	})
}

// The exchange is on the stream's leader or on another node. A loss frees only the ids up to the next chunk.
func TestDuplicateReplacesADamagedChunk(t *testing.T) {
	for node := range 2 {
		for lost := range 4 {
			queuetest.RunCluster(t, func(n *queuetest.Cluster) {
				withExchangeTo(n.T, n.Nodes[node], func(g *exchangeRig) {
					stores := func(i int) bool {
						defer time.Sleep(time.Minute)
						return g.storesIn(n.Nodes[0], i)
					}
					for i := range 8 {
						n.Want("without damage", stores(i%4), fmt.Sprint(i < 4))
					}
					g.start()
					n.FlipIn([]byte(longID(lost)))
					n.Want("retries", []bool{stores(lost), stores(lost)}, "[true false]")
					n.Want("the last id", stores(3), fmt.Sprint(lost == 2))
				})
			})
		}
	}
}

func TestDuplicateWaitsForTheLeaderOfItsQueue(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		withExchangeTo(n.T, n.Nodes[1], func(g *exchangeRig) {
			send := func(ids string, wait time.Duration, want string) {
				t.Helper()
				g.send(ids)
				time.Sleep(wait)
				g.answers(want)
			}
			send("a", time.Second, "ack")
			n.Nodes[1].Follow(nil)
			send("a", time.Second, "")
			n.Lead(2)
			send("a", time.Second, "ack ack")

			n.Nodes[1].Follow(nil)
			send("a", time.Second, "")
			g.to = nil
			send("b", time.Second, "ack") // a new id does not wait
			time.Sleep(time.Minute)
			g.answers("nack")
		})
	})
}

func TestDuplicateFollowsAConversion(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		withExchangeTo(r.T, r.Queue, func(g *exchangeRig) {
			a := strings.Repeat("a", 200)
			g.send(a)
			time.Sleep(time.Second)
			g.to = nil
			g.add().q.ReplaceBy(r.Queue)
			r.FlipIn([]byte(a))
			g.send(a)
			time.Sleep(time.Second)
			g.answers("ack ack")
			r.Want("next offset", r.Queue.StatsSnapshot().Stream.Next, "2")
		})
	})
}

func TestDuplicateReplacesADamagedDelayedMessage(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Hour + time.Second} { // the second has the lost message settled
		synctest.Test(t, func(t *testing.T) {
			room := newWaitingRoom(t)
			withExchangeTo(t, room.h, func(g *exchangeRig) {
				s := &target{log: room.log}
				g.headers = amqp.Table{{Name: amqp.DelayHeader, Value: time.Hour.Milliseconds()}}
				g.send("a a")
				g.want("without damage", s.stored(), "a")
				s.damage("a")
				time.Sleep(wait)
				g.send("a a")
				g.send("a")
				g.answers("ack ack ack ack ack")
				g.want("after the damage", strings.TrimPrefix(s.stored(), "? "), "a")
			})
			room.h.Stop()
		})
	}
}

type lossOwner struct {
	queuetest.NopOwner
	reported bool
}

func (lossOwner) PropagateLoss(*queue.Queue)          {}
func (o lossOwner) HasReportedLoss(*queue.Queue) bool { return o.reported }

// An earlier version has settled message a, and kept its id. Only a report tells a loss from a delivery.
func TestLossInAnEarlierVersion(t *testing.T) {
	dropPositions := func(log *fakelog.Log) {
		const entryPositions = 8
		last := &log.Live[len(log.Live)-1]
		last.Body = last.Body[:bytes.LastIndex(last.Body, []byte{0, entryPositions, byte(last.Seq)})+1]
	}
	for reported, want := range map[bool]string{false: "", true: "a"} {
		for _, wait := range []time.Duration{0, time.Hour} { // the queue's mark of the loss expires
			synctest.Test(t, func(t *testing.T) {
				s := (&exchangeRig{T: t}).add()
				s.log.Eager = true
				withExchangeTo(t, s.q, func(g *exchangeRig) {
					g.send("a")
					s.get()
					s.q.Stop()
					dropPositions(s.log)
					dropPositions(g.log)
					owner := lossOwner{reported: reported}
					s.q = queue.New(*s.q.Config(), queue.NoSettings(), owner, 0, recovering(s.log))
					g.to[0] = s.q
					g.start()
					time.Sleep(wait)
					g.send("a a")
					g.want("messages", s.get(), want)
				})
			})
		}
	}
}

// stores sends an id, and reports whether the stream of r has stored the message.
func (g *exchangeRig) stores(r *queuetest.Rig, id int) bool {
	g.to[0] = r.Queue
	return g.storesIn(r.Queue, id)
}

// storesIn is like stores, for the leader of the exchange's destination.
func (g *exchangeRig) storesIn(leader *queue.Queue, id int) bool {
	before := leader.StatsSnapshot().Stream.Next
	g.send(longID(id))
	time.Sleep(50 * time.Millisecond)
	g.answers("ack")
	return leader.StatsSnapshot().Stream.Next > before
}

func longID(id int) string { return strings.Repeat(fmt.Sprint(id, "x"), 100) }

// The stream's new leader appends an empty chunk, which has the time of the message before the loss.
func TestDuplicateOfALostLastChunk(t *testing.T) {
	for _, ahead := range []time.Duration{0, time.Hour} { // the clock of the exchange's first leader
		queuetest.Run(t, func(r *queuetest.Rig) {
			withExchangeTo(r.T, r.Queue, func(g *exchangeRig) {
				g.q.Engine().(*exchange).nextTimestamp(time.Now().Add(ahead).UnixMilli())
				g.stores(r, 1)
				time.Sleep(time.Minute)
				g.start()
				g.stores(r, 2)
				r.FlipIn([]byte(longID(2)))
				r.Restart()
				time.Sleep(time.Second)
				r.Want("retries", []bool{g.stores(r, 2), g.stores(r, 2)}, "[true false]")
			})
		})
	}
}

// Chunks are damaged in any order, between new messages and restarts. No known loss hides another loss.
func TestRetriesAfterSeveralLosses(t *testing.T) {
	long.SkipIfShort(t)
	for seed := range uint64(40) {
		queuetest.Run(t, func(r *queuetest.Rig) {
			withExchangeTo(r.T, r.Queue, func(g *exchangeRig) {
				random := rand.New(rand.NewPCG(seed, 0))
				var intact []int
				for id := 10; id < 50; id++ {
					time.Sleep(time.Duration(random.IntN(2)*random.IntN(30_000)) * time.Millisecond)
					if len(intact) == 0 || random.IntN(3) > 0 {
						g.stores(r, id)
						intact = append(intact, id)
						continue
					}
					i := random.IntN(len(intact))
					for r.Disk.FlipIn([]byte(longID(intact[i]))) { // a spare file may have an obsolete copy
					}
					if random.IntN(4) == 0 {
						r.Restart()
					}
					r.Want(fmt.Sprint("retry stored with seed ", seed), g.stores(r, intact[i]), "true")
					intact = slices.Delete(intact, i, i+1)
				}
			})
		})
	}
}

func TestRetentionAndCompactionAreNoLoss(t *testing.T) {
	long.SkipIfShort(t)
	for seed := range uint64(80) {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Change(func(s *queue.Settings) {
				s.MaxBytes, s.MaxAge = []int64{-1, 2000}[seed%2], time.Duration(seed/2%2)*20*time.Second
				if seed/4%2 == 1 {
					s.Compaction = queue.Compaction{
						On: true, DirtyBytes: 1 << 30, DirtyAge: time.Second, MaxLag: time.Hour,
					}
				}
			})
			withExchangeTo(r.T, r.Queue, func(g *exchangeRig) {
				random := rand.New(rand.NewPCG(seed, 0))
				for id := range 50 {
					g.stores(r, id)
					for range random.IntN(3) {
						time.Sleep(time.Duration(random.IntN(2)*random.IntN(30_000)) * time.Millisecond)
						r.Restart()
					}
					r.Want(fmt.Sprint("duplicate stored with seed ", seed), g.stores(r, random.IntN(id+1)), "false")
				}
			})
		})
	}
}

func TestSlowDestinationHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := (&exchangeRig{T: t}).add()
		slow.log.Eager = true
		withExchangeTo(t, slow.q, func(g *exchangeRig) {
			g.send("a")
			slow.log.Prompt = false
			g.send("a")
			g.answers("ack")
			time.Sleep(time.Minute)
			g.send("a")
			g.answers("nack nack")
			g.to = nil
			g.add().log.Eager = true
			g.send("b b")
			g.answers("ack ack")
			slow.log.Prompt = true
			slow.log.Answer()
			g.to[0] = slow.q
			g.send("a")
			g.answers("ack")
		})
	})
}
