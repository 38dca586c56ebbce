package queue

// unacked holds the unacknowledged deliveries in reusable slots. A Handle is a slot's number and a generation, which
// distinguishes the uses of the slot. The deliveries of one session form a list, so that they can be found when the
// session ends.
type unacked struct {
	slots []delivery
	free  uint32 // 1 + the first unused slot, 0 if there is none
	gen   uint32 // of the newest delivery
	n     int
	bare  int // part of n without a message: another node has it, or the delivery is void
	bytes int64

	memory     int64 // of the messages, see memoryOf
	persistent share
}

type delivery struct {
	item
	consumer   *Consumer // nil for basic.get
	member     *member
	key        keyID // that it holds; a void delivery keeps it
	gen        uint32
	prev, next uint32 // 1 + a slot, in the member's list; next also links unused slots
	used       bool
}

// A member is a session that consumes from the queue or holds deliveries of it.
type member struct {
	session   Session
	consumers int
	first     uint32 // 1 + a slot
	last      uint32
	unacked   int
}

// add puts a delivery into a slot. An item without a message is another node's delivery, and it.seq is its number
// there.
func (u *unacked) add(it *item, m *member, c *Consumer) Handle {
	if u.free == 0 {
		u.slots = append(u.slots, delivery{})
		u.free = uint32(len(u.slots))
	}
	slot := u.free
	d := &u.slots[slot-1]
	u.free = d.next
	u.gen++
	gen := u.gen
	d.item.set(it)
	d.consumer, d.member, d.gen, d.prev, d.next, d.used = c, m, gen, m.last, 0, true
	if m.last != 0 {
		u.slots[m.last-1].next = slot
	} else {
		m.first = slot
	}
	m.last = slot
	m.unacked++
	u.n++
	if it.msg != nil {
		u.bytes += int64(it.msg.Size)
		u.memory += memoryOf(it.msg)
		u.persistent.add(it.msg, 1)
	} else {
		u.bare++
	}
	return Handle{slot, gen}
}

// at returns an unsettled delivery. The result is valid until the next change.
func (u *unacked) at(h Handle) *delivery { return &u.slots[h.slot-1] }

const slotsFirst = 8 // slots that an unused queue keeps

// shrink frees memory when there are no deliveries and the queue is unused.
func (u *unacked) shrink() {
	if len(u.slots) > slotsFirst {
		u.slots, u.free = nil, 0
	}
}

// take removes the delivery identified by h; ok is false if it is settled already.
func (u *unacked) take(h Handle) (d delivery, ok bool) {
	if h.slot == 0 || int(h.slot) > len(u.slots) {
		return d, false
	}
	p := &u.slots[h.slot-1]
	if !p.used || p.gen != h.gen {
		return d, false
	}
	d = *p
	if p.prev != 0 {
		u.slots[p.prev-1].next = p.next
	} else {
		p.member.first = p.next
	}
	if p.next != 0 {
		u.slots[p.next-1].prev = p.prev
	} else {
		p.member.last = p.prev
	}
	p.member.unacked--
	*p = delivery{next: u.free}
	u.free = h.slot
	u.n--
	if d.msg != nil {
		u.bytes -= int64(d.msg.Size)
		u.memory -= memoryOf(d.msg)
		u.persistent.add(d.msg, -1)
	} else {
		u.bare--
	}
	if u.n == 0 && len(u.slots) > 1024 {
		u.slots, u.free = nil, 0
	}
	return d, true
}

// handles returns the handles of all of m's deliveries, oldest first.
func (u *unacked) handles(m *member) []Handle {
	out := make([]Handle, 0, m.unacked)
	for slot := m.first; slot != 0; slot = u.slots[slot-1].next {
		out = append(out, Handle{slot, u.slots[slot-1].gen})
	}
	return out
}

// number encodes h for other nodes.
func (h Handle) number() uint64 { return uint64(h.gen)<<32 | uint64(h.slot) }

func handleOf(number uint64) Handle { return Handle{slot: uint32(number), gen: uint32(number >> 32)} }

// void invalidates all deliveries and releases their messages. The deliveries still count for their consumers' prefetch
// until they are settled.
func (u *unacked) void() {
	for i := range u.slots {
		d := &u.slots[i]
		if !d.used {
			continue
		}
		if d.msg != nil {
			d.msg.Release(1)
			u.bare++
		}
		d.item = item{}
	}
	u.bytes, u.memory, u.persistent = 0, 0, share{}
}
