package consensus

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/mirror"
)

// A state is raft's state machine. It is the same on all nodes after the same entry.
type state struct {
	self    cluster.Identity // immutable, like the next three
	defs    Definitions
	onEntry func(index uint64, changes []mirror.Change, all bool) // called after each entry, in log order
	// onBundle is called when a bundle of this process was applied. results is nil if a snapshot contained the bundle.
	onBundle func(number uint64, index uint64, results []result)
	// halted is called once, when fault is set; it may be nil.
	halted func(error)
	// program is the running program. The state halts at a cluster version that the program does not support.
	program versions.Program

	serves       bool // this process is admitted, so decisions are reported; owned by raft's goroutine
	nodesChanged bool // since the last call of Definitions.Admitted

	// fault is the reason why an entry could not be applied, or nil. After a fault the state is incomplete. So the
	// state takes no further entries, and makes no snapshot that would replace the failed entry.
	fault atomic.Pointer[error]

	view     atomic.Pointer[nodeView] // nil before the first entry; see nodes
	reported atomic.Uint64            // last entry reported to Definitions and Queues; stored with mu held

	mu    sync.RWMutex // guards the fields below; only raft's goroutine changes them, except moved
	index uint64       // last applied entry
	reg   registry
	table *mirror.Table
	moved chan struct{} // closed when reported rises; nil if nobody waits
}

// A nodeView is the part of the state that leases depend on, after one entry. It is immutable. Renewals must not wait
// for the state's mutex, which is held for a long time while an entry changes very many queues.
type nodeView struct {
	registry        // only Nodes and Forgotten
	index    uint64 // of the entry
	up       []mirror.NodeID
	queues   int
}

// nodes returns the view after the last applied entry. Any goroutine may call it.
func (s *state) nodes() *nodeView {
	if v := s.view.Load(); v != nil {
		return v
	}
	return new(nodeView)
}

// publishView makes the current state the result of nodes. The caller holds the mutex.
func (s *state) publishView() {
	v := &nodeView{index: s.index, queues: s.table.Len()}
	v.Nodes, v.Forgotten = slices.Clone(s.reg.Nodes), slices.Clone(s.reg.Forgotten)
	for n := range s.table.Nodes {
		if n.Up {
			v.up = append(v.up, n.Node)
		}
	}
	s.view.Store(v)
}

// A result is the outcome of one proposal.
type result struct {
	values []any
	err    error
}

// errNotMember is the error for a node that is not admitted yet.
var errNotMember = errors.New("the node is not part of the cluster")

// A bundle is the proposals that one process sends together. The bundle's number ensures that the bundle is applied
// only once, however often it is sent.
type bundle struct {
	from      cluster.Identity // zero for the leader's own commands, and for those of a Standalone
	number    uint64
	proposals [][]byte
}

func (b *bundle) encode() []byte {
	from, _ := b.from.MarshalText() // never fails
	return pack(amqp.AppendUvarints(nil, b.number), append([][]byte{from}, b.proposals...)...)
}

func parseBundle(data []byte) (b bundle, err error) {
	data, err = readUvarints(data, &b.number)
	if err != nil {
		return b, err
	}
	items, err := unpack(data)
	if err != nil || len(items) == 0 {
		return b, errDamaged
	}
	b.proposals = items[1:]
	if b.from.UnmarshalText(items[0]) != nil {
		return b, errDamaged
	}
	return b, nil
}

// A placement implements mirror.Placement for the duration of one entry.
type placement struct {
	s       *state
	changes []mirror.Change
}

func (p *placement) Create(q mirror.GroupID, policy *mirror.Policy, near mirror.NodeID) {
	p.change(func(t *mirror.Table) []mirror.Change { return t.Create(q, policy, near) })
}

func (p *placement) SetPolicy(q mirror.GroupID, policy *mirror.Policy) {
	p.change(func(t *mirror.Table) []mirror.Change { return t.SetPolicy(q, policy) })
}

func (p *placement) Delete(q mirror.GroupID) {
	p.change(func(t *mirror.Table) []mirror.Change { return t.Delete(q) })
}

func (p *placement) Decision(q mirror.GroupID) *mirror.Decision {
	return p.s.table.Decision(q) // no lock: this is the goroutine that changes the table
}

func (p *placement) Named(name string) mirror.NodeID {
	for _, n := range p.s.reg.Nodes {
		if n.Name == name {
			return n.Number
		}
	}
	return 0
}

func (p *placement) IsRunningDiskNode(n mirror.NodeID) bool { return p.s.table.IsRunningDiskNode(n) }

func (p *placement) change(f func(*mirror.Table) []mirror.Change) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.changes = append(p.changes, f(p.s.table)...)
}

// Apply applies a log entry. The result is a []error with an element for each bundle: the reason why the bundle was
// refused as a whole, or nil. If the state has a fault, Apply returns the fault instead.
func (s *state) Apply(l *raft.Log) any {
	items, err := unpack(l.Data)
	if s.haltOn(l.Index, err) {
		return s.faulted()
	}
	refused := make([]error, len(items))
	place := &placement{s: s}
	var own []func()
	for i, item := range items {
		b, err := parseBundle(item)
		if s.haltOn(l.Index, err) {
			return s.faulted()
		}
		results, err := s.bundle(l.Index, &b, place)
		if s.faulted() != nil {
			return s.faulted()
		}
		refused[i] = err
		if results != nil && b.from.Is(s.self) {
			own = append(own, func() { s.onBundle(b.number, l.Index, results) })
		}
	}
	s.report(l.Index, place.changes)
	for _, f := range own { // last, so that the proposer sees all effects of the entry
		f()
	}
	return refused
}

// ErrCannotApply is the error of a node that cannot apply an entry that the cluster has agreed on.
var ErrCannotApply = errors.New("this node cannot apply a change that its cluster has agreed on, and stops serving")

// haltOn sets the fault if err means that this node cannot apply the entry at index, as opposed to a refusal that all
// nodes share. It reports whether the state has a fault.
func (s *state) haltOn(index uint64, err error) bool {
	if s.faulted() == nil && errors.Is(err, errors.ErrUnsupported) {
		err = fmt.Errorf("entry %d of the log of definitions: %w", index, err)
		s.fault.Store(&err)
		if s.halted != nil {
			s.halted(err)
		}
	}
	return s.faulted() != nil
}

// faulted returns the fault, or nil. Any goroutine may call it.
func (s *state) faulted() error {
	if err := s.fault.Load(); err != nil {
		return *err
	}
	return nil
}

// report records that an entry was applied, and passes its changes on. Nothing is passed on until this process is
// admitted; at that point all existing decisions are reported at once.
func (s *state) report(index uint64, changes []mirror.Change) {
	s.mu.Lock()
	s.index = index
	s.publishView()
	n := s.reg.find(s.self.Node)
	first := !s.serves && n != nil && n.Who.Is(s.self)
	if first {
		s.serves, changes = true, s.table.Decisions()
	}
	s.mu.Unlock()
	if s.serves && n != nil && (first || s.nodesChanged) {
		s.nodesChanged = false
		s.defs.Admitted(n.Number, s.admissions())
	}
	if s.serves {
		s.onEntry(index, changes, first)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported.Store(index)
	if s.moved != nil {
		close(s.moved)
		s.moved = nil
	}
}

// admissions returns the argument for Definitions.Admitted. Only the goroutine that applies the log may call it.
func (s *state) admissions() (list []mirror.Admission) {
	for i := range s.reg.Nodes {
		if n := &s.reg.Nodes[i]; n.Role != mirror.Witness {
			state, _ := s.table.Node(n.Number)
			list = append(list, mirror.Admission{Member: n.Member(), Index: n.Admitted, Up: state.Up})
		}
	}
	return list
}

// bundle applies a bundle. If the bundle was applied before, it does nothing and returns no results.
func (s *state) bundle(index uint64, b *bundle, place *placement) ([]result, error) {
	leader := b.from.Node == cluster.ID{}
	if !leader {
		if err := s.reg.admit(b.from); err != nil {
			return nil, err
		}
		if n := s.reg.find(b.from.Node); n != nil && n.Who.Is(b.from) && b.number <= n.Last {
			return nil, nil
		}
	}
	results := make([]result, len(b.proposals))
	for i, p := range b.proposals {
		commands, err := unpack(p)
		if s.haltOn(index, err) {
			return nil, s.faulted()
		}
		for _, c := range commands {
			v, err := s.command(index, b.from, c, place)
			if s.haltOn(index, err) {
				return nil, s.faulted()
			}
			if err != nil {
				results[i].err = err
				if !leader && s.reg.find(b.from.Node) == nil {
					return nil, err // the node does not receive the log, so the leader must return the error
				}
				break
			}
			results[i].values = append(results[i].values, v)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.reg.find(b.from.Node)
	if !leader && n == nil && len(results) > 0 && results[0].err != nil {
		return nil, results[0].err // the node is not admitted, so it cannot get the error from the log
	}
	if n != nil && n.Who.Is(b.from) {
		n.Last = b.number
	}
	return results, nil
}

func (s *state) command(index uint64, from cluster.Identity, c []byte, place *placement) (any, error) {
	if len(c) == 0 {
		return nil, errDamaged
	}
	n := s.reg.find(from.Node)
	if c[0] != boot && from.Node != (cluster.ID{}) && (n == nil || !n.Who.Is(from)) {
		return nil, errNotMember
	}
	if c[0] == define {
		var by mirror.NodeID
		if n != nil {
			by = n.Number
		}
		var p mirror.Placement // nil while there is no cluster
		if len(s.reg.Nodes) > 0 {
			p = place
		}
		v := s.defs.Apply(index, by, c[1:], p)
		err, _ := v.(error)
		return v, err
	}
	s.mu.Lock()
	e, err := s.decide(index, from, c[0], c[1:])
	s.mu.Unlock()
	place.changes = append(place.changes, e.changes...)
	if e.notify != nil {
		e.notify(place)
	}
	if err == nil && c[0] != queueRequest && c[0] != promote { // these two are frequent, and change no node
		s.nodesChanged = true
		err = s.setVersion(&s.reg, s.table)
	}
	return nil, err
}

// assign passes the commands for Definitions in a log entry to its Assign, and reports whether there are any. It skips
// malformed parts.
func (s *state) assign(entry []byte) bool {
	var entries [][]byte
	bundles, _ := unpack(entry)
	for _, data := range bundles {
		b, _ := parseBundle(data)
		entries = appendDefines(entries, b.proposals)
	}
	s.defs.Assign(entries)
	return len(entries) > 0
}

// appendDefines appends the entries for Definitions that proposals contain, without copying them.
func appendDefines(entries, proposals [][]byte) [][]byte {
	for _, p := range proposals {
		commands, _ := unpack(p)
		for _, c := range commands {
			if len(c) > 0 && c[0] == define {
				entries = append(entries, c[1:])
			}
		}
	}
	return entries
}
