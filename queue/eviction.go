package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// While the Cache is full, a queue evicts the unacknowledged messages that its log has stored. An evicted message
// leaves memory, and its item stays. An acknowledgement needs only the item. The message is read again
//
//   - for its next delivery, after it was requeued: see returnedItems;
//   - for its dead letter: see deferredDrops;
//   - for its key, after the definition of keys has changed: see order.readKeys.

// evictedOverhead is the approximate memory of an evicted message, in bytes: its item, and its entries in the session
// and in the log's index.
const evictedOverhead = 128

// evicted reports whether the item's message is only in the log.
func (it *item) evicted() bool { return it.msg == nil && it.logged }

// release releases the item's reference, unless the item has no message.
func (it *item) release() {
	if it.msg != nil {
		it.msg.Release(1)
	}
}

// body returns the size of the body of an item that may be evicted, and whether the message is persistent.
func (it *item) body() (size int, persistent bool) {
	if it.msg == nil {
		return int(it.size), it.persistent
	}
	return it.msg.Size, it.msg.Persistent
}

// evictDeliveries evicts the unacknowledged messages if the Cache is full. It is called at the end of a batch.
func (s *state) evictDeliveries(out *Effects) {
	u, ls := &s.unacked, s.logState
	if u.evictable == 0 || !s.storage.cache.Full() || u.evictable <= min(evictMin, s.headSize()) {
		return
	}
	if s.cfg.Exclusive || s.cfg.AutoDelete {
		return // the queue ends with its client, and cannot wait to read rejected messages for their dead letters
	}
	out.flushDeliveries() // they borrow the messages
	u.evict(func(d *delivery) bool {
		// A message that the log may lack must stay, and the trace of a message needs its annotations.
		if s.cfg.Subscribed == nil && (d.seq > ls.pending.safe || ls.lacks(d.seq)) || d.msg.Trace() != "" {
			return false
		}
		s.order.keepName(d)
		return true
	})
	if s.ready.n+u.inMemory() == 0 {
		s.arena.Shrink()
	}
}

// readEvicted starts reading the evicted messages seqs. The runner calls use, unless the queue has given up its
// messages by then. The read may cover only the lowest numbers, but at least one.
func (s *state) readEvicted(seqs []uint64, maxBytes int, q *Queue, use func(ReadResult)) {
	ls, term := s.logState, s.term
	s.readBack(seqs, maxBytes, q, func(_ int64, list []store.Message) bool {
		if s.logState == ls && s.term == term && !s.halted {
			use(list)
		}
		return false
	})
}

// covers reports whether the read has got as far as message seq.
func (r ReadResult) covers(seq uint64) bool { return len(r) == 0 || seq <= r[len(r)-1].Seq }

// retain returns a message that the read covers, with a reference; nil if the message is unreadable.
func (r ReadResult) retain(seq uint64) *amqp.Message {
	m, _ := r.Message(seq)
	if m != nil {
		m.Retain(1)
	}
	return m
}

// load gives an evicted item that the read covers its message. The result is false if the message is unreadable.
func (s *state) load(it *item, r ReadResult) bool {
	s.count().DiskReads++
	it.msg = r.retain(it.seq)
	if it.msg != nil {
		it.msg.Charge(s.storage.cache)
	}
	return it.msg != nil
}
