package system

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/fakelog"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A waitingRoom is a delayed queue on a fake log, with the messages that it has released.
type waitingRoom struct {
	*testing.T
	queuetest.NopOwner
	cache   *queue.Cache
	account *queue.Account // nil: none
	log     *fakelog.Log
	h       *queue.Queue
	begin   time.Time
	copies  int // of each released message; the test has to answer them

	mu       sync.Mutex // guards the fields below
	out      []string
	hold     bool // done is not called, but kept
	done     []func(bool)
	outcomes []string
	lost     int

	attempts []*queue.Attempt
}

func newWaitingRoom(t *testing.T) *waitingRoom { return newChargedRoom(t, nil) }

// newChargedRoom is like newWaitingRoom, with an account for the timers unless that is nil.
func newChargedRoom(t *testing.T, timers *budget.Account) *waitingRoom {
	r := &waitingRoom{T: t, log: fakelog.New(t), begin: time.Now()}
	r.log.Eager, r.log.Prompt = true, true
	if timers != nil {
		node := queuetest.NewNode()
		memory := queue.Memory{Timers: timers, Tracking: node.Tracking.NewAccount("vhost", "/")}
		r.account = node.Budget.NewAccount("/", memory, nil)
	}
	st := queuetest.NewStorage(r.log)
	r.cache = st.Cache
	r.h = queue.NewWithEngine(Delay(r), queue.Config{VHost: "/", Durable: true}, queue.NoSettings(), r, 0, st)
	return r
}

func (r *waitingRoom) Account() *queue.Account { return r.account }

func (*waitingRoom) Limit(*amqp.Message) DelayLimit { return DelayLimit{} }

func (r *waitingRoom) Due(m *amqp.Message, _ *store.Origin, a *queue.Attempt, done func(bool)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.out = append(r.out, fmt.Sprintf("%s@%d", m.AppendBody(nil), time.Since(r.begin).Milliseconds()))
	if a.Again {
		r.out = append(r.out, "again")
	}
	if a.Remaining != "" {
		r.out = append(r.out, "to "+a.Remaining)
	}
	a.Copies.Add(r.copies)
	r.attempts = append(r.attempts, a)
	if r.hold {
		r.done = append(r.done, done)
	} else {
		done(true)
	}
}

func (r *waitingRoom) Lost(_ *queue.Queue, n int, _ bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lost += n
}

// passing sets whether messages arrive at once, or when the test calls the functions in done.
func (r *waitingRoom) passing(on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold = !on
}

func (r *waitingRoom) Confirmed(seqs []uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range seqs {
		r.outcomes = append(r.outcomes, fmt.Sprint(s, ok))
	}
}

// publish takes "body milliseconds" pairs.
func (r *waitingRoom) publish(pairs ...any) {
	for i := 0; i < len(pairs); i += 2 {
		body := pairs[i].(string)
		delay := amqp.Field{Name: amqp.DelayHeader, Value: int64(pairs[i+1].(int))}
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{delay}}
		m := amqp.Compose("x", "k", &p, []byte(body))
		r.h.Submit([]queue.Event{queue.Publish(m, r, uint64(i/2+1))})
		m.Release(1)
	}
}

// after advances the bubble's virtual time, and returns the released messages.
func (r *waitingRoom) after(d time.Duration) string {
	time.Sleep(d)
	synctest.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	out := strings.Join(r.out, " ")
	r.out = nil
	return out
}

func (r *waitingRoom) want(what, got, want string) {
	r.Helper()
	if got != want {
		r.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func (r *waitingRoom) restart() {
	r.h.Stop()
	st := queuetest.Recovering(r.log)
	st.Cache.Limit = 1 << 20
	r.h = queue.NewWithEngine(Delay(r), *r.h.Config(), queue.NoSettings(), r, 0, st)
	r.h.Start()
}

func TestDelayed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.publish("a", 500, "b", 100, "c", 300, "d", 100, "far", 3600_000)
		r.want("confirmed once on disk", strings.Join(r.outcomes, " "), "1 true 2 true 3 true 4 true 5 true")
		r.want("nothing is early", r.after(100*time.Millisecond), "")
		r.want("in order of time, then of arrival", r.after(500*time.Millisecond), "b@101 d@101 c@301 a@501")
		r.want("what has gone is off the disk", r.log.Bodies(), "far")
		if n := r.h.StatsSnapshot().Waiting; n != 1 {
			t.Errorf("%d wait, want 1", n)
		}
		r.want("what is far is read back", r.after(time.Hour), "far@3600001")
		r.want("nothing is left", r.log.Bodies(), "")
		r.h.Remove()
	})
}

func TestDelayedRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.publish("a", 3000, "b", 1000, "c", 2000, "d", 2000)
		r.restart()
		r.want("after a restart each comes when it is due", r.after(2500*time.Millisecond), "b@1001 c@2001 d@2001")
		r.h.Stop()
		time.Sleep(time.Second)
		r.restart()
		r.want("and what is overdue at once", r.after(0), "a@3500")
		r.h.Remove()
	})
}

// A message that its destination could not store is read from disk and released again.
func TestDelayedRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.passing(false)
		r.publish("a", 100)
		r.want("it goes", r.after(200*time.Millisecond), "a@101")
		r.done[0](false)
		r.passing(true)
		r.want("and goes again", r.after(2*time.Second), "a@1200 again")
		r.want("then it is off the disk", r.log.Bodies(), "")
		r.h.Remove()
	})
}

// A node that stops waits for messages in flight, and refuses new ones.
func TestDelayedHalts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.passing(false)
		r.publish("a", 100, "b", 300)
		r.want("one goes", r.after(200*time.Millisecond), "a@101")
		rested := false
		go func() { r.h.Halt(); rested = true }()
		synctest.Wait()
		if rested {
			t.Error("it rests while a message is on its way")
		}
		r.done[0](true)
		synctest.Wait()
		if !rested {
			t.Error("it does not rest")
		}
		r.outcomes = nil
		r.publish("late", 100)
		r.want("no message is taken", strings.Join(r.outcomes, " "), "1 false")
		r.want("none goes", r.after(time.Second), "")
		r.h.Stop()
		r.want("and what waits stays on disk", r.log.Bodies(), "b")
	})
}

func TestDelayedPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.publish("a", 100, "b", 3600_000)
		if n, _ := r.h.Purge(); n != 2 {
			t.Errorf("%d were purged", n)
		}
		r.want("none comes", r.after(2*time.Hour), "")
		r.want("none is on disk", r.log.Bodies(), "")
		r.publish("c", 100)
		r.want("it goes on", r.after(200*time.Millisecond), "c@7200101")
		r.h.Remove()
		if !r.log.Dropped {
			t.Error("the log was not dropped")
		}
	})
}

// With more messages than may be in flight or read at once, and a full cache, each is released once, in order.
func TestDelayedMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.cache.Limit, r.log.ReadMax = 0, 1000
		var want []string
		for i := range 500 {
			r.publish(fmt.Sprint(i), 1000+i%2*1000)
			want = append(want, fmt.Sprintf("%d@%d", i, 1001+i%2*1000))
		}
		slices.SortStableFunc(want, func(a, b string) int { return strings.Compare(a[len(a)-4:], b[len(b)-4:]) })
		r.want("all come", r.after(5*time.Second), strings.Join(want, " "))
		r.publish("a", 1000, "b", 1000, "c", 1000)
		r.log.Mu.Lock()
		r.log.Live[1].Props = nil // damage
		r.log.Mu.Unlock()
		r.want("but one that is damaged", r.after(5*time.Second), "a@6001 c@6001")
		r.after(time.Hour) // the mark of the loss expires
		if r.lost != 1 || r.log.Bodies() != "" {
			t.Errorf("%d are said to be lost, and %q is left", r.lost, r.log.Bodies())
		}
		r.h.Remove()
	})
}

// The number of messages in flight is limited.
func TestDelayedWaitsForArrivals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.passing(false)
		for range InFlightMax + 5 {
			r.publish("m", 100)
		}
		r.after(time.Second)
		if n := len(r.done); n != InFlightMax {
			t.Errorf("%d are on their way", n)
		}
		r.passing(true)
		r.done[0](true)
		five := strings.TrimSpace(strings.Repeat("m@1000 ", 5))
		r.want("one comes, one goes, and that one was fast", r.after(0), five)
		r.h.Remove()
	})
}

// If a queue is deleted while the node stops, Halt no longer waits for its released messages.
func TestDelayedDeletedWhileHalting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.passing(false)
		r.publish("m", 10)
		r.want("out", r.after(time.Second), "m@11")
		rested := make(chan struct{})
		go func() { r.h.Halt(); close(rested) }() // ends when the queue is deleted
		synctest.Wait()
		r.h.Remove()
		<-rested
		r.done[0](true)
	})
}

// Before another node takes over, the queue waits for its released messages and settles them in the log, so the change
// causes no duplicates.
func TestDelayedHandedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		var resting atomic.Bool
		mirrored := func() queue.Storage {
			st := queuetest.Recovering(r.log)
			st.Mode = func() queue.Mode {
				if resting.Load() {
					return queue.Paused
				}
				return queue.Committed
			}
			return st
		}
		r.h.Remove()
		r.log.Dropped = false
		r.h = queuetest.SystemProxy(Delay(r), *r.h.Config(), r)
		r.publish("a", 100, "b", 300)
		r.want("nobody serves the queue", r.after(time.Second)+strings.Join(r.outcomes, " "), "")
		r.h.Lead(mirrored())
		synctest.Wait()
		r.want("waiting publishes are accepted, and keep their delays", strings.Join(r.outcomes, " "), "1 true 2 true")
		r.passing(false)
		r.want("one goes", r.after(200*time.Millisecond), "a@1101")

		resting.Store(true)
		held := false
		go func() { r.h.Hold(); held = true }() // ends when the message has arrived
		r.want("none goes any more", r.after(time.Second), "")
		if held {
			t.Error("another node may serve the queue while a message is on its way")
		}
		r.done[0](true)
		synctest.Wait()
		r.want("the log has what is left", r.log.Bodies(), "b")
		if !held {
			t.Error("the queue still waits")
		}
		r.h.Follow(nil)
		resting.Store(false)
		r.passing(true)
		r.publish("c", 100)
		r.want("nothing comes from a node that does not serve the queue", r.after(time.Second), "")
		r.h.Lead(mirrored())
		r.want("whoever serves it next has all", r.after(time.Second), "b@3200 c@3301")
		r.want("and leaves nothing", r.log.Bodies(), "")
		r.h.Remove()
	})
}

// A cluster may make this node serve the queue while its owner starts it.
func TestDelayedStartsWhileServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.h.Remove()
		r.log.Dropped = false
		r.h = queuetest.SystemProxy(Delay(r), *r.h.Config(), r)
		r.h.Lead(queuetest.Recovering(r.log))
		r.h.Start()
		synctest.Wait()
		r.h.Remove()
	})
}

// A message that the log could not store is refused, and never released.
func TestDelayedFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newWaitingRoom(t)
		r.log.Eager = false
		r.publish("lost", 100)
		r.want("it waits for the log", r.after(time.Second)+strings.Join(r.outcomes, " "), "")
		r.log.Fail()
		r.want("nothing comes", r.after(time.Second), "")
		r.publish("kept", 100)
		r.log.Commit()
		r.want("it goes on", r.after(time.Second), "kept@2101")
		r.want("who is told", strings.Join(r.outcomes, " "), "1 false 1 true")
		r.h.Remove()
	})
}

// A delayed message that one of its queues lacks goes to that queue only, also after a restart.
func TestDelayedMessageHasRemainingQueues(t *testing.T) {
	for _, purge := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newWaitingRoom(t)
			r.passing(false)
			r.publish("a", 100)
			r.want("at first", r.after(200*time.Millisecond), "a@101")
			r.attempts[0].Remaining = "strict"
			r.done[0](false)
			r.want("the repeat", r.after(time.Second), "a@1200 again to strict")
			r.done[1](false)
			r.after(0)
			r.restart()
			r.want("after a restart", r.after(0), "a@1200 to strict")
			r.done[2](!purge)
			if purge {
				r.after(0)
				r.h.Purge()
			}
			r.want("afterwards", r.after(time.Minute), "")
			if n, _ := r.log.Count(0, ^uint64(0)); n != 0 {
				t.Errorf("%d records are left in the log", n)
			}
			r.h.Remove()
		})
	}
}

func TestDelayedMessagesAreRefusedAtTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		account := roomForTimers(2)
		r := newChargedRoom(t, account)
		for _, body := range []string{"a", "b", "c"} {
			r.publish(body, 100)
			synctest.Wait()
		}
		r.want("confirms", strings.Join(r.outcomes, ", "), "1 true, 1 true, 1 false")
		r.want("released", r.after(time.Second), "a@101 b@101")
		if left := account.Used() - budget.Minimum; left != 0 {
			t.Errorf("%d bytes are still charged", left)
		}
		r.h.Remove()
	})
}

// The budget also holds for clients of another node.
func TestForwardedDelayedMessagesAreRefusedAtTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newChargedRoom(t, roomForTimers(2))
		leader := r.h
		r.h = queuetest.SystemProxy(Delay(r), *leader.Config(), r)
		r.h.Follow(queuetest.Connect(t, r.h, leader).Ends[0])
		for _, body := range []string{"a", "b", "c"} {
			r.publish(body, 100)
			synctest.Wait()
		}
		r.want("confirms", strings.Join(r.outcomes, ", "), "1 true, 1 true, 1 false")
		r.h.Remove()
		leader.Remove()
	})
}

// The timers of messages that are on disk only stay charged while their queue is idle.
func TestIdleQueueKeepsItsTimersCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		account := roomForTimers(2)
		r := newChargedRoom(t, account)
		for _, body := range []string{"a", "b", "c"} {
			r.publish(body, 3600_000)
			synctest.Wait()
		}
		r.want("confirms", strings.Join(r.outcomes, ", "), "1 true, 1 true, 1 false")
		r.h.Remove()
		if left := account.Used() - budget.Minimum; left != 0 {
			t.Errorf("%d bytes are still charged", left)
		}
	})
}

// roomForTimers returns an account that has room for n timers. It has used budget.Minimum already.
func roomForTimers(n int64) *budget.Account {
	const timerBytes = 8
	return queuetest.AccountWithRoom(n * timerBytes)
}

func (r *waitingRoom) Options() *queue.OwnerOptions { return &queue.OwnerOptions{Account: r.Account()} }

func TestScheduleReadsTheTimeOfAnyMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &waitingRoom{T: t, begin: time.Now()}
		q := queue.NewWithEngine(Schedule(r), queue.Config{}, queue.NoSettings(), r, 0, queue.Storage{})
		defer q.Remove()
		now := clock.Millis()
		for body, at := range map[string]any{
			"number": now + 10, "digits": fmt.Sprint(now + 20), "invalid": fmt.Sprint(now+30, "x"),
		} {
			p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{}.With(amqp.DeliveryTimeHeader, at)}
			m := amqp.Compose("", "k", &p, []byte(body))
			q.Submit([]queue.Event{queue.Publish(m, nil, 0)})
			m.Release(1)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		if want := []string{"invalid@0", "number@10", "digits@20"}; !slices.Equal(r.out, want) {
			t.Errorf("got %v, want %v", r.out, want)
		}
	})
}
