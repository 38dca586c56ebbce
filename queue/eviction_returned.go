package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// returnedItems holds the ready messages of a level that were evicted and then requeued. They are all older than the
// level's cold part, but may lie between messages in memory. A cold part cannot take them for that reason: it is a
// range of numbers, and a message in memory need not be in the log.
//
// A message is read when the queue needs it, together with others that will be needed soon. Its item stays here until
// the message leaves the queue, so that the message can be evicted again at no cost.
type returnedItems struct {
	items container.Set[item]
	n     int

	loaded  []uint64 // numbers of the messages that were read; some may have left since
	memory  int64    // of these messages, see memoryOf
	wanted  []uint64 // for the next read; the first is needed now
	reading bool
}

// len returns the number of messages. r may be nil.
func (r *returnedItems) len() int {
	if r == nil {
		return 0
	}
	return r.n
}

// find returns the item of message seq; nil if there is none. r may be nil.
func (r *returnedItems) find(seq uint64) *item {
	if r == nil {
		return nil
	}
	if it := r.items.Seek(item{seq: seq}); it != nil && it.seq == seq {
		return it
	}
	return nil
}

// unread reports whether message seq is here, and has to be read. r may be nil.
func (r *returnedItems) unread(seq uint64) bool {
	it := r.find(seq)
	return it != nil && it.msg == nil
}

// idle reports whether a read may be requested. Otherwise the result of another read makes the queue try again.
func (r *returnedItems) idle() bool { return !r.reading && r.wanted == nil }

// wantFrom requests the unread message seq, and those that follow it.
func (r *returnedItems) wantFrom(seq uint64) {
	if !r.idle() {
		return
	}
	bytes := 0
	for it := range r.items.From(item{seq: seq}) {
		if it.msg == nil {
			r.wanted = append(r.wanted, it.seq)
		}
		bytes += int(it.size) + MessageOverhead
		if bytes >= loadBytes {
			break
		}
	}
}

// want requests the unread message seq, which may be out of turn. upcoming returns seq, and the numbers of later
// unread messages that will be needed soon.
func (r *returnedItems) want(seq uint64, upcoming func() []uint64) {
	if seq == r.items.Front().seq {
		r.wantFrom(seq)
	} else if r.idle() {
		r.wanted = upcoming()
	}
}

// evict evicts the messages that were read.
func (r *returnedItems) evict() {
	for _, seq := range r.loaded {
		if it := r.find(seq); it != nil {
			it.release()
			it.msg = nil
		}
	}
	r.loaded, r.memory = r.loaded[:0], 0
}

// unreadHead returns the first ready message and its returnedItems, if that message is there and has to be read.
func (r *ready) unreadHead() (*returnedItems, *item) {
	if r.returned.n == 0 {
		return nil, nil
	}
	l := &r.levels[r.top()]
	if head := l.first(); head != nil && head.msg == nil {
		return l.returned, head
	}
	return nil, nil
}

// readReturned starts the reads of returned messages that the queue waits for. It is called after each batch.
func (s *state) readReturned(now int64, q *Queue) {
	if r, head := s.ready.unreadHead(); r != nil {
		consumed := !s.overtaking() && s.consumers.open(s.cfg.SingleActive) // the cursors make their own requests
		if consumed || s.over() || head.expires != 0 && head.expires <= now {
			r.wantFrom(head.seq)
		}
	}
	for l := s.ready.top(); l >= 0; l = s.ready.below(l) {
		r := s.ready.levels[l].returned
		if r == nil || r.wanted == nil {
			continue
		}
		load, most := s.readAheadLimits()
		if r.memory > most {
			r.evict()
		}
		slices.Sort(r.wanted)
		seqs := slices.Compact(r.wanted)
		r.wanted, r.reading = nil, true
		s.readEvicted(seqs, load, q, func(read ReadResult) {
			r.reading = false
			s.loadReturned(r, seqs, read)
		})
	}
}

// loadReturned applies the result of a read of the returned messages seqs.
func (s *state) loadReturned(r *returnedItems, seqs []uint64, read ReadResult) {
	for _, seq := range seqs {
		switch it := r.find(seq); {
		case it == nil || !read.covers(seq):
		case s.load(it, read):
			r.loaded = append(r.loaded, seq)
			r.memory += memoryOf(it.msg)
		default:
			gone, _ := s.ready.removeFrom(it.level, seq)
			s.done(&gone)
			s.unreported++
		}
	}
	s.wake()
}
