package store

import (
	"fmt"
	"hash/crc32"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/limits/backpressure"
)

// A commit with a body of hundreds of megabytes would delay the confirms of all queues. So the committer writes a body
// above Options.CommitMax ahead of its message. It reserves a body record in the active segment, and then writes and
// syncs one piece after each commit. Meanwhile the message holds up only its own queue. Afterwards the message is an
// ordinary message whose body is in the bodyTable.
//
// Nothing refers to the body record until it is complete, so a crash may leave it in any state. Correctness never
// depends on this file: if anything goes wrong, the message's commit writes the whole body, or fails as usual.

// A largeBody replaces the Memory of a large message while the store has the message. So the committer can keep the
// content while it writes a piece, even if the queue settles the message meanwhile.
type largeBody struct {
	q    *Queue
	m    Message // with the original Memory
	refs atomic.Int32

	since time.Time // bodies are written in this order
	ready bool      // the message may join a commit; owned by the committer
}

// newLargeBody returns the largeBody for a message of q, with one reference. It takes over m's reference.
func (q *Queue) newLargeBody(m *Message) *largeBody {
	b := &largeBody{q: q, m: *m, since: time.Now()}
	b.refs.Store(1)
	b.count(1)
	return b
}

// Release implements Memory.
func (b *largeBody) Release(n int32) {
	if b.refs.Add(-n) == 0 {
		b.count(-1)
		b.m.Release()
	}
}

// count adds b to the store's waiting large bodies, or with sign -1 removes b from them.
func (b *largeBody) count(sign int32) {
	b.q.largeBodies.Add(sign)
	s := b.q.s
	p := &s.largePending
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bytes += int64(sign) * int64(b.m.ContentSize())
	p.slow.Relieve(p.bytes, s.opt.PendingMax)
}

// largePending counts the large bodies that wait for the disk. They are not a part of Store.pending, because one large
// message would then stop all publishers of its tenant.
type largePending struct {
	mu    sync.Mutex // guards the fields below
	bytes int64
	slow  backpressure.Signal // for the queues that have a large body
}

// pressure is Queue.Pressure for a queue that has a large body.
func (p *largePending) pressure(limit int64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.slow.Check(p.bytes, limit)
}

func (p *largePending) load() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes
}

// A largeWrite is the progress of the one large body that the committer is writing. The zero value means none.
type largeWrite struct {
	body *largeBody // with a reference
	next *largeBody // the oldest body that the last commit has left waiting, with a reference; else nil

	file *file     // nil until the body record is reserved
	ref  reference // its size and checksum cover the content that is written
	rest [][]byte  // the content that is not written yet
}

// awaitsBody reports whether the message of o has to wait for its large body. The mu of o's queue is held.
func (s *committer) awaitsBody(o *op) bool {
	b := o.largeBody()
	if b == nil || b.ready || s.bodies[o.m.bodyKey()].written() {
		return false
	}
	if w := &s.large; w.next == nil || b.since.Before(w.next.since) {
		b.refs.Add(1)
		w.dropNext()
		w.next = b
	}
	return true
}

func (w *largeWrite) dropNext() {
	if w.next != nil {
		w.next.Release(1)
		w.next = nil
	}
}

// writeLarge writes the next piece of the current large body, if any. The committer calls it after each commit.
func (s *committer) writeLarge() {
	w := &s.large
	if w.body == nil {
		w.body, w.next = w.next, nil
	}
	if w.body == nil {
		return
	}
	sameBody := w.next != nil && w.next.m.BodyID == w.body.m.BodyID // of another queue
	w.dropNext()
	needed := sameBody || w.body.refs.Load() > 1
	if needed && s.failure == nil && (w.file == nil || w.file == s.active) {
		err := s.writePiece()
		switch {
		case err != nil:
			s.abandonAfter(err)
		case len(w.rest) > 0:
			return
		default:
			s.bodies.set(w.body.m.bodyKey(), bodyEntry{ref: w.ref})
		}
	}
	w.body.ready = true
	w.body.Release(1)
	*w = largeWrite{}
}

// writePiece writes and syncs the next piece of the large body. Without the sync, the next commit's sync would wait for
// all pieces.
func (s *committer) writePiece() error {
	w := &s.large
	if w.file == nil {
		if err := s.reserveBody(); err != nil {
			return err
		}
	}
	f := w.file
	// The body has to be complete before the commits of other queues fill the segment.
	commitsLeft := max((f.room()-int64(s.opt.CommitMax))/int64(max(s.commit.bytes, 1)), 1)
	piece := max(s.opt.CommitMax/4, int(int64(w.body.m.ContentSize()-int(w.ref.size))/commitsLeft))
	out := encoder{f: f, at: w.ref.end()}
	for piece > 0 && len(w.rest) > 0 {
		part := w.rest[0][:min(piece, len(w.rest[0]))]
		w.rest[0] = w.rest[0][len(part):]
		if len(w.rest[0]) == 0 {
			w.rest = w.rest[1:]
		}
		out.write(part)
		w.ref.size += uint32(len(part))
		w.ref.crc = crc32.Update(w.ref.crc, castagnoli, part)
		piece -= len(part)
		s.counters.written.Add(uint64(len(part)))
	}
	if out.err != nil {
		return out.err
	}
	return s.sync()
}

// reserveBody appends the header of the large body's record to the active segment, and skips the room for the content.
func (s *committer) reserveBody() error {
	w := &s.large
	size := uint32(w.body.m.ContentSize())
	if err := s.ensureRoom(recordHeader+int(size), 2*s.opt.CommitMax+s.settlementReserve()); err != nil {
		return err
	}
	f := s.active
	if _, err := f.f.WriteAt(appendBodyHeader(nil, size, f.salt), f.end); err != nil {
		return fmt.Errorf("write %s: %w", f.name, err)
	}
	w.file, w.ref = f, reference{off: uint32(f.end)}
	w.rest = append([][]byte{w.body.m.Body}, w.body.m.More...)
	f.off += f.addBody(&f.footer, size)
	f.end = f.off
	f.written.Store(f.end)
	return nil
}
