package queue

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
)

// gate is the Engine of the queue that remembers the ids for an x-message-deduplication exchange. It stores no
// messages. It passes new ones on, gives their publishers the answers of the destinations, and stores an id when all of
// these have its message. If the gate fails before that, or only some destinations accept the message, a repeat is
// passed on too, and the queues that have the first copy recognise its stamp.
type gate struct {
	relaying
	rule      func() Deduplication
	scope     uint64
	annotator amqp.Annotator

	passages []passage // in order of arrival, from the first that is not answered; a slice of space
	space    []passage
	ended    uint64 // passages before these; they are numbered from 1
	sent     int    // passages that have been routed
	couriers map[*Queue]*courier
	restAt   int64         // when to free the buffers, Unix milliseconds; 0: they are in use, or free
	held     int           // bytes of all unanswered messages
	room     chan struct{} // made when held exceeds its limit, closed when it has fallen to half
}

// A passage is a message on its way through a gate.
type passage struct {
	Event // msg is the gate's copy; nil when the passage is over
	entry knownID
	hasID bool

	left    int // destinations that have not answered
	refused bool
	dropped Refusal // why a destination did not get a delayed message; 0: all did
	repeats []Event // later publishes of the id, with copies of their messages
}

// Deduplicate returns the task of passing on each id once. The queue's runner calls rule for each message, and the
// result must have a Size. scope distinguishes the exchange from all others that the destinations may have heard of,
// and is the same on all nodes.
func Deduplicate(owner RelayOwner, rule func() Deduplication, scope uint64) Task {
	return Task{owner, func(h Host) Engine {
		return &gate{relaying: relaying{q: h.q, owner: owner}, rule: rule, scope: scope + txScope + 1}
	}}
}

func (g *gate) Recover() {
	s := &g.q.state
	log := s.openShelf().log
	s.seq = max(s.seq, log.Last())
	found := log.Recovered()
	s.loadLedger(s.lastUsed, &found)
}

func (g *gate) Publish(now int64, pub *Publication, out *Effects) {
	ev := (*Event)(pub)
	s := &g.q.state
	headers := amqp.Headers(ev.msg.Header)
	hasID := ev.msg.Features&(amqp.Deduplicated|amqp.DeadLettered) == amqp.Deduplicated && s.id.readHeader(headers)
	id := s.id.header.id
	s.id.header.id = (digest{})
	if !hasID {
		g.admit(ev, s.adopt(ev.msg))
		return
	}
	d := s.openDedup()
	if e := d.window(ownScope).find(id); e != nil && !e.expired(now) {
		if first := g.unsure(e); first != nil {
			first.repeats = append(first.repeats, *ev)
			first.repeats[len(first.repeats)-1].msg = g.hold(s.adopt(ev.msg))
		} else {
			s.leaveOut(ev, out)
		}
		return
	}
	rule := g.rule()
	p := g.admit(ev, s.own(ev.msg))
	p.entry, p.hasID = knownID{id, rule.expiry(now, headers)}, true
	d.remember(now, ownScope, s.affordable(ownScope, rule.Size), p.entry, g.ended+uint64(len(g.passages)), false)
	st := stamp{relayed, id, g.scope, min(rule.Size, stampWindow), p.entry.expires}
	if stampOf(ev.msg).kind == committed {
		st.kind = committed
	}
	st.put(p.msg, &g.annotator)
}

// admit appends a passage for a publish, and takes over m, the copy of its message. Earlier passages may move.
func (g *gate) admit(ev *Event, m *amqp.Message) *passage {
	if n := len(g.passages); n == cap(g.passages) {
		if n >= len(g.space)/2 {
			g.space = make([]passage, 2*n+8)
		}
		g.passages = g.space[:copy(g.space, g.passages)]
		clear(g.space[n:])
	}
	g.passages = append(g.passages, passage{Event: *ev})
	p := &g.passages[len(g.passages)-1]
	p.msg = g.hold(m)
	return p
}

// passage returns the passage with the given number, which is not among the ended ones.
func (g *gate) passage(number uint64) *passage { return &g.passages[number-g.ended-1] }

// unsure returns the passage of an id if that is not over, otherwise nil.
func (g *gate) unsure(e *windowEntry) *passage {
	if e.seq > g.ended && g.passage(e.seq).msg != nil {
		return g.passage(e.seq)
	}
	return nil
}

// hold counts a message that the gate keeps, and letGo releases it.
func (g *gate) hold(m *amqp.Message) *amqp.Message {
	g.held += m.Footprint() + itemOverhead
	return m
}

func (g *gate) letGo(m *amqp.Message) {
	g.held -= m.Footprint() + itemOverhead
	m.Release(1)
}

func (g *gate) Committed(_ int64, upTo uint64, ok bool, _ *Effects) {
	if s := &g.q.state; s.dedup != nil {
		s.resolveLedger(upTo, ok)
	}
}

func (g *gate) EndBatch(now int64, out *Effects) {
	if !g.q.state.closed() {
		g.proceed(now, out)
		g.submit(now, out)
	}
}

// proceed completes the work that the events of a batch have left.
func (g *gate) proceed(now int64, out *Effects) {
	s := &g.q.state
	for {
		for len(g.passages) > 0 && g.passages[0].msg == nil {
			g.passages, g.ended, g.sent = g.passages[1:], g.ended+1, g.sent-1
		}
		if g.sent >= min(len(g.passages), relayMax, stampWindow-g.unstored()) {
			break
		}
		g.send(now, out)
	}
	for to, c := range g.couriers {
		if c.flying > 0 {
			c.usedAt = now
			c.flush()
		} else if now-c.usedAt > gateRest {
			delete(g.couriers, to)
		}
	}
	if d := s.dedup; d != nil {
		if d.ledger.unsure == nil {
			d.ledger.unsure = func(e *windowEntry) bool { return g.unsure(e) != nil }
		}
		s.flushLedger()
		s.sweep(now)
	}
	g.rest(now)
	g.slowDown()
}

// rest frees the gate's buffers once it has been without messages for a while. A busy gate is often empty for a moment.
func (g *gate) rest(now int64) {
	switch {
	case len(g.passages) > 0 || g.space == nil:
		g.restAt = 0
	case g.restAt == 0:
		g.restAt = now + gateRest
	case g.restAt <= now:
		g.passages, g.space, g.couriers, g.annotator, g.restAt = nil, nil, nil, amqp.Annotator{}, 0
		g.q.state.arena.Shrink()
	}
}

const gateRest = 1000 // milliseconds

// unstored returns the number of ended passages, from the first whose id the log has not stored. If the gate fails,
// only the destinations recognise these.
func (g *gate) unstored() int {
	d := g.q.state.dedup
	if d == nil {
		return 0
	}
	from := g.ended + 1
	if l := &d.ledger; l.first != 0 {
		from = min(from, l.first)
	}
	for _, c := range d.ledger.flying {
		if c.first != 0 {
			return int(g.ended + 1 - min(from, c.first))
		}
	}
	return int(g.ended + 1 - from)
}

// slowDown makes publishers wait while the destinations are behind.
func (g *gate) slowDown() {
	switch {
	case g.room == nil && g.held > incomingMax:
		g.room = make(chan struct{})
	case g.room != nil && g.held <= incomingMax/2:
		close(g.room)
		g.room = nil
	}
	g.q.slowBy(g.room)
}

// send passes on the next message.
func (g *gate) send(now int64, out *Effects) {
	g.sent++
	number := g.ended + uint64(g.sent)
	p := g.passage(number)
	g.found = g.owner.Route(p.msg, g.found[:0])
	p.left = len(g.found)
	if p.left == 0 {
		p.dropped = Unroutable
		g.end(now, number, false, out)
	}
	for _, to := range g.found {
		c := g.couriers[to]
		if c == nil {
			c = newCourier(g.q, to, g.answered)
			if g.couriers == nil {
				g.couriers = make(map[*Queue]*courier)
			}
			g.couriers[to] = c
		}
		c.add(p.msg, number, p.role.isLetter())
		if p.role.isLetter() {
			c.batch[len(c.batch)-1].from = gateCourier{letterCourier{c}, g}
		}
	}
	clear(g.found)
}

// A gateCourier is the LetterSource for the delayed messages that pass a gate, so that their exchange learns of those
// that a full queue refuses.
type gateCourier struct {
	letterCourier
	gate *gate
}

// Resends implements LetterSource.
func (gateCourier) Resends() Resends { return ResendsUnlessFull }

// Refused implements Appellant.
func (c gateCourier) Refused(number uint64, why Refusal) {
	c.onRunner(1, func(now int64) {
		c.gate.passage(number).dropped = why
		c.answered(now, []uint64{number}, true)
	})
}

func (g *gate) answered(now int64, numbers []uint64, ok bool) {
	for _, number := range numbers {
		p := g.passage(number)
		p.refused = p.refused || !ok
		p.left--
		if p.left == 0 {
			g.end(now, number, !p.refused, &g.q.work.out)
		}
	}
}

// end answers the publisher of a passage. Its id counts if the message has arrived; otherwise a repeat takes its place.
func (g *gate) end(now int64, number uint64, arrived bool, out *Effects) {
	s, p := &g.q.state, g.passage(number)
	switch {
	case p.refused:
		out.refuse(&p.Event)
	case p.dropped != 0 && p.role.isLetter():
		out.refuseLetter(&p.Event, p.dropped)
	default:
		out.answer(&p.Event)
	}
	g.letGo(p.msg)
	switch d := s.dedup; {
	case !p.hasID || d == nil:
	case !arrived:
		w := d.window(ownScope)
		if e := w.find(p.entry.id); e != nil && e.seq == number {
			w.strike(e)
		}
	case s.keepsLedger():
		d.ledger.addID(ownScope, g.rule().Size, p.entry)
		d.ledger.first = cmp.Or(d.ledger.first, g.ended+1) // in passages, see unstored
	}
	repeats := p.repeats
	*p = passage{}
	for i := range repeats {
		ev := &repeats[i]
		if arrived {
			s.leaveOut(ev, out)
		} else {
			g.Publish(now, (*Publication)(ev), out)
		}
		g.letGo(ev.msg)
	}
}

// abandon ends all passages, and lends each unanswered publish to f.
func (g *gate) abandon(f func(*Event)) {
	for _, p := range g.passages {
		if p.msg == nil {
			continue
		}
		for _, ev := range append([]Event{p.Event}, p.repeats...) {
			f(&ev)
			g.letGo(ev.msg)
		}
	}
	g.ended += uint64(len(g.passages))
	g.passages, g.space, g.sent, g.couriers, g.restAt = nil, nil, 0, nil, 0
	g.slowDown()
}

func (g *gate) StepDown(_ int64, px *Proxy, _ *Effects) { g.abandon(px.adopt) }
func (g *gate) Drop(out *Effects)                       { g.abandon(out.refuse) }

func (g *gate) Stats(s *Stats) { s.Waiting = len(g.passages) }

func (g *gate) Deadline() int64 {
	switch s := &g.q.state; {
	case s.halted:
		return 0
	case s.dedup != nil && s.dedup.sweepAt != 0:
		return min(s.dedup.sweepAt, cmp.Or(g.restAt, s.dedup.sweepAt))
	}
	return g.restAt
}
