package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// consumers holds a queue's consumers and the order of their turns. A consumer can leave in constant time.
type consumers struct {
	n      int
	groups []*group  // by priority, highest first; none is empty
	active *Consumer // of a queue with a single active consumer

	starved consumerList // byTurn: consumers that wait for their sessions to resume the queue, in order of refusal
}

// A group has the consumers of one priority.
type group struct {
	priority int32
	all      consumerList // byGroup: in order of registration
	ready    consumerList // byTurn: the round-robin list of the consumers that can take a message
}

// list returns all consumers, by priority and then in order of registration.
func (cs *consumers) list() []*Consumer {
	list := make([]*Consumer, 0, cs.n)
	for _, g := range cs.groups {
		list = g.all.appendTo(list, byGroup)
	}
	return list
}

// first returns the first consumer of list; nil if there is none.
func (cs *consumers) first() *Consumer {
	if cs.n == 0 {
		return nil
	}
	return cs.groups[0].all.first
}

// search returns the index in groups for a priority.
func (cs *consumers) search(priority int32) (i int, found bool) {
	return slices.BinarySearchFunc(cs.groups, priority, func(g *group, p int32) int {
		return cmp.Compare(p, g.priority)
	})
}

// group returns the group for a priority, and creates it if necessary. The caller must not leave it empty.
func (cs *consumers) group(priority int32) *group {
	i, found := cs.search(priority)
	if !found {
		cs.groups = slices.Insert(cs.groups, i, &group{priority: priority})
	}
	return cs.groups[i]
}

// enter appends c to its group's list, unless c is blocked or already there.
func (cs *consumers) enter(c *Consumer) {
	if c.ready || c.blocked {
		return
	}
	c.ready = true
	c.group.ready.pushBack(c, byTurn)
}

// enterFirst returns c, which turn has removed, to the front of its group's list.
func (cs *consumers) enterFirst(c *Consumer) {
	c.ready = true
	c.group.ready.pushFront(c, byTurn)
}

// leave removes c from its group's list.
func (cs *consumers) leave(c *Consumer) {
	if c.ready {
		c.ready = false
		c.group.ready.remove(c, byTurn)
	}
}

// turn removes the next consumer from its group's list and returns it; nil if no consumer can take a message.
func (cs *consumers) turn(single bool) *Consumer {
	if single {
		if c := cs.active; c != nil && c.ready {
			cs.leave(c)
			return c
		}
		return nil
	}
	for _, g := range cs.groups {
		if c := g.ready.first; c != nil {
			c.ready = false
			g.ready.remove(c, byTurn)
			return c
		}
	}
	return nil
}

// open reports whether any consumer can take a message.
func (cs *consumers) open(single bool) bool {
	if single {
		return cs.active != nil && cs.active.ready
	}
	for _, g := range cs.groups {
		if g.ready.first != nil {
			return true
		}
	}
	return false
}

// local reports whether there are consumers of priority 0 or more, and whether one of them can take a message.
func (cs *consumers) local(single bool) (any, open bool) {
	if single {
		any = cs.active != nil && cs.active.Priority >= 0
		return any, any && cs.active.ready
	}
	for _, g := range cs.groups {
		if g.priority < 0 {
			break
		}
		any, open = true, open || g.ready.first != nil
	}
	return any, open
}

// starve blocks c, which is not in its group's list, until its session resumes the queue.
func (cs *consumers) starve(c *Consumer) {
	c.blocked, c.starved = true, true
	cs.starved.pushBack(c, byTurn)
}

// unstarve removes c from the starved consumers, if it is there. c stays blocked.
func (cs *consumers) unstarve(c *Consumer) {
	if c.starved {
		c.starved = false
		cs.starved.remove(c, byTurn)
	}
}

// unstarveAll calls unstarve for all starved consumers, and returns them in order.
func (cs *consumers) unstarveAll() []*Consumer {
	starved := cs.starved.appendTo(nil, byTurn)
	for _, c := range starved {
		cs.unstarve(c)
	}
	return starved
}

// remove removes c for good: its later settlements do not unblock it.
func (cs *consumers) remove(c *Consumer) {
	cs.leave(c)
	cs.unstarve(c)
	c.gone = true
	cs.n--
	c.group.all.remove(c, byGroup)
	if c.group.all.first == nil {
		i, _ := cs.search(c.Priority)
		cs.groups = slices.Delete(cs.groups, i, i+1)
	}
	if cs.active == c {
		cs.elect()
	}
}

// elect makes the first consumer of the highest priority the active one.
func (cs *consumers) elect() { cs.active = cs.first() }

// nextConsumer returns a consumer that can take a message now; nil if there is none. If the consumer acknowledges, a
// slot in its session's prefetch has been reserved.
func (s *state) nextConsumer(out *Effects) *Consumer {
	for {
		c := s.consumers.turn(s.cfg.SingleActive)
		if c == nil || !c.acquires() && c.room > 0 || s.hasRoom(c, out) { // the second only spares a call
			return c
		}
	}
}

// hasRoom reports whether c, which has left its group's list, can take a message now. If not, c is starved.
func (s *state) hasRoom(c *Consumer, out *Effects) bool {
	if s.conversion != nil { // Conversion.End resumes c
		s.consumers.starve(c)
		return false
	}
	if !c.NoAck && s.overBudget(c.unacked) {
		s.waitForBudget()
		s.consumers.starve(c)
		return false
	}
	if c.room <= 0 {
		out.flushConsumer(c)
		c.room = c.Session.Room(c)
	}
	if c.room <= 0 || c.acquires() && !c.Session.Acquire(c) {
		s.consumers.starve(c)
		return false
	}
	return true
}

// unblock returns c to its group's list if its own prefetch allows it.
func (s *state) unblock(c *Consumer) {
	if c.blocked && !c.starved && !c.gone && (c.Prefetch == 0 || c.unacked < c.Prefetch) {
		c.blocked = false
		s.consumers.enter(c)
		s.dirty = true
		if len(c.keys) > 0 {
			s.order.offer(c)
		}
	}
}

// resume retries the starved consumers, in the order in which they were refused.
func (s *state) resume() {
	for s.consumers.starved.first != nil {
		s.retryStarved(s.consumers.starved.first)
	}
}

// retryStarved retries a single starved consumer.
func (s *state) retryStarved(c *Consumer) {
	if c.starved {
		s.consumers.unstarve(c)
		s.unblock(c)
	}
}

// consume adds a consumer.
func (s *state) consume(c *Consumer) error {
	other := s.consumers.first()
	if other != nil && (c.Exclusive || other.Exclusive) || c.Exclusive && s.cfg.SingleActive {
		return amqp.Errorf(amqp.AccessRefused, "%s in exclusive use", s.cfg)
	}
	if c.Supersedes && s.superseding() != nil {
		return s.cfg.errSuperseded()
	}
	s.addConsumer(c)
	s.openSelection(c)
	s.consumers.enter(c)
	s.dirty = true
	return nil
}

// addConsumer registers c as a consumer, without adding it to its group's list.
func (s *state) addConsumer(c *Consumer) {
	c.member = s.member(c.Session)
	c.member.consumers.pushBack(c, byMember)
	c.group = s.consumers.group(c.Priority)
	c.group.all.pushBack(c, byGroup)
	s.consumers.n++
	if s.consumers.active == nil {
		s.consumers.active = c
	}
}

// cancel removes a consumer; its unacknowledged deliveries stay with its session. last reports whether no consumer is
// left.
func (s *state) cancel(now int64, c *Consumer) (last bool) {
	if c.member == nil || c.gone {
		return false
	}
	s.consumers.remove(c)
	s.closeSelection(c)
	c.member.consumers.remove(c, byMember)
	s.forget(c.member)
	s.lastUsed = now
	s.dirty = true
	return s.consumers.n == 0
}

// leave ends a session: it removes the session's consumers, and gives its unsettled deliveries a verdict. last
// reports whether that removed the last consumer.
func (s *state) leave(now int64, sess Session, v Verdict, out *Effects) (last bool) {
	m := s.members.get(sess)
	if m == nil {
		return false
	}
	for m.consumers.first != nil {
		last = s.cancel(now, m.consumers.first)
	}
	for _, h := range s.unacked.handles(m) {
		s.settle(now, h, v, out)
	}
	s.members.remove(m)
	return last
}

func (s *state) member(sess Session) *member {
	m := s.members.get(sess)
	if m == nil {
		m = &member{session: sess}
		s.members.add(m)
	}
	return m
}

// forget drops m when nothing ties its session to the queue.
func (s *state) forget(m *member) {
	if m.consumers.first == nil && m.unacked == 0 {
		s.members.remove(m)
	}
}

// ErrArgument returns the error for an ill-formed argument of basic.consume. reason is an Erlang term.
func (c *Config) ErrArgument(name, reason string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", name, c, reason)
}

// CheckArguments returns an error if args has an argument of basic.consume that the queue's type does not support.
func (c *Config) CheckArguments(args amqp.Table) error {
	if name := c.Type.RefusedArgument(args); name != "" {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s of queue type %s",
			name, c, c.Type.Module())
	}
	return nil
}
