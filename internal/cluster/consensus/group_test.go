package consensus

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/longlock"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/leak"
	"github.com/warrenmq/warren/mirror"
)

func TestMain(m *testing.M) { leak.Main(m) }

// A list implements Definitions and records its entries. The entry "no" is refused, and an entry from create places a
// queue.
type list struct {
	mu         longlock.Mutex // tests hold it to stall the node
	entries    []string
	restored   int
	nodeEvents []string // of nodes
	unknown    string   // an entry that cannot be decoded
	gate       versions.Gate
}

func create(q mirror.GroupID, m mirror.Mode, near mirror.NodeID) Command {
	return Define(fmt.Appendf(nil, "create %d %d %d", q, m, near))
}

func (l *list) Apply(_ uint64, _ mirror.NodeID, entry []byte, p mirror.Placement) any {
	if string(entry) == "no" {
		return errors.New("as you wish")
	}
	l.mu.Lock()
	unknown := l.unknown
	l.mu.Unlock()
	if unknown != "" && string(entry) == unknown {
		return errors.ErrUnsupported
	}
	var q mirror.GroupID
	var m mirror.Mode
	var near mirror.NodeID
	if n, _ := fmt.Sscanf(string(entry), "create %d %d %d", &q, &m, &near); n == 3 {
		p.Create(q, &mirror.Policy{Mode: m}, near)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = append(l.entries, string(entry))
	return len(l.entries)
}

// Assign replaces the entry "number ?" by one with the count of the entries before it.
func (l *list) Assign(entries [][]byte) {
	for i, e := range entries {
		if string(e) == "number ?" {
			e[len(e)-1] = '0' + byte(len(l.all())+i)
		}
	}
}

func (l *list) addNodeEvent(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodeEvents = append(l.nodeEvents, text)
}

func (l *list) Restarted(m mirror.Member, _ mirror.Placement) {
	l.addNodeEvent("restarted " + m.String())
}
func (l *list) Silent(n mirror.NodeID)                   { l.addNodeEvent(fmt.Sprint("silent ", n)) }
func (l *list) Down(n mirror.NodeID, _ mirror.Placement) { l.addNodeEvent(fmt.Sprint("down ", n)) }

func (*list) Founded(mirror.NodeID, mirror.Placement) {}

func (*list) Admitted(mirror.NodeID, []mirror.Admission) {}

func (l *list) SetVersion(s *versions.State) error {
	l.gate.Set(s)
	return nil
}

func (l *list) Recovered() { l.addNodeEvent("recovered") }

func (l *list) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.entries)
}

func (l *list) Snapshot() (func(io.Writer) error, error) {
	all := l.all()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(all) }, nil
}

func (l *list) Restore(_ uint64, r io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restored++
	l.entries = nil
	return json.NewDecoder(r).Decode(&l.entries)
}

// engine implements Queues. It has ten entries of every queue that was reported to it.
type engine struct {
	mu       longlock.Mutex // see stall
	queues   map[mirror.GroupID]*mirror.Decision
	handOver []mirror.GroupID
}

func (e *engine) Decided(_ uint64, changes []mirror.Change, all bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if all {
		e.queues = map[mirror.GroupID]*mirror.Decision{}
	}
	for _, c := range changes {
		e.queues[c.Group] = c.Decision
		if c.Decision == nil {
			delete(e.queues, c.Group)
		}
	}
}

func (e *engine) LogInfo(q mirror.GroupID) (mirror.LogInfo, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return mirror.LogInfo{Runs: []mirror.Run{{Epoch: 1, First: 1}}, Last: 10}, e.queues[q] != nil
}

func (e *engine) HandOver(q mirror.GroupID, _ mirror.NodeID, _ bool) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.handOver = append(e.handOver, q)
	return true
}

// A node is a test node that can be stopped and started again.
type node struct {
	t    *testing.T
	dir  string
	role mirror.Role
	name string // "": its ID
	id   cluster.ID
	cut  atomic.Pointer[cluster.ID] // another node that this one refuses

	program  versions.Program
	checks   bool     // its starts call CatchUp, and so wait for other nodes
	prepare  func()   // called before each start of the group; may be nil
	renewals sync.Map // has the IDs of the nodes that have asked this node for a lease

	askedIfApplied atomic.Int32 // calls of callApplied that it has received

	stored atomic.Pointer[Log]
	group  atomic.Pointer[Group] // nil while it does not run
	net    *cluster.Net
	defs   *list
	queue  *engine
}

// The node is the cluster.Handler.
func (n *node) Linked(cluster.Identity)                                 {}
func (n *node) Unlinked(cluster.Identity, error)                        {}
func (n *node) Received(cluster.ID, cluster.Kind, []byte, *amqp.Buffer) {}
func (n *node) Called(ctx context.Context, from cluster.ID, b []byte) ([]byte, error) {
	if b[1] == callApplied {
		n.askedIfApplied.Add(1)
	}
	if len(b) > 1 && b[1] == callRenewal {
		n.renewals.Store(from, true)
	}
	if g := n.group.Load(); g != nil {
		return g.Called(ctx, from, b)
	}
	return nil, errors.New("not yet")
}

func (n *node) serveRepair(from cluster.Identity, conn net.Conn) {
	if l := n.stored.Load(); l != nil {
		l.Serve(from, conn)
	}
}

func (n *node) admit(who cluster.Identity) error {
	if cut := n.cut.Load(); cut != nil && *cut == who.Node {
		return errors.New("the network is broken")
	}
	if g := n.group.Load(); g != nil {
		return g.Admit(who)
	}
	return nil
}

// A world is the nodes of a test. They have each other's addresses, as if by gossip.
type world struct {
	t     *testing.T
	ctx   context.Context
	nodes []*node
}

// newWorld starts a cluster, and waits until all may vote.
func newWorld(t *testing.T, roles ...mirror.Role) *world {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute) // only reached when something is stuck
	t.Cleanup(stop)
	w := &world{t: t, ctx: ctx}
	for _, r := range roles {
		w.join(r)
	}
	w.until(w.nodes[0], func() bool { return w.voters() == min(len(roles), maxVoters) })
	return w
}

// now reads the clock of leases.
func (w *world) now() time.Duration { return bubble.Machine(w.t).BootTime() }

func (w *world) join(r mirror.Role) *node {
	n := &node{t: w.t, dir: w.t.TempDir(), role: r}
	w.nodes = append(w.nodes, n)
	w.start(n)
	w.t.Cleanup(func() { w.stop(n) })
	if err := n.group.Load().Started(w.ctx); err != nil {
		w.t.Fatal(err)
	}
	return n
}

func (w *world) start(n *node) {
	w.t.Helper()
	self, err := cluster.OpenIdentity(machine.OS.Disk, n.dir)
	if err != nil {
		w.t.Fatal(err)
	}
	if n.id != self.Node { // no needless write: a proposer may be reading it
		n.id = self.Node
	}
	n.defs, n.queue = &list{}, &engine{}
	handler := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug})
	log := slog.New(handler).With("n", n.id.String()[:4])
	link := cluster.Options{
		Machine: bubble.Machine(w.t),
		Self:    self, Keys: cluster.Keys{Secret: "a secret of the tests alone"}, Listen: "127.0.0.1:0", Handler: n,
		Admit: n.admit, Repair: n.serveRepair, Held: n.checks,
		Log: log,
	}
	n.net, err = cluster.Listen(link)
	if err != nil {
		w.t.Fatal(err)
	}
	o := Options{
		Dir: n.dir, Net: n.net, Name: cmp.Or(n.name, n.id.String()), Address: n.net.Addr().String(), Role: n.role,
		Definitions: n.defs, Queues: n.queue, Log: log, Found: n == w.nodes[0], Program: n.program,
	}
	for _, other := range w.nodes {
		if other != n && other.group.Load() != nil {
			other.net.Link(n.id, n.net.Addr().String())
			n.net.Link(other.id, other.net.Addr().String())
			o.Join = append(o.Join, other.id)
		}
	}
	o.Stored, err = OpenLog(LogOptions{
		Disk: machine.OS.Disk, Dir: n.dir, Net: n.net, Log: log, Failed: func(err error) { w.t.Error(err) },
	})
	if err != nil {
		w.t.Fatal(err)
	}
	n.stored.Store(o.Stored)
	if n.checks {
		if _, err := o.Stored.CatchUp(w.ctx, nil, func(context.Context) []string { return nil }); err != nil {
			w.t.Fatal(err)
		}
	}
	if n.prepare != nil {
		n.prepare()
	}
	g, err := Open(o)
	if err != nil {
		w.t.Fatal(err)
	}
	n.group.Store(g)
}

func (w *world) stop(n *node) {
	if g := n.group.Swap(nil); g != nil {
		if err := g.Close(); err != nil {
			w.t.Error(err)
		}
		n.net.Close() // a test may have done it before
	}
}

// until commits empty proposals on a node until a condition holds.
func (w *world) until(n *node, f func() bool) {
	w.t.Helper()
	for ; !f(); time.Sleep(25 * time.Millisecond) { // in a bubble the proposals of an only voter take no time
		if _, err := n.group.Load().Propose(w.ctx); err != nil {
			w.t.Fatal("it does not come true: ", err)
		}
	}
}

func (w *world) propose(n *node, c ...Command) []any {
	w.t.Helper()
	v, err := n.group.Load().Propose(w.ctx, c...)
	if err != nil {
		w.t.Fatal(err)
	}
	return v
}

// voters returns the number of voters as seen by all nodes. The leader alone would report a change before it is
// committed.
func (w *world) voters() int {
	least := len(w.nodes)
	for _, n := range w.running() {
		votes := 0
		for _, s := range n.group.Load().Nodes() {
			if s.Voter {
				votes++
			}
		}
		least = min(least, votes)
	}
	return least
}

func (w *world) running() (list []*node) {
	for _, n := range w.nodes {
		if n.group.Load() != nil {
			list = append(list, n)
		}
	}
	return list
}

// leader returns the node that leads the group.
func (w *world) leader() *node {
	w.t.Helper()
	for w.ctx.Err() == nil {
		some := w.running()[0]
		w.propose(some)
		id := some.group.Load().leader()
		for _, n := range w.running() {
			if n.id == id {
				return n
			}
		}
	}
	w.t.Fatal("nobody leads")
	return nil
}
