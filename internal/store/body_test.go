package store_test

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// sharedBody returns the content that all queues have as message seq. The content begins with a text for rig.find.
func sharedBody(seq uint64, size int) []byte {
	b := fmt.Appendf(nil, "<body %d>", seq)
	return append(b, bytes.Repeat([]byte{byte(seq)}, size-len(b))...)
}

func sharedMessage(id, seq uint64, size int) store.Message {
	return store.Message{
		Seq: seq, Address: fmt.Appendf(nil, "<message %d of %d>", seq, id), Body: sharedBody(seq, size),
		BodyID: amqp.BodyID(seq),
	}
}

// fanOut gives the messages from 1 to last to the queues from 1 to queues. It needs a synctest bubble.
func (r *rig) fanOut(queues, last uint64, size int) {
	for seq := uint64(1); seq <= last; seq++ {
		for id := uint64(1); id <= queues; id++ {
			m := sharedMessage(id, seq, size)
			r.st.Queue(id).Message(&m)
			r.st.Queue(id).Submit()
		}
		synctest.Wait()
	}
}

// readShared returns the numbers of the readable and of the unreadable messages that fanOut has given to a queue.
func (r *rig) readShared(id uint64, size int) (readable, unreadable []uint64) {
	r.Helper()
	got := make(chan []store.Message, 1)
	r.st.Queue(id).Read(1, math.MaxUint64, 1<<30, func(list []store.Message, _ error) { got <- list })
	for _, m := range <-got {
		want := sharedMessage(id, m.Seq, size)
		switch {
		case m.Kind == store.KindLoss:
			unreadable = append(unreadable, m.Seq)
		case !bytes.Equal(m.Body, want.Body) || !bytes.Equal(m.Address, want.Address) || m.BodyID != want.BodyID:
			r.Errorf("message %d of queue %d is another one", m.Seq, id)
		default:
			readable = append(readable, m.Seq)
		}
	}
	return readable, unreadable
}

func (r *rig) wantShared(id uint64, size int, want []uint64) {
	r.Helper()
	if got, unreadable := r.readShared(id, size); !slices.Equal(got, want) {
		r.Fatalf("queue %d has %v and the unreadable %v, want %v", id, got, unreadable, want)
	}
}

func (r *rig) rewrite(id uint64, m store.Message) error {
	_, err := r.st.Queue(id).Rewrite([]store.Message{m})
	return err
}

// powerCut starts the store again with what was synced.
func (r *rig) powerCut() *store.Report {
	old := r.disk
	r.disk = old.Crash(1)
	old.Stop()
	_ = r.st.Close() // fails: there is no power
	return r.open()
}

func TestSharedBodyIsWrittenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, last, size = 50, 5, 10 << 10
		r := newRig(t)
		r.opt.SegmentSize = 1 << 20
		r.open()
		r.fanOut(queues, last, size)
		if got := r.st.Stats().WrittenBytes; got > last*(size+queues*100) {
			t.Errorf("%d bytes are written for %d bodies of %d", got, last, size)
		}
		r.powerCut()
		defer r.close()
		for id := uint64(1); id <= queues; id++ {
			q := r.st.Queue(id)
			r.wantShared(id, size, numbers(1, last))
			if _, content := q.Count(1, last); content != last*size || q.Bytes() < content {
				t.Fatalf("queue %d counts %d bytes of content and %d on disk", id, content, q.Bytes())
			}
		}
	})
}

// The cleaner moves a body once for all its messages, and leaves out the bodies that no live message refers to.
func TestCleanerMovesSharedBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const queues, last, size = 10, 100, 4 << 10
		r := newRig(t)
		r.open()
		defer r.close()
		r.fanOut(queues, last, size)
		r.write(r.queue(99), 500, true) // the log exceeds its limit
		time.Sleep(time.Hour)
		if st := r.st.Stats(); st.MovedBytes > 2*last*size || st.Extents == 0 {
			t.Errorf("for %d bytes of bodies: %+v", last*size, st)
		}
		for id := uint64(1); id <= queues; id++ {
			r.wantShared(id, size, numbers(1, last))
			q := r.st.Queue(id)
			for seq := uint64(1); seq <= last; seq++ {
				if id > 2 || seq%25 != 0 {
					q.Settle(seq, seq)
				}
			}
			q.Submit()
		}
		time.Sleep(time.Hour)
		if st := r.st.Stats(); st.LiveBytes > 5*size || st.DiskBytes > 6*r.opt.SegmentSize {
			t.Errorf("with 4 live bodies: %+v", st)
		}
		r.powerCut()
		r.wantShared(1, size, []uint64{25, 50, 75, 100})
		r.wantShared(2, size, []uint64{25, 50, 75, 100})
	})
}

// A damaged body is unreadable for all its messages, and each of them is repaired on its own.
func TestRewriteOfSharedBody(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const size = 2 << 10
			r := newRig(t)
			r.open()
			defer r.close()
			r.fanOut(3, 3, size)
			name, at := r.find("<body 2>")
			r.disk.Flip(name, 8*(at+100))
			if restart {
				r.powerCut()
				if got := r.st.Queue(3).Unreadable(); !slices.Equal(got, []uint64{2}) {
					t.Errorf("recovery finds the unreadable messages %v", got)
				}
			}
			r.wantShared(1, size, []uint64{1, 3})
			r.wantShared(2, size, []uint64{1, 3})
			damaged := 0
			r.st.Queue(3).Verify(1, 3, 1<<20, func(m *store.Message) {
				if m.Err != nil {
					damaged++
				} else if !bytes.Equal(m.Body, sharedBody(m.Seq, size)) {
					t.Errorf("Verify returns another body for message %d", m.Seq)
				}
			})
			if damaged != 1 {
				t.Errorf("Verify finds %d damaged messages", damaged)
			}

			later := sharedMessage(4, 2, size)
			r.st.Queue(4).Message(&later)
			r.st.Queue(4).Submit()
			synctest.Wait()
			r.wantShared(4, size, []uint64{2}) // it does not refer to the damaged body

			if err := r.rewrite(1, sharedMessage(1, 2, size)); err != nil {
				t.Fatal(err)
			}
			r.wantShared(1, size, numbers(1, 3))
			r.wantShared(2, size, []uint64{1, 3})
		})
	}
}

// A damaged reference affects only its own queue. It can be repaired as soon as its segment has a footer.
func TestRewriteOfReference(t *testing.T) {
	testRewriteOfReference(t, func(*rig) {})
}

func TestRewriteOfReferenceInAnAbandonedSegment(t *testing.T) {
	testRewriteOfReference(t, func(r *rig) {
		r.disk.Hook(func(storetest.Op) error { return syscall.EIO })
		r.st.Queue(3).Message(new(sharedMessage(3, 1, 10)))
		r.st.Queue(3).Submit()
		synctest.Wait()
		r.disk.Hook(nil)
	})
}

func TestRewriteOfReferenceBehindADamagedHead(t *testing.T) {
	testRewriteOfReference(t, func(r *rig) {
		r.powerCut() // seals the segment
		name, _ := r.find("<message 2 of 1>")
		r.disk.Flip(name, 8*(4096+10))
	})
}

func testRewriteOfReference(t *testing.T, beforeDamage func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		const size = 2 << 10
		r := newRig(t)
		r.open()
		defer r.close()
		r.fanOut(2, 3, size)
		beforeDamage(r)
		name, at := r.find("<message 2 of 1>")
		r.disk.Flip(name, 8*at)
		r.wantShared(1, size, []uint64{1, 3})
		r.wantShared(2, size, numbers(1, 3))
		if faults := r.checkFiles(); len(faults) != 1 || !faults[0].Healed {
			t.Fatalf("the check finds %+v", faults)
		}
		if err := r.rewrite(1, sharedMessage(1, 2, size)); err != nil {
			t.Fatal(err)
		}
		r.powerCut()
		r.wantShared(1, size, numbers(1, 3))
	})
}

// A power cut may keep a reference and lose a part of its body. That message was not confirmed, so nothing is damaged.
func TestTornBody(t *testing.T) {
	for seed := range uint64(30) {
		synctest.Test(t, func(t *testing.T) {
			const size = 10 << 10
			r := newRig(t)
			r.open()
			r.fanOut(2, 1, size)
			old := r.disk
			old.Hook(func(op storetest.Op) error {
				if op.Kind == "sync" && r.disk == old {
					r.disk = old.Crash(seed)
				}
				return nil
			})
			m := sharedMessage(1, 2, size)
			r.st.Queue(1).Message(&m)
			r.st.Queue(1).Submit()
			synctest.Wait()
			r.close()
			report := r.open()
			defer r.close()
			if got, unreadable := r.readShared(1, size); len(got) == 0 || len(unreadable)+len(report.Damaged) > 0 {
				t.Errorf("seed %d: the queue has %v and the unreadable %v: %+v", seed, got, unreadable, report)
			}
		})
	}
}

// While a large body is written, another queue waits for one piece at most, and its publishers are not slowed down.
func TestLargeBodyIsWrittenInPieces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		r := newRig(t)
		r.open()
		defer r.close()
		syncs := make(chan struct{})
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" && strings.HasSuffix(op.Name, ".log") {
				<-syncs
			}
			return nil
		})
		var tenant store.Tenant
		other := r.queue(9)
		other.SetTenant(&tenant)
		for id := uint64(1); id <= 2; id++ {
			q, m := r.st.Queue(id), sharedMessage(id, 1, size)
			q.SetTenant(&tenant)
			q.Message(&m)
			if q.Submit() == nil {
				t.Error("the large message's own queue has no backpressure")
			}
		}
		for seq := uint64(1); seq <= 20; seq++ {
			before := r.st.Stats().WrittenBytes
			other.Message(&store.Message{Seq: seq, NoLinger: true})
			if other.Submit() != nil {
				t.Fatal("the other queue has backpressure")
			}
			for synctest.Wait(); other.Len() < int(seq); synctest.Wait() {
				syncs <- struct{}{}
			}
			if got := r.st.Stats().WrittenBytes - before; got > size/16 {
				t.Fatalf("message %d has waited for %d bytes", seq, got)
			}
		}
		close(syncs)
		r.wantShared(1, size, []uint64{1}) // the read waits for the write
		synctest.Wait()
		if st := r.st.Stats(); st.WrittenBytes > size+size/100 || st.PendingBytes != 0 {
			t.Errorf("after one large body: %+v", st)
		}
		r.powerCut()
		r.wantShared(2, size, []uint64{1})
	})
}

// Large bodies are written in the order of their arrival, so a queue with a steady supply starves no other queue.
func TestLargeBodiesTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.open()
		defer r.close()
		syncs := make(chan struct{})
		defer close(syncs)
		r.disk.Hook(func(op storetest.Op) error {
			if op.Kind == "sync" {
				<-syncs
			}
			return nil
		})
		add := func(q *store.Queue) {
			time.Sleep(time.Millisecond)
			q.Message(&store.Message{Seq: q.Last() + 1, Body: make([]byte, 20<<10), NoLinger: true})
			q.Submit()
		}
		busy, other := r.st.Queue(1), r.st.Queue(2)
		add(busy)
		add(other)
		for range 10 {
			add(busy)
		}
		for synctest.Wait(); other.Len() == 0; synctest.Wait() {
			syncs <- struct{}{}
		}
		if n := busy.Len(); n > 2 {
			t.Errorf("%d messages of another queue have gone first", n)
		}
	})
}

// A large body that is settled or dropped while it is written is released once, and is not written to its end.
func TestLargeBodyIsGivenUp(t *testing.T) {
	for name, end := range map[string]func(*store.Queue){
		"settled": func(q *store.Queue) { q.Settle(1, 1); q.Submit() },
		"dropped": (*store.Queue).Drop,
	} {
		synctest.Test(t, func(t *testing.T) {
			const size = 1 << 20
			r := newRig(t)
			r.open()
			q := r.queue(1)
			var syncs atomic.Int32
			var memory counter
			r.disk.Hook(func(op storetest.Op) error {
				if op.Kind == "sync" && syncs.Add(1) == 3 {
					end(q)
					if memory.n != 0 {
						t.Errorf("%s: the body is released during a write", name)
					}
				}
				return nil
			})
			q.Message(&store.Message{Seq: 1, Body: make([]byte, size), Memory: &memory})
			q.Submit()
			time.Sleep(time.Second)
			r.close()
			if st := r.st.Stats(); memory.n != 1 || st.WrittenBytes > size/4 || st.PendingBytes != 0 {
				t.Errorf("%s: %d releases, %+v", name, memory.n, st)
			}
			report := r.open()
			defer r.close()
			if report.Messages+report.Torn+len(report.Damaged) > 0 {
				t.Errorf("%s: the next start finds %+v", name, report)
			}
		})
	}
}

// A log below its limit is not copied while it grows. At rest it shrinks to about its live messages.
func TestLogShrinksAtRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opt.LogMax = 1 << 30
		r.open()
		defer r.close()
		kept := r.st.Queue(1)
		for seq := uint64(1); seq <= 20; seq++ {
			m := message(1, seq)
			kept.Message(&m)
			kept.Submit()
			r.write(r.queue(2), 60, true) // a segment a second
		}
		r.st.Queue(2).Submit()
		if st := r.st.Stats(); st.MovedBytes > 0 || st.Segments < 20 {
			t.Errorf("while the log grows: %+v", st)
		}
		time.Sleep(time.Minute)
		if st := r.st.Stats(); st.DiskBytes > 4*r.opt.SegmentSize {
			t.Errorf("at rest: %+v", st)
		}
		r.powerCut()
		r.want(r.st.Queue(1), numbers(1, 20))
		r.want(r.st.Queue(2), nil)
	})
}
