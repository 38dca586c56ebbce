package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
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
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/internal/store/scrub"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/mirror/replica"
)

// Timeouts and limits of a node in a cluster.
const (
	ProposeTimeout    = 30 * time.Second // for a change of definitions, or the requests of mirrors
	callTimeout       = time.Second      // for a call to another node
	retireTimeout     = 3 * time.Second  // for the others to take over from a node that stops
	ramCopyTimeout    = time.Minute      // for the others to copy a stopping RAM node's unreplicated messages
	absentNodeTimeout = 5 * time.Second  // for such a node that is just starting, or has stalled
	ramCopyEvery      = 20 * time.Millisecond
	voteTimeout       = 2 * time.Second // for this node to become a voter
	gossipCheckEvery  = 5 * time.Second // interval of the search for nodes that gossip has lost
	PollEvery         = 50 * time.Millisecond
)

// A Member is the cluster part of a node, from a start of its application to the end. A standalone node has none.
type Member struct {
	opt        Options
	log        *slog.Logger
	settings   *config.Cluster
	disk       machine.Disk
	dir        string
	membership folder.Membership
	clean      bool // the previous process shut down cleanly
	broker     *broker.Broker

	made      chan struct{} // closed when everything that net's handler needs exists
	Net       *cluster.Net
	Replicas  *replica.Replicas
	hub       *remote.Hub
	ram       *ram.Store            // of a RAM node
	saved     bool                  // a recovery has written ram to disk; guarded by the caller's lock
	saves     map[uint64]*queueSave // by the queues' numbers; guarded by the caller's lock
	gossip    *cluster.Members
	nodes     *nodeTable
	endpoints *endpointTable
	queues    leaderships

	Lag          mirror.Lag
	lagChanged   chan struct{} // capacity 1
	reported     slowReports
	skews        skews
	otherCluster chan struct{} // capacity 1: a node of another cluster has connected

	leaseLost bool          // the loss of the lease has been logged; owned by the caller of ReportLease
	opened    chan struct{} // closed when group is set, or never will be
	Group     *consensus.Group
	stored    atomic.Pointer[consensus.Log] // nil until the log of definitions is open
	uptime    atomic.Pointer[uptime]

	ctx   context.Context // ends with close, or with the reason for a restart
	stop  context.CancelCauseFunc
	tasks sync.WaitGroup
}

// ErrOutdated means that the node was absent for so long that it must restart from the other nodes' state.
var ErrOutdated = errors.New(
	"definitions outdated after a long absence: the node restarts and takes those of the others")

// Options are the parameters of New. The functions may be called by any goroutine.
type Options struct {
	*Host
	Config    *config.Config // as of the start
	Name      string
	Program   versions.Program
	Leaving   bool // the node rejoins only to leave
	Incidents *integrity.Recorder

	Store    *store.Store
	Wiped    bool          // there was no message log
	ClosedBy mirror.Member // the process that closed the message log, if the log is unchanged since

	// Definitions returns the broker's state machine.
	Definitions func() consensus.Definitions
	// InitDefinitions adds the definitions from the settings. fresh means that the cluster has none.
	InitDefinitions func(fresh bool) error
	// Changed is called when the node may have other queues or links to run. It must not block.
	Changed func()
	// Restart restarts the application in the background.
	Restart  func(why error)
	Scrubber func() *scrub.Scrubber // nil while the application does not run
	Node     Node
}

// A Node is what a member needs of the operator's view of its node.
type Node interface {
	API() http.Handler // nil while the application is stopped
	Drain(context.Context) ([]string, error)
	Draining() bool
}

// New creates a member and reads its membership. It opens nothing yet.
func New(opt Options) (*Member, error) {
	m := &Member{
		opt: opt, log: opt.Log, settings: &opt.Config.Cluster, dir: opt.Config.DataDir, made: make(chan struct{}),
		opened: make(chan struct{}), nodes: newNodeTable(), endpoints: newEndpointTable(),
		otherCluster: make(chan struct{}, 1), disk: opt.Machine.Disk,
	}
	m.queues.m = m
	m.Lag.OnDisk, m.Lag.Changed, m.lagChanged = m.nodes.onDisk, m.slowChanged, make(chan struct{}, 1)
	m.ctx, m.stop = context.WithCancelCause(context.Background())
	m.BeginUptime()
	err := m.repairFiles()
	if err != nil {
		return m, err
	}
	m.membership, err = folder.ReadMembership(opt.Machine.Disk, m.dir)
	if err == nil && opt.Leaving {
		m.membership.Role = opt.admittedAs(m.membership.Role)
	}
	return m, err
}

// Start joins the node's cluster, or founds one. It returns when the broker has all definitions and the node may serve,
// or when ctx ends.
func (m *Member) Start(ctx context.Context, b *broker.Broker) (err error) {
	defer context.AfterFunc(ctx, func() { m.stop(context.Cause(ctx)) })()
	m.broker = b
	o := replica.Options{Store: m.opt.Store, Cache: b.Logs.Cache()}
	if m.Role() == config.RAMNode {
		dir := filepath.Join(m.dir, folder.OverflowDir)
		m.ram, err = ram.Open(m.disk, dir, m.opt.Config.CacheBytes, folder.StoreOptions(m.opt.Machine))
		if err != nil {
			return fmt.Errorf("open the files for what memory has no room for: %w", err)
		}
		o.Store, o.RAM = nil, m.ram
	}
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
		if NeedsRestart(why) || MustJoinAsNew(why) || errors.Is(why, consensus.ErrCannotApply) {
			m.opt.Restart(why)
		}
	})
	return nil
}

// openGossip starts the gossip, which at first has only this node.
func (m *Member) openGossip() error {
	advertise, err := m.advertise()
	if err != nil {
		return err
	}
	meta := cluster.Metadata{Name: m.opt.Name, Role: m.Role()}
	m.gossip, err = cluster.OpenMembers(m.Net, meta, advertise)
	return err
}

// checkEmpty returns an error if a node that is to join a cluster has definitions or messages of its own.
func (m *Member) checkEmpty() error {
	if err := consensus.MayJoin(m.disk, m.dir); errors.Is(err, consensus.ErrOwnDefinitions) {
		return fmt.Errorf("%w: 'mqctl join_cluster' resets the node, and sets its messages aside", err)
	} else if err != nil {
		return err
	}
	if m.opt.Store.WasUsed() && consensus.IsNew(m.disk, m.dir) {
		return errForeignMessages
	}
	return nil
}

// openGroup opens the consensus group, and starts the tasks that use it. founds and join are the results of form.
func (m *Member) openGroup(founds bool, join []cluster.ID) error {
	if founds {
		if err := machine.WriteFile(m.disk, filepath.Join(m.dir, folder.FounderFile), nil); err != nil {
			return err
		}
	}
	m.clean = machine.RemoveFile(m.disk, filepath.Join(m.dir, folder.CleanFile)) == nil
	g, err := consensus.Open(consensus.Options{
		Dir: m.dir, Net: m.Net, Name: m.opt.Name, Address: m.Address(), Role: roles[m.Role()], Clean: m.clean,
		Wiped: m.opt.Wiped, Found: founds, Join: join, Definitions: stateMachine{m.opt.Definitions(), m},
		Queues: &m.queues, Program: m.opt.Program,
		ClosedBy: m.opt.ClosedBy, Stored: m.stored.Load(), Log: m.log, Halted: m.stop,
	})
	if err != nil {
		return err
	}
	m.clean = false
	m.Group = g
	close(m.opened)
	m.tasks.Go(m.keepGossiping) // all end with ctx
	m.tasks.Go(m.watchSlow)
	m.tasks.Go(m.watchClocks)
	m.tasks.Go(func() { m.watchSplit(founds || len(join) > 0) })
	return nil
}

// listen opens the node's port for other nodes.
func (m *Member) listen(o replica.Options) error {
	keys, err := clusterKeys(m.opt.Settings())
	if err != nil {
		return err
	}
	self, err := cluster.OpenIdentity(m.disk, m.dir)
	if err != nil {
		return err
	}
	m.Net, err = cluster.Listen(cluster.Options{
		Self: self, Keys: keys, Listen: m.settings.Listen, Handler: m, Log: m.log, Preauth: m.opt.Preauth,
		Admit: m.admit, Repair: m.serveRepair, OtherCluster: m.RefusedOtherCluster, Held: true,
		Role: m.Role(), Machine: m.opt.Machine, Gate: m.broker.Gate(),
	})
	if err != nil {
		return clusterListenError(m.settings.Listen, err)
	}
	o.Net, o.Host, o.Log = mirrorNet{m}, &m.queues, m.log
	o.Self, o.Valid, o.Propose, o.Report = m.SelfMember, m.Valid, m.proposeRequests, m.report
	o.Quarantine = m.broker.Quarantine
	o.Describe = func(id group) []any { return m.broker.OwnerOf(uint64(id)).Attrs() }
	o.SyncRates = func() replica.SyncRates {
		c := &m.opt.Settings().Cluster
		return replica.SyncRates{Max: c.SyncRateMax, Busy: c.SyncRateBusy}
	}
	o.Mirror.Lag = &m.Lag
	o.CommitDelay = time.Duration(m.opt.Config.CommitDelay) * time.Millisecond
	m.Replicas = replica.New(o)
	m.hub = remote.New(remote.Options{Net: m.Net, Log: m.log, Reply: m.replied})
	close(m.made)
	m.log.Info("accepting cluster connections", "address", m.Net.Addr().String(), "node", self.Node.String())
	return nil
}

// clusterListenError is config.ListenError for the port between nodes.
func clusterListenError(addr string, err error) error {
	return config.ListenError(addr, "other nodes", "warren.cluster_listen", err)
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

// running returns the group, nil if it is not open.
func (m *Member) running() *consensus.Group {
	select {
	case <-m.opened:
		return m.Group
	default:
		return nil
	}
}

func (m *Member) admit(who cluster.Identity) error {
	if g := m.running(); g != nil {
		return g.Admit(who)
	}
	return nil
}

func (m *Member) Role() string { return cmp.Or(m.membership.Role, m.settings.Role) }

// started waits until the group has admitted the node, and logs warnings if that takes long.
func (m *Member) started() error {
	for {
		ctx, stop := context.WithTimeout(m.ctx, ProposeTimeout)
		err := m.Group.Started(ctx)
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
func (m *Member) initCluster() error {
	known := func() bool {
		_, ok := m.broker.GlobalParameter(broker.ClusterIDName)
		return ok
	}
	_, err := m.disk.Stat(filepath.Join(m.dir, folder.FounderFile))
	founder := err == nil
	if !founder && !known() {
		m.log.Info("waiting for definitions from the founding node")
		if err := m.await(known); err != nil {
			return err
		}
	}
	m.awaitVote()
	if err := m.await(m.Valid); err != nil { // the settings may add definitions, which need a quorum
		return err
	}
	m.broker.Begin()
	if err := m.opt.InitDefinitions(!known() && len(m.broker.VHosts()) == 0); err != nil {
		return err
	}
	if founder { // otherwise each node would show its own name
		if err := m.broker.SetClusterName(m.broker.ClusterName()); err != nil {
			return err
		}
	}
	if _, err := ClusterID(m.broker); err != nil {
		return err
	}
	if !founder {
		return nil
	}
	return m.disk.Remove(filepath.Join(m.dir, folder.FounderFile))
}

// await waits until done returns true, or the member stops.
func (m *Member) await(done func() bool) error {
	for !done() {
		if !pulse.Sleep(m.ctx.Done(), PollEvery) {
			return context.Cause(m.ctx)
		}
	}
	return nil
}

// awaitVote waits until this node is a voter, so that a cluster of three can lose a node right after its start. The
// wait is limited, because not every node of a large cluster gets a vote.
func (m *Member) awaitVote() {
	end := time.Now().Add(voteTimeout)
	m.await(func() bool { return m.Group.Votes() || time.Now().After(end) })
}

// advertise returns the configured IP address at which others reach this node, nil if it is to be detected.
func (m *Member) advertise() (net.IP, error) {
	if m.settings.Address == "" {
		return nil, nil
	}
	found, err := net.DefaultResolver.LookupIP(m.ctx, "ip", m.settings.Address)
	if err != nil {
		return nil, fmt.Errorf("find this node's own address (warren.cluster_address): %w", err)
	}
	return found[0], nil
}

// Address returns the address that this node advertises.
func (m *Member) Address() string {
	for _, one := range m.gossip.All() {
		if one.ID == m.Net.Self().Node {
			return one.Address
		}
	}
	return m.Net.Addr().String()
}

// keepGossiping keeps this node and the others in each other's gossip. Gossip needs help when a node is new, has moved,
// or was dropped after a long absence. Without a lease, keepGossiping also repeats the discovery, because all other
// nodes may have moved.
func (m *Member) keepGossiping() {
	for cut := false; ; cut = !m.Valid() {
		alive := map[cluster.ID]bool{}
		for _, one := range m.gossip.All() {
			alive[one.ID] = true
		}
		for id, address := range m.Net.Addresses() {
			// A node that was recovered without this node refuses the link, but still answers the gossip's pings.
			if !alive[id] || cut && !m.Net.Reaches(id) {
				err := m.gossip.Join(m.ctx, []string{address}) // retried in the next round
				// A node that is still part of a working majority keeps its data.
				if errors.Is(err, cluster.ErrRecovered) && cut && !m.Valid() {
					m.stop(cluster.ErrRecovered)
				}
			}
		}
		if !m.Valid() {
			m.rediscover()
		}
		if !pulse.Sleep(m.ctx.Done(), pulse.Until(gossipCheckEvery)) {
			return
		}
	}
}

// rediscover discovers nodes as the settings specify, and joins their gossip.
func (m *Member) rediscover() {
	p, err := m.findSeeds(m.ctx, new(seedSearch))
	if err != nil {
		return // retried in the next round
	}
	if err := m.podRefusal(m.gossip.Join(m.ctx, p.addresses)); err == errForgotten && !m.Valid() {
		m.stop(err)
	}
}

// ReportLease logs when the node loses its lease and cannot serve, and when it regains it. It also keeps the
// modification time of the data folder's lock at the last time that the node had a lease; see PreviewRecovery.
func (m *Member) ReportLease() {
	cut := !m.Valid()
	if !cut {
		m.disk.Touch(filepath.Join(m.dir, folder.LockFile)) // a failure is retried a second later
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

// prepareTimeout is how long a node that stops waits for other nodes: see broker.Broker.PrepareStop.
const prepareTimeout = time.Second

// Retire lets other nodes take over this node's queues. Its clients have already disconnected.
func (m *Member) Retire() {
	g := m.running()
	if g != nil && m.Role() == config.RAMNode && !m.saved {
		m.awaitRAMCopies(g)
	}
	if g != nil && g.Valid() {
		m.moveLeadersBeforeStop()
		m.broker.PrepareStop(prepareTimeout)
		ctx, stop := context.WithTimeout(m.ctx, retireTimeout)
		defer stop()
		if err := g.Retire(ctx); err != nil {
			m.log.Warn("lease not returned: other nodes take over when it expires", "error", err)
		}
	}
}

// awaitRAMCopies waits until other nodes have copied the messages that only this RAM node has.
func (m *Member) awaitRAMCopies(g *consensus.Group) {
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

// Close ends the node's part in the cluster, also after any failure of Start. If aborted is true, the other nodes are
// not told.
func (m *Member) Close(aborted bool) {
	m.stop(errors.New("the node is stopping"))
	if m.Group == nil {
		close(m.opened)
	}
	if m.Replicas != nil {
		m.Replicas.Close()
	}
	m.tasks.Wait()
	if m.Group != nil {
		if err := m.Group.Close(); err != nil {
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
		if aborted {
			leave = m.gossip.Close
		}
		if err := leave(); err != nil {
			m.log.Debug("shutdown not announced to the other nodes", "error", err)
		}
	}
	if m.Net != nil {
		if err := m.Net.Close(); err != nil {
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

// MarkClean records a clean shutdown, after all files are closed. stopped means that the node was running; after a
// failed start, MarkClean only puts back a mark that the start has removed but not used.
func (m *Member) MarkClean(stopped bool) {
	if !stopped && !m.clean {
		return
	}
	if err := machine.WriteFile(m.disk, filepath.Join(m.dir, folder.CleanFile), nil); err != nil {
		m.log.Warn("clean shutdown not recorded", "error", err)
	}
}

// SetKeys gives a running member the keys of new settings.
func (m *Member) SetKeys(cfg *config.Config) error {
	if m.running() == nil {
		return nil
	}
	keys, err := clusterKeys(cfg)
	if err != nil {
		return err
	}
	return m.Net.SetKeys(keys)
}

// IsRunning reports whether Start has opened the Group.
func (m *Member) IsRunning() bool { return m.running() != nil }

// Stop ends the member's work. Some reasons make the node restart: see NeedsRestart.
func (m *Member) Stop(why error) { m.stop(why) }
