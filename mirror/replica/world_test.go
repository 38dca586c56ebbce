package replica

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/rpc/rpctest"
)

// A world is a cluster in one process: nodes with stores on disks that forget, links that break, and a consensus group
// that always works. Each part has its own goroutines; tests run it in a bubble of synctest when time matters.
type world struct {
	testing.TB
	rng      *rand.Rand // guarded by rngMu
	rngMu    sync.Mutex
	opt      mirror.Options
	late     bool                         // frames take time
	lenient  bool                         // no node is taken for dead, however long it is away
	received func(*process, *amqp.Buffer) // sees each frame; may be nil
	format11 bool                         // the stores write no ids of entries
	syncRate atomic.Int64                 // SyncRates.Max of all nodes
	host     func(*node) Host
	nodes    []*node
	wires    map[[2]mirror.NodeID]*wire // immutable

	quarantine func(uint64, func() ([]store.Message, error)) error // nil: the entries are dropped

	mu      sync.Mutex // guards the fields below
	table   *mirror.Table
	changes []mirror.Change
	grants  *mirror.LeaseTable
	up      map[[2]mirror.NodeID]bool // links, the lower node first
	cut     map[[2]mirror.NodeID]bool // directions that lose all frames, from and to
	ended   bool
}

// A node is one of them, of which one process after the other runs.
type node struct {
	w    *world
	id   mirror.NodeID
	role mirror.Role

	// guarded by the world's mu
	boot     uint32
	run      *process // nil while it is down
	disk     *storetest.Disk
	clean    bool
	changing int // number of goroutines that start or stop it
}

func (n *node) changed() {
	n.w.mu.Lock()
	n.changing--
	n.w.mu.Unlock()
}

// A process is one start of a node.
type process struct {
	n         *node
	self      mirror.Member
	disk      *storetest.Disk
	store     *store.Store
	ram       *ram.Store
	r         *Replicas
	host      Host
	proxyHost *proxyHost // the host, if clients use the node whichever one leads; else nil
	begun     time.Time
	past      mirror.BootInfo
	dead      atomic.Bool
	decided   chan struct{} // there is news; capacity 1
	done      chan struct{}
	applied   int
	admitted  int // number of changes at its latest admission; guarded by the world's mu
	first     bool

	mu    sync.Mutex // guards lease
	lease mirror.Lease
}

func newWorld(t testing.TB, seed uint64, roles ...mirror.Role) *world {
	w := &world{TB: t, rng: rand.New(rand.NewPCG(seed, 7)), table: &mirror.Table{},
		wires: map[[2]mirror.NodeID]*wire{},
		up:    map[[2]mirror.NodeID]bool{}, cut: map[[2]mirror.NodeID]bool{}, grants: mirror.NewLeaseTable(0)}
	for i, role := range roles {
		w.nodes = append(w.nodes, &node{w: w, id: mirror.NodeID(i + 1), role: role,
			disk: storetest.New(seed + uint64(i))})
	}
	for _, a := range w.nodes {
		for _, b := range w.nodes {
			if a != b {
				w.wires[[2]mirror.NodeID{a.id, b.id}] = newWire(w, a, b)
			}
		}
	}
	return w
}

func (w *world) intn(n int) int {
	w.rngMu.Lock()
	defer w.rngMu.Unlock()
	return w.rng.IntN(n)
}

func storeOptions() store.Options {
	return store.Options{
		SegmentSize: 1 << 20, LogMax: 8 << 20, PendingMax: 4 << 20, ProbeInterval: 20 * time.Millisecond,
		NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) },
	}
}

// start starts a node's process, which is taken in when it reaches a majority.
func (n *node) start() {
	p := n.open()
	p.command(p.boot)
}

// startAll starts all nodes, and returns when they are taken in.
func (w *world) startAll() {
	var all []*process
	for _, n := range w.nodes {
		all = append(all, n.open())
	}
	for _, p := range all {
		w.apply(p.n, p.boot)
	}
	w.linkAll()
}

func (p *process) boot(t *mirror.Table) []mirror.Change { return p.admit(t, p.past) }

// admit is Table.Boot, as an argument of world.apply.
func (p *process) admit(t *mirror.Table, info mirror.BootInfo) []mirror.Change {
	changes := t.Boot(p.self, p.n.role, info)
	p.admitted = len(p.n.w.changes) + len(changes)
	return changes
}

// open starts a node's process, which is not registered yet.
func (n *node) open() *process {
	w := n.w
	w.mu.Lock()
	n.boot++
	p := &process{n: n, self: mirror.Member{Node: n.id, Boot: n.boot}, disk: n.disk, begun: time.Now(), first: true,
		past: mirror.BootInfo{Clean: n.clean}, decided: make(chan struct{}, 1), done: make(chan struct{})}
	w.mu.Unlock()
	opt := Options{
		Cache: &queue.Cache{Limit: 1 << 20}, Net: sender{p}, Log: slog.New(slog.DiscardHandler), Mirror: w.opt,
		Self: func() mirror.Member { return p.self }, Valid: p.valid, Host: w.host(n),
		SyncRates: func() SyncRates { return SyncRates{Max: w.syncRate.Load(), Busy: 32 << 20} },
		Propose: func(list []mirror.GroupRequest) error {
			w.pass()
			if !p.propose(handleRequests(list)) {
				return errors.New("no majority")
			}
			return nil
		},
	}
	opt.Quarantine = func(uint64, func() ([]store.Message, error)) error { return nil }
	if w.quarantine != nil {
		opt.Quarantine = w.quarantine
	}
	var err error
	if n.role == mirror.RAM {
		p.ram, err = ram.Open(storetest.New(1), "ram", 1<<30, storeOptions())
		opt.RAM = p.ram
	} else {
		var report *store.Report
		for again := true; again; again = errors.Is(err, storetest.ErrInjected) { // a fault may begin at this instant
			p.disk.Hook(nil) // a node does not start on a disk that fails
			p.store, report, err = store.Open(p.disk, "data", storeOptions())
		}
		if err == nil {
			p.past.ClosedBy = mirror.MemberOf(report.ClosedBy)
			p.store.StoreEntryIDs(!w.format11)
		}
		opt.Store = p.store
	}
	if err != nil {
		w.Fatal(err)
	}
	p.r, p.host = New(opt), opt.Host
	p.proxyHost, _ = p.host.(*proxyHost)
	if p.proxyHost != nil {
		p.proxyHost.open(p)
	}
	w.mu.Lock()
	n.run = p
	w.mu.Unlock()
	go p.apply() // ends with the process
	return p
}

func handleRequests(list []mirror.GroupRequest) func(*mirror.Table) []mirror.Change {
	return func(t *mirror.Table) (changes []mirror.Change) {
		for _, r := range list {
			changes = append(changes, t.HandleRequest(r.Group, &r.Request)...)
		}
		return changes
	}
}

// command has the consensus group apply f, if the process reaches it.
func (p *process) command(f func(*mirror.Table) []mirror.Change) {
	go func() {
		for !p.dead.Load() {
			p.n.w.pass()
			if p.propose(f) {
				return
			}
			time.Sleep(20 * time.Millisecond)
		}
	}()
}

// propose is apply for commands that mean nothing when the process has ended.
func (p *process) propose(f func(*mirror.Table) []mirror.Change) bool {
	return p.n.w.apply(p.n, func(t *mirror.Table) []mirror.Change {
		if p.n.run != p { // w.mu is held
			return nil
		}
		return f(t)
	})
}

// pass lets time pass, if that matters.
func (w *world) pass() {
	if w.late {
		time.Sleep(time.Duration(100+w.intn(900)) * time.Microsecond)
	}
}

// apply applies a command that n brings, nil for the leader of the group. It returns false if n does not reach a
// majority.
func (w *world) apply(n *node, f func(*mirror.Table) []mirror.Change) bool {
	w.mu.Lock()
	if n != nil && !w.quorate(n) {
		w.mu.Unlock()
		return false
	}
	w.changes = append(w.changes, f(w.table)...)
	w.mu.Unlock()
	w.tellAll()
	return true
}

func (w *world) tellAll() {
	for _, n := range w.nodes {
		w.mu.Lock()
		p := n.run
		w.mu.Unlock()
		if p != nil {
			p.news()
		}
	}
}

func (p *process) news() {
	select {
	case p.decided <- struct{}{}:
	default:
	}
}

// quorate reports whether n reaches a majority. w.mu is held.
func (w *world) quorate(n *node) bool {
	k := 0
	for _, o := range w.nodes {
		if o.run != nil && (o == n || !w.cut[[2]mirror.NodeID{n.id, o.id}] && !w.cut[[2]mirror.NodeID{o.id, n.id}]) {
			k++
		}
	}
	return n.run != nil && 2*k > len(w.nodes)
}

// apply tells a process the decisions, in order. It begins with the process's own start, and all decisions up to then.
func (p *process) apply() {
	w := p.n.w
	for {
		select {
		case <-p.done:
			return
		case <-p.decided:
		}
		w.pass()
		w.mu.Lock()
		if !w.quorate(p.n) {
			w.mu.Unlock()
			continue
		}
		all := false
		changes := slices.Clone(w.changes[p.applied:])
		if known, ok := w.table.Node(p.n.id); p.first {
			if !ok || known.Member != p.self {
				w.mu.Unlock()
				continue
			}
			p.first, all, changes = false, true, w.table.Decisions()
		}
		p.applied = len(w.changes)
		index := uint64(p.applied)
		w.mu.Unlock()
		switch {
		case len(changes) == 0 && !all:
		case p.proxyHost != nil:
			p.proxyHost.decided(p.r, index, changes, all)
		default:
			p.r.Decided(index, changes, all)
		}
		p.mu.Lock()
		p.lease.Applied(index)
		p.mu.Unlock()
	}
}

func (p *process) now() time.Duration { return time.Since(p.begun) }

func (p *process) valid() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.dead.Load() && p.lease.Valid(p.now())
}

// renew renews the leases of all nodes that reach a majority, and takes back those that are over, until the world ends.
func (w *world) renew() {
	begun := time.Now()
	for {
		var over []mirror.NodeID
		w.mu.Lock()
		if w.ended {
			w.mu.Unlock()
			return
		}
		now := time.Since(begun)
		var back []*process
		for _, n := range w.nodes {
			known, ok := w.table.Node(n.id)
			if p := n.run; ok && w.quorate(n) && known.Member == p.self {
				if !known.Up {
					back = append(back, p)
					continue
				}
				w.grants.Renew(n.id, now)
				p.mu.Lock()
				p.lease.Renewed(p.now(), uint64(p.admitted))
				p.mu.Unlock()
				p.news()
			} else if ok && known.Up && !w.lenient && w.grants.Expired(n.id, now) {
				over = append(over, n.id)
			}
		}
		w.mu.Unlock()
		if len(over) > 0 {
			w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.Down(over...) })
		}
		for _, p := range back {
			p.propose(func(t *mirror.Table) []mirror.Change { return p.admit(t, mirror.BootInfo{}) })
		}
		time.Sleep(mirror.LeaseRenew)
	}
}

// adopt elects leaders for the queues whose copies have to be compared, until the world ends.
func (w *world) adopt() {
	type leaderless struct {
		id         mirror.GroupID
		version    uint64
		candidates []*process
	}
	for ; ; time.Sleep(200 * time.Millisecond) {
		var unled []leaderless
		w.mu.Lock()
		if w.ended {
			w.mu.Unlock()
			return
		}
		w.table.Leaderless(func(id mirror.GroupID, d *mirror.Decision, awaited []mirror.NodeID) bool {
			o := leaderless{id: id, version: d.Version}
			for _, m := range w.table.Candidates(d) {
				p := w.nodes[m.Node-1].run
				if p == nil || p.self != m || !w.quorate(p.n) {
					return true // later
				}
				o.candidates = append(o.candidates, p)
			}
			if len(awaited) == 0 {
				unled = append(unled, o)
			}
			return true
		})
		w.mu.Unlock()
		for _, o := range unled {
			var proofs []mirror.LogInfo
			for _, p := range o.candidates {
				if info, ok := p.r.LogInfo(o.id); ok {
					proofs = append(proofs, info)
				}
			}
			if len(proofs) == len(o.candidates) { // else a node has no proof yet
				w.apply(nil, func(t *mirror.Table) []mirror.Change {
					best, _ := t.Choose(o.id, proofs)
					if best == nil {
						return nil
					}
					return t.Promote(o.id, best.Member, best.End(), o.version)
				})
			}
		}
	}
}

// stop ends a node's process: in order, or by cutting the power.
func (n *node) stop(clean bool) {
	w := n.w
	w.mu.Lock()
	p := n.run
	n.run = nil
	n.changing++
	w.mu.Unlock()
	defer n.changed()
	if p == nil {
		return
	}
	for _, o := range w.nodes {
		if o != n {
			w.unlink(n, o)
		}
	}
	p.dead.Store(true)
	close(p.done)
	after := p.disk
	if !clean {
		after = p.disk.Crash(uint64(w.intn(1 << 30)))
		p.disk.Stop()
	}
	p.r.Close()
	if h, ok := p.host.(interface{ stop() }); ok {
		h.stop()
	}
	if p.store != nil {
		p.store.SetClosedBy(p.self.Number())
		if err := p.store.Close(); err != nil && clean { // the disk fails just now
			clean = false
			after = p.disk.Crash(1)
		}
	} else if err := p.ram.Close(); err != nil {
		w.Error(err)
	}
	w.mu.Lock()
	n.disk, n.clean = after, clean
	w.mu.Unlock()
}

// A wire brings frames from one node to another, in order. All calls about the one to the other are made by its
// goroutine.
type wire struct {
	w        *world
	from, to *node

	mu      sync.Mutex // guards the fields below
	wake    sync.Cond
	items   []item
	open    bool
	held    bool // frames do not get through, which has not been noticed yet
	ended   bool
	waiting int
}

type item struct {
	linked, unlinked mirror.Member
	frame            *rpctest.Copy
	isRPC            bool // the frame is for the proxyHost
	at               *process
}

func newWire(w *world, from, to *node) *wire {
	l := &wire{w: w, from: from, to: to}
	l.wake.L = &l.mu
	return l
}

// run carries the frames. It ends with the world.
func (l *wire) run() {
	for {
		l.mu.Lock()
		for !l.ended && (len(l.items) == 0 || l.held && l.items[0].frame != nil) {
			l.wake.Wait()
		}
		if l.ended {
			l.mu.Unlock()
			return
		}
		it := l.items[0]
		l.items = l.items[1:]
		if it.frame != nil {
			l.waiting -= len(it.frame.Body)
		}
		l.mu.Unlock()
		if it.frame != nil {
			l.w.pass()
		}
		r := it.at.r
		if f := it.at.proxyHost; f != nil {
			f.received(l.from.id, &it)
		}
		switch {
		case it.isRPC:
		case it.linked.Node != 0:
			r.Linked(it.linked)
		case it.unlinked.Node != 0:
			r.Unlinked(it.unlinked.Node)
		default:
			body, b := it.frame.Receive()
			if l.w.received != nil {
				l.w.received(it.at, b)
			}
			r.Received(l.from.id, body, b)
			b.Release(1)
		}
	}
}

// hold has frames wait, or ends that.
func (l *wire) hold(on bool) {
	l.mu.Lock()
	l.held = on
	l.mu.Unlock()
	l.wake.Signal()
}

// link makes a link between two nodes that run, if there is none.
func (w *world) link(a, b *node) {
	w.mu.Lock()
	pa, pb := a.run, b.run
	k := [2]mirror.NodeID{min(a.id, b.id), max(a.id, b.id)}
	if pa == nil || pb == nil || w.up[k] {
		w.mu.Unlock()
		return
	}
	w.up[k] = true
	w.mu.Unlock()
	if a.id > b.id {
		pa, pb = pb, pa // the order of the locks
	}
	for _, x := range []struct{ from, to *process }{{pa, pb}, {pb, pa}} {
		l := w.wires[[2]mirror.NodeID{x.from.n.id, x.to.n.id}]
		l.mu.Lock()
		defer l.mu.Unlock() // a node that hears of the link must find its own direction open
		l.items = append(l.items, item{linked: x.from.self, at: x.to})
		l.open = true
		l.wake.Signal()
	}
}

// unlink breaks it. Frames on the way are lost.
func (w *world) unlink(a, b *node) {
	w.mu.Lock()
	k := [2]mirror.NodeID{min(a.id, b.id), max(a.id, b.id)}
	was := w.up[k]
	delete(w.up, k)
	w.mu.Unlock()
	if !was {
		return
	}
	for _, x := range [][2]*node{{a, b}, {b, a}} {
		l := w.wires[[2]mirror.NodeID{x[0].id, x[1].id}]
		l.mu.Lock()
		l.open = false
		l.waiting = 0
		kept := l.items[:0]
		for _, it := range l.items {
			if it.frame == nil {
				kept = append(kept, it)
			}
		}
		l.items = kept
		w.mu.Lock()
		at := x[1].run
		w.mu.Unlock()
		if at != nil {
			l.items = append(l.items, item{unlinked: mirror.Member{Node: x[0].id}, at: at})
		}
		l.mu.Unlock()
		l.wake.Signal()
	}
}

// sender is a process's Net.
type sender struct{ p *process }

var errNoLink = errors.New("no link")

func (s sender) Send(to mirror.NodeID, f amqp.NodeFrame) error {
	return s.send(to, f, false)
}

// send sends a frame. There is always room for RPC messages.
func (s sender) send(to mirror.NodeID, f amqp.NodeFrame, isRPC bool) error {
	l := s.p.n.w.wires[[2]mirror.NodeID{s.p.n.id, to}]
	s.p.n.w.mu.Lock()
	at := l.to.run
	s.p.n.w.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.open || at == nil || s.p.dead.Load() {
		return errNoLink
	}
	if l.waiting > 1<<20 && !isRPC {
		return errors.New("behind")
	}
	frame := rpctest.CopyOf(f)
	l.items = append(l.items, item{frame: &frame, isRPC: isRPC, at: at})
	l.waiting += len(frame.Body)
	l.wake.Signal()
	return nil
}

var closed = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

func (s sender) Room(mirror.NodeID) <-chan struct{} { return closed }

// begin starts the wires, all nodes, and the links between them.
func (w *world) begin() {
	for _, l := range w.wires {
		go l.run()
	}
	w.startAll()
	go w.renew()
	go w.adopt()
}

func (w *world) linkAll() {
	for i, a := range w.nodes {
		for _, b := range w.nodes[:i] {
			w.link(a, b)
		}
	}
}

// end ends everything.
func (w *world) end(clean bool) {
	for _, n := range w.nodes {
		n.stop(clean)
	}
	w.mu.Lock()
	w.ended = true
	w.mu.Unlock()
	for _, l := range w.wires {
		l.mu.Lock()
		l.ended = true
		l.mu.Unlock()
		l.wake.Broadcast()
	}
}

func (w *world) create(q mirror.GroupID, p *mirror.Policy, near mirror.NodeID) {
	w.apply(nil, func(t *mirror.Table) []mirror.Change { return t.Create(q, p, near) })
}
