package store_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// Messages that are settled quickly are never written. One that stays unsettled is written a moment later.
func TestLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Linger = 8 * time.Millisecond
		r.open()
		q := r.queue(1)
		seq := uint64(0)
		publish := func() {
			seq++
			m := message(1, seq)
			q.Message(&m)
			q.Submit()
		}
		written := func() uint64 { return r.st.Stats().Messages }
		for range 100 {
			publish()
			time.Sleep(time.Millisecond)
			q.Settle(seq, seq)
			q.Submit()
		}
		r.events.durable(seq)
		if n := written(); n > 10 {
			t.Errorf("%d messages of %d were written, though all were settled after 1 ms", n, seq)
		}
		before, begin := written(), time.Now()
		publish()
		r.events.durable(seq)
		if n := written() - before; n != 1 {
			t.Errorf("%d messages were written, want the one that is not settled", n)
		}
		if took := time.Since(begin); took > 2*r.opt.Linger {
			t.Errorf("it was left alone for %v", took)
		}
		for range 100 { // nothing is settled any more
			publish()
		}
		begin = time.Now()
		publish()
		r.events.durable(seq)
		if took := time.Since(begin); took != 0 {
			t.Errorf("a message of a queue that only grows was left alone for %v", took)
		}
		r.close()
	})
}

// A consumer that acknowledges in rare, large batches looks fast for a moment. Only a few messages are held back in
// vain.
func TestLingerInVain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Linger = 8 * time.Millisecond
		r.open()
		q := r.queue(1)
		late, seq := 0, uint64(0)
		for range 100 {
			for range 50 {
				seq++
				m := message(1, seq)
				q.Message(&m)
				q.Submit()
				begin := time.Now()
				r.events.durable(seq)
				if time.Since(begin) > 0 {
					late++
				}
				time.Sleep(time.Millisecond)
			}
			q.Settle(seq-49, seq)
			q.Submit()
		}
		if late == 0 || late > 10 {
			t.Errorf("%d messages of %d waited for an acknowledgement that did not come, want a few", late, seq)
		}
		r.close()
	})
}

// A message with NoLinger is not delayed, however fast the others are settled.
func TestNoLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Linger = 8 * time.Millisecond
		r.open()
		q := r.queue(1)
		for seq := uint64(1); seq <= 1000; seq++ {
			m := message(1, seq)
			m.NoLinger = seq%100 == 0
			q.Message(&m)
			q.Submit()
			if begin := time.Now(); m.NoLinger {
				r.events.durable(seq)
				if time.Since(begin) > 0 {
					t.Fatalf("message %d was held back", seq)
				}
			}
			time.Sleep(100 * time.Microsecond)
			q.Settle(seq, seq)
			q.Submit()
		}
		r.close()
	})
}

// A callCounter is a handler that counts how it is called.
type callCounter struct {
	*recorder
	busy, idle int
}

func (c *callCounter) Durable(upTo uint64)     { c.set(func() { c.upTo, c.busy = upTo, c.busy+1 }) }
func (c *callCounter) DurableIdle(upTo uint64) { c.set(func() { c.upTo, c.idle = upTo, c.idle+1 }) }

// While a consumer keeps up, the committer polls once in Linger, not once for each message.
func TestLingerLetsTheCommitterSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Linger, r.opt.SettleDelay = 10*time.Millisecond, time.Hour
		r.open()
		q, h := r.st.Queue(1), &callCounter{recorder: r.events}
		q.Handle(h, store.FlushSync)
		for seq := range uint64(1000) {
			m := message(1, seq+1)
			q.Message(&m)
			q.Submit()
			time.Sleep(100 * time.Microsecond)
			q.Settle(m.Seq, m.Seq)
			q.Submit()
			time.Sleep(900 * time.Microsecond)
		}
		synctest.Wait()
		if n := h.busy + h.idle; n > 120 {
			t.Errorf("%d commits in 100 times Linger", n)
		}
		m, begin := message(1, 1001), time.Now() // it is still held back at the planned look
		q.Message(&m)
		q.Submit()
		h.durable(m.Seq)
		if took := time.Since(begin); took != r.opt.Linger {
			t.Errorf("a message that is not settled was written after %v", took)
		}
		r.close()
	})
}

// A message comes each millisecond, and none is settled.
func TestCommitDelay(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name    string
		delay   time.Duration
		gap     time.Duration // between messages
		awaited uint64        // each of so many messages has no MayWait
		syncs   uint64        // for 100 messages, give or take one
		longest time.Duration // wait of a message with MayWait, at most
	}{
		{"off", 0, ms, 1000, 100, 0},
		{"on", 5 * ms, ms, 1000, 21, 5 * ms},
		{"all are awaited", 5 * ms, ms, 1, 100, 0},
		{"some are awaited", 5 * ms, ms, 2, 51, ms},
		{"mirrored", 5 * ms, ms, 1000, 21, 5 * ms},
		{"after a pause nothing waits", 5 * ms, 6 * ms, 1000, 100, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax = 8<<20, 0, 0
				r.opt.CommitDelay, r.opt.SettleDelay = tt.delay, 20*ms
				r.open()
				q, before := r.queue(1), r.st.Stats().Syncs
				if tt.name == "mirrored" {
					q.SetStickyFailure()
				}
				for seq := uint64(1); seq <= 100; seq++ {
					m, begin := message(1, seq), time.Now()
					m.MayWait = seq%tt.awaited != 0
					q.Message(&m)
					q.Submit()
					go func() { // ends when the message is durable
						r.events.durable(seq)
						if took := time.Since(begin); took > tt.longest || took > 0 && !m.MayWait {
							t.Errorf("message %d waited for %v", seq, took)
						}
					}()
					time.Sleep(tt.gap)
					// A commit may be due at this instant, and a message that arrives while it gathers gets another.
					synctest.Wait()
				}
				r.events.durable(100)
				if n := r.st.Stats().Syncs - before; n+1 < tt.syncs || n > tt.syncs+1 {
					t.Errorf("%d syncs, want %d", n, tt.syncs)
				}
				r.close()
			})
		})
	}
}

// The committer lends its goroutine only after a small commit.
func TestEagerHandler(t *testing.T) {
	for messages, idle := range map[uint64]int{1: 1, 17: 0} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax = 8<<20, 0, 0
			r.open()
			q, h := r.st.Queue(1), &callCounter{recorder: r.events}
			q.Handle(h, store.FlushSync)
			for seq := range messages {
				m := message(1, seq+1)
				q.Message(&m)
			}
			q.Submit()
			h.durable(messages)
			if h.idle != idle || h.busy != 1-idle {
				t.Errorf("%d messages: %d calls of DurableIdle, %d of Durable", messages, h.idle, h.busy)
			}
			r.close()
		})
	}
}

// A failed disk refuses a message that may wait within CommitDelay, not at the next probe.
func TestCommitDelayOnFailedDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.CommitDelay, r.opt.SettleDelay, r.opt.ProbeInterval = 5*time.Millisecond, 20*time.Millisecond, time.Second
		r.open()
		q := r.queue(1)
		r.disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		for seq := uint64(1); seq <= 3; seq++ {
			m, begin := message(1, seq), time.Now()
			m.MayWait = true
			q.Message(&m)
			q.Submit()
			r.events.outcome(seq)
			if took := time.Since(begin); took > r.opt.CommitDelay {
				t.Errorf("message %d had no answer for %v", seq, took)
			}
			synctest.Wait()
		}
		r.disk.Hook(nil)
		r.events.alarmed(store.AlarmFailed, false)
		r.close()
	})
}

// Messages that nobody waits for share a sync, within SettleDelay. An awaited message takes them along at once.
func TestUnawaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax = 8<<20, 0, 0
		r.opt.CommitDelay, r.opt.SettleDelay = 0, 20*time.Millisecond
		r.open()
		q, before := r.queue(1), r.st.Stats().Syncs
		for seq := uint64(1); seq <= 110; seq++ {
			m, begin := message(1, seq), time.Now()
			m.Unawaited = seq < 110
			q.Message(&m)
			q.Submit()
			go func() { // ends when the message is durable
				r.events.durable(seq)
				if took := time.Since(begin); took > r.opt.SettleDelay || took > 0 && !m.Unawaited {
					t.Errorf("message %d waited for %v", seq, took)
				}
			}()
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		if n := r.st.Stats().Syncs - before; n > 7 {
			t.Errorf("%d syncs", n)
		}
		r.close()
	})
}

// A queue whose unawaited messages are settled at once causes no commits, which would sync those of another queue.
func TestUnawaitedBesideLinger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.SegmentSize, r.opt.LogMax, r.opt.CommitMax = 8<<20, 0, 0
		r.opt.CommitDelay, r.opt.SettleDelay, r.opt.Linger = 0, 20*time.Millisecond, 5*time.Millisecond
		r.open()
		slow, fast, before := r.queue(1), r.queue(2), r.st.Stats().Syncs
		for seq := uint64(1); seq <= 200; seq++ {
			for i, q := range []*store.Queue{slow, fast} {
				m := message(uint64(i+1), seq)
				m.Unawaited = true
				q.Message(&m)
				q.Submit()
			}
			fast.Settle(seq, seq)
			fast.Submit()
			time.Sleep(time.Millisecond)
			synctest.Wait()
		}
		if n := r.st.Stats().Syncs - before; n > 12 {
			t.Errorf("%d syncs in 200 ms", n)
		}
		r.close()
	})
}
