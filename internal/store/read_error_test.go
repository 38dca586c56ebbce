package store_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
)

// failReads makes n reads of a disk fail, from the read with the number first on. It returns the count of all reads.
func failReads(disk *storetest.Disk, first, n int64) *atomic.Int64 {
	reads := new(atomic.Int64)
	disk.Hook(func(op storetest.Op) error {
		if op.Kind == "read" && uint64(reads.Add(1)-first) < uint64(n) {
			return storetest.ErrInjected
		}
		return nil
	})
	return reads
}

// Most reads of a disk fail, also those of the index's pages. All messages arrive, and an alarm explains the wait.
func TestReadWaitsForDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count = 4000
		r := newRig(t)
		r.opt.LogMax = 64 << 20
		var raised, on atomic.Bool
		r.opt.Alarm = func(a store.Alarm) {
			if a.Kind == store.AlarmRead {
				raised.Store(true)
				on.Store(a.On)
			}
		}
		r.open()
		defer r.close()
		q := r.queue(1)
		r.fill(q, 1, count)
		time.Sleep(time.Minute)
		if r.st.Stats().IndexPages == 0 {
			t.Fatal("the index has no pages")
		}
		failReads(r.disk, 1, 1<<30)
		for from := uint64(1); from != 0; {
			from = q.Verify(from, count, 1<<20, func(m *store.Message) {
				if !errors.Is(m.Err, store.ErrIO) {
					t.Fatalf("Verify says of message %d: %v", m.Seq, m.Err)
				}
			}).Next
		}
		got := make(chan []store.Message, 1)
		for seq := uint64(1); seq <= count; seq += 100 {
			failReads(r.disk, 1, 100)
			q.Read(seq, seq, 1, func(list []store.Message, _ error) { got <- list })
			if list := <-got; len(list) != 1 || list[0].Kind == store.KindLoss {
				t.Fatalf("the read of message %d returns %+v", seq, list)
			}
		}
		if live := r.live(q); len(live) != count || !raised.Load() || on.Load() {
			t.Errorf("%d messages are readable; alarm raised: %v, still on: %v", len(live), raised.Load(), on.Load())
		}
	})
}

// Reads fail at each point of a start after a crash. The start may fail, but the next start has all messages.
func TestReadErrorsDuringStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		r.fill(r.queue(1), 1, 100)
		crashed := r.disk.Crash(1)
		r.close()
		for first, reached := int64(1), true; reached; first++ {
			r.disk = crashed.Crash(1)
			reads := failReads(r.disk, first, 100)
			if s, _, err := store.Open(r.disk, "data", r.opt); err == nil {
				s.Close()
			}
			reached = reads.Load() >= first
			r.disk.Hook(nil)
			r.open()
			if live := r.live(r.queue(1)); !slices.Equal(live, numbers(1, 100)) {
				t.Errorf("after errors from read %d on, %d messages are left", first, len(live))
			}
			r.close()
		}
	})
}

// A queue hides the messages that Priorities leaves out, so the list waits for the disk too.
func TestPrioritiesWaitForDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		defer r.close()
		q := r.queue(1)
		r.fill(q, 1, 20)
		failReads(r.disk, 1, 100)
		listed := map[uint64]bool{}
		q.Priorities(func(seq uint64, _ uint8, _ int64) { listed[seq] = true })
		if len(listed) != 20 {
			t.Errorf("%d messages are listed", len(listed))
		}
	})
}

// The cleaner cannot read a segment that leaves the log. The settlements of its messages must not be forgotten.
func TestSettlementsOutlastReadErrors(t *testing.T) {
	long.SkipIfShort(t)
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		q := r.queue(1)
		r.write(q, 1, false)
		failReads(r.disk, 1, 1<<30)
		r.write(q, 500, true)
		q.Submit() // the last settlement
		time.Sleep(time.Minute)
		crashed := r.disk.Crash(1)
		r.disk.Hook(nil)
		time.Sleep(time.Minute)
		if now := r.disk.Used(); now >= crashed.Used() {
			t.Errorf("the files take %d bytes during the errors, and %d afterwards", crashed.Used(), now)
		}
		r.close()
		r.disk = crashed
		r.open()
		defer r.close()
		if n := r.queue(1).Len(); n != 1 {
			t.Errorf("%d messages are live", n)
		}
	})
}
