package queue

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// evict delivers messages, and fills the cache. The result has the handles of the deliveries, in order.
func (s *stage) evict(bodies ...string) (handles []Handle) {
	s.Helper()
	s.publish(bodies...)
	c := s.consume(0)
	s.log.Commit()
	s.settleDown()
	s.q.state.storage.cache.Limit = 0
	s.q.Cancel(c)
	if u := &s.q.state.unacked; u.evicted != len(bodies) || s.q.state.storage.cache.Used() != 0 {
		s.Fatalf("%d messages are evicted, and the cache has %d bytes", u.evicted, s.q.state.storage.cache.Used())
	}
	for _, d := range s.sess.all {
		handles = append(handles, d.Handle)
	}
	s.sess.all, s.sess.got = nil, nil
	return handles
}

// damage makes message seq unreadable.
func (s *stage) damage(seq uint64) {
	i := slices.IndexFunc(s.log.Live, func(m store.Message) bool { return m.Seq == seq })
	s.log.Live[i] = store.LossRecord(seq, 0)
}

func deadLettering() Settings {
	set := NoSettings()
	set.DeadLetter = true
	return set
}

func TestEvictedKeepTheirPlaces(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		h := s.evict(names(5)...)
		s.publish("m6", "m7")
		s.q.Submit([]Event{Return(h[3]), Ack(h[2]), Return(h[0])})
		s.q.Leave(s.sess)
		s.wantCounts(6)
		s.want("reads without a consumer", fmt.Sprint(s.log.Answer()), "0")
		s.consume(2)
		s.want("delivered", s.drain(), "m1+ m2+ m4+ m5+ m6 m7")
		s.want("left in the log", s.log.Bodies(), "")
	})
}

func TestNoEvictionWithinTheCache(t *testing.T) {
	onStage(t, deadLettering(), func(s *stage) {
		s.consume(0)
		s.publish(names(9)...)
		s.log.Commit()
		s.settle(Return)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.want("reads, last delivery, letters", fmt.Sprint(s.log.Answer(), s.sess.got[9:], s.dead),
			"0 [m1+] [m2:rejected]")
	})
}

// A queue that ends with its client sends the dead letter of a message that the client has rejected just before.
func TestNoEvictionInTemporaryQueues(t *testing.T) {
	for _, cfg := range []Config{{Durable: true, AutoDelete: true}, {Durable: true, Exclusive: true}} {
		onStage(t, deadLettering(), func(s *stage) {
			s.restart(cfg)
			s.publish("m1")
			c := s.consume(0)
			s.log.Commit()
			s.settleDown()
			s.q.state.storage.cache.Limit = 0
			s.q.Cancel(c)
			s.q.Submit([]Event{Reject(s.sess.all[0].Handle, false)})
			s.q.Remove()
			s.want("letters", fmt.Sprint(s.dead), "[m1:rejected]")
			s.q = New(cfg, NoSettings(), s, 0, newFakeLog(t).storage()) // for onStage to end
		})
	}
}

// With thousands of backlogs, each queue keeps a smaller head, and counts as a holder only while it has messages.
func TestHeadsShrinkWithTheirNumber(t *testing.T) {
	for holders, want := range map[int64]int{0: 55, 4 * fullHeads: 14} {
		onStage(t, NoSettings(), func(s *stage) {
			hotMin, hotMax = 64<<10, 4<<20 // tiny restores them
			cache := s.q.state.storage.cache
			cache.Limit = 0
			cache.Holders.Store(holders)
			s.consume(1)
			s.publish(names(100)...)
			if got := s.q.state.ready.n; got != want {
				s.Errorf("with %d other holders, %d messages are in memory, want %d", holders, got, want)
			}
			s.q.Purge()
			s.want("holders afterwards", fmt.Sprint(cache.Holders.Load()), fmt.Sprint(holders))
		})
	}
}

// A publisher without confirms does not repeat a message that could not be written.
func TestUnwrittenMessageIsNotEvicted(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.q.state.storage.cache.Limit = 0
		s.consume(0)
		s.publish("m1")
		s.log.Fail()
		s.publish("m2")
		s.log.Commit()
		s.settle(Return)
		s.want("delivered", s.drain(), "m1 m2 m1+")
	})
}

func TestEvictedLettersKeepTheirOrder(t *testing.T) {
	onStage(t, deadLettering(), func(s *stage) {
		h := s.evict(names(4)...)
		s.log.ReadMax = 1
		s.q.state.storage.cache.Limit, loadBytes = 1<<20, 1<<20
		s.consume(0)
		s.publish("m5") // stays in memory
		s.damage(2)
		for _, h := range []Handle{h[3], h[1], s.sess.all[0].Handle, h[0], h[0]} {
			s.q.Submit([]Event{Reject(h, false)})
		}
		s.settleDown()
		s.want("letters and losses", fmt.Sprint(s.dead, s.lost), "[m4:rejected m5:rejected m1:rejected] 1")
		s.want("in the log", s.log.Bodies(), "m1 m3 m4 m5")
		s.wantCounts(1)
	})
}

// An auto-delete queue is deleted right after its consumer's last rejection.
func TestDeletionWaitsForEvictedLetters(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, deadLettering(), nil)
		h := s.evict(names(2)...)
		s.q.Submit([]Event{Reject(h[0], false), Reject(h[1], false)})
		go s.q.Delete(true, true)
		s.settleDown()
		s.want("letters, deleted", fmt.Sprint(s.dead, s.log.Dropped), "[m1:rejected m2:rejected] true")
	})
}

func TestEvictedLetterSurvivesRestart(t *testing.T) {
	set := deadLettering()
	set.DeliveryLimit = 0
	onStage(t, set, func(s *stage) {
		s.evict("m1")
		s.q.Leave(s.sess)
		s.q.Halt()
		s.restart(*s.q.Config())
		s.consume(0)
		s.want("delivered", s.drain(), "")
		s.want("letters", fmt.Sprint(s.dead), "[m1:delivery_limit]")
	})
}

func TestUnreadableReturnedMessage(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.evict(names(3)...)
		s.q.Leave(s.sess)
		s.damage(2)
		s.consume(0)
		s.want("delivered and lost", fmt.Sprint(s.drain(), " ", s.lost), "m1+ m3+ 1")
		s.want("left in the log", s.log.Bodies(), "")
		s.wantCounts(0)
	})
}

func TestReturnedMessagesExpire(t *testing.T) {
	for anywhere, want := range map[bool]string{false: "[m1:expired]", true: "[m1:expired m3:expired]"} {
		set := deadLettering()
		set.ExpireAnywhere = anywhere
		onStage(t, set, func(s *stage) {
			s.evict("m1:100", "m2", "m3:200")
			s.q.Leave(s.sess)
			time.Sleep(time.Second)
			s.settleDown()
			s.want("letters", fmt.Sprint(s.dead), want)
		})
	}
}

// A new policy needs the keys of evicted deliveries.
func TestEvictedDeliveriesHoldNewKeys(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		h := s.evict(names(3)...)
		set := NoSettings()
		set.Group = Grouping{RoutingKey: true, InFlight: 1}
		s.q.Set(set)
		s.consume(0)
		s.publish("m4")
		s.want("while the key is held", s.drain(), "")
		held, _ := s.q.HeldKeys(1)
		s.want("held", fmt.Sprintf("%s %d", held[0].Key, held[0].Unsettled), "q 3")
		s.q.Submit([]Event{Ack(h[0]), Return(h[1]), Ack(h[2])})
		s.want("afterwards", s.drain(), "m2+ m4")
	})
}

// A selection does not list each evicted message that comes back, and misses none of them.
func TestSelectorsAndManyReturnedMessages(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		const n = uncheckedMatchesMax + 100
		loadBytes, hotMin = 1<<18, 1<<18
		all := names(n)
		all[n-1] += "/1"
		s.evict(all...)
		picky := &stageSession{s: s}
		args := amqp.Table{{Name: selectorArgument, Value: "JMSPriority = 1"}}
		c := &Consumer{Session: picky, Prefetch: 1, Args: args}
		if err := s.q.Consume(c, func() {}); err != nil {
			s.Fatal(err)
		}
		s.publish("first/1")
		s.settleDown()
		s.q.Leave(s.sess)
		s.want("listed", fmt.Sprint(c.selection.waiting() <= uncheckedMatchesMax), "true")
		s.q.Submit([]Event{Ack(picky.all[0].Handle)})
		s.settleDown()
		s.want("selected", strings.Join(picky.got, " "), fmt.Sprintf("first m%d+", n))
		if used := s.q.state.storage.cache.Used(); used > 12*hotMin { // the log's buffers are a quarter full
			s.Errorf("%d bytes stay in memory", used)
		}
	})
}

// A nullLog keeps nothing.
type nullLog struct{ Log }

func (nullLog) Handle(store.Handler, store.Flush) {}
func (nullLog) Message(m *store.Message)          { m.Memory.Release(1) }
func (nullLog) SetDeliveries(uint64, uint32)      {}
func (nullLog) Delivered(uint64)                  {}
func (nullLog) Submit() <-chan struct{}           { return nil }
func (nullLog) Drop()                             {}

func TestEvictedMessagesAreSmall(t *testing.T) {
	const n, itemMax = 20_000, 100 // messages, bytes
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	synctest.Test(t, func(t *testing.T) {
		st := Storage{Cache: &Cache{Limit: 1}, Open: func() Log { return nullLog{} }}
		q := New(Config{Name: "q", Durable: true}, NoSettings(), nobody{}, DefaultInboxMax, st)
		defer q.Delete(false, false)
		sess := &hoarder{}
		if err := q.Consume(&Consumer{Session: sess}, func() {}); err != nil {
			t.Fatal(err)
		}
		m := messageSpec{persistent: true, size: 1000}.message()
		defer m.Release(1)
		before := heap()
		for range n / 1000 {
			q.Submit(slices.Repeat([]Event{Publish(m, nil, 0)}, 1000))
			q.handler().Durable(q.state.seq)
			synctest.Wait()
		}
		delivered := (heap() - before) / n
		q.Leave(sess)
		if returned := (heap() - before) / n; delivered > itemMax || returned > itemMax {
			t.Errorf("a message takes %d bytes when delivered, and %d when returned", delivered, returned)
		}
	})
}

// A hoarder takes all deliveries, and settles none.
type hoarder struct{ reservationHolder }

func (*hoarder) Room(*Consumer) int     { return 1 << 20 }
func (*hoarder) Acquire(*Consumer) bool { return true }
