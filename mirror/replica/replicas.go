package replica

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/workers"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/integrity"
	"github.com/warrenmq/warren/internal/store/ram"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Options configure a Replicas.
type Options struct {
	Store *store.Store // for a disk node
	RAM   *ram.Store   // for a RAM node, in place of Store
	Cache *queue.Cache // shared by the storages of all queues
	Net   Net
	Host  Host
	Log   *slog.Logger

	// Self returns this node and its incarnation. It is called with the first decisions.
	Self func() mirror.Member
	// Propose proposes requests to the consensus group, and returns nil when the group has applied them. After an error
	// it is called again. Propose may block, and must not keep the list. Its calls do not overlap.
	Propose func([]mirror.GroupRequest) error
	// Valid reports whether the node may deliver and confirm now.
	Valid func() bool
	// Quarantine takes entries of a queue that the leader's log lacks, and returns when they are durable elsewhere. It
	// calls next until that returns no entries, and takes over their references. It may block.
	Quarantine func(q uint64, next func() ([]store.Message, error)) error
	// Report is told of damaged entries in this node's copy, and of their outcome. It must not block, and may be nil.
	Report func(q mirror.GroupID, kind integrity.Kind, entries int)
	// Describe returns the keys and values that name a queue in the log. It must not block, and may be nil.
	Describe func(mirror.GroupID) []any
	// SyncRates returns the present limits. It must not block, and may be nil.
	SyncRates func() SyncRates

	// CommitDelay is store.Options.CommitDelay. Entries with MayWait wait as long for a shared write to a mirror.
	CommitDelay time.Duration

	Mirror mirror.Options
}

// A Net carries frames to other nodes. The frames about one queue keep their order until a link breaks. The methods do
// not block.
type Net interface {
	// Send buffers a frame for a node, or returns an error.
	Send(to mirror.NodeID, f amqp.NodeFrame) error
	// Room returns a channel that is closed when the node may have room again.
	Room(to mirror.NodeID) <-chan struct{}
}

// A Host has the queues. Calls for one queue come one after the other, on a goroutine that may wait.
type Host interface {
	// Lead is called when this node leads the queue from now on, with the messages in st.
	Lead(q mirror.GroupID, st queue.Storage)
	// StepDown is called when the leadership has ended. Afterwards the queue's runner must not use the storage.
	StepDown(q mirror.GroupID)
	// Pause makes the queue read its storage's mode again. With on, Pause returns when the current batch is over.
	Pause(q mirror.GroupID, on bool)
	// FlushConfirms makes a paused queue confirm the messages that its log has kept, because another node is about to
	// lead it. FlushConfirms waits, for a limited time, until the other nodes have received these confirms.
	FlushConfirms(q mirror.GroupID)
}

// A Replicas holds a node's replicas of all queues. Any goroutine may call its methods. Calls of Decided must not
// overlap, and neither must calls about one link.
type Replicas struct {
	// immutable
	opt       Options
	begun     time.Time
	verifying chan struct{} // semaphore for askToVerify

	closed atomic.Bool
	tasks  sync.WaitGroup // pending calls of the Host

	mu        sync.RWMutex // guards the fields below; held for a few instructions
	self      mirror.Member
	started   bool // the decisions include this node's start
	replicas  map[mirror.GroupID]*replica
	decisions map[mirror.GroupID]*mirror.Decision
	top       mirror.GroupID          // highest group of any decision
	known     map[mirror.GroupID]bool // logs that the store had at the start
	peers     map[mirror.NodeID]*peer
	copies    map[mirror.GroupID]*copies // of streams
	waits     map[mirror.GroupID]wait
	stops     map[mirror.GroupID]Stop // other than those in waits

	ticks     tickScheduler
	requests  requestQueue
	watchdog  watchdog
	reads     readScheduler
	callbacks callbackQueue
	fetches   fetches
}

// A peer is a linked node.
type peer struct {
	mirror.Member
	ready atomic.Bool // the decisions include its start
}

// New returns a Replicas that leads nothing before the first call of Decided.
func New(o Options) *Replicas {
	r := &Replicas{opt: o, begun: time.Now(), replicas: map[mirror.GroupID]*replica{}, known: map[mirror.GroupID]bool{},
		decisions: map[mirror.GroupID]*mirror.Decision{}, peers: map[mirror.NodeID]*peer{},
		copies: map[mirror.GroupID]*copies{}, waits: map[mirror.GroupID]wait{}, stops: map[mirror.GroupID]Stop{}}
	if o.Store != nil {
		for id := range o.Store.Queues() {
			r.known[mirror.GroupID(id)] = true
		}
	}
	r.opt.Mirror = o.Mirror.WithDefaults()
	if o.Report == nil {
		r.opt.Report = func(mirror.GroupID, integrity.Kind, int) {}
	}
	if o.SyncRates == nil {
		r.opt.SyncRates = func() SyncRates { return SyncRates{} }
	}
	if o.Describe == nil {
		r.opt.Describe = func(id mirror.GroupID) []any { return []any{"queue", id} }
	}
	r.verifying = make(chan struct{}, verifyMax)
	r.callbacks.pool = workers.New(runAllCallbacks)
	r.ticks.r, r.requests.r, r.watchdog.r, r.reads.r = r, r, r, r
	return r
}

// now returns the time of the node's monotonic clock.
func (r *Replicas) now() time.Duration { return time.Since(r.begun) }

// Decided applies decisions of the consensus group, in order. With all, changes is the complete list of decisions. The
// first call has all set, and means that the group has recorded the node's start.
func (r *Replicas) Decided(_ uint64, changes []mirror.Change, all bool) {
	self := r.opt.Self()
	r.mu.Lock()
	first := !r.started
	if first {
		r.started, r.self = true, self
	}
	var gone []mirror.Change
	if all {
		there := make(map[mirror.GroupID]bool, len(changes))
		for _, c := range changes {
			there[c.Group] = true
		}
		for id := range r.decisions {
			if !there[id] {
				gone = append(gone, mirror.Change{Group: id})
			}
		}
	}
	r.mu.Unlock()
	for _, list := range [][]mirror.Change{gone, changes} {
		for _, c := range list {
			r.decided(c)
		}
	}
	if first {
		r.mu.RLock()
		peers := slices.Collect(maps.Keys(r.peers))
		r.mu.RUnlock()
		for _, n := range peers {
			r.sendHello(n, hello)
		}
	}
}

func (r *Replicas) decided(c mirror.Change) {
	r.mu.Lock()
	p, d := r.replicas[c.Group], c.Decision
	r.top = max(r.top, c.Group)
	if d == nil {
		delete(r.decisions, c.Group)
		delete(r.replicas, c.Group)
		delete(r.copies, c.Group)
		delete(r.waits, c.Group)
		delete(r.stops, c.Group)
		r.mu.Unlock()
		if p != nil {
			p.post(event{kind: deleted})
		} else if r.known[c.Group] {
			r.opt.Store.Queue(uint64(c.Group)).Drop()
		}
		return
	}
	r.decisions[c.Group] = d
	if p == nil && (d.Has(r.self.Node) || r.known[c.Group]) {
		p = &replica{r: r, id: c.Group}
		r.replicas[c.Group] = p
	}
	r.mu.Unlock()
	if p != nil {
		p.post(event{kind: decided, decision: d})
	}
}

// find returns this node's replica of a queue, or nil.
func (r *Replicas) find(id mirror.GroupID) *replica {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.replicas[id]
}

// findOrCreate returns this node's replica of a queue that another node has mentioned, or nil if the queue is gone.
func (r *Replicas) findOrCreate(id mirror.GroupID) *replica {
	p := r.find(id)
	if p != nil {
		return p
	}
	r.mu.Lock()
	d := r.decisions[id]
	p = r.replicas[id]
	if p != nil || d == nil && id <= r.top {
		r.mu.Unlock()
		return p
	}
	p = &replica{r: r, id: id}
	r.replicas[id] = p
	r.mu.Unlock()
	if d != nil { // the group needs the decision to fence former leaders
		p.post(event{kind: decided, decision: d})
	}
	return p
}

// each calls f for all replicas.
func (r *Replicas) each(f func(*replica)) {
	r.mu.RLock()
	all := slices.AppendSeq(make([]*replica, 0, len(r.replicas)), maps.Values(r.replicas))
	r.mu.RUnlock()
	for _, p := range all {
		f(p)
	}
}

// LogInfo describes this node's copy of a queue. ok is false if the node has no replica of the queue.
func (r *Replicas) LogInfo(id mirror.GroupID) (info mirror.LogInfo, ok bool) {
	r.mu.RLock()
	p, self := r.replicas[id], r.self
	r.mu.RUnlock()
	if p == nil {
		return info, false
	}
	ok = p.call(func() {
		info = p.local.indexMap.LogInfo(p.group.LastStored())
		info.Member = self
		info.Live, _ = p.local.count(1, uint64(info.Last))
		p.group.Describe(&info)
		if s := r.opt.Store; s != nil && s.HidesRecords() && s.StoresEntryIDs() && !info.Damaged {
			info.Damaged, info.Named = true, true // the end of any log may be hidden
		}
	})
	return info, ok
}

// Copied returns the number of messages on the shortest mirror of a queue that is being backfilled. ok is false if
// there is no such mirror, or if this node does not lead the queue.
func (r *Replicas) Copied(id mirror.GroupID) (n int, ok bool) {
	p := r.find(id)
	if p == nil || !p.leads.Load() {
		return 0, false
	}
	p.call(func() {
		var has mirror.Index
		has, ok = p.group.Copying()
		if ok {
			n, _ = p.local.count(1, uint64(has))
		}
	})
	return n, ok
}

// Lacking returns for each mirror of a queue the number of messages that it has not acknowledged; nil if this node does
// not lead the queue.
func (r *Replicas) Lacking(id mirror.GroupID) map[mirror.NodeID]int {
	return byMirror(r, id, func(p *replica, has mirror.Index) (n int) {
		if last := p.group.Last(); has < last {
			n, _ = p.local.count(uint64(has)+1, uint64(last))
		}
		return n
	})
}

// Reached is like Lacking, but returns the last entry that each mirror has acknowledged.
func (r *Replicas) Reached(id mirror.GroupID) map[mirror.NodeID]uint64 {
	return byMirror(r, id, func(_ *replica, has mirror.Index) uint64 { return uint64(has) })
}

// byMirror calls f on the runner of a queue's replica, with the last entry of each mirror.
func byMirror[T any](r *Replicas, id mirror.GroupID, f func(p *replica, has mirror.Index) T) map[mirror.NodeID]T {
	p := r.find(id)
	if p == nil || !p.leads.Load() {
		return nil
	}
	out := map[mirror.NodeID]T{}
	p.call(func() {
		for n, has := range p.group.MirrorProgress {
			out[n] = f(p, has)
		}
	})
	return out
}

// HandOver makes another node lead a queue that is led here: to, if it can.
func (r *Replicas) HandOver(id mirror.GroupID, to mirror.NodeID) {
	r.postTo(id, event{kind: handOver, node: to})
}

// Synchronise starts or stops the backfill of mirrors that ha-sync-mode holds back. This node must lead the queue.
func (r *Replicas) Synchronise(id mirror.GroupID, on bool) {
	r.postTo(id, event{kind: synchronise, on: on})
}

// Differs stops a queue that this node leads, because a mirror has an entry with other contents. A later leader knows
// nothing of that.
func (r *Replicas) Differs(id mirror.GroupID, node mirror.NodeID) {
	r.postTo(id, event{kind: differs, node: node})
}

func (r *Replicas) postTo(id mirror.GroupID, ev event) {
	p := r.find(id)
	if p != nil {
		p.post(ev)
	}
}

// Frames of one byte mean that the consensus group has recorded the sender's start. The answer to hello is helloAck.
const (
	hello    = 1
	helloAck = 2
)

// Linked reports a new link with a node.
func (r *Replicas) Linked(m mirror.Member) {
	r.mu.Lock()
	r.peers[m.Node] = &peer{Member: m}
	started := r.started
	r.mu.Unlock()
	if started {
		r.sendHello(m.Node, hello)
	}
}

// sendHello tells a node that this node has started. The send fails only if the link breaks, because the link's buffer
// is still empty.
func (r *Replicas) sendHello(n mirror.NodeID, what byte) {
	if err := r.opt.Net.Send(n, amqp.NodeFrame{Parts: [][]byte{{what}}}); err != nil {
		r.opt.Log.Debug("hello to a node's replicas not sent", "node", n, "error", err)
	}
}

// Unlinked reports that the link with a node is broken.
func (r *Replicas) Unlinked(n mirror.NodeID) {
	r.mu.Lock()
	delete(r.peers, n)
	r.mu.Unlock()
	r.fetches.cancel(n)
	r.toLeaders(event{kind: unlinked, node: n})
}

func (r *Replicas) toLeaders(ev event) {
	r.each(func(p *replica) {
		if p.leads.Load() {
			p.post(ev)
		}
	})
}

// isReady reports whether a node is linked and has started.
func (r *Replicas) isReady(n mirror.NodeID) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	p := r.peers[n]
	return p != nil && p.ready.Load()
}

// Received takes a frame from another node. body is a slice of b, which has the frame's attachments.
func (r *Replicas) Received(from mirror.NodeID, body []byte, b *amqp.Buffer) {
	r.mu.RLock()
	peer, started := r.peers[from], r.started
	r.mu.RUnlock()
	switch {
	case peer == nil || !started || len(body) == 0:
		return
	case len(body) == 1:
		news := !peer.ready.Swap(true)
		if body[0] == hello {
			r.sendHello(from, helloAck)
		}
		if news {
			r.toLeaders(event{kind: linked, node: from})
		}
		return
	}
	who := peer.Member
	var err error
	switch body[0] {
	case fetchFrame:
		err = r.serveFetch(from, body[1:])
	case repairFrame:
		err = r.serveRepair(from, body[1:])
	case verifyFrame:
		err = r.serveVerify(who, body[1:])
	case damagedFrame: // the sender waits until it is upgraded
	case responseFrame:
		err = r.fetched(from, body[1:], b)
	default:
		err = r.pass(who, body, b)
	}
	if err != nil {
		r.opt.Log.Error("malformed mirror message", "node", from, "error", err)
	}
}

// pass passes a message of another node's group to this node's replica. body is a slice of b.
func (r *Replicas) pass(from mirror.Member, body []byte, b *amqp.Buffer) error {
	id, m, rest, err := mirror.ParseMessage(body)
	if err != nil {
		return err
	}
	if p := r.findOrCreate(id); p != nil {
		b.Retain(1)
		p.post(event{kind: received, from: from, m: m, frame: rest, buf: b})
	}
	return nil
}

// Close stops all replicas, and waits for the running calls of Host. The store must be closed afterwards.
func (r *Replicas) Close() {
	r.each(func(p *replica) {
		if !p.leads.Load() {
			return
		}
		p.post(event{kind: called, f: func() {
			if p.log != nil {
				p.log.phase.Store(phaseEnded)
				p.log.failWaiters(errClosed)
			}
		}})
	})
	r.closed.Store(true)
	r.fetches.cancel(0) // any answer makes them notice
	r.ticks.stop()
	r.watchdog.stop()
	r.callbacks.mu.Lock()
	r.callbacks.closed = true // no call begins during Wait
	r.callbacks.mu.Unlock()
	r.tasks.Wait()
}
