package queue

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
)

// gate implements the rules of the queue that remembers the ids for an x-message-deduplication exchange. It stores no
// messages. It passes new ones on, gives their publishers the answers of the destinations, and stores an id when all of
// these have its message. If the gate fails before that, or only some destinations accept the message, a repeat is
// passed on too, and the queues that have the first copy recognise its stamp.
type gate struct {
	relaying
	rule  func() Deduplication
	scope uint64

	passages []*passage // in order of arrival, from the first that is not answered
	first    uint64     // number of passages[0]
	sent     int        // passages that have been routed
	unsure   map[digest]*passage
	couriers map[*Queue]*courier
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
	repeats []Event // later publishes of the id, with copies of their messages
}

// Deduplicate returns the task of passing on each id once. The queue's runner calls rule for each message, and the
// result must have a Size. scope distinguishes the exchange from all others that the destinations may have heard of,
// and is the same on all nodes.
func Deduplicate(owner RelayOwner, rule func() Deduplication, scope uint64) Task {
	return Task{owner, func(q *Queue) rules {
		return &gate{relaying: relaying{q: q, owner: owner}, rule: rule, scope: scope + txScope + 1}
	}}
}

func (g *gate) recover() {
	s := &g.q.state
	log := s.openShelf().log
	s.seq = max(s.seq, log.Last())
	found := log.Recovered()
	s.loadLedger(s.lastUsed, &found)
}

func (g *gate) take(now int64, ev *Event, out *effects) {
	s := &g.q.state
	p := &passage{Event: *ev}
	headers := amqp.Headers(ev.msg.Header)
	if p.entry.id, p.hasID = headerDigest(headers, amqp.DeduplicationHeader); !p.hasID {
		p.msg = g.hold(s.adopt(ev.msg))
		g.passages = append(g.passages, p)
		return
	}
	d := s.openDedup()
	if d.windows[ownScope].has(now, p.entry.id) {
		if first := g.unsure[p.entry.id]; first != nil {
			p.msg = g.hold(s.adopt(ev.msg))
			first.repeats = append(first.repeats, p.Event)
		} else {
			s.leaveOut(ev, out)
		}
		return
	}
	rule := g.rule()
	p.entry.expires = rule.expiry(now, headers)
	d.remember(now, ownScope, rule.Size, p.entry, false)
	if g.unsure == nil {
		g.unsure = make(map[digest]*passage)
	}
	g.unsure[p.entry.id] = p
	st := stamp{relayed, p.entry.id, g.scope, min(rule.Size, stampWindow), p.entry.expires}
	if stampOf(ev.msg).kind == committed {
		st.kind = committed
	}
	p.msg = g.hold(s.own(ev.msg))
	st.put(p.msg)
	g.passages = append(g.passages, p)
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

func (g *gate) stored(_ int64, upTo uint64, ok bool, _ *effects) {
	if s := &g.q.state; s.dedup != nil {
		s.resolveLedger(upTo, ok)
	}
}

func (g *gate) proceed(now int64, out *effects) {
	s := &g.q.state
	for {
		for len(g.passages) > 0 && g.passages[0].msg == nil {
			g.passages[0] = nil
			g.passages, g.first, g.sent = g.passages[1:], g.first+1, g.sent-1
		}
		if g.sent >= min(len(g.passages), relayMax, stampWindow-g.unstored()) {
			break
		}
		g.send(now, out)
	}
	for to, c := range g.couriers {
		if c.flush(); c.flying == 0 {
			delete(g.couriers, to)
		}
	}
	if d := s.dedup; d != nil {
		if d.ledger.unsure == nil {
			d.ledger.unsure = func(id digest) bool { return g.unsure[id] != nil }
		}
		s.flushLedger()
		s.sweep(now)
	}
	if len(g.passages) == 0 {
		g.passages, g.unsure = nil, nil
		s.arena.Shrink()
	}
	g.slowDown()
}

// unstored returns the number of ended passages, from the first whose id the log has not stored. If the gate fails,
// only the destinations recognise these.
func (g *gate) unstored() int {
	d := g.q.state.dedup
	if d == nil {
		return 0
	}
	from := g.first + 1
	if l := &d.ledger; l.first != 0 {
		from = min(from, l.first)
	}
	for _, c := range d.ledger.flying {
		if c.first != 0 {
			return int(g.first + 1 - min(from, c.first))
		}
	}
	return int(g.first + 1 - from)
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
func (g *gate) send(now int64, out *effects) {
	p, number := g.passages[g.sent], g.first+uint64(g.sent)
	g.sent++
	g.found = g.owner.Route(p.msg, g.found[:0])
	if p.left = len(g.found); p.left == 0 {
		g.end(now, p, false, out)
	}
	for _, to := range g.found {
		c := g.couriers[to]
		if c == nil {
			if c = newCourier(g.q, to, g.answered); g.couriers == nil {
				g.couriers = make(map[*Queue]*courier)
			}
			g.couriers[to] = c
		}
		c.add(p.msg, number, p.role == lettered)
	}
	clear(g.found)
}

func (g *gate) answered(now int64, numbers []uint64, ok bool) {
	for _, number := range numbers {
		p := g.passages[number-g.first]
		p.refused = p.refused || !ok
		if p.left--; p.left == 0 {
			g.end(now, p, !p.refused, &g.q.work.out)
		}
	}
}

// end answers the publisher of a passage. Its id counts if the message has arrived; otherwise a repeat takes its place.
func (g *gate) end(now int64, p *passage, arrived bool, out *effects) {
	s := &g.q.state
	if p.refused {
		out.refuse(&p.Event)
	} else {
		out.answer(&p.Event)
	}
	g.letGo(p.msg)
	p.msg = nil
	if p.hasID && g.unsure[p.entry.id] == p {
		delete(g.unsure, p.entry.id)
		if d := s.openDedup(); arrived && s.keepsLedger() {
			d.ledger.addID(ownScope, g.rule().Size, p.entry)
			d.ledger.first = cmp.Or(d.ledger.first, g.first+1) // in passages, see unstored
		} else if w := d.windows[ownScope]; !arrived && w != nil {
			delete(w.at, p.entry.id)
		}
	}
	for i := range p.repeats {
		ev := &p.repeats[i]
		if arrived {
			s.leaveOut(ev, out)
		} else {
			g.take(now, ev, out)
		}
		g.letGo(ev.msg)
	}
	p.repeats = nil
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
	g.passages, g.sent, g.unsure, g.couriers = nil, 0, nil, nil
	g.slowDown()
}

func (g *gate) cease(_ int64, a *away) { g.abandon(a.adopt) }
func (g *gate) drop()                  { g.abandon(g.q.work.out.refuse) }

func (g *gate) glance(v *glance) { v.Waiting = len(g.passages) }

func (g *gate) deadline() int64 {
	if d := g.q.state.dedup; d != nil && !g.q.state.halted {
		return d.sweepAt
	}
	return 0
}
