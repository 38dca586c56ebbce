package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/mirror"
)

// A Cluster keeps the log of changes of definitions, and agrees on it with the other nodes, if there are any (see
// Solo). internal/cluster/consensus implements it.
//
// The node that receives a request checks everything that only it knows (permissions, the connection, its settings) and
// proposes the change. Every node then applies it, in the same order. A restart applies the log again.
type Cluster interface {
	// Propose applies encoded changes on all nodes, with no others between them. It returns when this node has applied
	// them and no client can reach a node that has not. It stops at the first change that fails: results belong to the
	// ones before it, and err is that failure, or the reason why nothing was agreed.
	Propose(ops ...[]byte) (results []any, err error)
	// Self returns this node's number, 0 while it has none.
	Self() mirror.NodeID
	// Ready returns nil if Propose can be expected to work. An *amqp.Error goes to clients at once; after any other
	// error they wait a while for a quorum. In a cluster nil also means that the node has a lease: see KnowsRoutes.
	Ready() error
}

// A Placement decides which nodes have a queue, as a part of the change that is being applied. mirror.Table implements
// it, and informs the nodes when the change is complete.
type Placement = interface {
	Create(q mirror.GroupID, p *mirror.Policy, near mirror.NodeID)
	SetPolicy(q mirror.GroupID, p *mirror.Policy)
	Delete(q mirror.GroupID)
	Decision(q mirror.GroupID) *mirror.Decision
	// Named returns the node of that name, 0 if there is none.
	Named(name string) mirror.NodeID
}

// A change is one step from one version of the definitions to the next. Its effect must be the same on all nodes, so do
// may depend only on the change and on agreed state: not on the clock, random numbers, settings, connections or the
// contents of queues. Its results are fields that code does not encode.
type change interface {
	code(*codec)
	do(*Broker, changeEnv) error
}

// A changeEnv is the environment in which a change is executed.
type changeEnv struct {
	by    Owner         // source of the change; an elsewhere if the client is not connected to this node
	node  mirror.NodeID // node of that client
	place Placement     // nil for the changes of a single node
	asked *request      // nil unless a caller in this process waits for the change

	budgeted bool // the change is refused if the patterns of policies take too many steps; false for earlier versions
}

// A request is a proposal of this process that is pending.
type request struct {
	by      Owner
	durable bool   // see changeEnv.durable
	next    uint64 // shared.next after the changes; guarded by shared.mu
}

// durable records that the change has a durable effect, in case that was not foreseen.
func (env changeEnv) durable() {
	if env.asked != nil {
		env.asked.durable = true
	}
}

// elsewhere is the Owner for a client of another node, or of this node's former process. It equals no connection. Its
// changes cause no events and are not counted here, because the client's node does that.
type elsewhere struct {
	node mirror.NodeID
	name string // the connection's, where it matters
}

// quiet reports whether another node publishes the events for o's changes.
func quiet(o Owner) bool {
	_, ok := o.(elsewhere)
	return ok
}

// consequence returns the source for the side effects of a change by o: the broker, or o if it is quiet.
func consequence(o Owner) Owner {
	if quiet(o) {
		return o
	}
	return nil
}

// shared is the state that belongs to the log of changes.
type shared struct {
	next atomic.Uint64 // lower queue numbers are taken; changed only by the goroutine that applies changes

	stopped chan struct{} // closed by Stop
	tasks   sync.WaitGroup

	mu     sync.Mutex                // guards the fields below
	begun  bool                      // see Begin
	token  uint64                    // latest token; a token identifies a proposal of this process
	asking map[uint64]*request       // by token
	queues map[mirror.GroupID]*Queue // all queues, by number; empty on a single node
	newest time.Time                 // when the latest of them was created, after Begin
	known  uint64                    // all nodes with a lease have the queues with lower numbers
	ending bool                      // no task may begin

	waits    context.Context // parent of the waits for streams since the last GiveUp; nil before the first
	endWaits context.CancelFunc
}

func newShared() *shared {
	// Tokens begin at the time, so that they differ from those of former processes.
	s := &shared{stopped: make(chan struct{}), token: uint64(time.Now().UnixNano()),
		asking: make(map[uint64]*request), queues: make(map[mirror.GroupID]*Queue)}
	s.next.Store(1)
	return s
}

// background runs f on a goroutine that Stop waits for.
func (s *shared) background(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.ending {
		s.tasks.Go(f)
	}
}

func (s *shared) stop() {
	s.mu.Lock()
	if !s.ending {
		s.ending = true
		close(s.stopped)
	}
	s.mu.Unlock()
	s.tasks.Wait()
}

// pending returns a proposal of this process, nil if nobody waits for it.
func (s *shared) pending(token uint64) *request {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.asking[token]
}

// late reports whether the source of a proposal of this process has given up waiting for it.
func (s *shared) late(token uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, waits := s.asking[token]
	return s.begun && !waits
}

// register makes q known by its number, by which the nodes of a cluster refer to it.
func (b *Broker) register(q *Queue) {
	if b.solo != nil || q.number == 0 {
		return
	}
	b.shared.mu.Lock()
	defer b.shared.mu.Unlock()
	b.shared.queues[mirror.GroupID(q.number)] = q
	if b.shared.begun {
		b.shared.newest = time.Now()
	}
}

func (s *shared) unregister(q *Queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.queues, mirror.GroupID(q.number))
}

// QueueNumbered returns the queue with that Number, of any vhost, on a node of a cluster; nil if there is none.
func (b *Broker) QueueNumbered(n mirror.GroupID) *Queue {
	b.shared.mu.Lock()
	defer b.shared.mu.Unlock()
	return b.shared.queues[n]
}

// agree executes o for the source by, on all nodes if there are others, and returns o with its results.
func agree[O change](b *Broker, o O, by Owner) (O, error) {
	done, err := b.ask(by, o)
	if err != nil {
		return o, err
	}
	return done[0].(O), nil
}

// ask proposes changes and waits for their results. The cluster applies them up to the first that fails.
func (b *Broker) ask(by Owner, list ...change) (done []any, err error) {
	s, r := b.shared, &request{by: by}
	s.mu.Lock()
	s.token++
	token := s.token
	s.asking[token] = r
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.asking, token)
	}()
	ops := make([][]byte, len(list))
	var unfit error
	for i, o := range list {
		ops[i] = encode(o, token)
		unfit = b.checkProposal(o, ops[i])
		if unfit != nil {
			list, ops = list[:i], ops[:i]
			break
		}
	}
	switch {
	case len(list) == 0:
	case b.solo != nil:
		done, err = b.agreeAlone(r, list, ops)
	default:
		done, err = b.agreeInCluster(list[0], ops)
		if _, agreed := err.(refused); agreed || err == nil {
			s.mu.Lock()
			s.known = max(s.known, r.next)
			s.mu.Unlock()
		}
	}
	for _, o := range list[:len(done)] {
		b.warnOfIgnored(o)
	}
	return done, cmp.Or(asError(err), unfit)
}

// asError converts an error of Cluster.Propose to one for the client. The error of a change is passed on as it is.
func asError(err error) error {
	if r, ok := err.(refused); ok {
		return r.error
	}
	return refusal(err)
}

// refused is the error of a change, as opposed to one of the cluster.
type refused struct{ error }

// find returns a vhost, nil if there is none of that name.
func (b *Broker) find(vhost string) *VHost {
	v, _ := b.VHost(vhost)
	return v
}

// StateMachine is a broker's state machine: internal/cluster/consensus calls its methods, one at a time and in the same
// order on all nodes.
type StateMachine struct{ b *Broker }

// StateMachine returns b's state machine.
func (b *Broker) StateMachine() StateMachine { return StateMachine{b} }

// Apply executes a change that node by has proposed. The result is an error, or the change with its results, for the
// proposing broker. After an error that wraps errors.ErrUnsupported no further change may be applied.
func (a StateMachine) Apply(_ uint64, by mirror.NodeID, op []byte, p Placement) (result any) {
	return a.b.shared.withNumbers(rangeOf(op), func() any { return a.b.apply(by, op, p) })
}

func (b *Broker) apply(by mirror.NodeID, op []byte, p Placement) (result any) {
	o, token, lost, err := b.decodeAgreed(op, p != nil)
	if err != nil {
		return err
	}
	if lost != nil {
		if _, ok := o.(*removeQueue); ok {
			return o // with its vhost
		}
		return lost
	}
	env := changeEnv{by: elsewhere{node: by}, node: by, place: p, budgeted: op[0] > unbudgeted}
	own := by == b.opt.Cluster.Self()
	if own {
		env.asked = b.shared.pending(token)
		if env.asked != nil {
			env.by = env.asked.by
		}
	}
	defer b.applied()
	if env.budgeted {
		err = checkChange(o, leeway)
	}
	if err == nil {
		err = o.do(b, env)
	}
	if env.asked != nil {
		b.shared.mu.Lock()
		env.asked.next = b.shared.next.Load()
		b.shared.mu.Unlock()
	}
	if err != nil {
		return refused{err}
	}
	if n, ok := o.(*newQueue); ok && own && n.made != nil && n.cfg.Exclusive && b.shared.late(token) {
		b.removeLater(n.made) // its client has got an error
	}
	return o
}

func errVHostDeleted(name string) error {
	return amqp.Errorf(amqp.NotFound, "vhost '%s' is deleted", name)
}

// Restarted handles the end of a node's former process or, if Boot is 0, the node's removal from the cluster. It
// deletes the exclusive queues of that node's connections, and transient queues that only that node had.
func (a StateMachine) Restarted(m mirror.Member, p Placement) {
	a.gone(m.Node, p)
	a.b.relocate(p, nil) // a policy may name a node that is new
}

// Silent handles a node without a lease. Its queues stay, because its clients may still be connected.
func (StateMachine) Silent(mirror.NodeID) {}

// Down handles a node that has stopped, or has been silent for long. It deletes the same queues as Restarted, so that
// clients can declare them again elsewhere. If the node's process continues after all, it closes the connections that
// have lost exclusive queues: their clients would not notice the loss otherwise.
func (a StateMachine) Down(n mirror.NodeID, p Placement) { a.gone(n, p) }

// unheard is an upper bound for the queues that may have been declared without the knowledge of a cluster's survivor.
// The survivor may have messages of these queues.
const unheard = 1 << 20

// Recovered handles the recovery of a cluster from one node. That node may have missed the latest queues, so their
// numbers are skipped.
func (a StateMachine) Recovered() { a.b.shared.next.Add(unheard) }

func (a StateMachine) gone(n mirror.NodeID, p Placement) {
	env := changeEnv{by: elsewhere{node: n}, node: n, place: p}
	lost := func(q *Queue) bool { return !q.target.Durable && (q.node() == n || onlyAt(p, q, n)) }
	for _, q := range a.b.numbered(lost) {
		o := removeQueue{v: q.vhost, queue: q}
		if err := o.do(a.b, env); err != nil { // removeQueue never fails
			panic(fmt.Sprintf("broker: a queue cannot go: %v", err))
		}
		if c, ok := q.owner.(Client); ok {
			c.Close(fmt.Sprintf("exclusive %s was deleted while this node was cut off from its cluster", q.Config()))
		}
	}
	if n == a.b.opt.Cluster.Self() {
		return
	}
	left := a.b.numbered(func(q *Queue) bool {
		d := p.Decision(mirror.GroupID(q.number))
		return q.used.Load() && d != nil && d.Leader.Node == a.b.opt.Cluster.Self()
	})
	if len(left) > 0 {
		a.b.shared.background(func() { a.b.leave(left) }) // ends with Stop, or when they are deleted
	}
}

// comeBack is the time within which consumers of other nodes register with a queue's new leader.
const comeBack = 10 * time.Second

// leave deletes auto-delete queues that this node may have taken over, if their last consumers were lost with the
// former leader.
func (b *Broker) leave(queues []*Queue) {
	select {
	case <-b.shared.stopped:
	case <-time.After(comeBack):
		for _, q := range queues {
			q.vhost.deleteUnused(q)
		}
	}
}

// onlyAt reports whether n is the only node with q's messages.
func onlyAt(p Placement, q *Queue, n mirror.NodeID) bool {
	d := p.Decision(mirror.GroupID(q.number))
	if d == nil {
		return false
	}
	other := func(m mirror.Member) bool { return m.Node != n }
	return !slices.ContainsFunc(d.InSync, other) && !slices.ContainsFunc(d.Eligible, other)
}

// numbered returns the queues for which which is true, sorted by number, so in the same order on all nodes.
func (b *Broker) numbered(which func(*Queue) bool) (out []*Queue) {
	b.shared.mu.Lock()
	for _, q := range b.shared.queues {
		if which(q) {
			out = append(out, q)
		}
	}
	b.shared.mu.Unlock()
	slices.SortFunc(out, func(a, b *Queue) int { return cmp.Compare(a.number, b.number) })
	return out
}
