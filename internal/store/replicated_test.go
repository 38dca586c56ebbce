package store_test

import (
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A listener is a handler that records the outcomes.
type listener struct {
	mu      sync.Mutex
	changed *sync.Cond
	durable uint64
	failed  uint64
}

func newListener() *listener {
	t := &listener{}
	t.changed = sync.NewCond(&t.mu)
	return t
}

func (t *listener) record(where *uint64, upTo uint64) {
	t.mu.Lock()
	*where = upTo
	t.mu.Unlock()
	t.changed.Broadcast()
}

func (t *listener) Durable(upTo uint64)         { t.record(&t.durable, upTo) }
func (t *listener) Failed(upTo uint64, _ error) { t.record(&t.failed, upTo) }

func (t *listener) wait(upTo uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for max(t.durable, t.failed) < upTo {
		t.changed.Wait()
	}
}

func reopen(t *testing.T, disk *storetest.Disk) *store.Store {
	s, _, err := store.Open(disk, "data", small())
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// After a power cut between a write and its sync, no message up to IntactUpTo is missing, and IntactUpTo covers all
// messages that were reported as durable.
func TestIntactUpTo(t *testing.T) {
	gaps := 0
	each(t, func(t *testing.T, seed uint64) {
		disk := storetest.New(seed)
		s := reopen(t, disk)
		q, other := s.Queue(1), s.Queue(2)
		outcomes := newListener()
		q.Handle(outcomes, store.FlushSync)
		var after *storetest.Disk
		var promised uint64
		cut := 1 + int(seed%7)
		disk.Hook(func(op storetest.Op) error {
			if op.Kind != "sync" || after != nil {
				return nil
			}
			cut--
			if cut == 0 {
				outcomes.mu.Lock()
				promised = outcomes.durable
				outcomes.mu.Unlock()
				after = disk.Crash(seed)
			}
			return nil
		})
		seq := uint64(0)
		for range 12 {
			for range 1 + int(seed%9) {
				seq++
				m := message(1, seq)
				q.Message(&m)
				m = message(2, seq)
				other.Message(&m)
			}
			other.Submit()
			q.Submit()
			outcomes.wait(seq)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second start reads footers
			s = reopen(t, after)
			q = s.Queue(1)
			whole := q.IntactUpTo()
			var want []store.Range
			if whole > 0 {
				want = []store.Range{{From: 1, To: whole}}
			}
			live := q.Live()
			if n := len(live); n > 0 && live[0].From == 1 {
				live = []store.Range{{From: 1, To: min(live[0].To, whole)}}
			}
			if !slices.Equal(live, want) || whole < promised {
				t.Errorf("seed %d: the queue is said to be whole up to %d, has %v, and was durable up to %d",
					seed, whole, q.Live(), promised)
			}
			if whole < q.Last() {
				gaps++
			}
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
		}
	})
	if gaps == 0 && *seed == 0 && !testing.Short() {
		t.Error("no crash left a gap")
	}
}

// After a failure no message is stored until ClearFailure is called, and all later ones are.
func TestStickyFailure(t *testing.T) {
	disk := storetest.New(1)
	s := reopen(t, disk)
	q := s.Queue(1)
	outcomes := newListener()
	q.Handle(outcomes, store.FlushSync)
	q.SetStickyFailure()
	add := func(seqs ...uint64) {
		for _, seq := range seqs {
			m := message(1, seq)
			q.Message(&m)
		}
		q.Submit()
		outcomes.wait(seqs[len(seqs)-1])
	}
	add(1, 2)
	disk.Hook(func(op storetest.Op) error {
		if op.Kind == "write" || op.Kind == "sync" {
			return storetest.ErrInjected
		}
		return nil
	})
	add(3)
	disk.Hook(nil)
	for s.WritesFail() {
		runtime.Gosched()
	}
	add(4)
	q.ClearFailure()
	m := store.Message{Seq: 5, Kind: store.KindMark, ID: store.EntryID{Epoch: 3, Index: 77}}
	q.Message(&m)
	add(6)
	want := []store.Range{{From: 1, To: 2}, {From: 5, To: 6}}
	if got := q.Live(); !slices.Equal(got, want) || outcomes.failed != 4 {
		t.Errorf("%v is stored, and up to %d failed; want %v and 4", got, outcomes.failed, want)
	}
	if seq, ok := q.First(3); seq != 5 || !ok {
		t.Errorf("behind 3 the first is %d", seq)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = reopen(t, disk)
	defer s.Close()
	q = s.Queue(1)
	marks, _ := q.Marks()
	if len(marks) != 1 || marks[0].From != 6 || marks[0].ID != m.ID || !slices.Equal(q.Live(), want) {
		t.Errorf("a restart finds %+v and %v", marks, q.Live())
	}
}

// openWithGap opens a store in which a torn write has taken message 2 of queue 1, and left the changelog record 3.
func openWithGap(t *testing.T) *rig {
	r := newRig(t)
	r.open()
	q := r.queue(1)
	q.Message(&store.Message{Seq: 1, Body: []byte("<1>")})
	q.Submit()
	r.events.durable(1)
	q.Message(&store.Message{Seq: 2, Body: []byte("<2>")})
	q.Message(&store.Message{Seq: 3, Kind: store.KindDedup, Body: []byte("<3>")})
	q.Submit()
	r.events.durable(3)
	after := r.disk.Crash(1)
	r.close()
	r.disk, r.events = after, newRecorder()
	name, at := r.find("<2>")
	r.disk.Flip(name, 8*at)
	r.open()
	return r
}

// freeSegments writes to queue 9 until the cleaner has freed the present segments.
func (r *rig) freeSegments() {
	r.events = newRecorder()
	r.write(r.queue(9), 300, true)
	r.events = newRecorder()
}

// A gap outlasts the segment that shows it, because the node may crash again before it has opened the queue. The gap
// ends with the queue's next record: whoever wrote that has dealt with it.
func TestGapLastsUntilTheNextRecord(t *testing.T) {
	for _, freed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := openWithGap(t)
			defer r.close()
			restart := func() *store.Queue {
				if freed {
					r.freeSegments()
				}
				r.powerCut()
				return r.queue(1)
			}
			for range 2 {
				q := restart()
				if torn := q.Recovered().Torn; q.IntactUpTo() != 1 || !slices.Equal(torn, []uint64{3}) {
					t.Errorf("freed %v: intact up to %d, and %v follow the torn write", freed, q.IntactUpTo(), torn)
				}
			}
			r.write(r.queue(1), 1, false)
			if q := restart(); q.IntactUpTo() != 4 {
				t.Errorf("freed %v: after the next record the queue is intact up to %d", freed, q.IntactUpTo())
			}
		})
	}
}

// A power cut must not take both a gap and the record that has closed it, even if the queue asks for no syncs.
func TestGapClosesWithSyncedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := openWithGap(t)
		r.freeSegments()
		other := r.queue(9)
		other.Message(&store.Message{Seq: other.Last() + 1}) // a new manifest is due soon after this
		other.Submit()
		synctest.Wait()
		q := r.st.Queue(1)
		q.Handle(newRecorder(), store.FlushNone)
		q.Message(&store.Message{Seq: 4})
		q.Submit()
		time.Sleep(time.Minute)
		var cuts []*storetest.Disk
		for seed := range uint64(8) {
			cuts = append(cuts, r.disk.Crash(seed))
		}
		r.close()
		for seed, disk := range cuts {
			r.disk = disk
			r.open()
			if q := r.queue(1); q.Last() != 4 && q.IntactUpTo() != 1 {
				t.Errorf("seed %d: the log ends with %d, and is intact up to %d", seed, q.Last(), q.IntactUpTo())
			}
			r.close()
		}
	})
}
