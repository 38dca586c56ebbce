package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/mirror"
)

// Definitions is the part of the state that is opaque to this package. Its methods are called one at a time, in log
// order, and must behave the same on every node.
type Definitions interface {
	// Apply applies an entry, and may keep it. by is the proposing node. After a restart the entries since the last
	// snapshot are applied again. If the result is an error, the rest of the entry's proposal is skipped. An error that
	// wraps errors.ErrUnsupported means that this node cannot apply the entry, and then nothing more is applied. For
	// the entries of a Standalone, by is 0 and p is nil.
	Apply(index uint64, by mirror.NodeID, entry []byte, p mirror.Placement) (result any)

	// Assign may change entries in place, to add what all nodes must take from the log. Assign is called only on the
	// node that is about to append the entries, once that node has applied all earlier entries. If the node has just
	// lost the leadership, the other methods may run at the same time.
	Assign(entries [][]byte)

	// Founded reports that node n has founded the cluster. Node n has the messages of all queues that exist so far.
	Founded(n mirror.NodeID, p mirror.Placement)

	// Restarted reports that a node has a new process, and that any previous process has ended. Boot 0 means that the
	// node was removed.
	Restarted(n mirror.Member, p mirror.Placement)

	// Silent reports that a node's lease has expired. Its process may continue, with all of its clients.
	Silent(n mirror.NodeID)

	// Down reports that a node's process has stopped, or has been silent for so long that it counts as stopped. It may
	// be reported more than once.
	Down(n mirror.NodeID, p mirror.Placement)

	// Recovered reports that the cluster continues from a single node, which may have missed the last entries. Numbers
	// that those entries assigned must not be assigned again. Restarted has been called for all other nodes.
	Recovered()

	// SetVersion reports the cluster version and the nodes' programs, whenever they may have changed. When it returns,
	// the data folder must refuse programs that do not support State.Finalized. After an error nothing more is applied.
	SetVersion(*versions.State) error

	// Admitted reports the nodes that are no witnesses, whenever one may have been admitted or has lost its lease. The
	// first call is for the admission of this process, which has the number self. A lease counts only after the call.
	Admitted(self mirror.NodeID, nodes []mirror.Admission)

	// Snapshot returns a function that writes the current state. Further entries are applied while it runs.
	Snapshot() (write func(io.Writer) error, err error)

	// Restore replaces the whole state with a snapshot that was made after the entry at index.
	Restore(index uint64, r io.Reader) error
}

// Queues are this node's mirrors.
type Queues interface {
	// Decided reports the decisions of the entry at index, in order. One queue may have several changes. If all is set,
	// changes lists every existing decision, and any other queue is gone. The first call has all set, and comes when
	// this incarnation of the node is admitted. Nothing may be served before the first call.
	Decided(index uint64, changes []mirror.Change, all bool)

	// LogInfo describes this node's copy of a queue, or returns false if the node has no copy.
	LogInfo(mirror.GroupID) (mirror.LogInfo, bool)

	// HandOver transfers the leadership of a queue from this node to another one. Unless must is set, the queue stays
	// while it has unacknowledged deliveries, because they would be redelivered. The result is false if it stays.
	HandOver(q mirror.GroupID, to mirror.NodeID, must bool) bool
}

// Options configure a Group.
type Options struct {
	Dir      string       // the data folder, which is locked
	Stored   *Log         // the log in Dir, after its CatchUp; the Group closes it
	Net      *cluster.Net // its Handler and Options.Admit must forward to Called and Admit
	Name     string       // node name for operators and policies; unique in the cluster
	Address  string       // where other nodes reach this one
	Role     mirror.Role
	Clean    bool          // the previous process shut down cleanly
	Wiped    bool          // the data that earlier processes had on disk is gone
	ClosedBy mirror.Member // as in mirror.BootInfo
	Program  versions.Program

	// A node without a group either founds one, or joins the group of any node in Join. Their addresses must have been
	// passed to Net.Link.
	Found bool
	Join  []cluster.ID

	Definitions Definitions
	Queues      Queues
	Log         *slog.Logger

	// Halted is called once if the node cannot apply an entry; why wraps ErrCannotApply. The node has then lost its
	// lease for good, and the Group should be closed. Halted must not block, and may be nil.
	Halted func(why error)
}

// Raft's timeouts for a silent leader. A node's lease takes longer to expire, so these timeouts do not determine the
// failover time. A leader survives a stall of electionTimeout minus heartbeatEvery.
const (
	electionTimeout = 600 * time.Millisecond
	leaderLease     = electionTimeout // a leader steps down after this time without answers

	// Followers learn of a commit from broadcastCommit, with the next entry, or after once to twice this time.
	commitTimeout = 50 * time.Millisecond
)

// A Group is this node's member of the consensus group. Any goroutine may call its methods.
type Group struct {
	options   Options
	self      cluster.Identity
	net       *cluster.Net
	log       *slog.Logger
	store     *logStore
	raft      *raft.Raft
	raftEnded chan struct{}          // closed when raft answers no more futures; see await
	streams   *raft.NetworkTransport // underlies transport
	transport *transport
	state     *state
	opened    time.Duration // start time of this process

	proposals chan *proposal     // to sendProposals
	requests  chan *request      // to lead: bundles
	renewals  chan *request      // to lead: lease renewals
	ended     chan mirror.Member // to lead: incarnations of nodes that have ended
	elected   chan struct{}      // to supervise, capacity 1: this node has begun to lead

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	tasks sync.WaitGroup

	ready   chan struct{} // closed when this incarnation is admitted or refused
	refused error         // immutable when ready is closed

	applied atomic.Pointer[applied] // the bundle that sendProposals waits for

	addresses map[cluster.ID]string // addresses of the other nodes; owned by lead, like gone
	gone      map[cluster.ID]time.Duration

	awaited map[mirror.NodeID]int // number of leaderless queues by awaited node; owned by supervise

	leaseMu sync.Mutex // guards lease and retired
	lease   mirror.Lease
	retired bool         // the node no longer serves
	until   atomic.Int64 // lease.Until, or 0
	clock   cachedClock  // see fastNow
}

// Open starts the node's part in the group. Use Started to wait until the node is admitted.
func Open(o Options) (*Group, error) {
	g := &Group{
		options: o, opened: o.Net.Machine().BootTime(), self: o.Net.Self(), net: o.Net, log: o.Log,
		proposals: make(chan *proposal, maxGathered), requests: make(chan *request, maxGathered),
		renewals: make(chan *request), ended: make(chan mirror.Member), ready: make(chan struct{}),
		gone: map[cluster.ID]time.Duration{}, elected: make(chan struct{}, 1), raftEnded: make(chan struct{}),
	}
	g.state = &state{self: g.self, defs: o.Definitions, program: o.Program, table: &mirror.Table{}}
	g.state.onEntry, g.state.onBundle, g.state.halted = g.decided, g.bundleApplied, g.halt
	g.ctx, g.stop = context.WithCancel(context.Background())
	if err := g.openRaft(); err != nil {
		g.stop()
		return nil, err
	}
	g.linkPeers()
	g.tasks.Go(g.sendProposals) // all end with ctx
	g.tasks.Go(g.lead)
	g.tasks.Go(g.supervise)
	g.tasks.Go(g.keepLease)
	return g, nil
}

// ErrOwnDefinitions is the error for a single node that is to join a cluster.
var ErrOwnDefinitions = errors.New("this node has definitions of its own, which would be lost if it joined a cluster")

// MayJoin returns ErrOwnDefinitions if a data folder has the log of a Standalone. The folder's node must not be
// running.
func MayJoin(disk machine.Disk, dir string) error {
	s, err := openLogStore(disk, dir, nil)
	if err != nil {
		return err
	}
	defer s.Close()
	index, _, err := s.end()
	if index > 0 && !s.clustered() {
		return ErrOwnDefinitions
	}
	return err
}

func (g *Group) openRaft() (err error) {
	g.store = g.options.Stored.store
	err = g.prepareLog()
	if err == nil {
		err = g.ownCluster()
	}
	if err != nil {
		return errors.Join(err, g.options.Stored.Close())
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.self.Node.String())
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = electionTimeout, electionTimeout, leaderLease
	c.CommitTimeout = commitTimeout
	c.NoLegacyTelemetry = true
	c.Logger = cluster.LibraryLogger(g.log, "raft")
	g.streams = g.net.Consensus()
	g.transport = newTransport(g.ctx, g.streams, g.net, g.store, g.now)
	g.raft, err = raft.NewRaft(c, g.state, g.store, g.store, g.store, g.transport)
	if err != nil {
		err = fmt.Errorf("start the consensus group: %w", cmp.Or(g.state.faulted(), err)) // raft hides the reason
		return errors.Join(err, g.streams.Close(), g.options.Stored.Close())
	}
	g.options.Stored.raft.Store(g.raft)
	return nil
}

// prepareLog prepares a log that raft has never used. A founder continues the log that it had as a Standalone, if any.
// Otherwise the cluster begins with the newest version that the founder supports.
func (g *Group) prepareLog() error {
	if g.store.clustered() {
		return nil
	}
	index, _, err := g.store.end()
	switch {
	case err != nil:
		return err
	case g.self.Cluster != (cluster.ID{}):
		return errLogMissing // CatchUp has repaired the log, or has failed
	case g.options.Found && index == 0:
		first := bundle{proposals: [][]byte{pack(nil, firstCommands(g.options.Program)...)}}
		return g.store.leadAlone(g.self.Node, encodeIDs(cluster.NewID(), nil), pack(nil, first.encode()))
	case g.options.Found:
		return g.store.leadAlone(g.self.Node, encodeIDs(cluster.NewID(), nil))
	case index > 0:
		return ErrOwnDefinitions
	}
	return nil
}

// ownID is the store key for the IDs of a cluster that this node has founded or recovered. The IDs are in the store
// because the node may be killed before they are saved in its identity.
var ownID = []byte("founded")

// ownCluster records the cluster's ID in the node's identity, if the node has founded or recovered one.
func (g *Group) ownCluster() error {
	ids, err := g.store.Get(ownID)
	if err == kv.ErrNotFound {
		return nil
	} else if err != nil {
		return err
	}
	id, former := parseIDs(ids)
	if g.self.Cluster == id {
		return nil
	}
	if err := g.net.SetCluster(g.options.Dir, id, former...); err != nil {
		return err
	}
	g.self = g.net.Self()
	g.state.self = g.self
	return nil
}

// Retire announces that this node no longer serves, so that others take over its queues at once instead of waiting for
// its lease to expire.
func (g *Group) Retire(ctx context.Context) error {
	g.changeLease(func(*mirror.Lease) { g.retired = true })
	g.state.mu.RLock()
	n := g.state.reg.find(g.self.Node)
	var number mirror.NodeID
	if n != nil {
		number = n.Number
	}
	g.state.mu.RUnlock()
	if number == 0 {
		return nil
	}
	_, err := g.Propose(ctx, newCommand(down, uint64(number)))
	return err
}

// Close ends this node's part in the group. Without Retire, the others notice when its lease expires. It must be called
// before the Net is closed.
func (g *Group) Close() error {
	g.stop()
	if g.raft.State() == raft.Leader {
		g.raft.LeadershipTransfer().Error() // if this fails, the others elect a leader by themselves
	}
	stopped := g.raft.Shutdown()
	err := errors.Join(g.streams.Close(), stopped.Error()) // a pending call to another node would block the shutdown
	close(g.raftEnded)
	g.tasks.Wait()
	if g.isReady() && g.refused == nil {
		g.saveCheckpoint()
	}
	return errors.Join(err, g.options.Stored.Close())
}

// Started waits until the group has admitted this incarnation of the node. A cluster.Refused error is final, and its
// text tells the operator what to do.
func (g *Group) Started(ctx context.Context) error {
	select {
	case <-g.ready:
		return g.refused
	case <-g.ctx.Done():
		return ErrClosed
	case <-ctx.Done():
		return ErrNoMajority
	}
}

// Votes reports whether this node is a voter, according to the latest configuration that it has received.
func (g *Group) Votes() bool { return slices.Contains(g.voters(), g.self.Node) }

// Admit is for cluster.Options. It refuses removed nodes, and incarnations older than the recorded incarnation.
func (g *Group) Admit(who cluster.Identity) error {
	return g.state.nodes().admit(who) // without the mutex: a new leader needs connections for its heartbeats at once
}

// Self returns this node's number and incarnation as recorded by the group, or zeros if they are not recorded yet.
func (g *Group) Self() mirror.Member {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	if n := g.state.reg.find(g.self.Node); n != nil && n.Who.Is(g.self) {
		return n.Member()
	}
	return mirror.Member{}
}

// Registry returns the records of all nodes, ordered by number. It is cheaper than Nodes.
func (g *Group) Registry() []Node {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return slices.Clone(g.state.reg.Nodes)
}

// AlwaysAlone reports whether the cluster has never had more than one node.
func (g *Group) AlwaysAlone() bool {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.reg.Next == 1
}

// A Status is a node as the group sees it.
type Status struct {
	Node
	Mirrors mirror.Node // Up, Draining, and the numbers of queues that it leads and has
	Voter   bool
	Leader  bool // of the group
}

// Nodes returns the status of all nodes in the cluster, ordered by number.
func (g *Group) Nodes() []Status {
	voters := g.voters()
	_, leader := g.raft.LeaderWithID()
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	all := make([]Status, len(g.state.reg.Nodes))
	for i, n := range g.state.reg.Nodes {
		id := raft.ServerID(n.Who.Node.String())
		all[i] = Status{Node: n, Voter: slices.Contains(voters, n.Who.Node), Leader: id == leader}
		all[i].Mirrors, _ = g.state.table.Node(n.Number)
	}
	return all
}

// names returns the names of the nodes with the given numbers.
func (g *Group) names(numbers []uint64) (names []string) {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	for _, n := range g.state.reg.Nodes {
		if slices.Contains(numbers, uint64(n.Number)) {
			names = append(names, n.Name)
		}
	}
	return names
}

// Decision returns the decision about a queue, nil if there is none.
func (g *Group) Decision(q mirror.GroupID) *mirror.Decision {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Decision(q)
}

// Awaited returns the nodes that a queue without a leader waits for.
func (g *Group) Awaited(q mirror.GroupID) []mirror.NodeID {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	if d := g.state.table.Decision(q); d != nil {
		return g.state.table.Awaited(d)
	}
	return nil
}

// Behind returns for each node the number of queues of which the node lacks messages. Nodes with a count of 0 are left
// out.
func (g *Group) Behind() map[mirror.NodeID]int {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Behind()
}

// SoleCopies returns the number of queues that would lose messages if node n lost its copies now, and that are being
// copied to other running nodes. With away, nodes that are down count as well.
func (g *Group) SoleCopies(n mirror.NodeID, away bool) int {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.SoleCopies(n, away)
}

// Up reports whether a node serves.
func (g *Group) Up(n mirror.NodeID) bool {
	_, up := g.Member(n)
	return up
}

// Member returns the latest incarnation of a node, and whether it serves. The member is zero for an unknown node.
func (g *Group) Member(n mirror.NodeID) (_ mirror.Member, up bool) {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	m, _ := g.state.table.Node(n)
	return m.Member, m.Up
}

// HandOver asks a queue's leader to transfer the leadership to another node, which must be in sync. The leader does so
// as soon as the queue is quiescent.
func (g *Group) HandOver(ctx context.Context, q mirror.GroupID, to mirror.NodeID) error {
	var leader cluster.ID
	g.state.mu.RLock()
	if d := g.state.table.Decision(q); d != nil {
		for _, n := range g.state.reg.Nodes {
			if n.Number == d.Leader.Node {
				leader = n.Who.Node
			}
		}
	}
	g.state.mu.RUnlock()
	_, err := g.askNode(ctx, leader, callHandOver, amqp.AppendUvarints(nil, uint64(q), uint64(to)))
	return err
}

// Leave removes this node, which must no longer serve. It returns when the others no longer need the node's vote; then
// the Group may be closed. The error is a *LastCopyError if queues depend on the node, other than those in empty.
func (g *Group) Leave(ctx context.Context, empty ...mirror.GroupID) error {
	// The node may have been removed already without having learned of it.
	if err := g.forget(ctx, g.self.Node, empty); err != nil && !errors.Is(err, cluster.Refused(errNotMember.Error())) {
		return err
	}
	for {
		if _, err := g.askLeader(ctx, callRemoved, g.who()); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ErrUnsure
		case <-g.ctx.Done():
			return ErrClosed
		case <-time.After(retryPause):
		}
	}
}

func (g *Group) who() []byte {
	b, _ := g.self.MarshalText() // never fails
	return b
}
