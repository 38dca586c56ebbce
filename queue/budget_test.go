package queue

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/test/long"
)

// soleAccount returns the only account of a pool that has the given size, in bytes.
func soleAccount(limit int64) *budget.Account {
	p := budget.NewPool("test", slog.New(slog.DiscardHandler))
	p.SetLimit(limit)
	return p.NewAccount("vhost", "/")
}

// newAccount returns an account that has the given room, in bytes. It has used budget.Minimum already.
func newAccount(room int64) *budget.Account {
	a := soleAccount((budget.Minimum + room) / budget.Alpha * (budget.Alpha + 1))
	a.Add(budget.Minimum)
	return a
}

// onBudget is onStage for a queue whose vhost has room for about 20 messages. All charges must end with the queue.
func onBudget(t *testing.T, set Settings, f func(s *stage, account *budget.Account)) {
	t.Helper()
	account := newAccount(24_000)
	onStage(t, set, func(s *stage) {
		s.q.state.storage.memory.Messages = account
		f(s, account)
	})
	if left := account.Used() - budget.Minimum; left != 0 {
		t.Errorf("%d bytes are still charged", left)
	}
}

func TestConsumerWithoutPrefetchStopsAtTheBudget(t *testing.T) {
	onBudget(t, NoSettings(), func(s *stage, account *budget.Account) {
		all := names(100)
		s.publish(all...)
		s.log.Commit()
		s.consume(0)
		s.settleDown()
		if n := len(s.sess.all); n < 10 || n > 18 || account.Room() <= 0 {
			s.Errorf("%d deliveries, which leave %d bytes to other queues", n, account.Room())
		}
		s.want("deliveries", s.drain(), strings.Join(all, " "))
	})
}

func TestNewMessagesWaitForTheBudgetToo(t *testing.T) {
	onBudget(t, NoSettings(), func(s *stage, _ *budget.Account) {
		s.consume(0)
		all := names(100)
		s.publish(all...)
		s.log.Commit()
		s.settleDown()
		if n := len(s.sess.all); n > 18 {
			s.Errorf("%d deliveries", n)
		}
		s.want("deliveries", s.drain(), strings.Join(all, " "))
	})
}

// Nothing notifies a queue when another queue of its vhost releases memory.
func TestConsumerContinuesWhenOtherQueuesReleaseMemory(t *testing.T) {
	for _, tt := range []struct {
		name   string
		others int64
		want   string
	}{
		{"no room", 30_000, "m1"},
		{"overdrawn", 1 << 20, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			onBudget(t, NoSettings(), func(s *stage, account *budget.Account) {
				account.Add(tt.others)
				s.publish(names(5)...)
				s.log.Commit()
				s.consume(0)
				s.settleDown()
				s.want("before", strings.Join(s.sess.got, " "), tt.want)
				account.Add(-tt.others)
				time.Sleep(time.Second)
				s.settleDown()
				s.want("after", strings.Join(s.sess.got, " "), "m1 m2 m3 m4 m5")
			})
		})
	}
}

// The head of a queue without consumers is read only to learn its expiry. That waits, and is not forgotten.
func TestExpiryWaitsForTheBudget(t *testing.T) {
	set := NoSettings()
	set.TTL = time.Minute
	onBudget(t, set, func(s *stage, account *budget.Account) {
		account.Add(30_000)
		s.publish(names(5)...)
		s.log.Commit()
		s.settleDown()
		if used := account.Used() - budget.Minimum - 30_000; used != 0 {
			s.Errorf("the queue has %d bytes in memory", used)
		}
		account.Add(-30_000)
		time.Sleep(2 * time.Minute)
		s.settleDown()
		s.wantCounts(0)
	})
}

func TestGetIsRefusedAtTheBudget(t *testing.T) {
	onBudget(t, NoSettings(), func(s *stage, _ *budget.Account) {
		s.log.Eager, s.log.Prompt = true, true
		s.publish(names(50)...)
		var err error
		for got := true; got; {
			got, err = s.q.Get(s.sess, false)
		}
		if err == nil || !strings.Contains(err.Error(), "warren.budget.messages") || len(s.sess.all) > 18 {
			s.Errorf("%v after %d messages", err, len(s.sess.all))
		}
		if got, err := s.q.Get(s.sess, true); !got {
			s.Errorf("a get without acknowledgement needs no room: %v", err)
		}
	})
}

// The cursor stops behind a held key, and no message is left behind.
func TestOrderByKeyLooksNoFurtherThanTheBudget(t *testing.T) {
	long.SkipIfShort(t)
	set := NoSettings()
	set.Group = Grouping{RoutingKey: true, InFlight: 1}
	onBudget(t, set, func(s *stage, _ *budget.Account) {
		const n = lookAheadMin/numberOverhead + 500
		hotMin, hotMax, loadBytes = 64<<10, 64<<10, 64<<10 // tiny restores them
		s.log.Eager, s.log.Prompt = true, true
		s.consume(0)
		s.publish(names(n)...)
		s.q.do(atOnce, func(int64) {
			if waiting := s.q.state.order.waiting; waiting >= n-100 {
				s.Errorf("the cursor has passed %d of %d messages", waiting, n)
			}
		})
		s.wantCounts(n)
	})
}

// The charge for a read must not wait for its result: all queues of a vhost may begin a read at the same time.
func TestReadIsChargedFromItsStart(t *testing.T) {
	for _, tt := range []struct {
		name           string
		n, size, limit int
		seqs           []uint64
		messages       int64 // that the read returns
	}{
		{"the whole backlog", 500, 20, 64 << 10, nil, 500},
		{"as many as fit", 500, 20, 4000, nil, 40},
		{"a message beyond the limit", 500, 1 << 20, 4000, nil, 1},
		{"sizes that were overestimated", 500, -headerOverhead, 4000, nil, 4000 / headerOverhead},
		{"chosen messages", 500, 20, 64 << 10, []uint64{1, 5}, 2},
	} {
		c := &cold{n: tt.n, bytes: int64(tt.n * tt.size)}
		want := tt.messages * int64(max(tt.size, 0)+headerOverhead+MessageOverhead)
		if got := c.memoryOfRead(&read{seqs: tt.seqs}, tt.limit); got != want {
			t.Errorf("%s: %d bytes, want %d", tt.name, got, want)
		}
	}
}

// A queue keeps the slots of a past backlog for the next one. They are charged, and freed when memory is short.
func TestSpareSlotsAreCharged(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		account := newAccount(4 << 20)
		s.q.state.storage.memory.Messages = account
		s.consume(0)
		s.publish(names(1000)...)
		s.log.Commit()
		s.drain()
		spare := account.Used() - budget.Minimum
		account.Add(3 << 20)
		s.q.Resume()
		s.settleDown()
		if left := account.Used() - budget.Minimum - 3<<20; spare < 50_000 || left > 1000 {
			s.Errorf("%d bytes are charged for the empty queue, and %d when memory is short", spare, left)
		}
	})
}

// A queue without consumers reads back little more than its length limit has to drop, even if the cache has room. The
// messages of one read share their memory, which stays in use until the last of them is dropped.
func TestLengthLimitReadsOnlyTheExcess(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 100
	onStage(t, set, func(s *stage) {
		s.q.state.storage.cache.Limit, loadBytes = 1<<20, 1<<20 // tiny restores loadBytes
		s.publish(names(103)...)
		s.log.Commit()
		s.settleDown()
		s.wantCounts(100)
		if n := s.q.state.ready.n; n > 10 {
			s.Errorf("%d messages are in memory", n)
		}
	})
}

// A read of small messages is limited by their memory, which is several times the size of their records.
func TestLengthLimitReadsLittleMemory(t *testing.T) {
	set := NoSettings()
	set.MaxLength = 1000
	onStage(t, set, func(s *stage) {
		s.q.state.storage.cache.Limit, loadBytes = 1<<20, 1<<20 // tiny restores loadBytes
		m := messageSpec{key: "q", size: headerOverhead, persistent: true}.message()
		defer m.Release(1)
		for range 1020 {
			s.q.Submit([]Event{Publish(m, nil, 0)})
			s.log.Commit()
			s.settleDown()
			if hot := s.q.state.hot(); hot > 2*exhaustedLoad {
				s.Fatalf("%d bytes are in memory", hot)
			}
		}
	})
}

// The timers of messages that have left the queue are freed long before they are due.
func TestDrainedQueueFreesItsTimers(t *testing.T) {
	set := NoSettings()
	set.TTL, set.ExpireAnywhere = time.Hour, true
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, set, nil)
		defer s.q.Stop()
		account := soleAccount(1 << 30)
		s.q.state.storage.memory.Timers = account
		s.publish(names(200)...)
		s.log.Commit()
		synctest.Wait()
		full := account.Used()
		s.consume(0)
		s.drain()
		if left := account.Used(); full == 0 || left > full/2 {
			s.Errorf("%d bytes are charged for the full queue, and %d for the empty queue", full, left)
		}
	})
}
