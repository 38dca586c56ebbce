package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

// Valid reports whether this node may deliver and confirm messages now. A valid lease costs no system call.
func (g *Group) Valid() bool {
	until := time.Duration(g.until.Load())
	return g.fastNow() < until || g.now() < until
}

// keepLease gets this incarnation of the node admitted, and then keeps renewing its lease.
func (g *Group) keepLease() {
	ctx, stop := context.WithCancelCause(g.ctx)
	defer stop(nil)
	addresses := slices.Collect(maps.Values(g.addresses)) // g.addresses does not change before the admission
	for _, id := range g.options.Join {
		addresses = append(addresses, g.net.Address(id))
	}
	g.tasks.Go(func() { g.watchRefusals(ctx, addresses, stop) }) // ends with ctx
	g.tasks.Go(func() { g.watchOriginal(ctx, addresses, stop) }) // ends with ctx
	was := unclean
	switch {
	case g.options.Wiped:
		was = wiped
	case g.options.Clean:
		was = clean
	}
	g.awaitReplay(ctx)
	err := g.boot(ctx, was)
	if g.ctx.Err() != nil {
		return
	}
	if refusal := cluster.Refused(""); errors.As(context.Cause(ctx), &refusal) {
		err = refusal
	}
	stop(nil)
	switch {
	case err == nil:
		err = g.saveClusterID()
		g.saveCheckpoint()
	case errors.Is(err, cluster.Restored(g.self.Node)): // Log.CatchUp has not reached the nodes that could tell
		err = cmp.Or(g.store.markIncomplete(), fmt.Errorf("%w: %s", ErrRepair, errRestored))
	}
	g.refused = err
	close(g.ready)
	if err != nil {
		return
	}
	for {
		next := time.After(pulse.Until(mirror.LeaseRenew))
		g.renew()
		select {
		case <-g.ctx.Done():
			return
		case <-next:
		}
	}
}

// awaitReplay returns when this node has applied what the group's leader had applied at the call, or cannot do so. An
// admitted node is given queues, and changes of definitions wait for the node. So the node replays its log first.
func (g *Group) awaitReplay(ctx context.Context) {
	for !g.reachable() {
		if ctx.Err() != nil || !g.pause() {
			return
		}
	}
	leader := g.leader()
	if leader == (cluster.ID{}) || leader == g.self.Node {
		return // a new node gets the log only after its admission, and a leader admits nobody before its own replay
	}
	ask, stop := context.WithTimeout(ctx, mirror.LeaseHeld)
	for !g.net.Reaches(leader) && ask.Err() == nil && g.pause() { // raft's own connections may come before the link
	}
	index, err := g.ask(ask, leader, []byte{CallPrefix, callProgress})
	stop()
	for err == nil && ctx.Err() == nil && g.leader() == leader && g.state.faulted() == nil {
		wait, stop := context.WithTimeout(ctx, checkEvery)
		behind := errors.Is(g.awaitApplied(wait, index), context.DeadlineExceeded)
		stop()
		if !behind {
			return
		}
	}
}

// renewWhileLoading keeps the leader from marking this node as down between its admission and the end of boot. In that
// time the node applies earlier entries, and opens its queues. The node does not use these leases.
func (g *Group) renewWhileLoading(ctx context.Context) {
	for pulse.Sleep(ctx.Done(), pulse.Until(mirror.LeaseRenew)) {
		ask, stop := context.WithTimeout(ctx, mirror.LeaseHeld/2)
		if _, err := g.askLeader(ask, callRenewal, g.renewal()); err != nil {
			g.log.Debug("lease of a starting node not renewed", "error", err)
		}
		stop()
	}
}

// boot proposes this node's admission, and returns when the node has applied it.
func (g *Group) boot(ctx context.Context, was uint64) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	g.tasks.Go(func() { g.renewWhileLoading(ctx) }) // ends with ctx
	o := &g.options
	closedBy := amqp.AppendUvarints(nil, o.ClosedBy.Number())
	command := pack(newCommand(boot, uint64(o.Role), was|checked), []byte(o.Name), []byte(o.Address), closedBy,
		encodeProgram(o.Program))
	_, err := g.propose(ctx, command)
	return err
}

// saveClusterID records in the node's identity which cluster it has joined.
func (g *Group) saveClusterID() error {
	g.state.mu.RLock()
	id, former := g.state.reg.Cluster, slices.Clone(g.state.reg.Former)
	g.state.mu.RUnlock()
	if g.net.Self().Cluster == id {
		return nil
	}
	return g.net.SetCluster(g.options.Dir, id, former...)
}

func (g *Group) renew() {
	if g.isRetired() {
		return
	}
	ctx, stop := context.WithTimeout(g.ctx, mirror.LeaseHeld/2)
	defer stop()
	asked := g.now()
	answer, err := g.askLeader(ctx, callRenewal, g.renewal())
	if errors.Is(err, errDown) && !g.isRetired() {
		// The node was only disconnected. Its data is intact, but others may lead its queues by now.
		ctx, stop := context.WithTimeout(g.ctx, mirror.LeaseGiven)
		defer stop()
		if err := g.boot(ctx, unclean); err != nil {
			g.log.Debug("readmission to the cluster pending", "error", err)
		}
		return
	}
	var admitted uint64
	if err == nil {
		_, err = readUvarints(answer, &admitted)
	}
	if err == nil {
		g.changeLease(func(l *mirror.Lease) { l.Renewed(asked, admitted) })
	}
}

func (g *Group) isRetired() bool {
	g.leaseMu.Lock()
	defer g.leaseMu.Unlock()
	return g.retired
}

func (g *Group) changeLease(f func(*mirror.Lease)) {
	g.leaseMu.Lock()
	defer g.leaseMu.Unlock()
	f(&g.lease)
	if g.retired {
		g.until.Store(0)
		return
	}
	g.until.Store(int64(g.lease.Until()))
}

// decided is called by the state machine after each entry.
func (g *Group) decided(index uint64, changes []mirror.Change, all bool) {
	g.store.history.noteStored(g.self.Node, index)
	if all || len(changes) > 0 {
		g.options.Queues.Decided(index, changes, all)
	}
	g.changeLease(func(l *mirror.Lease) { l.Applied(index) })
}

// halt ends the lease for good, because the node's state differs from that of the others.
func (g *Group) halt(fault error) {
	g.changeLease(func(*mirror.Lease) { g.retired = true })
	why := fmt.Errorf("%w: %w", ErrCannotApply, fault)
	g.log.Error(why.Error())
	if g.options.Halted != nil {
		g.options.Halted(why)
	}
}
