package queue

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// outbound is the part of transactions that brings the messages of decided transactions to their queues. Each queue
// gets them in the order of routing. A queue that is down or slow holds up its own messages only, which wait in the
// log, as long as the vhost has memory to list them: see mayRoute.
//
// After a restart all unsettled messages are routed again. They skip the queues that had them at the last
// checkpoint, and the others recognise a repeat by its stamp.
type outbound struct {
	parcels      map[uint64]*parcel
	destinations map[*Queue]*destination
	retryAt      int64 // when the first stalled destination is tried again, Unix milliseconds; 0: none is stalled

	kept    map[uint64]*amqp.Message // messages in memory, by number; nil for one that is lost
	memory  int64                    // bytes of kept
	reading *[]uint64                // numbers of the messages being read; nil if there is no read
	reads   int                      // counts the reads, so that those who need one take turns
}

// A parcel is a routed message.
type parcel struct {
	of   *transaction
	left int // destinations that do not have it
}

// A destination is a queue with parcels to get.
type destination struct {
	*courier
	seqs    []uint64 // numbers of the messages, in order; 0 for one that has arrived
	first   uint64   // number of the publish of seqs[0]
	next    int      // index of the next one to send, at most relayMax
	bytes   int64    // of the messages sent since none was in flight
	retryAt int64    // 0 unless the queue has refused one

	// byOwner has the numbers of the publishes of each owner, from the first that has not arrived.
	byOwner map[*account][]uint64
}

// keptMax is the size of the messages that a queue of transactions keeps in memory, in bytes. It also limits those in
// flight to one queue, which cannot slow their sender down. Tests make it small.
var keptMax int64 = 16 << 20

func (r *outbound) forget() {
	r.dropKept()
	*r = outbound{parcels: map[uint64]*parcel{}, destinations: map[*Queue]*destination{}}
}

func (r *outbound) dropKept() {
	for seq := range r.kept {
		r.unkeep(seq)
	}
	r.kept = nil
}

// hasRoom reports whether another message may stay in memory. The cache alone would not do, because it may be larger
// than the node's watermark.
func (h *transactions) hasRoom() bool {
	return h.memory < min(keptMax, h.limits.Memory.Limit()/4) && !h.q.state.depot.cache.Full()
}

// keep takes over a reference to message seq. m is nil if the message is lost.
func (r *outbound) keep(seq uint64, m *amqp.Message) {
	r.unkeep(seq)
	if r.kept == nil {
		r.kept = make(map[uint64]*amqp.Message)
	}
	r.kept[seq] = m
	r.memory += (&item{msg: m}).weight()
}

func (r *outbound) unkeep(seq uint64) {
	m, ok := r.kept[seq]
	if !ok {
		return
	}
	delete(r.kept, seq)
	r.memory -= (&item{msg: m}).weight()
	if m != nil {
		m.Release(1)
	}
}

// settle removes a message of t from the log.
func (h *transactions) settle(t *transaction, seq uint64) {
	h.unkeep(seq)
	h.q.state.shelf.done(seq)
	h.Releasing--
	t.left--
}

// pass routes a slice of each lane, sends all that it can, and starts reading the next messages that are not in memory.
func (h *transactions) pass(now int64, out *Effects) {
	h.retryAt = 0
	missing := h.route(now, out)
	var unsent []uint64
	for to, d := range h.destinations {
		if more := h.send(now, d); more != nil {
			unsent = more
		}
		d.flush()
		if len(d.seqs) == 0 {
			delete(h.destinations, to)
		} else if d.retryAt != 0 && d.flying == 0 && (h.retryAt == 0 || d.retryAt < h.retryAt) {
			h.retryAt = d.retryAt
		}
	}
	if unsent != nil {
		missing = append(missing, unsent)
	}
	if missing != nil && h.reading == nil {
		h.reads++
		h.read(missing[h.reads%len(missing)])
	}
}

// address finds the destinations of a message, and returns their number. m is nil if the message is lost.
func (h *transactions) address(t *transaction, seq uint64, m *amqp.Message) int {
	switch {
	case m == nil:
		h.found = h.found[:0]
	case t.verdict == givesUp:
		h.found = h.owner.RouteAbandoned(m, h.found[:0])
	default:
		h.found = h.owner.Route(m, h.found[:0])
	}
	n := len(h.found)
	h.found = h.owed(t.account, position{t.decision, seq}, h.found)
	if len(h.found) == 0 {
		h.settle(t, seq)
		return n
	}
	h.parcels[seq] = &parcel{t, len(h.found)}
	t.account.owing += len(h.found)
	h.chargeFor(t, destinationCost*int64(len(h.found)))
	for _, to := range h.found {
		d := h.destinations[to]
		if d == nil {
			d = &destination{byOwner: map[*account][]uint64{}}
			d.courier = newCourier(h.q, to, func(now int64, numbers []uint64, ok bool) {
				h.answered(now, d, numbers, ok)
			})
			h.destinations[to] = d
		}
		d.byOwner[t.account] = append(d.byOwner[t.account], d.first+uint64(len(d.seqs)))
		d.seqs = append(d.seqs, seq)
	}
	clear(h.found)
	return n
}

// send sends the next messages to d. If it has to stop at one that is not in memory, it returns the numbers of that one
// and of some that follow.
func (h *transactions) send(now int64, d *destination) (missing []uint64) {
	if d.retryAt != 0 {
		if d.flying > 0 || now < d.retryAt {
			return nil
		}
		d.retryAt, d.next = 0, 0
	}
	if d.flying == 0 {
		d.bytes = 0
	}
	for ; d.next < min(len(d.seqs), relayMax) && d.bytes < keptMax && h.maySend(); h.trim(d) {
		seq := d.seqs[d.next]
		switch m, ok := h.kept[seq]; {
		case seq == 0:
		case !ok:
			return slices.Clone(d.seqs[d.next:min(len(d.seqs), d.next+relayMax)])
		case m == nil:
			h.arrived(now, d, d.next)
		case h.parcels[seq].of.verdict == givesUp:
			letter := h.q.state.own(m)
			stamp{kind: abandoned}.put(letter, nil)
			d.addNext(letter, true)
			letter.Release(1)
		default:
			d.addNext(m, false)
		}
		d.next++
	}
	return nil
}

func (d *destination) addNext(m *amqp.Message, letter bool) {
	d.add(m, d.first+uint64(d.next), letter)
	d.bytes += int64(m.Footprint())
}

// advance removes the publishes that have arrived from the front of an owner's list.
func (d *destination) advance(a *account) {
	rest := d.byOwner[a]
	for len(rest) > 0 && d.seqs[rest[0]-d.first] == 0 {
		rest = rest[1:]
	}
	if len(rest) == 0 {
		delete(d.byOwner, a)
	} else {
		d.byOwner[a] = rest
	}
}

// trim removes the messages that have arrived from the front of d.
func (h *transactions) trim(d *destination) {
	for len(d.seqs) > 0 && d.seqs[0] == 0 {
		d.seqs, d.first, d.next = d.seqs[1:], d.first+1, max(d.next-1, 0)
		h.passed++
	}
}

func (h *transactions) answered(now int64, d *destination, numbers []uint64, ok bool) {
	if !ok {
		d.retryAt = now + retry
		return
	}
	for _, number := range numbers {
		h.arrived(now, d, int(number-d.first))
	}
	h.trim(d)
}

// arrived records that d has its message i.
func (h *transactions) arrived(now int64, d *destination, i int) {
	seq := d.seqs[i]
	d.seqs[i] = 0
	p := h.parcels[seq]
	d.advance(p.of.account)
	p.of.account.owing--
	h.chargeFor(p.of, -destinationCost)
	p.left--
	if p.left > 0 {
		h.soon(now)
		return
	}
	delete(h.parcels, seq)
	h.settle(p.of, seq)
	h.close(p.of)
}

// read starts reading message seqs[0], and those of the others that fit into the same read. None of them is settled
// before the result arrives, because each still has to be routed or sent.
func (h *transactions) read(seqs []uint64) {
	if !h.hasRoom() {
		h.dropKept()
	}
	first := seqs[0]
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
		_, kept := h.kept[seq]
		return kept || seq < first
	})
	h.reading = &seqs
	s := &h.q.state
	s.readBack(seqs, h.q, func(_ int64, list []store.Message) bool {
		if h.reading != &seqs {
			return false
		}
		h.reading = nil
		h.haveRead(seqs, list)
		return true
	})
}

func (h *transactions) haveRead(seqs []uint64, list []store.Message) {
	lost := 0
	for _, seq := range seqs {
		i, found := find(list, seq)
		if !found && i == len(list) && i > 0 {
			break // the rest did not fit
		}
		var it item
		if !found || !h.q.state.itemOf(&list[i], &it) {
			lost++
		}
		h.keep(seq, it.msg)
	}
	h.q.lost(lost)
}
