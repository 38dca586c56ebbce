package queue

import (
	"iter"
	"math/bits"
)

// unacked holds the unacknowledged deliveries in reusable slots. A Handle is a slot's number and a generation, which
// distinguishes the uses of the slot. The deliveries of one session form a list, so that they can be found when the
// session ends.
type unacked struct {
	pages []slotPage // all but the last have pageSlots slots
	slots int
	free  uint32 // 1 + the first unused slot, 0 if there is none
	gen   uint32 // of the newest delivery
	n     int
	bare  int // part of n without a message: another node has it, or the delivery is void
	bytes int64

	persistent share
	evicted    int   // part of n
	memory     int64 // of the messages that are not evicted, see memoryOf
	evictable  int64 // part of memory: the messages that are in the log
}

// A slotPage has consecutive slots. A single array would be copied as it grows, and a million deliveries would leave
// four times their memory as garbage.
type slotPage struct {
	slots []delivery
	// candidates has a bit for each slot. The bit is set at least while the slot's message counts as evictable.
	candidates [pageSlots / 64]uint64
}

const pageSlots = 512

// slot returns the slot with the number n-1.
func (u *unacked) slot(n uint32) *delivery { return &u.pages[(n-1)/pageSlots].slots[(n-1)%pageSlots] }

// grow adds a slot.
func (u *unacked) grow() {
	if u.slots == len(u.pages)*pageSlots {
		u.pages = append(u.pages, slotPage{slots: make([]delivery, 0, min(u.slots, pageSlots))})
	}
	last := &u.pages[len(u.pages)-1]
	last.slots = append(last.slots, delivery{})
	u.slots++
	u.free = uint32(u.slots)
}

// all yields the unsettled deliveries, in no order.
func (u *unacked) all() iter.Seq2[Handle, *delivery] {
	return func(yield func(Handle, *delivery) bool) {
		for n := uint32(1); int(n) <= u.slots; n++ {
			if d := u.slot(n); d.member != nil && !yield(Handle{n, d.gen}, d) {
				return
			}
		}
	}
}

type delivery struct {
	item
	consumer   *Consumer // nil for basic.get
	member     *member   // nil in an unused slot
	key        keyID     // that it holds; a void delivery keeps it
	gen        uint32
	prev, next uint32 // 1 + a slot, in the member's list; next also links unused slots
}

// bare reports whether the delivery has no message of this queue: see unacked.bare.
func (d *delivery) bare() bool { return d.msg == nil && !d.logged }

// A member is a session that consumes from the queue or holds deliveries of it.
type member struct {
	session   Session
	consumers consumerList // byMember
	first     uint32       // 1 + a slot
	last      uint32
	unacked   int
}

// add puts a delivery into a slot. An item that is neither in memory nor in the log is another node's delivery, and
// it.seq is its number there.
func (u *unacked) add(it *item, m *member, c *Consumer) Handle {
	if u.free == 0 {
		u.grow()
	}
	slot := u.free
	d := u.slot(slot)
	u.free = d.next
	u.gen++
	gen := u.gen
	d.item.set(it)
	d.consumer, d.member, d.gen, d.prev, d.next = c, m, gen, m.last, 0
	if m.last != 0 {
		u.slot(m.last).next = slot
	} else {
		m.first = slot
	}
	m.last = slot
	m.unacked++
	size, persistent := it.body()
	d.size, d.persistent = uint32(size), persistent
	u.count(d, 1)
	if it.logged {
		u.pages[(slot-1)/pageSlots].candidates[(slot-1)%pageSlots/64] |= 1 << ((slot - 1) % 64)
	}
	return Handle{slot, gen}
}

// count adds a delivery to the totals n times; n may be negative.
func (u *unacked) count(d *delivery, n int) {
	u.n += n
	bytes := int64(n) * int64(d.size)
	u.bytes += bytes
	if d.persistent {
		u.persistent.n += n
		u.persistent.bytes += bytes
	}
	switch {
	case d.msg != nil:
		memory := int64(n) * memoryOf(d.msg)
		u.memory += memory
		if d.logged {
			u.evictable += memory
		}
	case d.logged:
		u.evicted += n
	default:
		u.bare += n
	}
}

// inMemory returns the number of deliveries whose messages are in memory.
func (u *unacked) inMemory() int { return u.n - u.bare - u.evicted }

// evict evicts the messages in the log for which may returns true.
func (u *unacked) evict(may func(*delivery) bool) {
	for i := range u.pages {
		page := &u.pages[i]
		if page.candidates == [len(page.candidates)]uint64{} {
			continue
		}
		for w, word := range page.candidates {
			for ; word != 0; word &= word - 1 {
				bit := bits.TrailingZeros64(word)
				if d := &page.slots[64*w+bit]; d.msg != nil && d.logged {
					if !may(d) {
						continue
					}
					u.count(d, -1)
					d.msg.Release(1)
					d.msg = nil
					u.count(d, 1)
				}
				page.candidates[w] &^= 1 << bit
			}
		}
	}
}

// at returns an unsettled delivery. The result is valid until the next change.
func (u *unacked) at(h Handle) *delivery { return u.slot(h.slot) }

const slotsFirst = 8 // slots that an unused queue keeps

// shrink frees memory when there are no deliveries and the queue is unused.
func (u *unacked) shrink() {
	if u.slots > slotsFirst {
		u.pages, u.slots, u.free = nil, 0, 0
	}
}

// find is like at, but the result is nil if the delivery is settled already.
func (u *unacked) find(h Handle) *delivery {
	if h.slot == 0 || int(h.slot) > u.slots {
		return nil
	}
	if d := u.at(h); d.member != nil && d.gen == h.gen {
		return d
	}
	return nil
}

// take removes the delivery identified by h; ok is false if it is settled already.
func (u *unacked) take(h Handle) (d delivery, ok bool) {
	p := u.find(h)
	if p == nil {
		return d, false
	}
	d = *p
	if p.prev != 0 {
		u.slot(p.prev).next = p.next
	} else {
		p.member.first = p.next
	}
	if p.next != 0 {
		u.slot(p.next).prev = p.prev
	} else {
		p.member.last = p.prev
	}
	p.member.unacked--
	u.count(p, -1)
	*p = delivery{next: u.free}
	u.free = h.slot
	if u.n == 0 && u.slots > 1024 {
		u.pages, u.slots, u.free = nil, 0, 0
	}
	return d, true
}

// handles returns the handles of all of m's deliveries, oldest first.
func (u *unacked) handles(m *member) []Handle {
	out := make([]Handle, 0, m.unacked)
	for slot := m.first; slot != 0; slot = u.slot(slot).next {
		out = append(out, Handle{slot, u.slot(slot).gen})
	}
	return out
}

// number encodes h for other nodes.
func (h Handle) number() uint64 { return uint64(h.gen)<<32 | uint64(h.slot) }

func handleOf(number uint64) Handle { return Handle{slot: uint32(number), gen: uint32(number >> 32)} }

// void invalidates all deliveries and releases their messages. The deliveries still count for their consumers' prefetch
// until they are settled.
func (u *unacked) void() {
	for _, d := range u.all() {
		u.count(d, -1)
		d.release()
		d.item = item{}
		u.count(d, 1)
	}
}
