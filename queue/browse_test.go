package queue

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/seqset"

	"github.com/warrenmq/warren/amqp"
)

// Browse returns all messages in delivery order, in memory or on disk, and does not change the queue.
func TestBrowse(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, NoSettings(), func(l *fakeLog) Storage {
			l.Eager, l.Prompt = true, true
			return l.storage()
		})
		defer s.q.Stop()
		look := func() string {
			var all []string
			for n := 0; ; n++ {
				p, last, ok, err := s.q.At(n)
				if err != nil {
					t.Fatal(err)
				}
				if !ok {
					return strings.Join(all, " ")
				}
				rest, err := s.q.Browse(p, last, math.MaxInt, math.MaxInt)
				if err != nil || len(rest) == 0 {
					t.Fatalf("nothing is at %v: %v", p, err)
				}
				line := strings.TrimRight(string(rest[0].Message.AppendBody(nil)), ".")
				if rest[0].Redelivered {
					line += "+"
				}
				all = append(all, fmt.Sprint(line, "/", len(rest)-1))
				ReleaseFound(rest)
			}
		}
		s.want("an empty queue", look(), "")
		s.publish("1", "2", "3", "4", "5", "6", "7", "8")
		if cold := s.q.state.disk.n; cold < 4 {
			t.Fatalf("%d messages are on disk only", cold)
		}
		s.want("all", look(), "1/7 2/6 3/5 4/4 5/3 6/2 7/1 8/0")
		c := s.consume(3)
		synctest.Wait()
		s.want("behind a consumer", look(), "4/4 5/3 6/2 7/1 8/0")
		s.settle(func(h Handle) Event { return Ack(h) })
		synctest.Wait()
		s.q.Cancel(c)
		s.q.Leave(s.sess)
		s.sess.got, s.sess.all = nil, nil
		s.want("what came back", look(), "2+/6 3+/5 4+/4 5/3 6/2 7/1 8/0")
		s.want("looking has changed nothing", look(), "2+/6 3+/5 4+/4 5/3 6/2 7/1 8/0")
		s.consume(0)
		s.want("what a consumer gets", s.drain(), "2+ 3+ 4+ 5 6 7 8")
	})
}

// Positions in a fifo match the order of popping, whichever items were requeued.
func TestFifoNth(t *testing.T) {
	for back := range 1 << 6 { // a bit for each item that was taken out and came back
		var f fifo
		for seq := range uint64(6) {
			f.push(&item{msg: new(amqp.Message), seq: seq})
		}
		for seq := range uint64(6) {
			if back>>seq&1 == 1 {
				it, _ := f.remove(seq)
				f.restore(it)
			}
		}
		for n := range 6 {
			if got := f.nth(n).seq; got != uint64(n) {
				t.Errorf("with %06b back, item %d is %d", back, n, got)
			}
		}
	}
}

// Settled and detached numbers do not count.
func TestColdNth(t *testing.T) {
	for gone := range 1 << 10 { // a bit for each removed message, and one for a queue with priorities
		priorities := gone>>9 == 1
		gone &= 1<<9 - 1
		log := newFakeLog(t)
		ls, c := &logState{log: log}, &cold{detached: map[uint64]int{}}
		if priorities {
			ls.levels = seqset.Levels{}
		}
		var want []uint64
		for seq := uint64(1); seq <= 10; seq++ {
			if gone>>(seq-1)&1 == 1 && seq%2 == 0 {
				continue
			}
			log.Live = append(log.Live, store.Message{Seq: seq})
			if ls.levels != nil {
				ls.levels.Put(seq, 3)
			}
			if gone>>(seq-1)&1 == 1 {
				c.detached[seq] = 1
			} else {
				want = append(want, seq)
			}
		}
		c.extent = extent{1, 10, amount{n: len(want)}}
		for n := range want {
			if got := ls.nth(3, c, n); got != want[n] {
				t.Fatalf("with %09b gone, priorities: %v, message %d is %d, want %d", gone, priorities, n, got, want[n])
			}
		}
	}
}

// A lateLog counts settled messages until the next Submit, as the log of a queue with mirrors does.
type lateLog struct {
	*fakeLog
	done []store.Range
}

func (l *lateLog) Settle(from, to uint64) { l.done = append(l.done, store.Range{From: from, To: to}) }

func (l *lateLog) Submit() <-chan struct{} {
	for _, r := range l.done {
		l.fakeLog.Settle(r.From, r.To)
	}
	l.done = nil
	return l.fakeLog.Submit()
}

// Two concurrent moves of the same message do not both get it.
func TestReservedOnce(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, NoSettings(), func(l *fakeLog) Storage {
			l.Prompt = true
			st := l.storage()
			st.Open = func() Log { return &lateLog{fakeLog: l} }
			return st
		})
		s.publish(names(9)...)
		found, err := s.q.Browse(Front, math.MaxUint64, 9, math.MaxInt)
		if err != nil || len(found) != 9 {
			t.Fatal(len(found), err)
		}
		defer ReleaseFound(found)
		first, _ := s.q.Reserve(found[6:7])
		var second []Reservation
		proceed := make(chan struct{})
		s.q.post(atOnce, func(int64) { <-proceed }, nil)
		s.q.Submit([]Event{Moved(first[0].Handle)})
		go func() { second, _ = s.q.Reserve(found[6:7]) }()
		synctest.Wait()
		close(proceed)
		synctest.Wait()
		if len(second) != 1 || second[0].Handle != (Handle{}) {
			t.Errorf("a message that was moved is reserved again: %v", second)
		}
		s.q.Delete(false, false)
		synctest.Wait()
	})
}

// Messages that a move gives back to a cold part do not stay in memory, even if that part is being read.
func TestKeptDuringRead(t *testing.T) {
	for name, set := range map[string]Settings{"plain": NoSettings(), "with order by key": byKey(1)} {
		onStage(t, set, func(s *stage) {
			s.log.Prompt = true
			s.publish(names(20)...)
			found, _ := s.q.Browse(Front, math.MaxUint64, 20, math.MaxInt)
			reservations, _ := s.q.Reserve(append(found[:2:2], found[10:]...))
			ReleaseFound(found)
			s.log.Prompt = false
			s.consume(1)
			synctest.Wait()
			for _, l := range reservations[2:] {
				s.q.Submit([]Event{Kept(l.Handle)})
			}
			s.log.Answer()
			synctest.Wait()
			if n := len(s.q.state.ready.levels[0].cold.readAhead.items); n > 0 {
				t.Errorf("%s: %d messages stay in memory", name, n)
			}
		})
	}
}

// If a message is out when its write fails, it is not subtracted from the messages that were written.
func TestReservedAndLost(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.log.Prompt = true
		s.publish(names(5)...)
		s.log.Commit()
		s.publish("m6", "m7", "m8", "m9")
		found, err := s.q.Browse(Front, math.MaxUint64, 9, math.MaxInt)
		if err != nil || len(found) != 9 {
			t.Fatal(len(found), err)
		}
		reservations, _ := s.q.Reserve(found[6:7])
		ReleaseFound(found)
		s.log.Fail()
		synctest.Wait()
		if n := s.ready(); n != 5 {
			t.Errorf("%d messages are ready, want 5", n)
		}
		s.q.Submit([]Event{Moved(reservations[0].Handle)})
		s.consume(0)
		s.want("delivered", s.drain(), strings.Join(names(5), " "))
	})
}
