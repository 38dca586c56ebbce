package queue

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// delayed are the rules of a queue whose messages wait for a time instead of a consumer: those that an
// x-delayed-message exchange holds back. The queue takes them as any other does, and gives each to its owner
// when as many milliseconds have gone by as the message's header x-delay says; messages of one time in the
// order in which they came.
//
// With a storage all messages of a durable exchange are in the log before they are confirmed, whatever their
// delivery mode, and stay there until they are safe where they went. In memory there is the timeline, and what
// is due soon. What has to do with the log, with other nodes and with the end of the queue is in state, as for
// every queue: so another node may serve it, and others have mirrors.
type delayed struct {
	q     *Queue
	owner DelayedOwner

	// owned by the queue's runner
	line     timeline
	near     map[uint64]*amqp.Message // by number, with a reference each
	counted  int64                    // bytes for near that the cache knows of, beside the buffers
	log      Log                      // nil until it is needed
	appended bool                     // the log has something to submit

	flying     int             // messages that are not yet safe where they went
	strays     map[uint64]bool // those that could not be kept there, and are passed on again
	reading    bool            // from the log
	together   int             // messages to be read at once next time
	generation int             // counts purges: a read from before one does not count

	landed atomic.Pointer[chan struct{}] // made by land, closed when nothing is flying, or nobody cares any more
}

// DelayedOwner is what NewDelayed's queue gives its messages to. Its methods are called by the queue's runner
// and must not wait for a queue.
type DelayedOwner interface {
	Owner
	// Due passes on m, which is borrowed. from, again and done are the fields From, Again and Arrived of Dropped.
	Due(m *amqp.Message, from *store.Origin, again bool, done func(ok bool))
}

const (
	nearMax   = 60_000 // milliseconds: what is due sooner stays in memory, while there is room
	flyingMax = 4096   // messages that may be on their way at once
	// togetherMax is how many messages are read at once, unless they are large.
	togetherMax = 1024
	retry       = 1000 // milliseconds until a message that could not be kept where it went is passed on again
	// clockEvery is how often the clock is looked at while anything waits, in milliseconds: a timer does not
	// notice that the clock was set, or that the machine slept.
	clockEvery = 60_000
)

// NewDelayed makes a queue that holds messages back, and begins with what its storage has from before. Start
// sets it going. Nobody can consume from it.
func NewDelayed(cfg Config, owner DelayedOwner, inboxMax int, st Storage) *Queue {
	q := newDelayed(cfg, owner, inboxMax)
	q.use(st)
	return q
}

// NewDelayedAway is NewDelayed for a queue that nobody is known to serve yet, see NewAway.
func NewDelayedAway(cfg Config, owner DelayedOwner, inboxMax int) *Queue {
	q := newDelayed(cfg, owner, inboxMax)
	q.away = newAway(q)
	return q
}

func newDelayed(cfg Config, owner DelayedOwner, inboxMax int) *Queue {
	q := &Queue{cfg: cfg, owner: owner, inboxMax: inboxMax, reported: true}
	q.rules = &delayed{q: q, owner: owner, together: togetherMax}
	q.state = fresh(&q.cfg, noSettings)
	return q
}

func (h *delayed) recover() {
	h.useLog()
	h.q.state.seq = h.log.Last()
	now := time.Now().UnixMilli()
	for _, t := range h.log.Recovered().Timed {
		h.line.add(now, due{t.Expires, t.Seq})
	}
}

func (h *delayed) useLog() {
	if h.log == nil {
		h.log = h.q.state.depot.open()
	}
}

func (*delayed) logged() bool { return true } // the runner may be opening the log

func (h *delayed) glance(g *glance) { g.Waiting = h.line.n }

// Messages that are not committed yet are not purged.
func (h *delayed) purge(done func(error)) int {
	n := h.line.n
	h.forget()
	last := h.q.state.seq
	if in := &h.q.state.incoming; in.len() > 0 {
		last = in.list[in.head].seq - 1
	}
	if h.log != nil && last > 0 {
		h.settle(1, last)
		h.q.state.syncLog(h.log, done)
	} else {
		done(nil)
	}
	return n
}

// forget lets go of all that is in memory.
func (h *delayed) forget() {
	for _, m := range h.near {
		m.Release(1)
	}
	h.line, h.near, h.strays = timeline{}, nil, nil
	h.reading = false
	h.generation++
}

func (h *delayed) drop() {
	if h.log != nil {
		h.log.Drop()
	}
	h.letGo()
}

func (h *delayed) cease(now int64) {
	h.catchUp(now)
	h.letGo()
}

// letGo ends the use of the log, which is dropped or another node's by now.
func (h *delayed) letGo() {
	h.forget()
	h.count()
	h.log, h.appended, h.flying = nil, false, 0
	h.haveLanded()
}

// The log knows of what has landed when land returns: no message comes twice because the node stops, or because
// another one is to serve the queue. It works also while the queue rests.
func (h *delayed) land() {
	var landed chan struct{}
	h.q.do(atOnce, func(now int64) {
		if l := h.landed.Load(); l != nil {
			landed = *l // somebody waits already
			return
		}
		landed = make(chan struct{})
		h.landed.Store(&landed)
		h.catchUp(now)
	})
	<-landed
}

// haveLanded has land return if nothing is flying.
func (h *delayed) haveLanded() {
	if landed := h.landed.Load(); landed != nil && h.flying == 0 {
		close(*landed)
		h.landed.Store(nil)
	}
}

// catchUp applies the events of logs and other queues that are still in the inbox: while the queue rests they
// stay there. The caller is the runner, between two batches.
func (h *delayed) catchUp(now int64) {
	q := h.q
	var events []Event
	q.mu.Lock()
	q.work.inbox = slices.DeleteFunc(q.work.inbox, func(ev Event) bool {
		is := ev.kind >= kindDurable && ev.kind <= kindStrayed
		if is {
			events = append(events, ev)
		}
		return is
	})
	q.mu.Unlock()
	for i := range events {
		h.receive(now, &events[i], &q.work.out)
	}
	h.submit()
	h.haveLanded()
}

func (h *delayed) step(now int64, events []Event, out *effects) {
	s := &h.q.state
	for i := range events {
		ev := &events[i]
		switch {
		case s.closed():
			refuse(events[i:i+1], s.final)
		case ev.kind == kindPublish && s.halted:
			if ev.from != nil {
				out.confirms = append(out.confirms, confirm{ev.from, ev.seq, false})
			}
		case ev.kind == kindPublish:
			h.take(now, ev, out)
		case ev.kind == kindCall:
			if !s.putsOff(ev.call) {
				ev.call.run(now)
			}
		default:
			h.receive(now, ev, out)
		}
	}
	if !s.closed() {
		h.release(now)
		h.q.slowBy(h.submit())
		h.q.slowBy(s.incoming.slow())
	}
	out.flush(h.q)
	for _, g := range s.guests {
		g.flush()
	}
	h.haveLanded()
}

// receive applies an event of the log, or of a queue that a message went to.
func (h *delayed) receive(now int64, ev *Event, out *effects) {
	if ev.term != h.q.state.term {
		return
	}
	switch ev.kind {
	case kindDurable, kindFailed:
		h.committed(now, ev.seq, ev.kind == kindDurable, out)
	case kindArrived:
		h.flying--
		if h.log != nil {
			h.settle(ev.seq, ev.seq)
		}
	case kindStrayed:
		h.flying--
		if h.strays == nil {
			h.strays = make(map[uint64]bool)
		}
		h.strays[ev.seq] = true
		h.line.add(now, due{now + retry, ev.seq})
	}
}

// A message that is to be kept waits from the moment on at which it is safe.
func (h *delayed) take(now int64, ev *Event, out *effects) {
	s := &h.q.state
	s.seq++
	it := item{seq: s.seq, expires: now + 1} // the present millisecond is not over
	if f, err := amqp.ParseFacts(ev.msg.Header); err == nil {
		ms, _ := f.Headers.Delay()
		it.expires += ms
	}
	it.msg = s.adopt(ev.msg)
	if it.logged = s.cfg.Durable && s.depot.open != nil; !it.logged {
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

// committed has messages wait that are safe, and refuses those that are not and will not be.
func (h *delayed) committed(now int64, upTo uint64, ok bool, out *effects) {
	s := &h.q.state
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

// enter has a message wait for its time, in memory if that is near.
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
	h.line.add(now, due{it.expires, it.seq})
}

// record gives the log a message, and a reference to it.
func (h *delayed) record(it *item, from *store.Origin) {
	h.useLog()
	rec := recordOf(it.msg, it.seq, it.expires)
	rec.Flags |= store.FlagTimed
	if from != nil {
		rec.Origin = *from
	}
	h.log.Message(&rec)
	h.appended = true
}

// stays reports whether nothing is let go now.
func (h *delayed) stays() bool {
	s := &h.q.state
	return s.halted || s.closed() || h.landed.Load() != nil || h.reading || h.flying >= flyingMax
}

// release lets go of what is due, in order, as long as not too much is on its way.
func (h *delayed) release(now int64) {
	for !h.stays() {
		d, ok := h.line.peek(now)
		if !ok {
			return
		}
		h.line.pop()
		if m := h.near[d.seq]; m != nil {
			delete(h.near, d.seq)
			h.pass(d.seq, m)
			m.Release(1)
		} else if h.log != nil {
			h.read(now, d)
		}
	}
}

func (h *delayed) pass(seq uint64, m *amqp.Message) {
	h.flying++
	var from *store.Origin
	if h.log != nil {
		o := h.log.Origin(seq)
		from = &o
	}
	again := h.strays[seq]
	if delete(h.strays, seq); len(h.strays) == 0 {
		h.strays = nil
	}
	term := h.q.state.term
	h.owner.Due(m, from, again, func(ok bool) {
		kind := kindArrived
		if !ok {
			kind = kindStrayed
		}
		h.q.Post(Event{kind: kind, term: term, seq: seq})
		if h.landed.Load() != nil {
			h.q.post(atOnce, h.catchUp, nil)
		}
	})
}

// read fetches messages that are due, of which first is the first, and none of which is in memory.
func (h *delayed) read(now int64, first due) {
	batch := []due{first}
	for len(batch) < h.together {
		d, ok := h.line.peek(now)
		if !ok || h.near[d.seq] != nil {
			break
		}
		h.line.pop()
		batch = append(batch, d)
	}
	seqs := make([]uint64, len(batch))
	for i, d := range batch {
		seqs[i] = d.seq
	}
	slices.Sort(seqs)
	h.reading = true
	generation := h.generation
	h.log.ReadEach(seqs, loadBytes, func(list []store.Message, err error) {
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

// passAll passes on messages that were read, in the order in which they are due, until one was too much to be
// read with the others. A number that is not among those read is of one that the disk did not take.
func (h *delayed) passAll(now int64, batch []due, list []store.Message) {
	lost := 0
	h.together = min(2*h.together, togetherMax)
	for i, d := range batch {
		if len(list) > 0 && d.seq > list[len(list)-1].Seq {
			h.together = max(len(batch)/2, 1)
			for _, d := range batch[i:] {
				h.line.add(now, d)
			}
			break
		}
		k, ok := find(list, d.seq)
		if !ok {
			continue
		}
		m, err := restored(&list[k])
		if err != nil {
			h.settle(d.seq, d.seq)
			lost++
			continue
		}
		h.pass(d.seq, m)
	}
	if lost > 0 {
		h.owner.Lost(h.q, lost)
	}
}

// submit hands over to the log what the batch had for it.
func (h *delayed) submit() (slow <-chan struct{}) {
	h.count()
	if s := &h.q.state; len(h.near) == 0 && s.incoming.len() == 0 {
		h.near = nil
		s.arena.Shrink()
	}
	if !h.appended {
		return nil
	}
	h.appended = false
	return h.log.Submit()
}

// count updates the cache's share of what is in memory; the messages' buffers count by themselves.
func (h *delayed) count() {
	if items := int64(len(h.near)) * itemOverhead; items != h.counted {
		h.q.state.depot.cache.Add(items - h.counted)
		h.counted = items
	}
}

// settle settles messages in the log.
func (h *delayed) settle(from, to uint64) {
	h.log.Settle(from, to)
	h.appended = true
}

func (h *delayed) deadline() int64 {
	if h.stays() {
		return 0
	}
	next := h.line.next()
	if next == 0 {
		return 0
	}
	return min(next, (time.Now().UnixMilli()/clockEvery+2)*clockEvery)
}
