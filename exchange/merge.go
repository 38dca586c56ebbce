package exchange

import (
	"cmp"
	"slices"
)

// keyed is an item together with the hamt key that the item belongs to.
type keyed[E any] struct {
	hash uint64
	key  string
	item E
}

// merge returns m with changes for all the keys in list, of which there may be a million. merge copies each node once,
// not once for each key in the node. For each distinct key merge calls change, with the current value if there is one,
// and with the items for the key in the list's order. change returns the new value, or false to delete the entry.
//
// change may reorder its items, and change their keys. Afterwards list has the same items, in any order and under any
// keys.
func merge[V, E any](m hamt[V], list []keyed[E], change func(old V, there bool, list []keyed[E]) (V, bool)) hamt[V] {
	switch len(list) {
	case 0:
		return m
	case 1:
		hash, key := list[0].hash, list[0].key
		old, there := m.get(hash, key)
		if v, ok := change(old, there, list); ok {
			return m.put(hash, key, v)
		} else if there {
			return m.del(hash, key)
		}
		return m
	}
	g := merger[V, E]{change, m.size}
	root := g.node(m.root, 0, list, make([]keyed[E], len(list)))
	return hamt[V]{root, g.size}
}

type merger[V, E any] struct {
	change func(V, bool, []keyed[E]) (V, bool)
	size   int
}

// node returns the changed copy of n, nil if it is empty. spare is scratch memory of the length of list.
func (g *merger[V, E]) node(n *hamtNode[V], shift uint, list, spare []keyed[E]) *hamtNode[V] {
	if n == nil {
		n = &hamtNode[V]{}
	}
	if shift >= hamtEnd {
		return g.collisions(n, list)
	}
	var ends [1 << hamtBits]int // end of each slot's part of the list
	for i := range list {
		ends[list[i].hash>>shift&(1<<hamtBits-1)]++
	}
	at := 0
	for s, n := range ends {
		ends[s] = at
		at += n
	}
	for i := range list {
		end := &ends[list[i].hash>>shift&(1<<hamtBits-1)]
		spare[*end] = list[i]
		*end++
	}
	copy(list, spare)
	var next hamtNode[V]
	var entries [1 << hamtBits]hamtEntry[V]
	var children [1 << hamtBits]*hamtNode[V]
	e, c, from := 0, 0, 0
	for s, to := range ends {
		bit := uint32(1) << s
		entry, isEntry, child := &entries[e], n.entryMap&bit != 0, (*hamtNode[V])(nil)
		if isEntry {
			*entry = n.entries[rank(n.entryMap, bit)]
		} else if n.childMap&bit != 0 {
			child = n.children[rank(n.childMap, bit)]
		}
		if from < to {
			isEntry, child = g.slot(entry, isEntry, child, shift+hamtBits, list[from:to], spare[from:to])
			from = to
		}
		switch {
		case isEntry:
			next.entryMap |= bit
			e++
		case child != nil:
			next.childMap |= bit
			children[c] = child
			c++
		}
	}
	if e+c == 0 {
		return nil
	}
	next.entries, next.children = slices.Concat(entries[:e]), slices.Concat(children[:c]) // copies; nil if empty
	return &next
}

// slot changes one slot, which holds an entry, a child or neither. The entry is in e, before and after.
func (g *merger[V, E]) slot(
	e *hamtEntry[V], isEntry bool, child *hamtNode[V], below uint, list, spare []keyed[E],
) (bool, *hamtNode[V]) {
	first := keyed[E]{hash: list[0].hash, key: list[0].key}
	one := child == nil && (!isEntry || e.hash == first.hash && e.key == first.key) &&
		!slices.ContainsFunc(list, func(k keyed[E]) bool { return k.hash != first.hash || k.key != first.key })
	if one {
		return g.entry(e, isEntry, list), nil
	}
	if isEntry { // the slot may need a child: move the entry down
		child = &hamtNode[V]{entries: []hamtEntry[V]{*e}}
		if below < hamtEnd {
			child.entryMap = slot(e.hash, below)
		}
	}
	child = g.node(child, below, list, spare)
	if child != nil && len(child.entries) == 1 && len(child.children) == 0 { // a single entry moves up into its parent
		*e = child.entries[0]
		return true, nil
	}
	return false, child
}

// entry changes the entry of one key, to which all items in list belong, and reports whether the entry exists
// afterwards.
func (g *merger[V, E]) entry(e *hamtEntry[V], there bool, list []keyed[E]) bool {
	if !there {
		*e = hamtEntry[V]{hash: list[0].hash, key: list[0].key}
	}
	v, ok := g.change(e.value, there, list)
	e.value = v
	switch {
	case ok && !there:
		g.size++
	case there && !ok:
		g.size--
	}
	return ok
}

// collisions is like node, for a node below the last bits of the hash, which is a plain list.
func (g *merger[V, E]) collisions(n *hamtNode[V], list []keyed[E]) *hamtNode[V] {
	slices.SortStableFunc(list, func(a, b keyed[E]) int { return cmp.Compare(a.key, b.key) })
	entries := slices.Clone(n.entries)
	for len(list) > 0 {
		key := list[0].key
		same := slices.IndexFunc(list, func(k keyed[E]) bool { return k.key != key })
		if same < 0 {
			same = len(list)
		}
		i := slices.IndexFunc(entries, func(e hamtEntry[V]) bool { return e.key == key })
		there := i >= 0
		if !there {
			i = len(entries)
			entries = append(entries, hamtEntry[V]{})
		}
		if !g.entry(&entries[i], there, list[:same]) {
			entries = slices.Delete(entries, i, i+1)
		}
		list = list[same:]
	}
	if len(entries) == 0 {
		return nil
	}
	return &hamtNode[V]{entries: slices.Clone(entries)}
}
