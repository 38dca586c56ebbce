package queue

import (
	"slices"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/record"
)

// This file takes ready messages from any place in the queue, not only from its head. A message that is passed over
// stays where it is, so limits, expiry, browsing and purging need no special case.

// A presence is the result of looking for a ready message.
type presence uint8

const (
	absent  presence = iota // it is not ready any more
	unread                  // it has to be read: see startReadAhead and returnedItems.want
	present                 // it is in memory
)

// readAhead holds copies of messages of a cold part that were read ahead of their turn. The messages still count as
// cold. An item without a message stands for a number that the log does not have.
type readAhead struct {
	items map[uint64]item
	bytes int64 // approximate memory of items
}

func (it *item) footprint() int64 {
	if it.msg == nil {
		return MessageOverhead
	}
	return int64(it.msg.Footprint()) + MessageOverhead
}

// put adds an item, and takes over its reference.
func (p *readAhead) put(it item) {
	p.drop(it.seq)
	container.Put(&p.items, it.seq, it)
	p.bytes += it.footprint()
}

// lacks reports whether message seq has not been read.
func (p *readAhead) lacks(seq uint64) bool {
	_, known := p.items[seq]
	return !known
}

// take removes an item, whose reference becomes the caller's.
func (p *readAhead) take(seq uint64) (it item) {
	it, ok := p.items[seq]
	if ok {
		delete(p.items, seq)
		p.bytes -= it.footprint()
	}
	return it
}

func (p *readAhead) drop(seq uint64) {
	if it := p.take(seq); it.msg != nil {
		it.msg.Release(1)
	}
}

func (p *readAhead) clear() {
	for seq := range p.items {
		p.drop(seq)
	}
}

// locate looks for the ready message at a place. If the message is present, *it is a copy of its item, without a
// reference.
func (r *ready) locate(p Place, it *item) presence {
	l := &r.levels[p.Level]
	c := l.cold
	if !c.holds(p.Seq) {
		found := l.returned.find(p.Seq)
		if found == nil {
			found, _ = l.find(p.Seq)
		}
		if found == nil {
			return absent
		}
		if found.msg == nil {
			return unread
		}
		it.set(found)
		return present
	}
	if _, detached := c.detached[p.Seq]; detached {
		return absent
	}
	var known bool
	*it, known = c.readAhead.items[p.Seq]
	switch {
	case !known:
		return unread
	case it.msg == nil:
		c.readAhead.drop(p.Seq)
		return absent
	}
	return present
}

// extract removes a message that locate has just found from the ready messages. *it gets the queue's reference.
func (s *state) extract(it *item) {
	c := s.ready.levels[it.level].cold
	if !c.holds(it.seq) {
		s.ready.removeFrom(it.level, it.seq)
		return
	}
	c.readAhead.take(it.seq)
	c.count(it, -1)
	c.detach(it.seq, it.msg.Size)
	s.updateTotals(it.level)
}

// startReadAhead starts reading messages of a level's cold part ahead of their turn. The messages stay cold. The read
// covers r.seqs, or else all numbers from r.from on. No other read of that part may be in progress.
func (s *state) startReadAhead(level uint8, r *read, q *Queue) {
	load, most := s.readAheadLimits()
	if c := s.ready.levels[level].cold; c.readAhead.bytes > most {
		c.readAhead.clear()
	}
	slices.Sort(r.seqs)
	r.seqs = slices.Compact(r.seqs)
	s.read(level, r, load, q)
}

// readAheadLimits returns the size of the next read, and how much of the earlier reads a level may keep, in bytes.
func (s *state) readAheadLimits() (load int, most int64) {
	switch p := &s.disk.pressure; {
	case p.exhausted:
		return min(loadBytes, int(hotMin), exhaustedLoad), exhaustedLoad
	case p.spills || s.storage.cache.Full():
		head := s.headSize()
		return min(loadBytes, int(head)), head
	}
	return loadBytes, hotMax
}

// applyReadAhead applies the result of startReadAhead. wanted is called for each ready message, in order. A copy of the
// message is kept if wanted returns true.
func (s *state) applyReadAhead(c *cold, r *read, list []store.Message, q *Queue, wanted func(*item) bool) {
	for _, seq := range r.seqs {
		if i, found := record.Find(list, seq); !found && (i < len(list) || i == 0) { // else it did not fit in the read
			c.readAhead.put(item{seq: seq})
		}
	}
	var it item // escapes, so there is one for all
	for i := range list {
		rec := &list[i]
		if _, detached := c.detached[rec.Seq]; detached {
			rec.Release()
			continue
		}
		if !s.itemOf(rec, &it) {
			s.loseCold(c, rec)
			continue
		}
		read := it.msg
		if known := c.readAhead.items[it.seq]; known.msg != nil { // a requeued copy has the newer delivery count
			it = known
			wanted(&it)
		} else if wanted(&it) {
			it.msg = s.adopt(read) // or a few messages would retain the memory of the whole read
			c.readAhead.put(it)
		}
		read.Release(1)
	}
}
