package queue

import (
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/timewheel"
)

// delayed is the Engine of a queue whose messages wait for a time instead of a consumer: the messages that an
// x-delayed-message exchange holds back. The queue accepts them like any other queue, and releases each to its owner
// after the milliseconds in its x-delay header. Messages with the same due time are released in order of arrival.
//
// With a storage, all messages of a durable exchange are in the log before they are confirmed, whatever their delivery
// mode, and stay there until they are safe at their destinations. Only the timeline and the messages that are due soon
// are in memory. Storage, other nodes and the end of the queue are handled by state, as for every queue, so a delayed
// queue too can be served by another node and have mirrors.
type delayed struct {
	q     *Queue
	owner DelayedOwner

	// owned by the queue's runner
	line    timewheel.Wheel
	near    map[uint64]*amqp.Message // messages in memory, by number, with a reference each
	counted int64                    // bytes of overhead for near charged to the cache

	flying     int             // released messages that are not yet safe at their destinations
	strays     map[uint64]bool // messages that a destination could not store, to be released again
	reading    bool            // a read from the log is in progress
	together   int             // number of messages for the next read
	generation int             // counts purges, so that the result of an earlier read is discarded

	drained atomic.Pointer[chan struct{}] // made by Drain; closed when flying is 0, or the log is given up
}

// DelayedOwner receives the due messages of a queue with the task Delay. Its methods are called by the queue's runner
// and must not wait for a queue.
type DelayedOwner interface {
	Owner
	// Due routes m, which is borrowed. from, a and done correspond to From, Attempt and Arrived of Dropped.
	Due(m *amqp.Message, from *store.Origin, a *Attempt, done func(ok bool))
}

const (
	nearMax   = 60_000 // milliseconds: messages that are due sooner stay in memory, if there is room
	flyingMax = 4096   // messages that may be in flight at once
	// togetherMax is how many messages are read at once, unless they are large.
	togetherMax = 1024
	retry       = 1000 // milliseconds until a message that a destination could not store is released again
)

// Delay returns the task of delaying messages.
func Delay(owner DelayedOwner) Task {
	return Task{owner, func(h Host) Engine { return &delayed{q: h.q, owner: owner, together: togetherMax} }}
}

func (h *delayed) Recover() {
	s := &h.q.state
	log := s.openShelf().log
	s.seq = log.Last()
	now, found := clock.Millis(), log.Recovered()
	s.loadLedger(now, &found)
	for _, t := range found.Timed {
		h.line.Add(now, t.Expires, t.Seq)
	}
}

func (*delayed) NeedsStart() bool { return true } // the runner may be opening the log

func (h *delayed) Stats(s *Stats) { s.Waiting = h.line.Len() }

// Purge skips messages that are not committed yet, and the records of the ledger.
func (h *delayed) Purge(done func(error)) int {
	s, n := &h.q.state, h.line.Len()
	h.forget()
	from, last := uint64(1), s.seq
	if in := &s.incoming; in.len() > 0 {
		last = in.list.Front().seq - 1
	}
	if d := s.dedup; d != nil {
		d.owed = nil
		for _, r := range d.ledger.records[:d.ledger.find(last+1)] {
			h.settle(from, r.seq-1)
			from = r.seq + 1
		}
	}
	h.settle(from, last)
	s.sync(done)
	return n
}

// forget drops everything that is in memory.
func (h *delayed) forget() {
	for _, m := range h.near {
		m.Release(1)
	}
	h.line, h.near, h.strays = timewheel.Wheel{}, nil, nil
	h.reading = false
	h.generation++
}

func (h *delayed) StepDown(now int64, _ *Proxy, out *Effects) {
	h.catchUp(now)
	h.Drop(out)
}

// Drop frees the memory. The log is left to state, which drops it or hands it over.
func (h *delayed) Drop(*Effects) {
	h.forget()
	h.count()
	h.flying = 0
	h.endDrain()
}

// Drain releases no more messages until those in flight are settled in the log. So neither a shutdown nor a change of
// the leader causes duplicates.
func (h *delayed) Drain(now int64, _ bool) (wait func()) {
	drained := h.drained.Load() // not nil if another caller is waiting already
	if drained == nil {
		drained = new(make(chan struct{}))
		h.drained.Store(drained)
		h.catchUp(now)
	}
	return func() { <-*drained }
}

// endDrain ends the wait of Drain if no message is in flight.
func (h *delayed) endDrain() {
	if drained := h.drained.Load(); drained != nil && h.flying == 0 {
		close(*drained)
		h.drained.Store(nil)
	}
}

// catchUp applies the events from the log and from other queues that are still in the inbox, where they would stay
// while the queue is paused. The caller is the runner, between two batches.
func (h *delayed) catchUp(now int64) {
	h.q.applyOutcomes(now, kindDurable)
	h.submit(now)
	h.endDrain()
}

func (h *delayed) EndBatch(now int64, _ *Effects) {
	if s := &h.q.state; !s.closed() {
		h.release(now)
		h.q.slowBy(h.submit(now))
		h.q.slowBy(s.incoming.slow())
	}
	h.endDrain()
}

// released implements releaser. A message that has not reached its destinations is released again later.
func (h *delayed) released(now int64, seq uint64, ok bool) {
	h.flying--
	if ok {
		h.settle(seq, seq)
		return
	}
	if h.strays == nil {
		h.strays = make(map[uint64]bool)
	}
	h.strays[seq] = true
	h.line.Add(now, now+retry, seq)
}

// Publish computes a message's due time. A message that must be durable enters the timeline only when it is committed.
func (h *delayed) Publish(now int64, p *Publication, out *Effects) {
	s, ev := &h.q.state, (*Event)(p)
	if !s.roomForTimer("further delayed messages are refused") {
		out.refuse(ev)
		return
	}
	s.seq++
	it := item{seq: s.seq, expires: now + 1} // round up: the current millisecond is not over
	if f, err := amqp.ParseRawProperties(ev.msg.Header); err == nil {
		ms, _ := f.Headers.Delay()
		it.expires += ms
	}
	it.msg = s.adopt(ev.msg)
	it.logged = s.cfg.Durable && s.depot.open != nil
	if !it.logged {
		h.enter(now, &it)
		if ev.from != nil {
			out.confirms = append(out.confirms, confirm{ev.from, ev.seq, true})
		}
		return
	}
	it.msg.Retain(1)
	h.record(&it, ev.origin())
	s.incoming.add(it)
	if ev.from != nil {
		s.incoming.answer(ev.from, ev.seq)
	}
}

// Committed adds the incoming messages up to upTo to the timeline and confirms them if ok. Otherwise it refuses them.
func (h *delayed) Committed(now int64, upTo uint64, ok bool, out *Effects) {
	s := &h.q.state
	if s.dedup != nil {
		s.resolveLedger(upTo, ok)
	}
	for c, more := s.incoming.take(upTo); more; c, more = s.incoming.take(upTo) {
		if c.from != nil {
			out.confirms = append(out.confirms, confirm{c.from, c.pub, ok})
		}
		if ok && !s.halted {
			h.enter(now, &c.item)
		} else {
			c.msg.Release(1)
		}
	}
}

// enter adds a message to the timeline, and keeps it in memory if it is due soon.
func (h *delayed) enter(now int64, it *item) {
	d := h.q.state.depot
	switch {
	case d.open == nil || it.expires-now <= nearMax && !d.cache.Full():
		if h.near == nil {
			h.near = make(map[uint64]*amqp.Message)
		}
		h.near[it.seq] = it.msg
	case it.logged:
		it.msg.Release(1)
	default:
		h.record(it, nil)
	}
	h.line.Add(now, it.expires, it.seq)
}

// record appends a message to the log, which takes over one reference.
func (h *delayed) record(it *item, from *store.Origin) {
	sh := h.q.state.openShelf()
	rec := recordOf(it.msg, it.seq, it.expires)
	rec.Flags |= store.FlagTimed
	if from != nil {
		rec.Origin = *from
	}
	sh.log.Message(&rec)
	sh.appended = true
}

// stays reports whether no message may be released now.
func (h *delayed) stays() bool {
	s := &h.q.state
	return s.halted || s.closed() || h.drained.Load() != nil || h.reading || h.flying >= flyingMax
}

// release passes on the due messages, in order, until too many are in flight.
func (h *delayed) release(now int64) {
	for !h.stays() {
		d, ok := h.line.Peek(now)
		if !ok {
			return
		}
		h.line.Pop()
		if m := h.near[d.Seq]; m != nil {
			delete(h.near, d.Seq)
			h.pass(d.Seq, m)
			m.Release(1)
		} else if h.q.state.shelf != nil {
			h.read(now, d)
		}
	}
}

func (h *delayed) pass(seq uint64, m *amqp.Message) {
	h.flying++
	s := &h.q.state
	var from *store.Origin
	if s.shelf != nil {
		o := s.shelf.log.Origin(seq)
		from = &o
	}
	term, a := s.term, s.attempt(seq, h.strays[seq])
	delete(h.strays, seq)
	if len(h.strays) == 0 {
		h.strays = nil
	}
	h.owner.Due(m, from, a, func(ok bool) {
		h.q.Post(a.outcome(h.q, term, seq, ok))
		if h.drained.Load() != nil {
			h.q.post(atOnce, h.catchUp, nil)
		}
	})
}

// read starts reading first and the due messages after it, up to one that is in memory.
func (h *delayed) read(now int64, first timewheel.Timer) {
	batch := []timewheel.Timer{first}
	for len(batch) < h.together {
		d, ok := h.line.Peek(now)
		if !ok || h.near[d.Seq] != nil {
			break
		}
		h.line.Pop()
		batch = append(batch, d)
	}
	seqs := make([]uint64, len(batch))
	for i, d := range batch {
		seqs[i] = d.Seq
	}
	slices.Sort(seqs)
	h.reading = true
	generation := h.generation
	h.q.state.shelf.log.ReadEach(seqs, loadBytes, func(list []store.Message, err error) {
		if err != nil {
			return // the node stops
		}
		h.q.post(inTurn, func(now int64) {
			if h.generation == generation && !h.q.state.halted {
				h.reading = false
				h.passAll(now, batch, list)
			}
			release(list)
		}, func() { release(list) })
	})
}

// passAll passes on the messages that were read, in order of their due times, up to the first that did not fit in the
// read. Any other number that is missing from list belongs to a message that could not be written.
func (h *delayed) passAll(now int64, batch []timewheel.Timer, list []store.Message) {
	lost := 0
	h.together = min(2*h.together, togetherMax)
	for i, d := range batch {
		if len(list) > 0 && d.Seq > list[len(list)-1].Seq {
			h.together = max(len(batch)/2, 1)
			for _, d := range batch[i:] {
				h.line.Add(now, d.At, d.Seq)
			}
			break
		}
		k, ok := find(list, d.Seq)
		if !ok {
			h.q.state.dedup.forgetOwed(d.Seq)
			continue
		}
		m, err := restored(&list[k])
		if err != nil {
			h.settle(d.Seq, d.Seq)
			lost++
			continue
		}
		h.pass(d.Seq, m)
	}
	if lost > 0 {
		h.owner.Lost(h.q, lost)
	}
}

// submit submits the batch's changes to the log.
func (h *delayed) submit(now int64) (slow <-chan struct{}) {
	s := &h.q.state
	if s.dedup != nil {
		s.flushLedger()
		s.sweep(now)
	}
	h.count()
	if len(h.near) == 0 && s.incoming.len() == 0 {
		h.near = nil
		s.arena.Shrink()
	}
	sh := s.shelf
	if sh == nil {
		return nil
	}
	sh.flushSettled()
	if !sh.appended {
		return nil
	}
	sh.appended = false
	return sh.log.Submit()
}

// count updates the charge for the timeline, and the overhead charged to the cache for near. The messages' buffers are
// charged separately.
func (h *delayed) count() {
	h.q.state.chargeTimers(h.line.Len())
	if items := int64(len(h.near)) * itemOverhead; items != h.counted {
		h.q.state.depot.cache.Add(items - h.counted)
		h.counted = items
	}
}

// settle settles messages in the log, if there is one.
func (h *delayed) settle(from, to uint64) {
	s := &h.q.state
	s.dedup.forgetOwed(from)
	if s.shelf != nil && from <= to {
		s.shelf.settle(from, to)
	}
}

func (h *delayed) Deadline() int64 {
	if h.stays() {
		return 0
	}
	return clock.WakeAt(clock.Millis(), h.line.Next())
}
