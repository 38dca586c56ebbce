package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// Lead makes this node the queue's leader, with the messages in st. Lead does not wait, but takes effect before any
// event that is submitted later.
func (q *Queue) Lead(st Storage) {
	q.post(atOnce, func(now int64) {
		if q.state.closed() {
			return
		}
		if q.proxy == nil {
			q.stepDown(now)
		}
		q.lead(now, st)
	}, nil)
}

// Follow makes r's node the leader; nil: none is known. When Follow returns, this node no longer leads the queue, and
// does not use its storage again.
func (q *Queue) Follow(r Remote) { q.do(atOnce, func(now int64) { q.follow(now, r) }) }

// SetLeader is like Follow, but does not wait. It takes effect before any event that is submitted later. A failover
// calls SetLeader for very many queues, so a queue that has nothing to do does not run.
func (q *Queue) SetLeader(r Remote) {
	q.mu.Lock()
	done := q.phase == idle && q.proxy != nil && q.proxy.followIdle(r)
	q.mu.Unlock()
	if !done {
		q.post(atOnce, func(now int64) { q.follow(now, r) }, nil)
	}
}

func (q *Queue) follow(now int64, r Remote) {
	if q.state.closed() {
		return
	}
	if q.proxy == nil {
		q.stepDown(now)
	}
	q.proxy.follow(now, r)
}

// Remove ends the queue on this node because its definition is gone, no matter which node leads it. Consumers are
// notified through their sessions.
func (q *Queue) Remove() {
	if !q.removeIdle(true) {
		q.do(atOnce, q.remove)
	}
}

// StartRemove is like Remove, but does not wait. The runner calls done when Remove would have returned.
func (q *Queue) StartRemove(done func()) {
	if q.removeIdle(false) {
		done()
		return
	}
	q.post(atOnce, func(now int64) { q.remove(now); done() }, nil)
}

// removeIdle removes an idle queue on the calling goroutine, and reports whether the queue has ended. Without wait it
// does so only for a proxy that no client has used, for which that is quick.
func (q *Queue) removeIdle(wait bool) bool {
	q.mu.Lock()
	phase := q.phase
	runs := phase == idle && (wait || q.proxy != nil && q.state.live == idleLive && q.state.clients == noClients)
	if runs {
		q.begin()
		q.work.urgent = append(q.work.urgent, q.remove)
	}
	q.mu.Unlock()
	if runs {
		f := NewFlusher()
		q.run(f, runRounds)
		f.Close()
	}
	return runs || phase == deleted
}

func (q *Queue) remove(now int64) {
	switch {
	case q.state.closed():
	case q.proxy == nil:
		q.drop()
	default:
		q.proxy.follow(now, nil)
		q.proxy.end(&q.work.out)
	}
}

// lead switches the queue from its Proxy to its engine. Earlier deliveries still count for their consumers' prefetch,
// but have no other effect. Requests that were waiting for a leader go to the head of the inbox.
func (q *Queue) lead(now int64, st Storage) {
	s, out, px := &q.state, &q.work.out, q.proxy
	moved := px.publishLogID != 0 && px.publishLogID != ledLocally
	px.follow(now, nil)
	q.proxy = nil
	q.leads.Store(true)
	s.term++
	s.seq, s.lastUsed = 0, now
	if len(s.ready.levels) != int(s.cfg.MaxPriority)+1 {
		s.resetLevels()
	}
	q.use(st)
	if (Host{q}).Interrupted() {
		q.switchTo(now, px)
		return
	}
	px.refuseOvertaking(out)
	if c := q.clustered(); c != nil {
		c.Lead(now, px, out)
	}
	s.consumers.unstarveAll()
	for _, c := range s.consumers.list() {
		if moved && c.endsWithLeader() {
			s.cancel(now, c)
			out.gone = append(out.gone, c)
			continue
		}
		c.remote, c.room = nil, 0
		s.openSelection(c)
		c.blocked = c.Prefetch > 0 && c.unacked >= c.Prefetch
		s.consumers.enter(c)
	}
	s.consumers.elect()
	s.regroup()
	if s.seq > 0 { // even if it is empty: a message that a client holds may have expired
		s.order.suspend(now)
	}
	for _, g := range px.peers {
		g.accept(now)
		g.flush()
	}
	if px.unused && s.consumers.n == 0 {
		q.owner.Expired(q)
	}
	px.failUnrecognisable(now, out)
	waits := px.waiting()
	q.mu.Lock()
	for i := range waits {
		if m := waits[i].msg; m != nil {
			q.work.bytes += m.Footprint()
		}
	}
	q.work.inbox = append(waits, q.work.inbox...)
	q.mu.Unlock()
}

// waiting returns the unanswered publishes and calls as events, which take over the references to their messages.
func (px *Proxy) waiting() (events []Event) {
	for _, e := range px.sent.All() {
		p := &e.Data
		again := p.again || p.publishLogID != 0
		ev := Event{kind: kindPublish, msg: e.Message, from: p.from, seq: p.seq, role: p.role, again: again}
		events = append(events, ev)
	}
	for _, c := range px.calls {
		if consumer := c.request.consumer; consumer != nil {
			consumer.remote, consumer.blocked = nil, false // see Proxy.begin
		}
		events = append(events, Event{kind: kindCall, call: c})
	}
	px.full.Clear()
	return events
}

// stepDown switches the queue from its engine to a Proxy. The messages stay in the log for the next leader.
// Unanswered publishes are kept, and sent to that node.
func (q *Queue) stepDown(now int64) {
	px := newProxy(q)
	px.publishLogID = ledLocally
	q.switchTo(now, px)
}

// switchTo clears the engine's state, and lets px take the events.
func (q *Queue) switchTo(now int64, px *Proxy) {
	s, out := &q.state, &q.work.out
	q.engine.StepDown(now, px, out)
	out.flush(q) // dead letters still need the log
	s.logState.submitProgress(now)
	s.submit(now, out) // records in the log what was delivered
	s.unanswered(px, out)
	s.conversion.stepDown(px)
	s.uncommitted.drop()
	s.dropRetries()
	s.cancelDrops()
	s.undelivered.drop()
	s.firstAttempts = nil
	s.snapshots.fail(errLeaderChanged)
	peers := s.peers
	s.leaveLog()
	s.unacked.void()
	s.empty(func(*item) {})
	s.clear()
	s.uncommitted = uncommitted{}
	s.dirty, s.suspended = false, false
	if s.history != nil {
		s.history.arrivals = nil
	}
	for _, g := range slices.Clone(peers) {
		g.stepDown(now)
	}
	if s.order != nil {
		s.order.forgetBacklogs()
		s.order = nil // the deliveries still know their keys
	}
	s.consumers.unstarveAll()
	s.selections = selections{}
	for _, c := range s.consumers.list() {
		s.consumers.leave(c)
		c.blocked, c.room, c.selection = false, 0, nil
		px.name(c)
		px.register(c)
	}
	px.activate(0)
	s.trackOpen(now)
	q.proxy = px
	q.leads.Store(false)
	q.mu.Lock()
	q.mirrors, q.slow = false, nil // publishers no longer depend on this node's disk
	q.mu.Unlock()
}

// unanswered moves this node's publishes that wait for the log to px.sent, in the order of their arrival. A publish
// whose message is no longer in memory is refused.
func (s *state) unanswered(px *Proxy, out *Effects) {
	type late struct {
		publish
		msg *amqp.Message
		seq uint64
	}
	var all []late
	add := func(m *amqp.Message, seq uint64, to Publisher, pub uint64) {
		m.Retain(1)
		r := rolePlain
		switch to := to.(type) {
		case OriginPublisher:
			r = letterRole(to)
		case MovePublisher:
			r = roleMoved
		}
		all = append(all, late{publish{from: to, seq: pub, publishLogID: ledLocally, role: r}, m, seq})
	}
	s.uncommitted.each(func(c *uncommittedMessage) {
		if _, peer := c.from.(*publishLog); !peer && c.seq > s.uncommitted.known { // a peer's node repeats it itself
			add(c.msg, c.seq, c.from, c.pub)
		}
	})
	if s.logState != nil && s.logState.pending.list.Len() > 0 {
		messages := map[uint64]*amqp.Message{}
		for l := range s.ready.levels {
			s.ready.levels[l].each(func(it *item) { messages[it.seq] = it.msg })
		}
		for _, d := range s.unacked.all() {
			if d.msg != nil {
				messages[d.seq] = d.msg
			}
		}
		for _, p := range s.logState.pending.list.Items() {
			if _, peer := p.to.(*publishLog); peer || p.to == nil { // nil: already settled and confirmed
				continue
			}
			if m := messages[p.seq]; m != nil {
				add(m, p.seq, p.to, p.pub)
			} else {
				out.confirms = append(out.confirms, confirm{p.to, p.pub, false})
			}
		}
	}
	slices.SortFunc(all, func(a, b late) int { return cmp.Compare(a.seq, b.seq) })
	adopt := func(duplicate *Event) {
		if duplicate.msg != nil {
			px.Adopt(duplicate.msg, (*Publication)(duplicate).Reply())
		} else {
			out.refuse(duplicate)
		}
	}
	for _, l := range all { // a duplicate keeps its place, because the next leader may lack its first copy
		s.dedup.takeDuplicates(s.dedup.duplicatesBefore(l.seq), adopt)
		px.sent.Add(l.msg, l.publish)
	}
	s.dedup.takeDuplicates(math.MaxInt, adopt)
}

// endsWithLeader reports whether c has asked to be cancelled when another node begins to lead the queue.
func (c *Consumer) endsWithLeader() bool {
	v, _ := c.Args.Lookup("x-cancel-on-ha-failover")
	return v == true
}
