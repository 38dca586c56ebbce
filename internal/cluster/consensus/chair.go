package consensus

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// lookAround is how often the leader looks for leases that are over and for votes to give.
const lookAround = 200 * time.Millisecond

// A request to the leader waits for its turn.
type request struct {
	what byte
	body []byte
	at   time.Duration // when it came
	done chan reply    // capacity 1
}

type reply struct {
	index uint64 // of the last command of the log
	err   error
}

// A chair is what a node knows while it leads the group. All commands of its term come from here, one entry after the other.
type chair struct {
	g         *Group
	term      uint64
	grants    *mirror.Grants
	up        map[mirror.NodeID]mirror.Member // whose leases are looked after
	heard     map[mirror.NodeID]time.Duration // when each last renewed its own
	callers   map[mirror.NodeID]caller        // what each said then, or when that was refused
	downSince map[mirror.NodeID]time.Duration // since when those that are down are
	looked    time.Duration                   // when look was last called
	asking    []*request                      // renewals that wait until it is sure that this node leads
	polls     polls

	heralds map[cluster.ID]chan struct{}
}

// lead answers requests while this node leads, and sends them away while it does not.
func (g *Group) lead() {
	tick := time.NewTicker(lookAround)
	defer tick.Stop()
	var c *chair
	for {
		var asked []*request
		var do func() // if this node leads
		var answers chan poll
		if c != nil {
			answers = c.polls.answers
		}
		select {
		case <-g.ctx.Done():
			return
		case <-tick.C:
			g.updatePlaces()
			do = func() { c.look() }
		case r := <-g.requests:
			asked = g.waiting(r)
			do = func() { c.serve(asked) }
		case r := <-g.renewals:
			asked = []*request{r}
			do = func() { c.asked(r) }
		case p := <-answers:
			asker := c
			do = func() { asker.answered(p) }
		case m := <-g.ended:
			do = func() { c.end(m) }
		}
		former := c
		if c = g.currentChair(c); c != former && former != nil {
			rejectAll(former.asking)
			former.asking = nil
		}
		if c == nil {
			rejectAll(asked)
			continue
		}
		do()
	}
}

// waiting returns r and whatever else waits, up to a size.
func (g *Group) waiting(r *request) []*request {
	list := []*request{r}
	for size := len(r.body); size < 4*maxBundle; {
		select {
		case r := <-g.requests:
			list = append(list, r)
			size += len(r.body)
		default:
			return list
		}
	}
	return list
}

// currentChair returns the chair of this term, or nil if this node does not lead. A new one begins when all that was decided in former
// terms is applied here, and takes every lease for renewed just then.
func (g *Group) currentChair(c *chair) *chair {
	if g.raft.State() != raft.Leader {
		return nil
	}
	term := g.raft.CurrentTerm()
	if c != nil && c.term == term {
		return c
	}
	if g.raft.Barrier(0).Error() != nil || g.raft.CurrentTerm() != term {
		return nil
	}
	t := now()
	return &chair{g: g, term: term, grants: mirror.NewGrants(t), looked: t, up: map[mirror.NodeID]mirror.Member{},
		heard: map[mirror.NodeID]time.Duration{}, callers: map[mirror.NodeID]caller{}, downSince: map[mirror.NodeID]time.Duration{}, heralds: map[cluster.ID]chan struct{}{}, polls: newPolls()}
}

// rejectAll answers requests that only a leader can serve.
func rejectAll(list []*request) {
	for _, r := range list {
		r.done <- reply{err: errNoLeader}
	}
}

// serve has bundles decided, as one entry. Leases are renewed meanwhile, as if that had been before: where disks or networks are slow, nodes would
// lose them while they wait. None of what nodes propose takes a queue from a leader that has not asked for it.
func (c *chair) serve(list []*request) {
	var bundles []*request
	var entry []byte
	for _, r := range list {
		if c.early(r.body) {
			r.done <- reply{err: errNoLeader}
			continue
		}
		bundles = append(bundles, r)
		entry = pack(entry, r.body)
	}
	if len(bundles) == 0 {
		return
	}
	type outcome struct {
		refused []error
		err     error
	}
	decided := make(chan outcome, 1)
	go func() { // ends with the decision, or when this node leads no more
		refused, err := c.apply(entry)
		decided <- outcome{refused, err}
	}()
	for {
		select {
		case r := <-c.g.renewals:
			c.asked(r)
			continue
		case a := <-c.polls.answers:
			c.answered(a)
			continue
		case o := <-decided:
			for i, r := range bundles {
				a := reply{err: o.err}
				if o.err == nil && o.refused[i] != nil {
					a.err = cluster.Refused(o.refused[i].Error())
				}
				r.done <- a
			}
		}
		return
	}
}

// early reports whether a bundle is from a node that wants to join before the one that founds the cluster is in it: that one is the first.
func (c *chair) early(body []byte) bool {
	s := c.g.state
	s.mu.RLock()
	founded := len(s.reg.Nodes) > 0
	s.mu.RUnlock()
	if founded {
		return false
	}
	b, err := parseBundle(body)
	return err == nil && !b.from.Is(c.g.self)
}

// apply has an entry decided. It returns when it is applied here.
func (c *chair) apply(entry []byte) ([]error, error) {
	f := c.g.raft.Apply(entry, 0)
	if err := f.Error(); err != nil {
		return nil, err
	}
	c.herald(f.Index())
	return f.Response().([]error), nil
}

// propose has the leader's own commands decided.
func (c *chair) propose(commands ...Command) {
	b := bundle{proposals: [][]byte{pack(nil, commands...)}}
	if _, err := c.apply(pack(nil, b.encode())); err != nil {
		c.g.log.Debug("consensus leadership lost", "error", err)
	}
}

// renew grants a lease.
func (c *chair) renew(body []byte) reply {
	who, applied, has, missing, err := parseRenewal(body)
	if err != nil {
		return reply{err: cluster.Refused(err.Error())}
	}
	s := c.g.state
	s.mu.RLock()
	defer s.mu.RUnlock()
	if err := s.reg.admit(who); err != nil {
		return reply{err: err}
	}
	n := s.reg.find(who.Node)
	if n == nil || !n.Who.Is(who) {
		return reply{err: errDown}
	}
	t := now()
	if c.called(n.Number, applied, has, missing, t); c.aside(n.Number, t) {
		return reply{err: errNoLeader}
	}
	if m, _ := s.table.Node(n.Number); !m.Up {
		return reply{err: errDown}
	}
	c.grants.Renew(n.Number, t)
	c.heard[n.Number] = t
	return reply{index: s.index}
}

// end has others take over from a node whose process has ended.
func (c *chair) end(m mirror.Member) {
	if c.g.isUp(m) {
		c.g.log.Warn("node down: its queues fail over", "node", c.g.names([]uint64{uint64(m.Node)}))
		c.propose(numbers(down, uint64(m.Node)))
	}
}

// look finds the nodes whose leases are over, and those that are away for so long that others should have their mirrors.
func (c *chair) look() {
	var over []uint64
	var gone []Command
	s, t := c.g.state, now()
	if t-c.looked > mirror.LeaseHeld { // this process has slept, or the machine: so may have all that ask it
		c.grants = mirror.NewGrants(t)
	}
	c.looked = t
	if len(c.asking) > 0 {
		c.poll()
		c.grant()
	}
	s.mu.RLock()
	for n := range s.table.Nodes {
		switch {
		case !n.Up:
			delete(c.up, n.Node)
			if since, ok := c.downSince[n.Node]; !ok {
				c.downSince[n.Node] = t
			} else if t-since > giveUpAfter && !n.Gone {
				gone = append(gone, numbers(giveUp, uint64(n.Node)))
			}
		case c.up[n.Node] != n.Member: // taken in just now, with the time of a lease to ask for one
			c.up[n.Node] = n.Member
			c.grants.Renew(n.Node, t)
			delete(c.downSince, n.Node)
		case c.grants.Over(n.Node, t):
			over = append(over, uint64(n.Node))
		}
	}
	s.mu.RUnlock()
	if len(over) > 0 {
		for _, n := range over {
			why := "a node does not answer any more: others take over its queues"
			if t-c.callers[mirror.NodeID(n)].at < mirror.LeaseHeld {
				why = "a node reaches another one no more, or cannot write what is decided: others take over its queues"
			}
			c.g.log.Warn(why, "node", c.g.names([]uint64{n}))
		}
		gone = append(gone, numbers(down, over...))
	}
	if len(gone) > 0 {
		c.propose(gone...)
	}
	c.vote()
}
