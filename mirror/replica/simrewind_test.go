package replica

import (
	"context"
	"sync"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A promise is the messages that have to come again if a rewind succeeds, with their deliveries before it.
type promise map[*subMessage]int

// atRest is the time after which a settlement has either reached the leader, or is lost with its link.
const atRest = 1500 * time.Millisecond

// anyTarget returns a target among the last messages, and its promise. A message that a client may still have is not
// part of that, because it stays unacknowledged.
func (s *subSim) anyTarget(g *subGroup) (to queue.Target, p promise) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(s.messages) == 0 {
		return to, nil
	}
	from := s.messages[len(s.messages)-1-c.intn(min(len(s.messages), 250))]
	byOffset := !g.keeps() && from.placed && c.intn(2) == 0
	to.Time = from.sent
	if byOffset {
		to = queue.Target{Offset: int64(from.offset)}
	}
	p = promise{}
	for m, f := range g.histories {
		within := byOffset && m.offset >= from.offset || !byOffset && !m.sent.Before(from.sent)
		rests := f.deliveries > 0 && !f.rejected && time.Since(f.touched) > atRest
		if within && g.set.KeepAcked != briefly && m.confirmed && rests {
			p[m] = f.deliveries
		}
	}
	return to, p
}

// owe records that a rewind with the promise p has succeeded.
func (s *subSim) owe(g *subGroup, p promise) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for m, before := range p {
		g.history(m).minDeliveries = max(g.history(m).minDeliveries, before+1)
	}
	s.counts.rewinds++
	s.counts.rewound += len(p)
}

// rewind rewinds groups that the process leads, until all is calm. Sometimes the node crashes right afterwards.
func (cl *subClient) rewind() {
	s, c, p := cl.s, cl.s.c, cl.f.p
	for p.pause(600) && !c.isCalm() {
		g := s.groups[c.intn(len(s.groups))]
		if !g.rewound {
			continue
		}
		to, promised := s.anyTarget(g)
		r, err := cl.f.queues[g.id].Rewind(context.Background(), to, false)
		if err != nil || p.dead.Load() {
			continue
		}
		c.logf("node %d has rewound %s to %+v: %+v", p.n.id, g.name, to, r)
		s.owe(g, promised)
		if c.intn(4) == 0 && time.Since(c.begun) < troubled() {
			c.logf("node %d crashes", p.n.id)
			p.n.stop(false)
			time.AfterFunc(time.Duration(1+c.intn(1000))*time.Millisecond, p.n.startAgain)
		}
	}
}

// deliveries returns how often each message has come to a group.
func (s *subSim) deliveries(g *subGroup) map[*subMessage]int {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	all := map[*subMessage]int{}
	for m, f := range g.histories {
		all[m] = f.deliveries
	}
	return all
}

// rewindIdle rewinds an idle group after a dry run, and returns the number of messages that have to come.
func (s *subSim) rewindIdle(g *subGroup) (n int) {
	q := s.leader(g.id).proxyHost.queues[g.id]
	to, promised := s.anyTarget(g)
	dry, errDry := q.Rewind(context.Background(), to, true)
	r, err := q.Rewind(context.Background(), to, false)
	s.c.logf("%s is rewound to %+v: %+v", g.name, to, r)
	if errDry != nil || err != nil || dry != r {
		s.c.fail("the dry run of %s says %+v, %v, and the rewind %+v, %v", g.name, dry, errDry, r, err)
	}
	s.owe(g, promised)
	return r.Messages
}

// rewindQuietly rewinds all groups while nothing else happens, most of them on a node that has just taken over.
// Exactly the announced number of messages comes.
func (s *subSim) rewindQuietly() {
	var all sync.WaitGroup
	for _, g := range s.groups {
		all.Go(func() {
			before := s.deliveries(g)
			s.leader(g.id).r.HandOver(g.id, mirror.NodeID(1+s.c.intn(3)))
			time.Sleep(2 * time.Second)
			announced, came := s.rewindIdle(g), 0
			time.Sleep(10 * time.Second)
			for m, n := range s.deliveries(g) {
				came += n - before[m]
			}
			skipped := s.leader(g.id).proxyHost.queues[g.id].StatsSnapshot().Subscription.Skipped
			s.c.mu.Lock()
			defer s.c.mu.Unlock()
			if came != announced && (!s.gaps || skipped == 0) { // unused offsets count as messages
				s.c.fail("the rewind of %s has announced %d messages, and %d have come", g.name, announced, came)
			}
		})
	}
	all.Wait()
}

// rewindAndCrash rewinds one group, and cuts the power of its leader or of all nodes. The promised messages come, as
// check will see, and no others: the progress of the idle groups was stored.
func (s *subSim) rewindAndCrash() {
	c := s.c
	before := map[*subGroup]map[*subMessage]int{}
	for _, g := range s.groups {
		before[g] = s.deliveries(g)
	}
	rewound := s.groups[c.intn(len(s.groups))]
	victims := []*node{s.leader(rewound.id).n}
	if c.intn(2) == 0 {
		victims = c.nodes
	}
	announced := map[*subGroup]int{rewound: s.rewindIdle(rewound)}
	for _, n := range victims {
		c.logf("node %d crashes", n.id)
		n.stop(false)
		time.AfterFunc(time.Duration(1+c.intn(3000))*time.Millisecond, n.startAgain)
	}
	time.Sleep(25 * time.Second)
	for _, g := range s.groups {
		again := 0
		for m, n := range s.deliveries(g) {
			if n > before[g][m] {
				again++
			}
		}
		if again > announced[g] && !c.Failed() {
			c.fail("%s was idle, and repeats %d messages after a crash instead of %d", g.name, again, announced[g])
		}
	}
}
