package store_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// entry returns the record of a replicated queue whose epoch changes after each 100 entries.
func entry(seq uint64) store.Message {
	id := store.EntryID{Epoch: uint32(1 + (seq-1)/100), Index: seq + 7}
	return store.Message{Seq: seq, ID: id, Body: fmt.Appendf(nil, "<entry %d>%200s", seq, "")}
}

func nameOfEntry(seq uint64) []byte { return fmt.Appendf(nil, "<entry %d>", seq) }

// withEntries returns an open store whose queue 1 has the entries from 1 to n.
func withEntries(t *testing.T, n uint64) *rig {
	r := newRig(t)
	r.open()
	r.st.StoreEntryIDs(true)
	q := r.queue(1)
	for seq := range n {
		q.Message(new(entry(seq + 1)))
		q.Submit()
		r.events.durable(seq + 1)
	}
	return r
}

// entries returns the numbers of the records of queue 1 that equal entry, and those of the unreadable ones.
func (r *rig) entries() (intact, unreadable []uint64) {
	for from := uint64(1); from != 0; {
		from = r.st.Queue(1).Verify(from, 1<<40, 1<<20, func(m *store.Message) {
			switch want := entry(m.Seq); {
			case m.Err != nil:
				unreadable = append(unreadable, m.Seq)
			case m.ID == want.ID && slices.Equal(m.Body, want.Body):
				intact = append(intact, m.Seq)
			}
		}).Next
	}
	return intact, unreadable
}

// The footer and the neighbours of a damaged record tell its epoch and index.
func TestDamagedRecordsAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 250)
		r.close()
		r.disk.FlipIn(nameOfEntry(101))
		r.open()
		defer r.close()
		_, spans := r.st.Queue(1).Marks()
		var got []string
		for _, s := range spans {
			got = append(got, fmt.Sprint(s.Range, s.ID))
		}
		if want := "[{1 100} {1 8} {101 200} {2 108} {201 250} {3 208}]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	})
}

// Damaged and missing records are written again in any order, while the cleaner works. A power cut undoes no repair.
func TestRewriteInAnyOrder(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			const n = 1000
			r, random := withEntries(t, n), rand.New(rand.NewPCG(seed, 0))
			r.powerCut()
			r.close()
			first := 1 + random.Uint64N(n-50)
			r.disk.EraseBetween(nameOfEntry(first), nameOfEntry(first+1+random.Uint64N(5)))
			for range 20 {
				r.disk.FlipIn(nameOfEntry(1 + random.Uint64N(n-50)))
			}
			r.open()
			intact, _ := r.entries()
			bad := slices.DeleteFunc(numbers(1, n), func(seq uint64) bool { return slices.Contains(intact, seq) })
			random.Shuffle(len(bad), func(i, k int) { bad[i], bad[k] = bad[k], bad[i] })
			for _, seq := range bad {
				r.st.StoreEntryIDs(true)
				if err := r.rewrite(1, entry(seq)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Duration(random.IntN(3)) * time.Second)
				if random.IntN(3) == 0 {
					r.powerCut()
				}
			}
			r.powerCut()
			defer r.close()
			if intact, bad := r.entries(); !slices.Equal(intact, numbers(1, n)) || r.st.Queue(1).Missing() != nil {
				t.Errorf("seed %d: %d are intact, and %v unreadable", seed, len(intact), bad)
			}
		})
	}
}

// A repair whose sync fails leaves the damaged record in place, and can be repeated.
func TestRewriteFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 10)
		r.disk.FlipIn(nameOfEntry(3))
		r.disk.Hook(func(op storetest.Op) error { return map[string]error{"sync": storetest.ErrInjected}[op.Kind] })
		if r.rewrite(1, entry(3)) == nil {
			t.Error("the repair succeeds without a sync")
		}
		r.disk.Hook(nil)
		time.Sleep(time.Minute)
		if err := r.rewrite(1, entry(3)); err != nil || !r.st.RepairsDurable() {
			t.Errorf("the second attempt: %v", err)
		}
		r.powerCut()
		defer r.close()
		if intact, _ := r.entries(); len(intact) != 10 {
			t.Errorf("%v are intact", intact)
		}
	})
}

// failBlock makes the reads fail that touch the block with an entry, in the files that have the entry now.
func (r *rig) failBlock(seq uint64) {
	name, off := r.disk.Find(nameOfEntry(seq))
	block := off - off%4096
	r.disk.Hook(func(op storetest.Op) error {
		if op.Kind == "read" && op.Name == name && op.Off < block+4096 && op.Off+int64(op.Len) > block {
			return storetest.ErrInjected
		}
		return nil
	})
}

// A read waits for a bad block until the block is discarded. That costs the messages that BadBlocks has named.
func TestDiscardBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 100)
		r.failBlock(50)
		got := make(chan []store.Message, 1)
		r.queue(1).Read(50, 50, 1, func(list []store.Message, _ error) { got <- list })
		time.Sleep(time.Hour)
		if len(got) > 0 || !slices.Equal(r.st.Stalled(), []uint64{1}) {
			t.Fatalf("%d reads have ended, and the queues %v wait", len(got), r.st.Stalled())
		}
		blocks, err := r.st.BadBlocks(t.Context())
		if err != nil || len(blocks) != 1 || blocks[0].Hides || r.st.DiscardBlocks(t.Context(), blocks) != nil {
			t.Fatalf("the bad blocks are %+v, %v", blocks, err)
		}
		if list := <-got; list[0].Kind != store.KindLoss {
			t.Errorf("the read returns %+v", list)
		}
		r.powerCut()
		defer r.close()
		intact, _ := r.entries()
		all := slices.Sorted(slices.Values(slices.Concat(intact, blocks[0].Messages[1])))
		if left, _ := r.st.BadBlocks(t.Context()); left != nil || !slices.Equal(all, numbers(1, 100)) {
			t.Errorf("%v are intact, and %v were named", intact, blocks[0].Messages[1])
		}
	})
}

// A bad block hides records from the scan after a crash. Its file stays until the disk reads the block again.
func TestHiddenRecordsReturn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 100)
		crashed := r.disk.Crash(1)
		r.close()
		r.disk = crashed
		r.failBlock(50)
		var found []uint64
		keep := func(_ uint64, list []store.Message) error {
			for _, m := range list {
				found = append(found, m.Seq)
			}
			return nil
		}
		var intact []uint64
		for range 2 { // the queue goes on without the records
			r.open()
			if len(intact) == 0 {
				intact, _ = r.entries()
			}
			r.queue(1).Settle(1, 100)
			r.queue(1).Submit()
			time.Sleep(time.Hour)
			if files := r.st.RecoverHidden(t.Context(), keep); len(files) != 1 || found != nil {
				t.Errorf("the files %v hide records, and %v are found", files, found)
			}
			r.close()
		}
		r.open()
		defer r.close()
		r.disk.Hook(nil)
		files := r.st.RecoverHidden(t.Context(), keep)
		// The header of the first record may precede the block. That record was named, and is settled.
		if all := slices.Concat(intact, found); files != nil || len(all) < 99 || len(intact) > 90 {
			t.Errorf("the files %v hide records; %v were intact, and %v are found", files, intact, found)
		}
	})
}

// A shutdown ends a read that waits. What the queue does after the failed read is not stored.
func TestStopWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 100)
		r.failBlock(50)
		q, got := r.queue(1), make(chan error, 1)
		q.Read(50, 50, 1, func(_ []store.Message, err error) { got <- err })
		time.Sleep(time.Minute)
		r.st.StopWaiting()
		if err := <-got; !errors.Is(err, store.ErrClosed) {
			t.Errorf("the read ends with %v", err)
		}
		q.Settle(1, 100)
		q.Submit()
		r.close()
		r.disk.Hook(nil)
		r.open()
		defer r.close()
		if intact, _ := r.entries(); len(intact) != 100 {
			t.Errorf("%d are left", len(intact))
		}
	})
}

// A crash has torn the first head of the last segment. No later check takes that for a fault of the disk.
func TestTornHeadIsNoFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 10)
		crashed := r.disk.Crash(1)
		r.close()
		r.disk = crashed
		name, _ := r.disk.Find(nameOfEntry(1))
		r.disk.Flip(name, 8*30)
		r.open()
		time.Sleep(time.Minute)
		r.powerCut()
		defer r.close()
		if intact, _ := r.entries(); len(intact) != 10 || r.checkFiles() != nil {
			t.Errorf("%v are intact, and the faults are %+v", intact, r.checkFiles())
		}
	})
}

// Repairs have emptied the log, but no manifest says so. The next start still misses a deleted segment.
func TestSegmentsStayLinkedWithoutManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 1)
		r.disk.Hook(func(op storetest.Op) error {
			return map[bool]error{true: storetest.ErrInjected}[op.Kind == "read"] // a manifest has to read the extents
		})
		var second string
		for seq := uint64(2); seq <= 3; seq++ {
			r.rewrite(1, entry(seq-1))
			r.queue(1).Message(new(entry(seq)))
			r.queue(1).Submit()
			r.events.durable(seq)
			if seq == 2 {
				second, _ = r.disk.Crash(1).Find(nameOfEntry(2))
			}
		}
		crashed := r.disk.Crash(1)
		r.disk.Hook(nil)
		r.close()
		r.disk = crashed
		r.disk.Remove(second)
		r.open()
		defer r.close()
		if intact, _ := r.entries(); !slices.Contains(intact, 2) && !within(r.st.Queue(1).Missing(), 2) {
			t.Errorf("%v are intact, and %v missing", intact, r.st.Queue(1).Missing())
		}
	})
}

// Errors that come and go hide nothing: the start fails, and the next one finds all records.
func TestPassingErrorsFailTheStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := withEntries(t, 100)
		crashed := r.disk.Crash(1)
		r.close()
		r.disk = crashed
		name, off := r.disk.Find(nameOfEntry(50))
		failures := 2 // of the window, and of its block
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "read" && op.Name == name && op.Off <= off && off < op.Off+int64(op.Len) && failures > 0 {
				failures--
				return storetest.ErrInjected
			}
			return nil
		})
		if _, _, err := store.Open(r.disk, "data", r.opt); !errors.Is(err, storetest.ErrInjected) {
			t.Fatalf("the start returns %v", err)
		}
		r.open()
		defer r.close()
		if intact, _ := r.entries(); len(intact) != 100 {
			t.Errorf("%v are intact", intact)
		}
	})
}
