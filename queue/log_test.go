package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
)

// tiny makes the hot part so small that two messages of 1000 bytes fill it, and one is read at a time. A full
// cache evicts each unacknowledged message.
func tiny(t testing.TB) {
	min, max, evict, load := hotMin, hotMax, evictMin, loadBytes
	hotMin, hotMax, evictMin, loadBytes = 2000, 2000, 0, 1000
	t.Cleanup(func() { hotMin, hotMax, evictMin, loadBytes = min, max, evict, load })
}

// A stage is a durable queue on a fakeLog with one client, which writes down what it sees.
type stage struct {
	*testing.T
	log  *fakeLog
	q    *Queue
	sess *stageSession

	dead     []string
	arrived  []func(ok bool)
	attempt  *Attempt // of the last dead letter
	lost     int
	outcomes []string
}

type stageSession struct {
	s   *stage
	got []string
	all []Delivery
}

func newStage(t *testing.T, set Settings, st func(*fakeLog) Storage) *stage {
	s := &stage{T: t, log: newFakeLog(t)}
	s.sess = &stageSession{s: s}
	if st == nil {
		st = (*fakeLog).storage
	}
	s.q = New(Config{VHost: "/", Name: "q", Durable: true}, set, s, 0, st(s.log))
	return s
}

// restart replaces s.q with a queue that recovers the log.
func (s *stage) restart(cfg Config) {
	s.q.Stop()
	s.log.Reads = nil
	s.q = New(cfg, *s.q.state.set, s, 0, s.log.again())
	s.q.Start()
}

// withPriorities replaces s.q with a queue that has the priorities 0 to 3, and returns its configuration.
func (s *stage) withPriorities() Config {
	cfg := *s.q.Config()
	cfg.MaxPriority = 3
	s.restart(cfg)
	return cfg
}

func (s *stage) publish(bodies ...string) {
	synctest.Wait()
	for i, b := range bodies {
		name, priority, _ := strings.Cut(b, "/")
		name, expiration, _ := strings.Cut(name, ":")
		l := messageSpec{body: name, key: "q", size: 1000, expiration: expiration, persistent: true}
		if priority != "" {
			l.priority = priority[0] - '0'
		}
		m := l.message()
		s.q.Submit([]Event{Publish(m, s, uint64(i))})
		m.Release(1)
	}
	synctest.Wait()
}

func (s *stage) consume(prefetch int) *Consumer {
	synctest.Wait()
	c := &Consumer{Session: s.sess, Tag: "c", Prefetch: prefetch}
	if err := s.q.Consume(c, func() {}); err != nil {
		s.Fatal(err)
	}
	return c
}

// settle settles the oldest unsettled delivery.
func (s *stage) settle(events func(Handle) Event) {
	synctest.Wait()
	d := s.sess.all[0]
	s.sess.all = s.sess.all[1:]
	s.q.Submit([]Event{events(d.Handle)})
	synctest.Wait()
}

// settleDown answers reads until nothing more is asked for.
func (s *stage) settleDown() {
	for synctest.Wait(); s.log.Answer() > 0; {
		synctest.Wait()
	}
}

// drain answers reads and acknowledges until nothing more comes, and returns what was delivered.
func (s *stage) drain() string {
	for again := true; again; {
		synctest.Wait()
		again = s.log.Answer() > 0
		synctest.Wait()
		for len(s.sess.all) > 0 {
			s.settle(Ack)
			again = true
		}
	}
	got := strings.Join(s.sess.got, " ")
	s.sess.got = nil
	return got
}

func (s *stage) want(what, got, want string) {
	s.Helper()
	if got != want {
		s.Errorf("%s: %q, want %q", what, got, want)
	}
}

func (s *stage) ready() int {
	st, _ := s.q.Stats()
	return st.Ready
}

// wantCounts checks the statistics of a queue that has n messages of stage.publish, ready or not.
func (s *stage) wantCounts(n int) {
	s.Helper()
	synctest.Wait()
	st, _ := s.q.Stats()
	all := share{st.Ready + st.Unacked, st.ReadyBytes + st.UnackedBytes}
	persistent := share{st.Persistent, st.PersistentBytes}
	if want := (share{n, int64(n) * 1000}); all != want || persistent != want {
		s.Errorf("%+v in all, %+v persistent, want %+v", all, persistent, want)
	}
}

func (s *stageSession) Deliver(_ *Consumer, batch []Delivery) {
	for _, d := range batch {
		line := strings.TrimRight(string(d.Message.AppendBody(nil)), ".")
		if d.Redelivered {
			line += "+"
		}
		s.got = append(s.got, line)
		s.all = append(s.all, d)
	}
}

func (s *stageSession) Got(d Delivery, noAck bool, _ int) { s.Deliver(nil, []Delivery{d}) }
func (s *stageSession) Room(*Consumer) int                { return 1 << 20 }
func (s *stageSession) Acquire(*Consumer) bool            { return true }
func (s *stageSession) Release(*Consumer, int)            {}
func (s *stageSession) Cancelled(*Consumer)               {}

func (s *stage) Confirmed(seqs []uint64, ok bool) {
	for range seqs {
		s.outcomes = append(s.outcomes, map[bool]string{true: "ack", false: "nack"}[ok])
	}
}

func (s *stage) DeadLetter(_ *Queue, d *Dropped) {
	s.dead = append(s.dead, strings.TrimRight(string(d.Message.AppendBody(nil)), ".")+":"+string(d.Reason))
	if d.Arrived != nil {
		s.arrived, s.attempt = append(s.arrived, d.Arrived), d.Attempt
	}
}

func (s *stage) Lost(_ *Queue, n int, _ bool) { s.lost += n }
func (s *stage) Expired(*Queue)               {}

// names returns m1 to mN.
func names(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf("m%d", i+1))
	}
	return out
}

// onStage runs a test with a tiny hot part in a bubble of its own, and checks that nothing is left when the
// queue is deleted.
func onStage(t *testing.T, set Settings, f func(s *stage)) {
	t.Helper()
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, set, nil)
		f(s)
		cache := s.q.state.storage.cache
		s.q.Delete(false, false)
		synctest.Wait()
		s.log.Answer()
		synctest.Wait()
		if n := cache.Used(); n != 0 && s.q.phase != stopped { // a stopped one leaves everything as it is
			t.Errorf("a deleted queue has %d bytes of the cache", n)
		}
	})
}

func TestColdOrder(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(9)...)
		if n := s.q.state.ready.n; n != 2 {
			t.Errorf("%d messages are in memory, want 2", n)
		}
		s.consume(0)
		s.want("at once", strings.Join(s.sess.got, " "), "m1 m2")
		s.publish("m10") // does not overtake
		s.want("delivered", s.drain(), strings.Join(names(10), " "))
		s.want("left in the log", s.log.Bodies(), "")
	})
}

func TestConfirmAfterCommit(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(4)...)
		s.want("before the commit", strings.Join(s.outcomes, " "), "")
		s.log.Commit()
		synctest.Wait()
		s.want("after it", strings.Join(s.outcomes, " "), "ack ack ack ack")
	})
}

// An acknowledged message is confirmed without waiting for the disk.
func TestConfirmOnceConsumed(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.consume(0)
		s.publish(names(3)...)
		second := s.sess.all[1]
		s.q.Submit([]Event{Ack(second.Handle)})
		s.want("after an ack", strings.Join(s.outcomes, " "), "ack")
		s.settle(Ack)
		s.want("after another", strings.Join(s.outcomes, " "), "ack ack")
		s.log.Commit()
		synctest.Wait()
		s.want("after the commit", strings.Join(s.outcomes, " "), "ack ack ack")
		s.publish("m4")
		if _, err := s.q.Purge(); err != nil {
			s.Error(err)
		}
		s.want("before m4 is settled", strings.Join(s.outcomes, " "), "ack ack ack")
	})
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(5)...) // some in memory, some not
		if _, err := s.q.Purge(); err != nil {
			s.Error(err)
		}
		s.want("after a purge", strings.Join(s.outcomes, " "), "ack ack ack ack ack")
	})
	onStage(t, NoSettings(), func(s *stage) {
		s.consume(0)
		s.publish(names(3)...)
		s.q.Submit([]Event{Ack(s.sess.all[1].Handle)})
		s.q.Follow(nil) // the other two wait for the next leader
		s.want("without a leader", strings.Join(s.outcomes, " "), "ack")
		s.q.Lead(s.log.again())
		synctest.Wait()
	})
}

func TestTransientIsConfirmedAtOnce(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		m := messageSpec{body: "t", key: "q"}.message()
		s.q.Submit([]Event{Publish(m, s, 1)})
		m.Release(1)
		s.want("outcome", strings.Join(s.outcomes, " "), "ack")
		s.want("in the log", s.log.Bodies(), "")
	})
}

func TestFailedAppend(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 6
	onStage(t, set, func(s *stage) {
		s.publish(names(4)...)
		s.log.Commit()
		s.publish("lost1", "lost2")
		s.log.Fail()
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack ack ack nack nack")
		if n := s.ready(); n != 4 {
			t.Errorf("%d ready, want 4", n)
		}
		s.publish("m5", "m6") // within the limit: failed messages take no room
		s.log.Commit()
		s.consume(0)
		s.want("delivered", s.drain(), strings.Join(names(6), " "))
		if s.lost != 0 {
			t.Errorf("%d messages are said to be lost, which were refused", s.lost)
		}
	})
}

// A read that began before a write failed returns messages that the cold part no longer counts.
func TestFailWhileLoading(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(3)...)
		s.log.Commit()
		s.consume(1)
		s.publish("lost")
		read := s.log.Reads
		s.log.Reads = nil
		s.log.Fail()
		synctest.Wait()
		for _, r := range read {
			r()
		}
		s.want("delivered", s.drain(), "m1 m2 m3")
		if n := s.ready(); n != 0 || s.lost != 0 {
			t.Errorf("%d ready, %d lost, want none", n, s.lost)
		}
	})
}

func TestPurgeWhileLoading(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(6)...)
		c := s.consume(1)
		s.settle(Ack) // m2 is out, the rest is asked for
		if n, err := s.q.Purge(); err != nil || n != 4 {
			t.Errorf("%d purged (%v), want 4", n, err)
		}
		s.publish(names(9)[6:]...)
		s.q.Cancel(c)
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2 m7 m8 m9")
		s.want("left in the log", s.log.Bodies(), "")
	})
}

func TestRequeueBeforeColdPart(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(6)...)
		c := s.consume(2)
		s.q.Cancel(c)
		s.q.Leave(s.sess)
		s.sess.all, s.sess.got = nil, nil
		s.consume(0)
		s.want("delivered", s.drain(), "m1+ m2+ m3 m4 m5 m6")
	})
}

func TestGetWaitsForTheHead(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(4)...)
		for i := range 4 {
			done := make(chan struct{})
			go func() { // ends when the read is answered
				defer close(done)
				if got, err := s.q.Get(s.sess, true); !got || err != nil {
					t.Errorf("got %v (%v)", got, err)
				}
			}()
			synctest.Wait()
			s.log.Answer()
			<-done
			s.want("got", s.sess.got[i], names(4)[i])
		}
		if got, _ := s.q.Get(s.sess, true); got {
			t.Error("got a fifth")
		}
	})
}

func TestDeadLetterIsSettledOnArrival(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		s.publish("m1")
		s.log.Commit()
		s.consume(0)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.want("dead", strings.Join(s.dead, " "), "m1:rejected")
		s.want("before the letter arrives", s.log.Bodies(), "m1")
		s.arrived[0](true)
		synctest.Wait()
		s.want("after it", s.log.Bodies(), "")
	})
}

// A message whose dead letter is on its way when the queue is not led here any more is in neither place for sure.
func TestUnsafeDeadLetterIsNotConfirmed(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		s.consume(0)
		s.publish("m1")
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.q.Follow(nil)
		synctest.Wait()
		s.want("outcomes", strings.Join(s.outcomes, " "), "nack")
		s.q.Lead(s.log.again())
		synctest.Wait()
	})
}

func TestLimitAndColdPart(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 5
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		s.publish(names(9)...)
		s.drain()
		s.want("dropped", strings.Join(s.dead, " "), "m1:maxlen m2:maxlen m3:maxlen m4:maxlen")
		if n := s.ready(); n != 5 {
			t.Errorf("%d ready, want 5", n)
		}
		s.consume(0)
		s.want("delivered", s.drain(), "m5 m6 m7 m8 m9")
	})
}

func TestDamagedMessage(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(4)...)
		s.log.Live[2].Props = []byte{0xFF} // m3
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2 m4")
		if s.lost != 1 {
			t.Errorf("%d lost, want 1", s.lost)
		}
		s.want("left in the log", s.log.Bodies(), "")
	})
}

// A damaged message no longer counts, although others of the cold part remain.
func TestCountsAfterDamage(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish(names(9)...)
		s.log.Live[2].Props = []byte{0xFF} // m3
		s.consume(3)
		s.settleDown()
		s.wantCounts(8)
	})
}

// A message that is lost while it waits for a retry no longer counts, although others still wait.
func TestCountsAfterLostRetry(t *testing.T) {
	set := NoSettings()
	set.Retry = Retry{Returned: true, First: 10 * time.Millisecond}
	for name, lose := range map[string]func(*fakeLog){
		"damaged":   func(l *fakeLog) { l.Live[1].Props = []byte{0xFF} },
		"unwritten": (*fakeLog).Fail,
	} {
		t.Run(name, func(t *testing.T) {
			onStage(t, set, func(s *stage) {
				s.consume(0)
				s.publish("m1")
				s.log.Commit()
				s.publish("lost")
				lose(s.log)
				slices.Reverse(s.sess.all) // so that the lost one is due first
				for range 2 {
					s.settle(Return)
					time.Sleep(5 * time.Millisecond)
				}
				s.settleDown()
				s.wantCounts(1)
			})
		})
	}
}

// A damaged retry does not make the queue ask the log about all others: for a mirrored log each request is a wait.
func TestDamagedRetriesAreNotRecounted(t *testing.T) {
	const n = 50
	set := NoSettings()
	set.Retry = Retry{Returned: true, First: time.Second}
	onStage(t, set, func(s *stage) {
		s.consume(0)
		s.publish(names(n)...)
		s.settleDown()
		for i := range s.log.Live {
			s.log.Live[i].Props = []byte{0xFF}
		}
		for range n {
			s.settle(Return)
			time.Sleep(5 * time.Millisecond)
		}
		s.log.Counted = 0
		for range 2 * time.Second / (5 * time.Millisecond) {
			time.Sleep(5 * time.Millisecond)
			s.settleDown()
		}
		s.wantCounts(0)
		if s.log.Counted > n {
			s.Errorf("%d calls of Count for %d lost messages", s.log.Counted, n)
		}
	})
}

// The recount after a failed write ignores a dead letter in flight that the cold part has left behind.
func TestCountsAfterFailedAppend(t *testing.T) {
	set := NoSettings()
	set.ExpireAnywhere, set.DeadLetter, set.DLX = true, true, "dlx"
	onStage(t, set, func(s *stage) {
		s.publish("m1", "m2", "m3:10", "m4", "m5", "m6", "m7", "m8")
		s.log.Commit()
		time.Sleep(time.Second)
		s.settleDown()
		s.consume(3)
		s.settleDown()
		s.publish("lost")
		s.log.Fail()
		s.wantCounts(7)
	})
}

// A publisher that finds the queue busy waits for a slow disk, even if a consumer was the last to run the queue.
func TestSlowDiskAfterAck(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.q.inboxMax = DefaultInboxMax
		s.consume(0)
		s.publish("m1")
		s.log.Slow = make(chan struct{})
		s.settle(Ack)

		busy, published := make(chan struct{}), make(chan struct{})
		s.q.post(inTurn, func(int64) { <-busy }, nil)
		go func() { // ends when the disk has caught up
			defer close(published)
			m := messageSpec{body: "m2", key: "q", persistent: true}.message()
			s.q.Submit([]Event{Publish(m, nil, 0)})
			m.Release(1)
		}()
		synctest.Wait()
		select {
		case <-published:
			t.Error("the publisher does not wait for the disk")
		default:
		}
		close(busy)
		close(s.log.Slow)
	})
}

func TestRestart(t *testing.T) {
	set := NoSettings()
	set.DeliveryLimit = 5
	onStage(t, set, func(s *stage) {
		s.publish(names(4)...)
		s.log.Commit()
		s.consume(2)
		s.q.Leave(s.sess) // m1 and m2 come back
		s.sess.all, s.sess.got = nil, nil
		s.restart(*s.q.Config())
		s.q.Touch()
		if s.q.StatsSnapshot().Oldest == 0 {
			t.Error("after a restart nothing waits")
		}
		if n := s.ready(); n != 4 {
			t.Errorf("%d ready, want 4", n)
		}
		s.publish("m5")
		s.consume(0)
		s.want("delivered", s.drain(), "m1+ m2+ m3 m4 m5")
	})
}

// A message that crashes the leader is tried as often as the delivery limit allows. An orderly stop does not
// count as an attempt.
func TestDeliveryLimitAcrossCrashes(t *testing.T) {
	set := NoSettings()
	set.DeliveryLimit, set.DeadLetter = 1, true
	onStage(t, set, func(s *stage) {
		s.publish("m1")
		s.log.Commit()
		for _, tt := range []struct {
			delivered, dead string
			inOrder         bool // the node stops so after that
		}{
			{delivered: "m1"},
			{delivered: "m1+", inOrder: true},
			{delivered: "m1+"},
			{dead: "m1:delivery_limit"},
		} {
			s.consume(1)
			s.settleDown()
			s.want("delivered", strings.Join(s.sess.got, " "), tt.delivered)
			s.want("dead", strings.Join(s.dead, " "), tt.dead)
			if tt.inOrder {
				s.q.Halt()
			}
			s.sess.got, s.sess.all = nil, nil
			s.restart(*s.q.Config())
		}
	})
}

// When the cache is full, a queue that nobody consumes from keeps nothing in memory that is on disk anyway.
func TestFullCache(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.q.state.storage.cache.Limit = 0
		s.publish("m1")
		if st := s.q.StatsSnapshot(); st.InMemory != 0 || !s.q.state.arena.Empty() {
			t.Errorf("%d messages are in memory, and a buffer: %v", st.InMemory, !s.q.state.arena.Empty())
		}
		s.consume(0)
		s.publish("m2")
		s.want("delivered", s.drain(), "m1 m2")
	})
}

// After a crash, messages that clients had are marked as redelivered, whether they were delivered at once or had to
// wait. The others are not.
func TestCrashMarksRedelivered(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.consume(2)
		s.publish(names(2)...)
		s.log.Commit()
		s.settle(Ack) // m1
		s.publish(names(6)[2:]...)
		s.settle(Ack) // m2; m4 had to wait
		s.log.Commit()
		s.sess.got, s.sess.all = nil, nil
		s.restart(*s.q.Config())
		s.consume(0)
		s.want("delivered", s.drain(), "m3+ m4+ m5 m6")
	})
}

// A delivery of a high priority does not mark the older messages of lower priorities that it has overtaken.
func TestRestartMarksOnlyDeliveredPriorities(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		cfg := s.withPriorities()
		s.publish("m1/1", "m2/1", "m3/3", "m4/3", "m5/3")
		s.log.Commit()
		s.consume(1)
		s.settleDown()
		s.settle(Ack) // m3
		s.settleDown()
		s.log.Commit()
		s.sess.got, s.sess.all = nil, nil
		s.restart(cfg)
		s.consume(0)
		s.want("delivered", s.drain(), "m4+ m5 m1 m2")
	})
}

// A limit drops the first message of the highest priority, which may have to be read first.
func TestLimitAndPriorities(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 4
	onStage(t, set, func(s *stage) {
		cfg := s.withPriorities()
		s.publish("m1/1", "m2/3", "m3/2", "m4/3")
		s.log.Commit()
		s.restart(cfg)
		s.publish("m5/1")
		s.settleDown()
		s.consume(0)
		s.want("delivered", s.drain(), "m4 m3 m1 m5")
	})
}

// Transient messages that were moved to disk do not survive a restart.
func TestRestartDropsTransient(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.q.state.storage.cache.Limit = 0
		s.publish(names(2)...)
		m := messageSpec{body: "t", key: "q", size: 1000}.message()
		s.q.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
		s.want("on disk", s.log.Bodies(), "m1 m2 t")
		s.restart(*s.q.Config())
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2")
	})
}

// A halted queue drops nothing more, but settles dead letters that arrive. A stopped one leaves its messages.
func TestHaltAndStop(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		s.publish("m1", "m2")
		s.log.Commit()
		s.consume(0)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.q.Halt()
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.publish("m3")
		s.want("dead", strings.Join(s.dead, " "), "m1:rejected")
		s.arrived[0](true)
		synctest.Wait()
		s.want("in the log", s.log.Bodies(), "m2")
		s.q.Stop()
		s.publish("m4")
		s.want("outcomes", strings.Join(s.outcomes, " "), "ack ack nack nack")
		s.want("in the log", s.log.Bodies(), "m2")
	})
}

// The result of a read is not passed on if the queue is halted by then.
func TestHaltWhileReading(t *testing.T) {
	set := NoSettings()
	set.ExpireAnywhere, set.DeadLetter, set.DLX = true, true, "dlx"
	for name, read := range map[string]func(*stage){
		"a message whose time is up": func(s *stage) {
			s.publish("m1", "m2", "m3:10")
		},
		"a dead letter that is sent again": func(s *stage) {
			s.publish("m1")
			s.log.Commit()
			s.consume(0)
			s.settle(func(h Handle) Event { return Reject(h, false) })
			s.arrived[0](false)
			s.ready() // the queue's timer fires after what was done before
			s.dead = nil
		},
	} {
		onStage(t, set, func(s *stage) {
			read(s)
			time.Sleep(time.Second)
			synctest.Wait()
			s.q.Halt()
			if s.log.Answer() == 0 {
				s.Errorf("%s: nothing is read", name)
			}
			synctest.Wait()
			s.want(name, strings.Join(s.dead, " "), "")
		})
	}
}

// Expired messages that stay in a halted queue do not keep its timer firing.
func TestHaltWithExpired(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish("m1:10")
		s.q.Halt()
		if at := s.q.state.deadline(); at != 0 {
			s.Errorf("the timer is to fire at %d", at)
		}
	})
}

// Expired messages leave the middle of the cold part, as dead letters or not. A concurrent read of its beginning does
// not bring them back.
func TestExpireAnywhere(t *testing.T) {
	set := NoSettings()
	set.ExpireAnywhere, set.DeadLetter, set.DLX = true, true, "dlx"
	onStage(t, set, func(s *stage) {
		s.publish("m1", "m2", "m3", "m4:20", "m5", "m6:20", "m7:10", "m8")
		if n := s.q.state.ready.n; n != 2 {
			t.Errorf("%d messages are in memory, want 2", n)
		}
		time.Sleep(time.Second)
		s.settleDown()
		s.want("dead", strings.Join(s.dead, " "), "m7:expired m4:expired m6:expired")
		s.want("until the letters arrive", s.log.Bodies(), "m1 m2 m3 m4 m5 m6 m7 m8")
		s.arrived[0](true)
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2 m3 m5 m8")
		s.arrived[1](true)
		s.arrived[2](true)
		synctest.Wait()
		s.want("in the log", s.log.Bodies(), "")
		if s.lost != 0 {
			t.Errorf("%d messages are said to be lost", s.lost)
		}
	})
}

// A priority queue leaves messages on disk like any other, of each priority by itself, and serves the highest first.
func TestPrioritiesOnDisk(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		cfg := s.withPriorities()
		var low, high []string
		for _, name := range names(30) {
			s.publish(name+"/1", name+"/3")
			low, high = append(low, name), append(high, name)
		}
		if n := s.q.state.ready.n; n > 6 {
			t.Errorf("%d messages are in memory", n)
		}
		s.log.Commit()
		s.restart(cfg)
		s.publish("last/2")
		s.consume(1)
		s.want("delivered", s.drain(), strings.Join(slices.Concat(high, []string{"last"}, low), " "))
	})
}

func (*stage) Active(*Queue)                               {}
func (*stage) TraceStep(*Queue, *amqp.Message, trace.What) {}
func (*stage) Deleted(*Queue)                              {}

// Messages that wait for a retry are on disk only, and can be removed while they are being read.
func TestRetryFromLog(t *testing.T) {
	set := NoSettings()
	set.Retry = Retry{Returned: true, First: 10 * time.Millisecond}
	onStage(t, set, func(s *stage) {
		s.publish(names(5)...)
		c := s.consume(0)
		s.settle(Ack)
		for range 3 {
			s.settle(Return)
			s.settleDown()
		}
		s.settle(Ack)
		if hot := s.q.state.hot(); hot != 0 || s.log.Bodies() != "m2 m3 m4" {
			t.Errorf("%d bytes are in memory, %s in the log", hot, s.log.Bodies())
		}
		s.sess.got = nil
		time.Sleep(10 * time.Millisecond)
		s.want("read again", s.drain(), "m2+ m3+ m4+")

		s.publish("m6", "m7")
		s.settle(Return)
		s.settle(Return)
		s.sess.got = nil
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		if n, err := s.q.Purge(); err != nil || n != 2 {
			t.Errorf("%d purged (%v), want 2", n, err)
		}
		s.want("delivered after a purge", s.drain(), "")
		s.want("left in the log", s.log.Bodies(), "")

		s.publish("m8")
		s.settle(Return)
		s.q.Cancel(c)
		s.restart(*s.q.Config())
		s.sess.got, s.sess.all = nil, nil
		s.consume(0)
		s.want("delivered at once after a restart", s.drain(), "m8+")
	})
}

// The policy by which messages expire anywhere may end while some of them are read for it.
func TestExpireAnywhereEnds(t *testing.T) {
	set := NoSettings()
	set.ExpireAnywhere = true
	onStage(t, set, func(s *stage) {
		s.publish("m1", "m2", "m3:10", "m4:10", "m5:10", "m6")
		time.Sleep(time.Second)
		synctest.Wait() // more are asked for than are read at once
		s.q.Set(NoSettings())
		s.settleDown()
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2 m6")
	})
}

// A read finds nothing if all that it asks for is settled meanwhile. The messages behind these are still there.
func TestSettledWhileLoading(t *testing.T) {
	set := NoSettings()
	set.ExpireAnywhere, set.DeadLetter, set.DLX = true, true, "dlx"
	onStage(t, set, func(s *stage) {
		s.withPriorities()
		s.publish("m1", "m2")
		for range 40 {
			s.publish("brief:10")
		}
		s.publish("m3", "m4")
		s.log.Commit()
		time.Sleep(time.Second)
		s.settleDown()
		s.consume(0)
		synctest.Wait()
		for _, arrived := range s.arrived {
			arrived(true)
		}
		s.want("delivered", s.drain(), "m1 m2 m3 m4")
		if s.lost != 0 {
			t.Errorf("%d messages are said to be lost", s.lost)
		}
	})
}

// Messages whose priority cannot be read at the start are reported, and are back after a start that can read it.
func TestUnreadablePriorities(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		cfg := s.withPriorities()
		s.publish("m1/1", "m2/1", "m3/1")
		s.log.Commit()
		s.log.Unreadable = 2
		s.restart(cfg)
		if ready := s.ready(); ready != 1 || s.lost != 2 {
			t.Errorf("%d messages are ready and %d reported, want 1 and 2", ready, s.lost)
		}
		s.log.Unreadable = 0
		s.restart(cfg)
		s.consume(0)
		s.want("delivered", s.drain(), "m1 m2 m3")
	})
}

func (*stage) Options() *OwnerOptions { return &NoOptions }
