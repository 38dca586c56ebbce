package store

import (
	"errors"
	"hash/crc32"
	"math/bits"
	"slices"
	"sync"
)

// ErrDamaged is wrapped by Message.Err if the message's record fails its checksum.
var ErrDamaged = errors.New("the record is damaged")

// ErrClosed is the error of reads from a closed store.
var ErrClosed = errors.New("store: closed")

// A readRequest is a pending call of Read. If done is nil, the request is instead for a spill of q's index.
type readRequest struct {
	q      *Queue
	wanted []Range // ascending
	max    int
	done   func([]Message, error)

	failFast bool // see FailFast
	stalled  bool // the disk has failed the last attempt

	// for ReadRegions
	acceptRegion func(*Message) bool
	copyMax      int // limit on the bytes of the messages that are copied into buffers

}

// readQueue holds the requests that wait for a reader.
type readQueue struct {
	mu     sync.Mutex // guards the fields below
	wake   sync.Cond
	list   []*readRequest
	closed bool
}

func (r *readQueue) add(reqs ...*readRequest) (ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return false
	}
	r.list = append(r.list, reqs...)
	for range reqs {
		r.wake.Signal()
	}
	return true
}

func (r *readQueue) next() *readRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.list) == 0 {
		if r.closed {
			return nil
		}
		r.wake.Wait()
	}
	req := r.list[0]
	r.list = r.list[1:]
	return req
}

// close makes the readers end once the list is empty.
func (r *readQueue) close() {
	r.mu.Lock()
	r.closed = true
	r.wake.Broadcast()
	r.mu.Unlock()
}

// Read fetches the live messages in [from, to] in ascending order, up to maxBytes bytes, but at least one if any is
// live. It returns at once; a reader goroutine calls done, which must not block. Numbers that are skipped before the
// last returned message are not live. The messages' parts are in buffers from Options.NewBuffer, which are not shared
// with other queues. Each message has its own reference, which the caller must release. The only error is ErrClosed.
// While the disk returns errors for the first message, the read waits: see ErrIO. A damaged record is returned as a
// loss record.
func (q *Queue) Read(from, to uint64, maxBytes int, done func([]Message, error)) {
	q.read(rangeRequest(from, to, maxBytes, done))
}

func rangeRequest(from, to uint64, maxBytes int, done func([]Message, error)) *readRequest {
	return &readRequest{wanted: []Range{{From: from, To: to}}, max: maxBytes, done: done}
}

// ReadEach is like Read, for the messages in seqs, which must be ascending.
func (q *Queue) ReadEach(seqs []uint64, maxBytes int, done func([]Message, error)) {
	q.read(eachRequest(seqs, maxBytes, done))
}

func eachRequest(seqs []uint64, maxBytes int, done func([]Message, error)) *readRequest {
	wanted := make([]Range, 0, len(seqs))
	for _, seq := range seqs {
		wanted = Range{From: seq, To: seq}.AppendTo(wanted)
	}
	return &readRequest{wanted: wanted, max: maxBytes, done: done}
}

func (q *Queue) read(r *readRequest) {
	r.q = q
	if !q.s.reads.add(r) {
		r.done(nil, ErrClosed)
	}
}

// lists holds recycled *[]Message.
var lists sync.Pool

// Recycle makes a list from Read available for reuse by a later Read.
func Recycle(list []Message) {
	if cap(list) > 0 {
		clear(list)
		list = list[:0]
		lists.Put(&list)
	}
}

// NewList returns an empty list with room for n messages, which may be passed to Recycle.
func NewList(n int) []Message {
	if l, _ := lists.Get().(*[]Message); l != nil && cap(*l) >= n {
		return *l
	}
	return make([]Message, 0, n)
}

// requeue passes requests that waited for a commit or for the disk to the readers again.
func (s *Store) requeue(reqs []*readRequest) {
	if len(reqs) > 0 && !s.reads.add(reqs...) {
		for _, r := range reqs {
			if r.done != nil {
				r.done(nil, ErrClosed)
			}
		}
	}
}

// A location is the location of a message to be read.
type location struct {
	seq        uint64
	file       *file
	off        uint32
	size       uint32
	layout     layout
	deliveries uint32
}

// runReader serves read requests. It ends when the store closes.
func (s *Store) runReader() {
	defer s.workers.Done()
	var locations []location
	for {
		req := s.reads.next()
		if req == nil {
			return
		}
		if req.done == nil {
			s.spill(req.q, false)
			continue
		}
		var out []Message
		var paged *chunk
		var parked bool
		locations, out, paged, parked = req.find(locations[:0])
		for paged != nil {
			if err := s.loadPage(req.q, paged); err != nil {
				out = req.q.failFirst(req.wanted, err)
				break
			}
			locations, out, paged, parked = req.find(locations[:0])
		}
		if parked {
			continue
		}
		if len(locations) > 0 {
			out = req.fetchAll(locations)
		}
		for _, p := range locations {
			s.unpin(p.file)
		}
		s.answer(req, out)
	}
}

// fetchAll returns the messages at locations. For ReadRegions it may leave out the last messages.
func (r *readRequest) fetchAll(locations []location) []Message {
	out := NewList(len(locations))
	for copied := 0; len(locations) > 0 && (r.acceptRegion == nil || copied < r.copyMax); {
		n, isRegion := 1, false
		out, isRegion = r.appendRegion(locations[0], out)
		if !isRegion {
			n = coalesce(locations)
			copied += int(locations[n-1].off + locations[n-1].size - locations[0].off)
			for _, p := range locations[:n] {
				copied += int(p.layout.shared())
			}
			out = r.q.s.fetch(r.q.id, locations[:n], out)
		}
		locations = locations[n:]
	}
	return out
}

// isAt decodes the header of rec, and reports whether the header belongs to the queue's message at p.
func (h *header) isAt(rec []byte, queue uint64, p location) bool {
	return h.parse(rec, p.file.salt) && h.isMessage() && h.queue == queue && h.seq == p.seq &&
		h.size() == int(p.size)
}

// unpin releases a reader's pin on f.
func (s *Store) unpin(f *file) {
	if f.pins.Add(-1) == 0 && f.count.Load() == 0 {
		s.wakeCleaner() // the cleaner may be waiting to recycle the file
	}
}

// find looks up the requested messages. Messages on disk are returned as locations, each with a pin on its file. If no
// message is on disk, the messages that wait for the committer are returned as copies in out. If the messages are in
// the current commit, or the first is too large to copy, the request is parked until the next commit completes. If the
// next locations are paged out, paged is their placeholder: the caller must load the page and call find again.
func (r *readRequest) find(locations []location) (_ []location, out []Message, paged *chunk, parked bool) {
	q := r.q
	q.mu.Lock()
	defer q.mu.Unlock()
	room := r.max
	for _, w := range r.wanted {
		locations, paged = q.index.locations(w, &room, locations, q.counts)
		if paged != nil && len(locations) == 0 {
			return locations, nil, paged, false
		}
		if paged != nil || room <= 0 && len(locations) > 0 {
			break
		}
	}
	if len(locations) > 0 {
		return locations, nil, nil, false
	}
	for _, w := range r.wanted {
		if i := opFrom(q.inFlight, w.From); i < len(q.inFlight) && q.inFlight[i].m.Seq <= w.To {
			q.parked = append(q.parked, r)
			return locations, nil, nil, true
		}
	}
	out, parked = r.copyWaiting(room)
	if parked {
		q.parked = append(q.parked, r)
	}
	return locations, out, nil, parked
}

// copyWaiting returns copies of the wanted messages that wait for the committer, up to room bytes. It stops at a large
// message, whose copy would block the committer. wait is true if that message is the first. The queue's mu is held.
func (r *readRequest) copyWaiting(room int) (out []Message, wait bool) {
all:
	for _, w := range r.wanted {
		for o := range r.q.unwritten(w.From, w.To) {
			if o.largeBody() != nil || room <= 0 && len(out) > 0 {
				wait = len(out) == 0
				break all
			}
			out = append(out, o.m)
			room -= recordHeader + o.m.payload()
		}
	}
	r.q.s.copyParts(out)
	return out, wait
}

// locations appends the locations of the live messages in w, each with a pin on its file, while the messages fit into
// *room bytes. The first message always fits. The search stops at a page, and returns the page's placeholder.
func (x *index) locations(
	w Range, room *int, locations []location, counts map[uint64]uint32,
) (_ []location, paged *chunk) {
	for i := x.at(w.From); i < len(x.chunks); i++ {
		c := x.chunks[i]
		if c == nil {
			continue
		}
		if c.base > w.To {
			break
		}
		if c.slots == nil {
			return locations, c
		}
		for m := c.live & c.mask(w.From, w.To); m != 0; m &= m - 1 {
			s := c.slots[bits.TrailingZeros64(m)]
			*room -= int(s.size) + int(s.layout.shared())
			if *room < 0 && len(locations) > 0 {
				return locations, nil
			}
			c.file.pins.Add(1)
			seq := c.base + uint64(s.delta)
			locations = append(locations, location{seq, c.file, s.off, s.size, s.layout, counts[seq]})
		}
	}
	return locations, nil
}

// copyParts gives the messages copies of their parts, with a reference each. Neighbours share a buffer, as in fetch: a
// buffer for each small message would be mostly empty.
func (s *Store) copyParts(list []Message) {
	for len(list) > 0 {
		n, size := 1, list[0].payload()
		for ; n < len(list) && size+list[n].payload() <= spanMax; n++ {
			size += list[n].payload()
		}
		b := s.opt.NewBuffer(size)
		b.Retain(int32(n))
		dst := b.Bytes()[:0]
		join := func(first []byte, more ...[]byte) []byte {
			at := len(dst)
			dst = append(dst, first...)
			for _, p := range more {
				dst = append(dst, p...)
			}
			return dst[at:len(dst):len(dst)]
		}
		for i := range list[:n] {
			m := &list[i]
			m.Address, m.Props, m.Body = join(m.Address), join(m.Props), join(m.Body, m.More...)
			m.Memory, m.More = b, nil
		}
		b.Release(1)
		list = list[n:]
	}
}

const (
	gapMax  = 16 << 10 // largest gap between two records that are read together, in bytes
	spanMax = 64 << 10 // limit on one read, except for a larger record: one message may retain the whole buffer
)

// coalesce returns how many of the first locations to fetch with one read. These records are in one file, in order and
// close together. Reading a small gap costs less than another system call, and the messages of one priority have many
// gaps.
func coalesce(locations []location) int {
	first := locations[0]
	end := int64(first.off) + int64(first.size)
	for i, p := range locations[1:] {
		off := int64(p.off)
		if p.file != first.file || off < end || off-end > gapMax || off+int64(p.size)-int64(first.off) > spanMax {
			return i + 1
		}
		end = off + int64(p.size)
	}
	return len(locations)
}

// fetch reads neighbouring records into one buffer, and appends their messages to out.
func (s *Store) fetch(queue uint64, locations []location, out []Message) []Message {
	first, last := locations[0], locations[len(locations)-1]
	start := first.off
	buf := s.opt.NewBuffer(int(last.off - start + last.size))
	span := buf.Bytes()[:last.off-start+last.size]
	n, err := first.file.reader().ReadAt(span, int64(start))
	if n < len(span) && len(locations) > 1 {
		// Read the records one by one, so that a bad block does not affect its neighbours.
		buf.Release(1)
		for i := range locations {
			out = s.fetch(queue, locations[i:i+1], out)
		}
		return out
	}
	buf = s.compactBuffer(buf, locations)
	buf.Retain(int32(len(locations)))
	out = slices.Grow(out, len(locations)) // shared has pointers into out
	var shared []sharedRead
	for _, p := range locations {
		out = append(out, Message{Seq: p.seq})
		m := &out[len(out)-1]
		var h header
		switch rec := buf.Bytes()[p.off-start:][:p.size]; {
		case n < len(span):
			m.fail(queue, p.file.readError(err))
		case !h.isAt(rec, queue, p) || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC:
			m.fail(queue, ErrDamaged)
		default:
			h.message(rec[recordHeader:], m)
			m.Deliveries = p.deliveries
			if h.isReference() {
				ref, _ := parseReference(rec)
				shared = append(shared, sharedRead{m, ref})
			}
		}
		m.Memory = buf
	}
	buf.Release(1)
	s.fetchBodies(queue, first.file, shared)
	return out
}

// compactBuffer returns a buffer with the records at locations. buf holds these records and the gaps between them. If
// buf is mostly gaps, the messages should not retain it. The result is then a new buffer with only the records, and the
// offsets in locations are adjusted.
func (s *Store) compactBuffer(buf Buffer, locations []location) Buffer {
	start, last := locations[0].off, locations[len(locations)-1]
	var size uint32
	for _, p := range locations {
		size += p.size
	}
	if last.off+last.size-start <= 2*size {
		return buf
	}
	defer buf.Release(1)
	small := s.opt.NewBuffer(int(size))
	from, to := buf.Bytes(), small.Bytes()[:0]
	for i := range locations {
		p := &locations[i]
		rec := from[p.off-start:][:p.size]
		p.off = start + uint32(len(to))
		to = append(to, rec...)
	}
	return small
}

// A ReadDone gets the result of a read.
type ReadDone = func([]Message, error)

// AwaitRead calls start, which begins a read, and waits until done is called.
func AwaitRead(start func(done ReadDone)) (list []Message, err error) {
	read := make(chan struct{})
	start(func(l []Message, e error) {
		list, err = l, e
		close(read)
	})
	<-read
	return list, err
}
