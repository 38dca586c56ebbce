package protocol

import (
	"sort"

	"github.com/warrenmq/warren/queue"
)

// unacked holds a channel's unacknowledged deliveries, in a ring ordered by tag. No-ack deliveries are not stored, so
// the tags may have gaps: a channel may make any number of those while one delivery is outstanding.
type unacked struct {
	ring []unackedDelivery // its length is a power of two
	head int
	n    int
	left int // unsettled entries; those settled out of order stay until they reach the head or space is needed

	skipped int // settled entries that takeRange has passed since the last compaction
}

type unackedDelivery struct {
	queue  *queue.Queue // nil if settled
	handle queue.Handle
	tag    uint64
	at     uint32 // Unix seconds when it was delivered

	exempt   bool   // from the shared prefetch: it was delivered by Get, by a stream or for a Credit
	consumer uint8  // Consumer.number; 0: it was delivered by Get
	timeout  uint16 // see Consumer
}

func (u *unacked) at(i int) *unackedDelivery { return &u.ring[(u.head+i)&(len(u.ring)-1)] }

// add records a delivery. Its tag must be greater than all earlier ones.
func (u *unacked) add(d unackedDelivery) {
	u.push(d)
	u.left++
}

// find returns the index of the delivery with the given tag. ok is false if no such delivery is outstanding.
func (u *unacked) find(tag uint64) (i int, ok bool) {
	if u.n == 0 || tag < u.at(0).tag || tag > u.at(u.n-1).tag {
		return 0, false
	}
	i = u.n
	if ahead := tag - u.at(0).tag; ahead < uint64(u.n) {
		i = int(ahead) // correct if there is no gap before it
	}
	if i == u.n || u.at(i).tag != tag {
		i = sort.Search(i, func(i int) bool { return u.at(i).tag >= tag })
	}
	d := u.at(i)
	return i, d.tag == tag && d.queue != nil
}

func (u *unacked) push(d unackedDelivery) {
	if u.n == len(u.ring) && u.left < u.n/2 {
		u.compact()
	}
	if u.n == len(u.ring) {
		ring := make([]unackedDelivery, max(8, 2*len(u.ring)))
		for i := range u.n {
			ring[i] = *u.at(i)
		}
		u.ring, u.head = ring, 0
	}
	*u.at(u.n) = d
	u.n++
}

// compact drops the entries that were settled out of order. It bounds the ring when one delivery stays outstanding
// while any number of later ones are settled.
func (u *unacked) compact() {
	n := 0
	for i := range u.n {
		if d := *u.at(i); d.queue != nil {
			u.at(i).queue = nil
			*u.at(n) = d
			n++
		}
	}
	u.n, u.skipped = n, 0
}

// putBack restores the deliveries whose settlements a rollback undoes. list must be sorted by tag.
func (u *unacked) putBack(list []settlement) {
	if len(list) == 0 {
		return
	}
	old := *u
	*u = unacked{}
	i := 0
	for k := range old.n {
		d := *old.at(k)
		for ; i < len(list) && list[i].tag < d.tag; i++ {
			u.add(list[i].unackedDelivery)
		}
		if d.queue != nil {
			u.add(d)
		}
	}
	for ; i < len(list); i++ {
		u.add(list[i].unackedDelivery)
	}
}

// take removes the delivery with the given tag and calls f with it. With multiple it does so for all deliveries up to
// tag, or for all of them if tag is 0. If the tag is unknown, it returns false and changes nothing.
func (u *unacked) take(tag uint64, multiple bool, f func(d *unackedDelivery)) bool {
	last, ok := u.n-1, multiple
	if tag != 0 {
		last, ok = u.find(tag)
	}
	if !ok {
		return false
	}
	from := last
	if multiple {
		from = 0
	}
	for i := from; i <= last; i++ {
		if d := u.at(i); d.queue != nil {
			f(d)
			d.queue = nil
			u.left--
		}
	}
	u.trim()
	return true
}

// takeRange calls f with each delivery whose tag is from first to last, and removes the delivery if f returns true.
func (u *unacked) takeRange(first, last uint64, f func(d *unackedDelivery) bool) {
	i := 0
	if u.n > 0 && u.at(0).tag < first {
		i = sort.Search(u.n, func(i int) bool { return u.at(i).tag >= first })
	}
	for ; i < u.n && u.at(i).tag <= last; i++ {
		if d := u.at(i); d.queue == nil {
			u.skipped++
		} else if f(d) {
			d.queue = nil
			u.left--
		}
	}
	if u.skipped > u.n { // a client may repeat a long range any number of times
		u.compact()
	}
	u.trim()
}

// trim drops the settled entries at the head.
func (u *unacked) trim() {
	for u.n > 0 && u.at(0).queue == nil {
		u.head = (u.head + 1) & (len(u.ring) - 1)
		u.n--
	}
	if u.n == 0 && len(u.ring) > 1024 {
		u.ring, u.head = nil, 0
	}
}
