package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/remote"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// Timeouts and limits of a node in a cluster.
const (
	proposeTimeout    = 30 * time.Second // for a change of definitions, or the requests of mirrors
	callTimeout       = time.Second      // for a call to another node
	retireTimeout     = 3 * time.Second  // for the others to take over from a node that stops
	ramCopyTimeout    = time.Minute      // for the others to copy a stopping RAM node's unreplicated messages
	absentNodeTimeout = 5 * time.Second  // for such a node that is just starting, or has stalled
	ramCopyEvery      = 20 * time.Millisecond
	voteTimeout       = 2 * time.Second // for this node to become a voter
	gossipCheckEvery  = 5 * time.Second // interval of the search for nodes that gossip has lost
	pollEvery         = 50 * time.Millisecond
)

// A member is the cluster part of a node. It connects the links to other nodes (cluster), the group's decisions
// (consensus), mirrored queues (replica), and queues led by other nodes (remote). A standalone node has none.
type member struct {
	node       *Node
	log        *slog.Logger
	settings   *config.Cluster
	disk       machine.Disk
	dir        string
	membership membership
	clean      bool // the previous process shut down cleanly
	broker     *broker.Broker

	made      chan struct{} // closed when everything that net's handler needs exists
	net       *cluster.Net
	replicas  *replica.Replicas
	hub       *remote.Hub
	ram       *ram.Store            // of a RAM node
	saved     bool                  // a recovery has written ram to disk; guarded by Node.change
	saves     map[uint64]*queueSave // by the queues' numbers; guarded by Node.change
	gossip    *cluster.Members
	nodes     *nodeTable
	endpoints *endpointTable
	queues    leaderships

	lag          mirror.Lag
	lagChanged   chan struct{} // capacity 1
	reported     slowReports
	skews        skews
	otherCluster chan struct{} // capacity 1: a node of another cluster has connected

	leaseLost bool          // the loss of the lease has been logged; owned by Node.watch
	opened    chan struct{} // closed when group is set, or never will be
	group     *consensus.Group
	stored    atomic.Pointer[consensus.Log] // nil until the log of definitions is open
	uptime    atomic.Pointer[uptime]

	ctx   context.Context // ends with close, or with the reason for a restart
	stop  context.CancelCauseFunc
	tasks sync.WaitGroup
}

// errOutdated means that the node was absent for so long that it must restart from the other nodes' state.
var errOutdated = errors.New(
	"definitions outdated after a long absence: the node restarts and takes those of the others")

// newMember creates a member and reads its membership. It opens nothing yet.
func (n *Node) newMember() (*member, error) {
	m := &member{
		node: n, log: n.log, settings: &n.cfg.Cluster, dir: n.cfg.DataDir, made: make(chan struct{}),
		opened: make(chan struct{}), nodes: newNodeTable(), endpoints: newEndpointTable(),
		otherCluster: make(chan struct{}, 1), disk: n.machine.Disk,
	}
	m.queues.m = m
	m.lag.OnDisk, m.lag.Changed, m.lagChanged = m.nodes.onDisk, m.slowChanged, make(chan struct{}, 1)
	m.ctx, m.stop = context.WithCancelCause(context.Background())
	m.beginUptime()
	err := m.repairFiles()
	if err != nil {
		return m, err
	}
	m.membership, err = readMembership(n.machine.Disk, m.dir)
	if err == nil && n.leaving {
		m.membership.Role = n.admittedAs(m.membership.Role)
	}
	return m, err
}

// cleanFile exists in the data folder while the node is stopped after a clean shutdown.
const cleanFile = "clean"

// start joins the node's cluster, or founds one. It returns when the broker has all definitions and the node may serve,
// or when ctx ends.
func (m *member) start(ctx context.Context, b *broker.Broker, o replica.Options) error {
	defer context.AfterFunc(ctx, func() { m.stop(context.Cause(ctx)) })()
	m.broker = b
	if err := m.listen(o); err != nil {
		return err
	}
	if err := m.openGossip(); err != nil {
		return err
	}
	if m.superseded(m.ctx) {
		return cluster.ErrRecovered
	}
	founds, join, err := m.form(m.ctx)
	if err != nil {
		return err
	}
	if len(join) > 0 {
		if err := m.checkEmpty(); err != nil {
			return err
		}
	}
	if err := m.openLog(join); err != nil {
		return m.podRefusal(err)
	}
	if len(join) > 0 && m.settings.ByKubernetes() {
		m.replaceFormer(m.ctx, join)
	}
	if err := m.openGroup(founds, join); err != nil {
		return err
	}
	var refusal *consensus.LastCopyError
	if err := m.started(); errors.As(err, &refusal) {
		return fmt.Errorf("%w: %s", err, m.listCopies(refusal.Queues))
	} else if err != nil {
		return m.podRefusal(err)
	}
	if err := m.initCluster(); err != nil {
		return err
	}
	if err := m.forgetLost(); err != nil {
		return err
	}
	context.AfterFunc(m.ctx, func() {
		// A restart applies the log again. If the same entry fails again, the process ends.
		why := context.Cause(m.ctx)
		if needsRestart(why) || mustJoinAsNew(why) || errors.Is(why, consensus.ErrCannotApply) {
			m.node.restart(why)
		}
	})
	return nil
}

// openGossip starts the gossip, which at first has only this node.
func (m *member) openGossip() error {
	advertise, err := m.advertise()
	if err != nil {
		return err
	}
	meta := cluster.Metadata{Name: m.node.Name(), Role: m.role()}
	m.gossip, err = cluster.OpenMembers(m.net, meta, advertise)
	return err
}

// checkEmpty returns an error if a node that is to join a cluster has definitions or messages of its own.
func (m *member) checkEmpty() error {
	if err := consensus.MayJoin(m.disk, m.dir); errors.Is(err, consensus.ErrOwnDefinitions) {
		return fmt.Errorf("%w: 'mqctl join_cluster' resets the node, and sets its messages aside", err)
	} else if err != nil {
		return err
	}
	if m.node.store.WasUsed() && consensus.IsNew(m.disk, m.dir) {
		return errForeignMessages
	}
	return nil
}

// openGroup opens the consensus group, and starts the tasks that use it. founds and join are the results of form.
func (m *member) openGroup(founds bool, join []cluster.ID) error {
	if founds {
		if err := machine.WriteFile(m.disk, filepath.Join(m.dir, founderFile), nil); err != nil {
			return err
		}
	}
	m.clean = machine.RemoveFile(m.disk, filepath.Join(m.dir, cleanFile)) == nil
	g, err := consensus.Open(consensus.Options{
		Dir: m.dir, Net: m.net, Name: m.node.Name(), Address: m.address(), Role: roles[m.role()], Clean: m.clean,
		Wiped: m.node.wiped, Found: founds, Join: join, Definitions: stateMachine{m.node.stateMachine(), m},
		Queues: &m.queues, Program: versions.This(Version),
		ClosedBy: m.node.closedBy, Stored: m.stored.Load(), Log: m.log, Halted: m.stop,
	})
	if err != nil {
		return err
	}
	m.clean = false
	m.group, m.node.upgrader = g, g
	close(m.opened)
	m.tasks.Go(m.keepGossiping) // all end with ctx
	m.tasks.Go(m.watchSlow)
	m.tasks.Go(m.watchClocks)
	m.tasks.Go(func() { m.watchSplit(founds || len(join) > 0) })
	return nil
}

// listen opens the node's port for other nodes.
func (m *member) listen(o replica.Options) error {
	keys, err := clusterKeys(m.node.Settings())
	if err != nil {
		return err
	}
	self, err := cluster.OpenIdentity(m.disk, m.dir)
	if err != nil {
		return err
	}
	m.net, err = cluster.Listen(cluster.Options{
		Self: self, Keys: keys, Listen: m.settings.Listen, Handler: m, Log: m.log, Preauth: m.node.preauth,
		Admit: m.admit, Repair: m.serveRepair, OtherCluster: m.refusedOtherCluster, Held: true,
		Role: m.role(), Machine: m.node.machine, Gate: m.broker.Gate(),
	})
	if err != nil {
		return clusterListenError(m.settings.Listen, err)
	}
	o.Net, o.Host, o.Log = mirrorNet{m}, &m.queues, m.log
	o.Self, o.Valid, o.Propose, o.Report = m.self, m.valid, m.proposeRequests, m.report
	o.Quarantine = m.broker.Quarantine
	o.Describe = func(id group) []any { return m.broker.OwnerOf(uint64(id)).Attrs() }
	o.SyncRates = func() replica.SyncRates {
		c := &m.node.Settings().Cluster
		return replica.SyncRates{Max: c.SyncRateMax, Busy: c.SyncRateBusy}
	}
	o.Mirror.Lag = &m.lag
	o.CommitDelay = time.Duration(m.node.cfg.CommitDelay) * time.Millisecond
	m.replicas = replica.New(o)
	m.hub = remote.New(remote.Options{Net: m.net, Log: m.log, Reply: m.replied})
	close(m.made)
	m.log.Info("accepting cluster connections", "address", m.net.Addr().String(), "node", self.Node.String())
	return nil
}

// clusterListenError is listenError for the port between nodes.
func clusterListenError(addr string, err error) error {
	return listenError(addr, "other nodes", "warren.cluster_listen", err)
}

// clusterKeys reads the certificates for TLS between nodes, or makes a new one.
func clusterKeys(cfg *config.Config) (k cluster.Keys, err error) {
	c := cfg.Cluster
	k = cluster.Keys{Secret: c.Secret, OtherSecret: c.OtherSecret, OrPlain: c.TLS == config.ClusterAutoTLS}
	switch c.TLS {
	case config.ClusterAutoTLS, config.ClusterSecretTLS:
		k.TLS, err = cluster.SecretTLS()
	case config.ClusterFileTLS:
		k.TLS, err = cluster.FileTLS(cfg.TLS)
	}
	return k, err
}

// setClusterKeys gives a running member the keys of new settings.
func (n *Node) setClusterKeys(cfg *config.Config) error {
	m := n.member.Load()
	if m == nil || m.running() == nil {
		return nil
	}
	keys, err := clusterKeys(cfg)
	if err != nil {
		return err
	}
	return m.net.SetKeys(keys)
}

// running returns the group, nil if it is not open.
func (m *member) running() *consensus.Group {
	select {
	case <-m.opened:
		return m.group
	default:
		return nil
	}
}

func (m *member) admit(who cluster.Identity) error {
	if g := m.running(); g != nil {
		return g.Admit(who)
	}
	return nil
}

func (m *member) role() string { return cmp.Or(m.membership.Role, m.settings.Role) }

// started waits until the group has admitted the node, and logs warnings if that takes long.
func (m *member) started() error {
	for {
		ctx, stop := context.WithTimeout(m.ctx, proposeTimeout)
		err := m.group.Started(ctx)
		stop()
		if cause := context.Cause(m.ctx); cause != nil {
			return cause
		}
		if !errors.Is(err, consensus.ErrNoMajority) {
			return err
		}
		m.log.Warn("waiting for the cluster: no majority of the voters reachable")
	}
}

// initCluster creates the default definitions of a new cluster, unless its founder had definitions as a standalone
// node. The other nodes wait for the founder's definitions.
func (m *member) initCluster() error {
	known := func() bool {
		_, ok := m.broker.GlobalParameter(broker.ClusterIDName)
		return ok
	}
	_, err := m.disk.Stat(filepath.Join(m.dir, founderFile))
	founder := err == nil
	if !founder && !known() {
		m.log.Info("waiting for definitions from the founding node")
		if err := m.await(known); err != nil {
			return err
		}
	}
	m.awaitVote()
	if err := m.await(m.valid); err != nil { // the settings may add definitions, which need a quorum
		return err
	}
	m.broker.Begin()
	if err := m.node.initDefinitions(!known() && len(m.broker.VHosts()) == 0); err != nil {
		return err
	}
	if founder { // otherwise each node would show its own name
		if err := m.broker.SetClusterName(m.broker.ClusterName()); err != nil {
			return err
		}
	}
	if _, err := clusterID(m.broker); err != nil {
		return err
	}
	if !founder {
		return nil
	}
	return m.disk.Remove(filepath.Join(m.dir, founderFile))
}

// await waits until done returns true, or the member stops.
func (m *member) await(done func() bool) error {
	for !done() {
		select {
		case <-m.ctx.Done():
			return context.Cause(m.ctx)
		case <-time.After(pollEvery):
		}
	}
	return nil
}

// awaitVote waits until this node is a voter, so that a cluster of three can lose a node right after its start. The
// wait is limited, because not every node of a large cluster gets a vote.
func (m *member) awaitVote() {
	end := time.Now().Add(voteTimeout)
	m.await(func() bool { return m.group.Votes() || time.Now().After(end) })
}

// founderFile exists in the founder's data folder until the cluster has its definitions. The node's number does not
// identify the founder: others may be admitted before it.
const founderFile = "founder"

// advertise returns the configured IP address at which others reach this node, nil if it is to be detected.
func (m *member) advertise() (net.IP, error) {
	if m.settings.Address == "" {
		return nil, nil
	}
	found, err := net.DefaultResolver.LookupIP(m.ctx, "ip", m.settings.Address)
	if err != nil {
		return nil, fmt.Errorf("find this node's own address (warren.cluster_address): %w", err)
	}
	return found[0], nil
}

// address returns the address that this node advertises.
func (m *member) address() string {
	for _, one := range m.gossip.All() {
		if one.ID == m.net.Self().Node {
			return one.Address
		}
	}
	return m.net.Addr().String()
}

// keepGossiping keeps this node and the others in each other's gossip. Gossip needs help when a node is new, has moved,
// or was dropped after a long absence. Without a lease, keepGossiping also repeats the discovery, because all other
// nodes may have moved.
func (m *member) keepGossiping() {
	for cut := false; ; cut = !m.valid() {
		alive := map[cluster.ID]bool{}
		for _, one := range m.gossip.All() {
			alive[one.ID] = true
		}
		for id, address := range m.net.Addresses() {
			// A node that was recovered without this node refuses the link, but still answers the gossip's pings.
			if !alive[id] || cut && !m.net.Reaches(id) {
				err := m.gossip.Join(m.ctx, []string{address}) // retried in the next round
				// A node that is still part of a working majority keeps its data.
				if errors.Is(err, cluster.ErrRecovered) && cut && !m.valid() {
					m.stop(cluster.ErrRecovered)
				}
			}
		}
		if !m.valid() {
			m.rediscover()
		}
		select {
		case <-m.ctx.Done():
			return
		case <-time.After(pulse.Until(gossipCheckEvery)):
		}
	}
}

// rediscover discovers nodes as the settings specify, and joins their gossip.
func (m *member) rediscover() {
	p, err := m.findSeeds(m.ctx, new(seedSearch))
	if err != nil {
		return // retried in the next round
	}
	if err := m.podRefusal(m.gossip.Join(m.ctx, p.addresses)); err == errForgotten && !m.valid() {
		m.stop(err)
	}
}

// reportLease logs when the node loses its lease and cannot serve, and when it regains it. It also keeps the
// modification time of the data folder's lock at the last time that the node had a lease; see PreviewRecovery.
func (m *member) reportLease() {
	cut := !m.valid()
	if !cut {
		m.disk.Touch(filepath.Join(m.dir, lockFile)) // a failure is retried a second later
	}
	switch {
	case cut == m.leaseLost:
		return
	case cut:
		m.log.Error("no quorum: nothing is confirmed, and only streams deliver, until a majority is reachable")
	default:
		m.log.Info("quorum regained")
	}
	m.leaseLost = !m.leaseLost
}

// progressTimeout is how long a node that stops waits for mirrors to store the progress of its subscriptions.
const progressTimeout = time.Second

// retire lets other nodes take over this node's queues. Its clients have already disconnected.
func (m *member) retire() {
	g := m.running()
	if g != nil && m.role() == config.RAMNode && !m.saved {
		m.awaitRAMCopies(g)
	}
	if g != nil && g.Valid() {
		m.moveLeadersBeforeStop()
		m.broker.StoreProgress(progressTimeout)
		ctx, stop := context.WithTimeout(m.ctx, retireTimeout)
		defer stop()
		if err := g.Retire(ctx); err != nil {
			m.log.Warn("lease not returned: other nodes take over when it expires", "error", err)
		}
	}
}

// awaitRAMCopies waits until other nodes have copied the messages that only this RAM node has.
func (m *member) awaitRAMCopies(g *consensus.Group) {
	began := time.Now()
	for logged := false; ; time.Sleep(ramCopyEvery) {
		waited := time.Since(began)
		n := g.SoleCopies(m.Self(), waited < absentNodeTimeout)
		switch {
		case n == 0 || m.ctx.Err() != nil: // or this node's state is too outdated to tell
			return
		case waited > ramCopyTimeout || waited > absentNodeTimeout && !g.Valid(): // a minority cannot decide anything
			m.log.Error("in-memory messages lost: no other node had them", "queues", n)
			return
		case !logged:
			logged = true
			m.log.Info("shutdown delayed until unreplicated in-memory messages are copied", "queues", n)
		}
	}
}

// close ends the node's part in the cluster, also after any failure of start.
func (m *member) close() {
	m.stop(errors.New("the node is stopping"))
	if m.group == nil {
		close(m.opened)
	}
	if m.replicas != nil {
		m.replicas.Close()
	}
	m.tasks.Wait()
	if m.group != nil {
		if err := m.group.Close(); err != nil {
			m.log.Error("closing the consensus group failed", "error", err)
		}
	}
	if l := m.stored.Load(); l != nil {
		if err := l.Close(); err != nil {
			m.log.Error("closing the definitions failed", "error", err)
		}
	}
	if m.gossip != nil {
		leave := m.gossip.Leave
		if m.node.aborted.Load() {
			leave = m.gossip.Close
		}
		if err := leave(); err != nil {
			m.log.Debug("shutdown not announced to the other nodes", "error", err)
		}
	}
	if m.net != nil {
		if err := m.net.Close(); err != nil {
			m.log.Debug("closing the cluster listener failed", "error", err)
		}
		m.endpoints.tasks.Wait()
	}
	if m.ram != nil {
		if err := m.ram.Close(); err != nil {
			m.log.Error("closing the overflow files failed", "error", err)
		}
	}
}

// markClean records a clean shutdown, after all files are closed. stopped means that the node was running; after a
// failed start, markClean only puts back a mark that the start has removed but not used.
func (m *member) markClean(stopped bool) {
	if !stopped && !m.clean {
		return
	}
	if err := machine.WriteFile(m.disk, filepath.Join(m.dir, cleanFile), nil); err != nil {
		m.log.Warn("clean shutdown not recorded", "error", err)
	}
}
