package exchange

import (
	"hash/maphash"
	"math/bits"
	"slices"
)

// hashSeed is random in each process, so that clients cannot choose names that collide. Hashes are never stored or
// sent.
var hashSeed = maphash.MakeSeed()

func hashOf(key string) uint64 { return maphash.String(hashSeed, key) }

// A hamt is a persistent map with string keys: a hash array mapped trie. put and del return a new map that shares all
// but one path with the old map. So a change to a map of a million entries copies a few hundred bytes, and readers of
// the old map need no lock. The zero hamt is empty. Callers pass the hash of the key, because some callers have already
// computed it.
//
// A node has 32 slots, selected by five bits of the hash. A slot is empty, an entry or a child, and only used slots
// take memory. Below the last bits of the hash a node is a plain list of entries with the same hash. The shape of the
// trie depends only on its present entries, not on the order of changes.
type hamt[V any] struct {
	root *hamtNode[V]
	size int
}

type hamtNode[V any] struct {
	entryMap, childMap uint32 // bit sets: slots that are entries, slots that are children; both 0 in a list
	entries            []hamtEntry[V]
	children           []*hamtNode[V]
}

type hamtEntry[V any] struct {
	hash  uint64
	key   string
	value V
}

const (
	hamtBits = 5
	hamtEnd  = 65 // the first shift with no bits of the hash left
)

// slot returns the bit that stands for the slot of hash, in a node at the depth shift/hamtBits.
func slot(hash uint64, shift uint) uint32 { return 1 << (hash >> shift & (1<<hamtBits - 1)) }

// rank returns the number of used slots before bit. That is the slot's index in entries or children.
func rank(bitmap, bit uint32) int { return bits.OnesCount32(bitmap & (bit - 1)) }

func (m hamt[V]) get(hash uint64, key string) (v V, ok bool) {
	n := m.root
	for shift := uint(0); n != nil; shift += hamtBits {
		if shift >= hamtEnd {
			if i := n.find(key); i >= 0 {
				return n.entries[i].value, true
			}
			return v, false
		}
		bit := slot(hash, shift)
		if n.entryMap&bit != 0 {
			e := &n.entries[rank(n.entryMap, bit)]
			if e.hash == hash && e.key == key {
				return e.value, true
			}
			return v, false
		}
		if n.childMap&bit == 0 {
			return v, false
		}
		n = n.children[rank(n.childMap, bit)]
	}
	return v, false
}

// at is like get, but computes the hash.
func (m hamt[V]) at(key string) (V, bool) { return m.get(hashOf(key), key) }

func (m hamt[V]) put(hash uint64, key string, v V) hamt[V] {
	root, added := m.root.put(0, hamtEntry[V]{hash, key, v})
	m.root = root
	if added {
		m.size++
	}
	return m
}

func (m hamt[V]) set(key string, v V) hamt[V] { return m.put(hashOf(key), key, v) }

func (m hamt[V]) del(hash uint64, key string) hamt[V] {
	root, removed := m.root.del(0, hash, key)
	if removed {
		m.root = root
		m.size--
	}
	return m
}

func (m hamt[V]) without(key string) hamt[V] { return m.del(hashOf(key), key) }

// each calls f with every value, in no particular order, until f returns false. It reports whether all calls returned
// true.
func (m hamt[V]) each(f func(V) bool) bool { return m.root.each(f) }

func (n *hamtNode[V]) each(f func(V) bool) bool {
	if n == nil {
		return true
	}
	for i := range n.entries {
		if !f(n.entries[i].value) {
			return false
		}
	}
	for _, c := range n.children {
		if !c.each(f) {
			return false
		}
	}
	return true
}

// list returns all entries, in no particular order.
func (m hamt[V]) list() []hamtEntry[V] {
	return m.root.appendTo(make([]hamtEntry[V], 0, m.size))
}

func (n *hamtNode[V]) appendTo(list []hamtEntry[V]) []hamtEntry[V] {
	if n == nil {
		return list
	}
	list = append(list, n.entries...)
	for _, c := range n.children {
		list = c.appendTo(list)
	}
	return list
}

// find returns the index of key in a list, or -1.
func (n *hamtNode[V]) find(key string) int {
	return slices.IndexFunc(n.entries, func(e hamtEntry[V]) bool { return e.key == key })
}

func (n *hamtNode[V]) put(shift uint, e hamtEntry[V]) (_ *hamtNode[V], added bool) {
	if n == nil {
		n = &hamtNode[V]{}
	}
	c := *n
	if shift >= hamtEnd {
		if i := n.find(e.key); i >= 0 {
			c.entries = replaced(n.entries, i, e)
			return &c, false
		}
		c.entries = inserted(n.entries, len(n.entries), e)
		return &c, true
	}
	bit := slot(e.hash, shift)
	if n.childMap&bit != 0 {
		i := rank(n.childMap, bit)
		child, added := n.children[i].put(shift+hamtBits, e)
		c.children = replaced(n.children, i, child)
		return &c, added
	}
	i := rank(n.entryMap, bit)
	if n.entryMap&bit == 0 {
		c.entryMap |= bit
		c.entries = inserted(n.entries, i, e)
		return &c, true
	}
	old := n.entries[i]
	if old.hash == e.hash && old.key == e.key {
		c.entries = replaced(n.entries, i, e)
		return &c, false
	}
	var child *hamtNode[V] // two entries in one slot: both move down into a child
	child, _ = child.put(shift+hamtBits, old)
	child, _ = child.put(shift+hamtBits, e)
	c.entryMap &^= bit
	c.entries = removed(n.entries, i)
	c.childMap |= bit
	c.children = inserted(n.children, rank(c.childMap, bit), child)
	return &c, true
}

// del returns nil if the node would be empty.
func (n *hamtNode[V]) del(shift uint, hash uint64, key string) (_ *hamtNode[V], deleted bool) {
	if n == nil {
		return nil, false
	}
	c := *n
	var bit uint32
	if shift < hamtEnd {
		bit = slot(hash, shift)
	}
	if n.childMap&bit != 0 {
		i := rank(n.childMap, bit)
		child, deleted := n.children[i].del(shift+hamtBits, hash, key)
		switch {
		case !deleted:
			return n, false
		case len(child.entries) == 1 && len(child.children) == 0: // a single entry moves up into its parent
			c.childMap &^= bit
			c.children = removed(n.children, i)
			c.entryMap |= bit
			c.entries = inserted(n.entries, rank(c.entryMap, bit), child.entries[0])
		default:
			c.children = replaced(n.children, i, child)
		}
		return &c, true
	}
	i := n.find(key)
	if i < 0 || n.entries[i].hash != hash {
		return n, false
	}
	if len(n.entries) == 1 && len(n.children) == 0 {
		return nil, true
	}
	c.entryMap &^= bit
	c.entries = removed(n.entries, i)
	return &c, true
}

// inserted, replaced and removed return a changed copy of s.
func inserted[T any](s []T, i int, v T) []T { return slices.Concat(s[:i], []T{v}, s[i:]) }

func replaced[T any](s []T, i int, v T) []T {
	out := slices.Clone(s)
	out[i] = v
	return out
}

func removed[T any](s []T, i int) []T { return slices.Concat(s[:i], s[i+1:]) }
