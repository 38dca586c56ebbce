package replica

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// simGroups are the groups of single active consumers in each stream, with their stream.Member.Partition.
var simGroups = map[string]int{"plain": -1, "partition": 4}

// A simMember is a single active consumer.
type simMember struct {
	stream.Member
	p *process

	// guarded by the crowd's mu
	active  bool // by the last call of Elected
	reading bool // it is active, or has not yielded yet
}

// attend adds one member to a group that stays, or again and again one that quits.
func (s *simStream) attend(p *process, q *queue.Queue, group string, stay bool) {
	c := s.c
	for p.pause(1000) && !c.isCalm() {
		time.Sleep(time.Duration(1 + c.intn(1e6))) // so that no two join at the same time
		m := &simMember{Member: stream.Member{Group: group, Partition: simGroups[group]}, p: p}
		m.Elected = func(active bool) { s.elected(m, q, active) }
		c.mu.Lock()
		s.members = append(s.members, m)
		c.mu.Unlock()
		stream.Of(q).Join(&m.Member)
		if stay || !p.pause(2000) {
			return
		}
		c.mu.Lock()
		s.members = slices.DeleteFunc(s.members, func(o *simMember) bool { return o == m })
		c.mu.Unlock()
		stream.Of(q).Quit(&m.Member)
	}
}

// group returns the members of a group on running processes, in order of joining. c.mu is held.
func (s *simStream) group(name string) []*simMember {
	return slices.DeleteFunc(slices.Clone(s.members), func(m *simMember) bool {
		return m.Group != name || m.p.dead.Load()
	})
}

// elected is the Elected of m.
func (s *simStream) elected(m *simMember, q *queue.Queue, active bool) {
	c := s.c
	c.logf("a member of group %s of stream %d on %v is active: %v", m.Group, s.id, m.p.self, active)
	c.mu.Lock()
	defer c.mu.Unlock()
	if active == m.active || active && m.reading {
		c.fail("a member of stream %d on %v is elected out of turn: %v", s.id, m.p.self, active)
	}
	m.active = active
	if !active {
		time.AfterFunc(time.Duration(1+c.intn(300))*time.Millisecond, func() {
			c.mu.Lock()
			m.reading = false
			c.mu.Unlock()
			stream.Of(q).Yield(&m.Member)
		})
		return
	}
	list := s.group(m.Group)
	i := slices.IndexFunc(list, func(o *simMember) bool { return o.reading })
	if i >= 0 && slices.Contains(list, m) && time.Now().After(c.partedUntil) {
		c.fail("group %s of stream %d is active on %v and on %v", m.Group, s.id, list[i].p.self, m.p.self)
	}
	m.reading = true
	c.counts.activated++
}

// checkGroups checks that each group has one active member, and that it is the right one.
func (s *simStream) checkGroups() {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, partition := range simGroups {
		list := s.group(name)
		var reading []int
		for i, m := range list {
			if m.reading {
				reading = append(reading, i)
			}
		}
		if len(list) > 0 && (len(reading) != 1 || partition >= 0 && reading[0] != partition%len(list)) {
			c.fail("group %s of stream %d has %d members, of which %v are active", name, s.id, len(list), reading)
		}
	}
}
