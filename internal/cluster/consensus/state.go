package consensus

import (
	"errors"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// A state is raft's state machine: what all nodes have alike after the same entry.
type state struct {
	self cluster.Identity // immutable, like the next three
	defs Definitions
	has  func(index uint64, changes []mirror.Change, all bool) // called in the log's order, after each entry
	done func(number uint64, index uint64, results []result)   // a bundle of this process was applied; nil results: by a snapshot

	serves bool // owned by raft's goroutine: this process was taken in, so decisions are told

	mu       sync.RWMutex // guards the fields below; only raft's goroutine changes them, but for moved
	index    uint64       // of the last entry that was applied
	reg      registry
	table    *mirror.Table
	reported uint64        // of the last entry that Definitions and Queues know
	moved    chan struct{} // closed when reported rises; nil if nobody waits for that
}

// A result is what a proposal has led to.
type result struct {
	values []any
	err    error
}

// errStranger is what a node gets that is not taken in yet.
var errStranger = errors.New("the node is not part of the cluster")

// A bundle is what one process proposes at once. It is numbered, so that it is applied once, however often it was sent.
type bundle struct {
	from      cluster.Identity // none: the group's leader
	number    uint64
	proposals [][]byte
}

func (b *bundle) encode() []byte {
	from, _ := b.from.MarshalText() // never fails
	return pack(numbers(0, b.number), append([][]byte{from}, b.proposals...)...)[1:]
}

func parseBundle(data []byte) (b bundle, err error) {
	if data, err = take(data, &b.number); err != nil {
		return b, err
	}
	items, err := unpack(data)
	if err != nil || len(items) == 0 {
		return b, errDamaged
	}
	b.proposals = items[1:]
	return b, b.from.UnmarshalText(items[0])
}

// A placement is a Placement for the time of one entry.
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
	return p.s.table.Decision(q) // by the goroutine that changes it
}

func (p *placement) Named(name string) mirror.NodeID {
	for _, n := range p.s.reg.Nodes {
		if n.Name == name {
			return n.Number
		}
	}
	return 0
}

func (p *placement) change(f func(*mirror.Table) []mirror.Change) {
	p.s.mu.Lock()
	defer p.s.mu.Unlock()
	p.changes = append(p.changes, f(p.s.table)...)
}

// Apply does an entry of the log. It returns for each of its bundles why that was refused as a whole, or nil.
func (s *state) Apply(l *raft.Log) any {
	items, err := unpack(l.Data)
	if err != nil {
		return []error{err}
	}
	refused := make([]error, len(items))
	place := &placement{s: s}
	var own []func()
	for i, item := range items {
		b, err := parseBundle(item)
		if err != nil {
			refused[i] = err
			continue
		}
		results, err := s.bundle(l.Index, &b, place)
		refused[i] = err
		if results != nil && b.from.Is(s.self) {
			own = append(own, func() { s.done(b.number, l.Index, results) })
		}
	}
	s.report(l.Index, place.changes)
	for _, f := range own { // the proposer finds everything in place
		f()
	}
	return refused
}

// report notes that an entry was applied. Before this process was taken in it has no part in anything: what was decided
// until then comes as a whole.
func (s *state) report(index uint64, changes []mirror.Change) {
	s.mu.Lock()
	s.index = index
	n := s.reg.find(s.self.Node)
	first := !s.serves && n != nil && n.Who.Is(s.self)
	if first {
		s.serves, changes = true, s.table.Decisions()
	}
	s.mu.Unlock()
	if s.serves {
		s.has(index, changes, first)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reported = index
	if s.moved != nil {
		close(s.moved)
		s.moved = nil
	}
}

// bundle applies a bundle, unless it was before. Then there are no results.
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
		results[i].err = err
		for _, c := range commands {
			v, err := s.command(index, b.from, c, place)
			if err != nil {
				results[i].err = err
				if !leader && s.reg.find(b.from.Node) == nil {
					return nil, err // it does not follow the log, so it has to hear of that by the leader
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
		return nil, results[0].err // it is not taken in, so it gets no log that would tell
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
		return nil, errStranger
	}
	if c[0] == define {
		var by mirror.NodeID
		if n != nil {
			by = n.Number
		}
		v := s.defs.Apply(index, by, c[1:], place)
		err, _ := v.(error)
		return v, err
	}
	s.mu.Lock()
	changes, after, err := s.decide(from, c[0], c[1:])
	s.mu.Unlock()
	place.changes = append(place.changes, changes...)
	if after != nil {
		after(place)
	}
	return nil, err
}

// decide does a command that is not Definitions' business. What these have to do about it is returned as after, for after the
// mutex, which the caller holds.
func (s *state) decide(from cluster.Identity, kind byte, c []byte) (changes []mirror.Change, after func(Placement), err error) {
	var a, b, n uint64
	switch kind {
	case boot:
		if c, err = take(c, &a, &b); err != nil || mirror.Role(a) > mirror.Witness {
			return nil, nil, errDamaged
		}
		text, err := unpack(c)
		if err != nil || len(text) != 2 {
			return nil, nil, errDamaged
		}
		former := s.reg.find(from.Node)
		starts := former == nil || !former.Who.Is(from)
		node, err := s.reg.boot(from, mirror.Role(a), string(text[0]), string(text[1]), s.table)
		if err != nil {
			return nil, nil, err
		}
		m := node.Member()
		if starts {
			after = func(p Placement) { s.defs.Restarted(m, p) }
		}
		if b == wiped {
			changes = s.table.Wipe(m.Node)
		}
		return append(changes, s.table.Boot(m, node.Role, b == clean)...), after, nil
	case forget:
		var id cluster.ID
		if err := id.UnmarshalText(c); err != nil {
			return nil, nil, err
		}
		number, err := s.reg.forget(id, from.Node, s.table)
		if err != nil {
			return nil, nil, err
		}
		return s.table.Remove(number), func(p Placement) { s.defs.Restarted(mirror.Member{Node: number}, p) }, nil
	case out:
		var id cluster.ID
		if err := id.UnmarshalText(c); err != nil {
			return nil, nil, err
		}
		s.reg.out(id)
		return nil, nil, nil
	case ask:
		if c, err = take(c, &a); err != nil {
			return nil, nil, err
		}
		r, _, err := mirror.ParseRequest(c)
		if err != nil {
			return nil, nil, err
		}
		return s.table.Ask(mirror.GroupID(a), &r), nil, nil
	case drain:
		if _, err = take(c, &a, &b); err == nil {
			s.table.Drain(mirror.NodeID(a), b == 1)
		}
		return nil, nil, err
	case down:
		var nodes []mirror.NodeID
		for len(c) > 0 {
			if c, err = take(c, &a); err != nil {
				return nil, nil, err
			}
			nodes = append(nodes, mirror.NodeID(a))
		}
		return s.table.Down(nodes...), func(p Placement) {
			for _, n := range nodes {
				s.defs.Down(n, p)
			}
		}, nil
	case giveUp:
		_, err = take(c, &a)
		return s.table.GiveUp(mirror.NodeID(a)), nil, err
	case promote:
		if _, err = take(c, &a, &b, &n); err != nil {
			return nil, nil, err
		}
		return s.table.Promote(mirror.GroupID(a), mirror.Member{Node: mirror.NodeID(b), Boot: uint32(n)}), nil, nil
	case recovery:
		ids, err := unpack(c)
		if err != nil || len(ids) != 2 {
			return nil, nil, errDamaged
		}
		var id, own cluster.ID
		if err := errors.Join(id.UnmarshalText(ids[0]), own.UnmarshalText(ids[1])); err != nil {
			return nil, nil, err
		}
		self, gone, err := s.reg.recover(id, own)
		if err != nil {
			return nil, nil, err
		}
		return s.table.Recover(self), func(p Placement) {
			for _, n := range gone {
				s.defs.Restarted(mirror.Member{Node: n}, p)
			}
			s.defs.Recovered()
		}, nil
	}
	return nil, nil, fmt.Errorf("unknown command %d: made by a newer version", kind)
}
