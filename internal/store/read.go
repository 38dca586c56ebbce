package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"sync"
)

// ErrDamaged is inside Message.Err of a message whose record a checksum refutes.
var ErrDamaged = errors.New("the record is damaged")

// ErrClosed is what reads get from a store that is closed.
var ErrClosed = errors.New("store: closed")

// A readRequest is one call of Read that has not been answered; without done, it asks for a part of q's index
// to be put to disk.
type readRequest struct {
	q      *Queue
	wanted []Range // rising
	max    int
	done   func([]Message, error)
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

// close lets readers end once the list is empty.
func (r *readQueue) close() {
	r.mu.Lock()
	r.closed = true
	r.wake.Broadcast()
	r.mu.Unlock()
}

// Read fetches the live messages with numbers from from to to, lowest first, until they have maxBytes bytes; at
// least one if any is live. It returns at once; a reader calls done, which must not block. A number that is
// left out before the last one returned is not live. The messages' parts lie in buffers of Options.NewBuffer,
// each message with a reference of its own that done's owner gives up; no other queue's messages share them.
// The error is that the store is closed.
func (q *Queue) Read(from, to uint64, maxBytes int, done func([]Message, error)) {
	q.read([]Range{{from, to}}, maxBytes, done)
}

// ReadEach is Read for the messages with the numbers in seqs, which rise.
func (q *Queue) ReadEach(seqs []uint64, maxBytes int, done func([]Message, error)) {
	var wanted []Range
	for _, seq := range seqs {
		if n := len(wanted); n > 0 && wanted[n-1].To+1 == seq {
			wanted[n-1].To = seq
		} else {
			wanted = append(wanted, Range{seq, seq})
		}
	}
	q.read(wanted, maxBytes, done)
}

func (q *Queue) read(wanted []Range, maxBytes int, done func([]Message, error)) {
	if !q.s.reads.add(&readRequest{q, wanted, maxBytes, done}) {
		done(nil, ErrClosed)
	}
}

// lists are *[]Message that were recycled.
var lists sync.Pool

// Recycle gives back a list that Read returned, for use by a later Read.
func Recycle(list []Message) {
	if cap(list) > 0 {
		clear(list)
		list = list[:0]
		lists.Put(&list)
	}
}

// listFor returns an empty list with room for n messages.
func listFor(n int) []Message {
	if l, _ := lists.Get().(*[]Message); l != nil && cap(*l) >= n {
		return *l
	}
	return make([]Message, 0, n)
}

// requeue puts requests back that waited for a commit.
func (s *Store) requeue(reqs []*readRequest) {
	if len(reqs) > 0 && !s.reads.add(reqs...) {
		for _, r := range reqs {
			if r.done != nil {
				r.done(nil, ErrClosed)
			}
		}
	}
}

// A place is where a message that is to be read lies.
type place struct {
	seq        uint64
	file       *file
	off        uint32
	size       uint32
	deliveries uint32
}

// reader serves read requests. It ends when the store closes.
func (s *Store) reader() {
	defer s.others.Done()
	var places []place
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
		places, out, paged, parked = req.find(places[:0])
		for paged != nil {
			s.load(req.q, paged)
			places, out, paged, parked = req.find(places[:0])
		}
		if parked {
			continue
		}
		if len(places) > 0 {
			out = listFor(len(places))
		}
		for i := 0; i < len(places); {
			n := together(places[i:])
			out = s.fetch(req.q.id, places[i:i+n], out)
			i += n
		}
		for _, p := range places {
			s.unpin(p.file)
		}
		req.done(out, nil)
	}
}

// unpin says that a reader is done with f.
func (s *Store) unpin(f *file) {
	if f.pins.Add(-1) == 0 && f.count.Load() == 0 {
		s.wakeJanitor() // it may be waiting for us to give the file up
	}
}

// find looks up what the request asks for. Messages that are on disk come out as places, with a pin each on
// their files; if none are there, those that wait for the committer are copied; if it is at them, the request
// is parked until it is through. If the next places are on disk, paged stands for them: they are to be loaded,
// and the request to be tried again.
func (r *readRequest) find(places []place) (_ []place, out []Message, paged *chunk, parked bool) {
	q := r.q
	q.mu.Lock()
	defer q.mu.Unlock()
	room := r.max
	for _, w := range r.wanted {
		if places, paged = q.index.places(w, &room, places, q.counts); paged != nil && len(places) == 0 {
			return places, nil, paged, false
		}
		if paged != nil || room <= 0 && len(places) > 0 {
			break
		}
	}
	if len(places) > 0 {
		return places, nil, nil, false
	}
	for _, w := range r.wanted {
		if i := opFrom(q.inFlight, w.From); i < len(q.inFlight) && q.inFlight[i].m.Seq <= w.To {
			q.parked = append(q.parked, r)
			return places, nil, nil, true
		}
		for o := range q.coming(w.From, w.To) {
			if room <= 0 && len(out) > 0 {
				return places, out, nil, false
			}
			out = append(out, q.s.copyOf(&o.m))
			room -= int(o.size)
		}
	}
	return places, out, nil, false
}

// places appends where the live messages in w lie, with a pin each on their files, as long as there is room for them in
// bytes; the first fits always. It ends before a page, and returns what stands for it.
func (x *index) places(w Range, room *int, places []place, counts map[uint64]uint32) (_ []place, paged *chunk) {
	for i := x.at(w.From); i < len(x.chunks); i++ {
		c := x.chunks[i]
		if c == nil {
			continue
		}
		if c.base > w.To {
			break
		}
		if c.slots == nil {
			return places, c
		}
		for m := c.live & c.mask(w.From, w.To); m != 0; m &= m - 1 {
			s := c.slots[bits.TrailingZeros64(m)]
			if *room -= int(s.size); *room < 0 && len(places) > 0 {
				return places, nil
			}
			c.file.pins.Add(1)
			seq := c.base + uint64(s.delta)
			places = append(places, place{seq, c.file, s.off, s.size, counts[seq]})
		}
	}
	return places, nil
}

// copyOf copies a message into a buffer of its own.
func (s *Store) copyOf(m *Message) Message {
	b := s.opt.NewBuffer(m.payload())
	c := *m
	c.Memory, c.More = b, nil
	dst := b.Bytes()[:0]
	part := func(ps ...[]byte) []byte {
		at := len(dst)
		for _, p := range ps {
			dst = append(dst, p...)
		}
		return dst[at:len(dst):len(dst)]
	}
	c.Address, c.Props = part(m.Address), part(m.Props)
	at := len(dst)
	part(m.Body)
	part(m.More...)
	c.Body = dst[at:len(dst):len(dst)]
	return c
}

const (
	gapMax  = 16 << 10 // bytes between two records that are read together, at most
	spanMax = 64 << 10 // bytes that are read at once, but for larger records: one message may hold them all
)

// together returns how many of places are to be read at once: they lie in one file, in order, close to each
// other, and the gaps between are no larger than they are.
func together(places []place) int {
	first := places[0]
	wanted, end := int64(first.size), int64(first.off)+int64(first.size)
	for i, p := range places[1:] {
		off := int64(p.off)
		if p.file != first.file || off < end || off-end > gapMax || off+int64(p.size)-int64(first.off) > spanMax ||
			off-int64(first.off) > 2*wanted {
			return i + 1
		}
		wanted += int64(p.size)
		end = off + int64(p.size)
	}
	return len(places)
}

// fetch reads records that lie together into one buffer and appends their messages to out.
func (s *Store) fetch(queue uint64, places []place, out []Message) []Message {
	first, last := places[0], places[len(places)-1]
	start := first.off
	buf := s.opt.NewBuffer(int(last.off - start + last.size))
	span := buf.Bytes()[:last.off-start+last.size]
	n, err := first.file.f.ReadAt(span, int64(start))
	if n < len(span) && len(places) > 1 {
		// One bad block is not to cost its neighbours.
		buf.Release(1)
		for i := range places {
			out = s.fetch(queue, places[i:i+1], out)
		}
		return out
	}
	buf.Retain(int32(len(places)))
	for _, p := range places {
		out = append(out, Message{Seq: p.seq})
		m := &out[len(out)-1]
		var h header
		switch rec := span[p.off-start:][:p.size]; {
		case n < len(span):
			m.Err = fmt.Errorf("read message %d of queue %d: %w", p.seq, queue, err)
		case !h.parse(rec, p.file.salt) || h.typ&typeMask != typeMessage || h.queue != queue || h.seq != p.seq ||
			h.size() != int(p.size) || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC:
			m.Err = fmt.Errorf("read message %d of queue %d: %w", p.seq, queue, ErrDamaged)
		default:
			h.message(rec[recordHeader:], m)
			m.Deliveries = p.deliveries
		}
		m.Memory = buf
	}
	buf.Release(1)
	return out
}
