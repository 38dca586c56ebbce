package store_test

import (
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// write appends n messages of 1 KiB, settles them if asked to, and waits for the cleaner. It needs a synctest bubble.
func (r *rig) write(q *store.Queue, n int, settle bool) {
	for range n {
		seq := q.Last() + 1
		q.Message(&store.Message{Seq: seq, Body: make([]byte, 1<<10)})
		q.Submit()
		r.events.durable(seq)
		if settle {
			q.Settle(seq, seq)
		}
	}
	time.Sleep(time.Second)
}

// A file that the cleaner could not read is merged like any other once it has been freed and reused.
func TestReusedFileIsMerged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.Spares = 100 // every freed segment is reused
		r.open()
		defer r.close()
		q := r.queue(1)
		var unreadable atomic.Value // name of the first file that is read
		failReads := func(op storetest.Op) error {
			if op.Kind == "read" && (unreadable.CompareAndSwap(nil, op.Name) || unreadable.Load() == op.Name) {
				return storetest.ErrInjected
			}
			return nil
		}

		r.disk.Hook(failReads)
		r.write(q, 1, false)
		r.write(q, 500, true)
		if unreadable.Load() == nil {
			t.Fatal("the cleaner did not try to move the first message")
		}
		r.disk.Hook(nil)
		q.Settle(1, 1)

		first := q.Last() + 1
		r.write(q, 1000, false) // uses up the spare files
		for seq := first; seq < q.Last(); seq += 20 {
			q.Settle(seq+1, seq+19) // leaves all files sparse, and none empty
		}
		r.write(q, 500, true)

		r.disk.Hook(failReads) // reveals the messages that are still in that file
		got := make(chan []store.Message, 1)
		for from := first; from < first+1000; from += 20 {
			q.Read(from, from, 1, func(list []store.Message, _ error) { got <- list })
			if list := <-got; len(list) != 1 || list[0].Kind == store.KindLoss {
				t.Errorf("message %d was not moved out of %s", from, unreadable.Load())
			}
		}
	})
}

// hide flips a bit in the header of the record with text, and one of the footer of its file, so that the file does not
// list the message with that text. It returns a function that repairs both.
func (r *rig) hide(text string) (repair func()) {
	r.Helper()
	name, at := r.find(text)
	f, err := r.disk.Open(name)
	if err != nil {
		r.Fatal(err)
	}
	var end [8]byte // fileHead.end in the second block
	if _, err := f.ReadAt(end[:], 4096+40); err != nil {
		r.Fatal(err)
	}
	flip := func() {
		r.disk.Flip(name, 8*(at-20)) // in the record's header
		r.disk.Flip(name, 8*int64(binary.LittleEndian.Uint64(end[:])))
	}
	flip()
	return flip
}

// A damaged file that lists none of its live messages is not freed: they can be read if the fault passes, and a restart
// reports the loss if it does not.
func TestMessageWithoutFooterEntryKeepsItsFile(t *testing.T) {
	const text = "the only live message"
	for _, c := range []struct {
		name           string
		extent, passes bool
	}{
		{"segment, passing fault", false, true},
		{"segment, lasting fault", false, false},
		{"extent, passing fault", true, true},
		{"extent, lasting fault", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.open()
				defer r.close()
				q := r.queue(1)
				q.Message(&store.Message{Seq: 1, Body: []byte(text)})
				r.write(q, 100, !c.extent) // seals the segment; if it is all live, it becomes an extent as it is
				if c.extent {
					r.write(q, 500, true)
				}
				repair := r.hide(text)
				q.Settle(2, 101)
				r.write(q, 500, true)

				if c.passes {
					repair()
					got := make(chan []store.Message, 1)
					q.Read(1, 1, 1, func(list []store.Message, _ error) { got <- list })
					if list := <-got; len(list) != 1 || string(list[0].Body) != text {
						t.Errorf("read %+v", list)
					}
					return
				}
				r.close()
				if report := r.open(); len(report.Damaged) == 0 {
					t.Errorf("the loss is not reported: %+v", report)
				}
			})
		})
	}
}

// The marks of replicated queues do not keep the log from reusing its files, and are still there after a restart.
func TestMarksKeepNoSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		q := r.queue(1)
		mark := store.EntryID{Epoch: 2, Index: 5}
		q.Message(&store.Message{Seq: 1, Kind: store.KindMark, ID: mark})
		r.write(q, 70, false) // the second segment is active
		q.Settle(2, q.Last())
		time.Sleep(time.Second)
		if r.st.Stats().MovedBytes == 0 {
			t.Error("the mark is still in the first segment")
		}
		r.close()
		r.open()
		defer r.close()
		if got, _ := r.queue(1).Marks(); len(got) != 1 || got[0].ID != mark {
			t.Errorf("recovered %v, want %v", got, mark)
		}
	})
}

// While messages are settled at once, the log takes turns with two files, although a third is ready.
func TestFreedFileIsUsedFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		defer r.close()
		var written sync.Map
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "write" && strings.HasSuffix(op.Name, ".log") {
				written.Store(op.Name, true)
			}
			return nil
		})
		q := r.queue(1)
		for range 500 {
			r.write(q, 1, false)
			q.Settle(1, q.Last()-1) // so a segment is freed only after the next has begun
		}
		n := 0
		for range written.Range {
			n++
		}
		if n != 2 {
			t.Errorf("%d files were written", n)
		}
	})
}

// A cleaner that is far behind copies several segments to one extent, and frees files before it has caught up.
func TestCleanerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const segments = 40
		r := newRig(t)
		limit := r.opt.LogMax
		r.opt.LogMax = 2 * segments * r.opt.SegmentSize
		r.open()
		q := r.queue(1)
		for range segments {
			r.write(q, 1, false)
			r.write(q, int(r.opt.SegmentSize>>10), true)
		}
		q.Submit()
		r.close()

		var created, createdAtRemoval atomic.Int32
		r.disk.Hook(func(op storetest.Op) error {
			switch op.Kind {
			case "allocate":
				created.Add(1)
			case "remove":
				createdAtRemoval.CompareAndSwap(0, created.Load())
			}
			return nil
		})
		r.opt.LogMax = limit
		r.open()
		time.Sleep(time.Minute)
		if all, early := created.Load(), createdAtRemoval.Load(); all > segments/2 || early == 0 || early > all/2 {
			t.Errorf("%d files were created, %d of them before the first was removed", all, early)
		}
		r.close()
		r.open()
		defer r.close()
		if n := r.queue(1).Len(); n != segments {
			t.Errorf("%d of %d messages are left", n, segments)
		}
	})
}

// A queue is dropped while the cleaner moves a segment out of the log. The file's count still includes the queue's
// messages. That must not pass for damage, or the manifest would list the settled messages of other queues as live.
func TestDropDuringMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		q, dropped := r.queue(1), r.st.Queue(2)
		dropped.Message(&store.Message{Seq: 1})
		dropped.Submit()
		r.write(q, 10, true)
		r.write(q, 1, true) // its sync makes the first ten settlements durable

		cuts := make(chan *storetest.Disk, 100) // the disk after a power cut at each write of the manifest
		r.disk.Hook(func(op storetest.Op) error {
			switch {
			case op.Kind == "read": // the cleaner has begun to move the first segment
				dropped.Drop()
			case op.Kind == "write" && strings.Contains(op.Name, "manifest"):
				cuts <- r.disk.Crash(1)
			}
			return nil
		})
		r.write(q, 300, true)
		r.close()
		close(cuts)
		if dropped.Len() > 0 {
			t.Fatal("the cleaner did not move the first segment")
		}
		for r.disk = range cuts {
			r.open()
			if n, _ := r.queue(1).Count(1, 10); n > 0 {
				t.Errorf("%d settled messages are back", n)
			}
			r.close()
		}
	})
}

// A start finds the delivery state of an extent's message in the log. It must outlast the segment that has it.
func TestReplayedDeliveryStateOutlastsItsSegment(t *testing.T) {
	for name, change := range map[string]func(*store.Queue){
		"count":     func(q *store.Queue) { q.SetDeliveries(1, 3) },
		"delivered": func(q *store.Queue) { q.Delivered(1) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				write := func(id uint64, n int, settle bool) {
					r.events = newRecorder()
					r.write(r.queue(id), n, settle)
				}
				restart := func() (state [2]uint64) {
					after := r.disk.Crash(1)
					r.close()
					r.disk = after
					r.open()
					r.st.Queue(1).Deliveries(func(_ uint64, n uint32) { state[0] = uint64(n) })
					state[1] = r.st.Queue(1).Recovered().Delivered
					return state
				}
				r.open()
				write(1, 55, false) // enough for an extent that is not merged
				write(2, 400, true)
				change(r.st.Queue(1))
				r.st.Queue(1).Submit()
				r.fill(r.queue(2), 401, 401) // syncs the change, and keeps its segment in the log
				want := restart()
				r.st.Queue(2).Settle(401, 401)
				write(2, 400, true)
				if got := restart(); got != want || got == [2]uint64{} {
					t.Errorf("count and position are %v, and were %v", got, want)
				}
				r.close()
			})
		})
	}
}
