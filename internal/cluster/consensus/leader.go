package consensus

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// checkEvery is how often the leader checks the nodes and the voters. Failover does not wait for it: an election, a
// broken link and the end of a lease each cause a check at once.
const checkEvery = mirror.LeaseRenew

// silentFor is how long a node without a lease keeps what belongs to its clients, such as their exclusive queues. The
// time is short, because clients that have moved to another node need to declare these queues again.
const silentFor = 30 * time.Second

// A request is a bundle or a lease renewal that waits for the leader's loop.
type request struct {
	what byte
	body []byte
	at   time.Duration // time of arrival
	done chan reply    // capacity 1
}

func (r *request) size() int { return len(r.body) }

type reply struct {
	body []byte // for a bundle: a receipt. For a renewal: Node.Admitted
	err  error
}

// A leaderLoop is a node's state while it leads the group, for one term. The leaderLoop appends all commands of the
// term, one entry at a time. Group.lead owns it.
type leaderLoop struct {
	g               *Group
	term            uint64
	leases          *mirror.LeaseTable
	up              map[mirror.NodeID]mirror.Member // incarnations whose leases are tracked
	renewedAt       map[mirror.NodeID]time.Duration // time of each node's last successful renewal
	lastRenewals    map[mirror.NodeID]renewalState  // each node's last renewal request, granted or not
	downSince       map[mirror.NodeID]time.Duration // for nodes that are down
	silent          map[mirror.NodeID]bool          // nodes that are down, and not yet reported as stopped
	failing         []uint64                        // nodes that the entry in flight marks as down
	checkedAt       time.Duration                   // time of the last checkNodes
	waitingRenewals []*request                      // until this node's leadership is confirmed
	check           leadershipCheck

	broadcasts map[cluster.ID]chan struct{}
}

// lead is the leader's loop. It serves requests while this node leads the group, and rejects them otherwise.
func (g *Group) lead() {
	tick := time.NewTimer(pulse.Until(checkEvery))
	defer tick.Stop()
	next := gatherer[*request]{items: g.requests, size: (*request).size, maxBytes: 4 * maxBundle}
	var c *leaderLoop
	for {
		var asked []*request
		var do func() // called only if this node leads
		var answers chan heartbeatResult
		if c != nil {
			answers = c.check.results
		}
		select {
		case <-g.ctx.Done():
			return
		case <-tick.C:
			tick.Reset(c.untilCheck(g.now()))
			g.updateAddresses()
			do = func() { c.checkNodes() }
		case <-g.raft.LeaderCh():
			do = func() { c.checkNodes() }
		case r := <-g.requests:
			asked = next.gather(r)
			do = func() { c.serve(asked, &next) }
		case r := <-g.renewals:
			asked = []*request{r}
			do = func() { c.handleRenewal(r) }
		case p := <-answers:
			asker := c
			do = func() { asker.handleHeartbeat(p) }
		case m := <-g.ended:
			do = func() { c.failOver(m) }
		}
		former := c
		c = g.currentLeaderLoop(c)
		if c != former && former != nil {
			rejectAll(former.waitingRenewals)
			former.waitingRenewals = nil
		}
		if c == nil {
			rejectAll(asked)
			continue
		}
		do()
	}
}

// currentLeaderLoop returns the leaderLoop of the current term, or nil if this node does not lead. A new leaderLoop
// starts once this node has applied all entries of earlier terms. It treats every lease as renewed at that moment.
func (g *Group) currentLeaderLoop(c *leaderLoop) *leaderLoop {
	if g.raft.State() != raft.Leader {
		return nil
	}
	if g.state.faulted() != nil {
		g.raft.LeadershipTransfer() // repeated with each check until it has succeeded
		return nil
	}
	term := g.raft.CurrentTerm()
	if c != nil && c.term == term {
		return c
	}
	if g.await(g.raft.Barrier(0)) != nil || g.raft.CurrentTerm() != term || g.state.faulted() != nil {
		return nil
	}
	pulse.Signal(g.elected)
	t := g.now()
	return &leaderLoop{
		g: g, term: term, leases: mirror.NewLeaseTable(t), checkedAt: t, up: map[mirror.NodeID]mirror.Member{},
		renewedAt: map[mirror.NodeID]time.Duration{}, lastRenewals: map[mirror.NodeID]renewalState{},
		downSince: map[mirror.NodeID]time.Duration{}, broadcasts: map[cluster.ID]chan struct{}{},
		silent: map[mirror.NodeID]bool{}, check: newLeadershipCheck(),
	}
}

// untilCheck returns the time from t to the next regular check, or to an earlier end of a lease. c may be nil.
func (c *leaderLoop) untilCheck(t time.Duration) time.Duration {
	wait := pulse.Until(checkEvery)
	if c == nil {
		return wait
	}
	for n := range c.up {
		if left := c.leases.End(n) - t; left > 0 {
			wait = min(wait, left)
		}
	}
	return wait
}

// rejectAll answers requests with errNoLeader.
func rejectAll(list []*request) {
	for _, r := range list {
		r.done <- reply{err: errNoLeader}
	}
}

// serve commits bundles as one entry.
func (c *leaderLoop) serve(list []*request, next *gatherer[*request]) {
	var bundles []*request
	var entry []byte
	for _, r := range list {
		if c.precedesFounder(r.body) {
			r.done <- reply{err: errNoLeader}
			continue
		}
		bundles = append(bundles, r)
		entry = pack(entry, r.body)
	}
	if len(bundles) == 0 {
		return
	}
	began := c.g.now()
	o := c.commit(entry)
	took := c.g.now() - began
	// The leader's wait must cover the receipts, and the nodes' own wait.
	next.committed(len(bundles), 2*gatherTime(took))
	c.g.tasks.Go(func() { c.g.answerBundles(bundles, o, took) }) // ends after about receiptDelay at the latest
}

// commit is apply, but keeps renewing leases meanwhile, as if the renewals had come before the entry. Otherwise nodes
// would lose their leases while the leader waits for a slow disk or network, or applies a large entry. The reordering
// is safe because an entry takes a queue from its leader only if that leader has asked for it, or is in c.failing.
func (c *leaderLoop) commit(entry []byte) commit {
	done := make(chan commit, 1)
	go func() { // ends with the commit, or when this node loses the leadership
		done <- c.apply(entry)
	}()
	for {
		select {
		case r := <-c.g.renewals:
			c.handleRenewal(r)
		case a := <-c.check.results:
			c.handleHeartbeat(a)
		case o := <-done:
			return o
		}
	}
}

// answerBundles answers the bundles of an entry.
func (g *Group) answerBundles(bundles []*request, o commit, took time.Duration) {
	got := receipt{took: took}
	if o.defines {
		ctx, stop := context.WithTimeout(g.ctx, receiptDelay)
		defer stop()
		got.everywhere = g.awaitAppliedEverywhere(ctx, o.index, func() bool { return false })
	}
	for i, r := range bundles {
		a := reply{body: got.encode(), err: o.err}
		if o.err == nil && o.refused[i] != nil {
			a.err = cluster.Refused(o.refused[i].Error())
		}
		r.done <- a
	}
}

// precedesFounder reports whether a bundle comes from a node that tries to join before the cluster's founder is
// registered. The founder must be the first.
func (c *leaderLoop) precedesFounder(body []byte) bool {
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

// A commit is the result of appending an entry. If err is set, the other fields are zero.
type commit struct {
	index   uint64
	refused []error // for each bundle: see state.Apply
	defines bool    // the entry changes definitions
	err     error
}

// apply commits an entry, and returns when it is applied on this node.
func (c *leaderLoop) apply(entry []byte) commit {
	defines := c.g.state.assign(entry)
	f := c.g.raft.ApplyLog(raft.Log{Data: entry, Extensions: c.g.store.history.encodeStored(c.g.Registry())}, 0)
	if err := c.g.await(f); err != nil {
		return commit{err: err}
	}
	c.broadcastCommit(f.Index())
	refused, applied := f.Response().([]error)
	if !applied {
		return commit{err: errNoLeader} // the proposers turn to the next leader
	}
	return commit{index: f.Index(), refused: refused, defines: defines}
}

// propose commits the leader's own commands, and reports success. failing are the nodes that the commands mark as down.
func (c *leaderLoop) propose(failing []uint64, commands ...Command) bool {
	c.failing = failing
	defer func() { c.failing = nil }()
	b := bundle{proposals: [][]byte{pack(nil, commands...)}}
	err := c.commit(pack(nil, b.encode())).err
	if err != nil {
		c.g.log.Debug("consensus leadership lost", "error", err)
	}
	return err == nil
}

// renew grants a lease.
func (c *leaderLoop) renew(body []byte) reply {
	who, applied, has, missing, err := parseRenewal(body)
	if err != nil {
		return reply{err: cluster.Refused(err.Error())}
	}
	v := c.g.state.nodes()
	if err := v.admit(who); err != nil {
		return reply{err: err}
	}
	n := v.find(who.Node)
	if n == nil || !n.Who.Is(who) {
		return reply{err: errDown}
	}
	c.g.store.history.noteStored(who.Node, min(applied, v.index))
	t := c.g.now()
	c.recordRenewal(n.Number, applied, has, v.index, missing, t)
	if c.deniesLease(v, n.Number, t) || slices.Contains(c.failing, uint64(n.Number)) {
		return reply{err: errNoLeader}
	}
	if !slices.Contains(v.up, n.Number) {
		return reply{err: errDown}
	}
	c.leases.Renew(n.Number, t)
	c.renewedAt[n.Number] = t
	return reply{body: binary.AppendUvarint(nil, n.Admitted)}
}

// failOver starts the failover from a node whose process has ended.
func (c *leaderLoop) failOver(m mirror.Member) {
	if c.g.isUp(m) {
		c.g.log.Warn("node down: its queues fail over", "node", c.g.names([]uint64{uint64(m.Node)}))
		c.propose([]uint64{uint64(m.Node)}, newCommand(down, uint64(m.Node)))
	}
}

// checkNodes marks nodes with expired leases as down, and reports them as stopped after silentFor. After goneAfter it
// marks them as gone, so that their mirrors move. Then it updates the voters.
func (c *leaderLoop) checkNodes() {
	var over []uint64
	var gone []Command
	s, t := c.g.state, c.g.now()
	if t-c.checkedAt > mirror.LeaseHeld { // this process or the machine was suspended, and perhaps all other nodes too
		c.leases = mirror.NewLeaseTable(t)
		for n := range c.silent {
			c.downSince[n] += t - c.checkedAt
		}
	}
	c.checkedAt = t
	if len(c.waitingRenewals) > 0 {
		c.checkLeadership()
		c.grantLeases()
	}
	s.mu.RLock()
	for n := range s.table.Nodes {
		switch {
		case !n.Up:
			delete(c.up, n.Node)
			if since, ok := c.downSince[n.Node]; !ok {
				c.downSince[n.Node], c.silent[n.Node] = t, !n.Gone
			} else if t-since > silentFor && c.silent[n.Node] {
				delete(c.silent, n.Node)
				gone = append(gone, newCommand(down, uint64(n.Node)))
			} else if t-since > goneAfter && !n.Gone {
				gone = append(gone, newCommand(markGone, uint64(n.Node)))
			}
		case c.up[n.Node] != n.Member: // just admitted: the node has one lease period to renew
			c.up[n.Node] = n.Member
			c.leases.Renew(n.Node, t)
			delete(c.downSince, n.Node)
			delete(c.silent, n.Node)
		case c.leases.Expired(n.Node, t):
			over = append(over, uint64(n.Node))
		}
	}
	s.mu.RUnlock()
	if len(over) > 0 {
		for _, n := range over {
			why := "node not responding: its queues fail over"
			if t-c.lastRenewals[mirror.NodeID(n)].at < mirror.LeaseHeld {
				why = "node cut off from another node or behind the consensus log: its queues fail over"
			}
			c.g.log.Warn(why, "node", c.g.names([]uint64{n}))
		}
		gone = append(gone, newCommand(silent, over...))
	}
	if len(gone) > 0 && c.propose(over, gone...) {
		for _, n := range over { // a node may be readmitted before the next check, and then needs a new lease period
			delete(c.up, mirror.NodeID(n))
		}
	}
	c.updateVoters()
}
