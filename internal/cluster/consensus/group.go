package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// Definitions are the part of the state that this package knows nothing of. Its methods are called one at a time, in the order
// of the log, and must do the same on every node.
type Definitions interface {
	// Apply does an entry, which it may keep; by is who proposed it. After a restart entries come again from the last snapshot
	// on. An error as the result ends the entry's proposal.
	Apply(index uint64, by mirror.NodeID, entry []byte, p Placement) (result any)

	// Restarted says that there is a new process of a node, and its former one, if there was any, is no more. With Boot 0 the
	// node was removed.
	Restarted(n mirror.Member, p Placement)

	// Down says that a node does not serve any more: its lease is over, or it has stopped.
	Down(n mirror.NodeID, p Placement)

	// Recovered says that the cluster goes on from one node, which may not have heard of the last entries: what these numbered gets no such
	// number again. Restarted was called for all other nodes.
	Recovered()

	// Snapshot returns what writes everything as it is now. Entries go on while that runs.
	Snapshot() (write func(io.Writer) error, err error)

	// Restore takes everything, as it was after the entry at index, in the place of what there is.
	Restore(index uint64, r io.Reader) error
}

// A Placement decides where queues are, as a part of the entry that is being applied: as mirror.Table does. It is valid until
// the call returns.
type Placement = interface {
	Create(q mirror.GroupID, p *mirror.Policy, near mirror.NodeID)
	SetPolicy(q mirror.GroupID, p *mirror.Policy)
	Delete(q mirror.GroupID)
	Decision(q mirror.GroupID) *mirror.Decision

	// Named returns the node that operators call so, 0 if there is none.
	Named(name string) mirror.NodeID
}

// Queues are this node's mirrors.
type Queues interface {
	// Decided has what the entry at index has decided, in order: there may be several changes of one queue. With all, these are all the decisions that there are: a queue that is
	// not among them is gone. The first call comes, with all, when this start of the node was taken in: nothing may be served
	// before.
	Decided(index uint64, changes []mirror.Change, all bool)

	// Position returns how much this node has of a queue; false if it has no part in it.
	Position(mirror.GroupID) (mirror.Position, bool)

	// HandOver lets a queue that is led here be led by another node. Unless it must be, the queue stays while clients have messages
	// of it, which would come again.
	HandOver(q mirror.GroupID, to mirror.NodeID, must bool)
}

// Options are what a Group needs.
type Options struct {
	Dir     string       // the data folder, which is locked
	Net     *cluster.Net // its Handler and Options.Admit must pass on to Called and Admit
	Name    string       // as operators and policies call it: no other node may have the same
	Address string       // where other nodes find this one
	Role    mirror.Role
	Clean   bool // the process before this one has stopped in order
	Wiped   bool // what former processes had on disk is gone

	// A node that has no group yet founds one, or joins that of any of these, which must be known to Net.Link.
	Found bool
	Join  []cluster.ID

	Definitions Definitions
	Queues      Queues
	Log         *slog.Logger
}

// How long raft waits for its leader. A node's lease takes longer than that to end, so this is not what a failover waits for.
const (
	leaderSilent = 500 * time.Millisecond
	leaderLease  = 400 * time.Millisecond

	// The others hear of what is decided by herald, with the next entry, or after once or twice this time.
	commitHeard = 50 * time.Millisecond
)

// A Group is this node's part in the consensus group.
type Group struct {
	options   Options
	self      cluster.Identity
	net       *cluster.Net
	log       *slog.Logger
	store     *logStore
	raft      *raft.Raft
	streams   *raft.NetworkTransport // what raft's transport rests on
	transport *transport
	state     *state
	opened    time.Duration // when this process began

	proposals chan *proposal     // to the goroutine that carries them to the leader
	requests  chan *request      // to the goroutine that answers while this node leads: bundles
	renewals  chan *request      // to the same: of leases
	ended     chan mirror.Member // to the same: starts of nodes that have ended

	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	tasks sync.WaitGroup

	ready   chan struct{} // closed when this start was taken in, or refused
	refused error         // immutable when ready is closed

	applied atomic.Pointer[applied] // what the carrier waits for

	places map[cluster.ID]string // owned by the chair's goroutine, like gone: where other nodes are
	gone   map[cluster.ID]time.Duration

	awaited map[mirror.NodeID]int // owned by supervise: nodes that queues without a leader wait for, and how many do

	leaseMu sync.Mutex // guards lease and retired
	lease   mirror.Lease
	retired bool         // the node serves nothing any more
	until   atomic.Int64 // lease.Until, or 0
}

// Open starts the node's part in the group. Started says when it was taken in.
func Open(o Options) (*Group, error) {
	g := &Group{
		options: o, opened: now(), self: o.Net.Self(), net: o.Net, log: o.Log,
		proposals: make(chan *proposal), requests: make(chan *request), renewals: make(chan *request), ended: make(chan mirror.Member), ready: make(chan struct{}), gone: map[cluster.ID]time.Duration{},
	}
	g.state = &state{self: g.self, defs: o.Definitions, table: &mirror.Table{}, has: g.decided, done: g.carried}
	g.ctx, g.stop = context.WithCancel(context.Background())
	if err := g.openRaft(); err != nil {
		g.stop()
		return nil, err
	}
	g.linkPlaces()
	g.tasks.Go(g.carry) // all end with ctx
	g.tasks.Go(g.lead)
	g.tasks.Go(g.supervise)
	g.tasks.Go(g.live)
	return g, nil
}

const keptSnapshots = 2

// Folder is where a Group keeps its log and snapshots, in the data folder. A node that has it is one of a cluster.
const Folder = "consensus"

func (g *Group) openRaft() (err error) {
	dir := filepath.Join(g.options.Dir, Folder)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("open the consensus group: %w", err)
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(g.self.Node.String())
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = leaderSilent, leaderSilent, leaderLease
	c.CommitTimeout = commitHeard
	c.NoLegacyTelemetry = true
	c.Logger = cluster.LibraryLogger(g.log, "raft")
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, c.Logger)
	if err != nil {
		return fmt.Errorf("open the consensus group's snapshots: %w", err)
	}
	if g.store, err = openLogStore(dir); err != nil {
		return err
	}
	known, err := raft.HasExistingState(g.store, g.store, snapshots)
	if err == nil {
		err = g.ownCluster(known)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("open the consensus group: %w", err), g.store.Close())
	}
	g.streams = g.net.Consensus()
	if g.options.Found && !known {
		id := g.self.Node.String()
		first := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
		err = raft.BootstrapCluster(c, g.store, g.store, snapshots, g.streams, first)
	}
	if err == nil {
		g.transport = &transport{g.streams, g.net, g.store, g.ctx}
		g.raft, err = raft.NewRaft(c, g.state, g.store, g.store, snapshots, g.transport)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start the consensus group: %w", err), g.streams.Close(), g.store.Close())
	}
	return nil
}

// ownID is where in the store a node that has founded or recovered a cluster has the IDs of that: it may be killed before they are in its
// identity.
var ownID = []byte("founded")

// ownCluster makes the node part of a cluster of its own, if it founds one or has recovered one. known says that it has a group's log already.
func (g *Group) ownCluster(known bool) error {
	ids, err := g.store.Get(ownID)
	member := g.self.Cluster != (cluster.ID{})
	switch {
	case err == nil:
	case member && !known:
		return cluster.Refused(fmt.Sprintf("node %s belongs to a cluster, but what it knew of it is gone from its data folder: reset it, so that it joins as a new node", g.self.Node))
	case member, known || !g.options.Found:
		return nil
	default:
		ids = pastIDs(cluster.NewID(), nil)
		if g.store.Set(ownID, ids) != nil {
			return errors.New("the log cannot be written")
		}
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

// Retire says that this node serves nothing any more, so that others take over its queues at once, and not when its lease is
// over.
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
	_, err := g.Propose(ctx, numbers(down, uint64(number)))
	return err
}

// Close ends this node's part. The others notice it when the lease is over, if it was not retired. It must be called before
// the Net is closed.
func (g *Group) Close() error {
	g.stop()
	if g.raft.State() == raft.Leader {
		g.raft.LeadershipTransfer().Error() // the others choose a leader by themselves, if there is none to take over
	}
	stopped := g.raft.Shutdown()
	err := errors.Join(g.streams.Close(), stopped.Error()) // who waits for another node's answer would hold it up
	g.tasks.Wait()
	return errors.Join(err, g.store.Close())
}

// Started waits until this start of the node was taken in by the group. An error that is a cluster.Refused is final, and says
// what to do.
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

// Votes reports whether this node's vote counts, as far as it has heard.
func (g *Group) Votes() bool {
	f := g.raft.GetConfiguration()
	return f.Error() == nil && slices.ContainsFunc(f.Configuration().Servers, func(s raft.Server) bool {
		return s.ID == raft.ServerID(g.self.Node.String()) && s.Suffrage == raft.Voter
	})
}

// Admit is for cluster.Options: whoever comes must not be older than what the group has recorded of him.
func (g *Group) Admit(who cluster.Identity) error {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.reg.admit(who)
}

// Self returns this node's number and start as the group has recorded them, or zeros before it has.
func (g *Group) Self() mirror.Member {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	if n := g.state.reg.find(g.self.Node); n != nil && n.Who.Is(g.self) {
		return n.Member()
	}
	return mirror.Member{}
}

// Registry returns what is recorded of the nodes, by number. It costs less than Nodes.
func (g *Group) Registry() []Node {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return slices.Clone(g.state.reg.Nodes)
}

// A Status is a node as the group sees it.
type Status struct {
	Node
	Mirrors mirror.Node // Up, Draining, how many queues it leads and has
	Voter   bool
	Leader  bool // of the group
}

// Nodes returns who is in the cluster, by number.
func (g *Group) Nodes() []Status {
	voters := map[raft.ServerID]bool{}
	if f := g.raft.GetConfiguration(); f.Error() == nil {
		for _, s := range f.Configuration().Servers {
			voters[s.ID] = s.Suffrage == raft.Voter
		}
	}
	_, leader := g.raft.LeaderWithID()
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	all := make([]Status, len(g.state.reg.Nodes))
	for i, n := range g.state.reg.Nodes {
		id := raft.ServerID(n.Who.Node.String())
		all[i] = Status{Node: n, Voter: voters[id], Leader: id == leader}
		all[i].Mirrors, _ = g.state.table.Node(n.Number)
	}
	return all
}

// names returns how operators call nodes.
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

// Decision returns what is decided about a queue, nil if there is none.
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

// Behind returns how many queues there are of which each node lacks something, for those that do.
func (g *Group) Behind() map[mirror.NodeID]int {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Behind()
}

// Alone returns how many queues would lose messages if a node forgot them now, though others that run are about to have them; with away,
// also if these do not run.
func (g *Group) Alone(n mirror.NodeID, away bool) int {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	return g.state.table.Alone(n, away)
}

// Up reports whether a node serves.
func (g *Group) Up(n mirror.NodeID) bool {
	g.state.mu.RLock()
	defer g.state.mu.RUnlock()
	m, _ := g.state.table.Node(n)
	return m.Up
}

// HandOver has a queue's leader let another node lead, which must be in sync. It does so as soon as the queue is at rest.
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
	_, err := g.askNode(ctx, leader, isHandOver, numbers(0, uint64(q), uint64(to))[1:])
	return err
}

// Forget removes a node that has stopped for good.
func (g *Group) Forget(ctx context.Context, id cluster.ID) error {
	_, err := g.Propose(ctx, append(Command{forget}, id.String()...))
	return err
}

// Leave removes this node. It must serve nothing any more, and may be closed when the others do not need its vote: then
// Leave returns.
func (g *Group) Leave(ctx context.Context) error {
	// It may be out already, and not have heard of that.
	if err := g.Forget(ctx, g.self.Node); err != nil && !errors.Is(err, cluster.Refused(errStranger.Error())) {
		return err
	}
	for {
		if _, err := g.askLeader(ctx, isOut, g.who()); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ErrUnsure
		case <-g.ctx.Done():
			return ErrClosed
		case <-time.After(again):
		}
	}
}

func (g *Group) who() []byte {
	b, _ := g.self.MarshalText() // never fails
	return b
}
