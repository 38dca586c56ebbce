package exchange

import (
	"math/rand/v2"
	"slices"
	"strings"
)

// A pickList is the set of destinations for types that send each message to one destination. The list is sorted by
// name, so the order is the same on all nodes and after a restart. Each change copies the whole list: such exchanges
// have few bindings, and picking by number needs an array.
type pickList []pick

type pick struct {
	destination
	key  string // destination.key, by which the list is sorted
	hash uint64 // of key; the same on all nodes
}

// with adds change to the number of bindings of each binding's destination. It copies l only once.
func (l pickList) with(list bindOps, change func(*Binding) int64) pickList {
	changes := make(pickList, len(list))
	for i := range list {
		to := list[i].item.to
		key := to.key()
		to.bindings = change(list[i].item.Binding)
		changes[i] = pick{to, key, stableHash(stableSeed, key)}
	}
	byKey := func(a, b pick) int { return strings.Compare(a.key, b.key) }
	slices.SortFunc(changes, byKey)
	next := make(pickList, 0, len(l)+len(changes))
	for len(changes) > 0 {
		p := changes[0]
		for changes = changes[1:]; len(changes) > 0 && changes[0].key == p.key; changes = changes[1:] {
			p.bindings += changes[0].bindings
		}
		at, found := slices.BinarySearchFunc(l, p, byKey)
		next, l = append(next, l[:at]...), l[at:]
		if found {
			p.bindings += l[0].bindings
			l = l[1:]
		}
		if p.bindings > 0 {
			next = append(next, p)
		}
	}
	return append(next, l...)
}

func (l pickList) withAll(list bindOps, n int64) pickList {
	return l.with(list, func(*Binding) int64 { return n })
}

// A randomMatcher routes each message to one destination at random. It implements x-random, and x-local-random too:
// Warren does not prefer the queues of the local node.
type randomMatcher struct{ list pickList }

func (p randomMatcher) with(list bindOps, n int64) matcher {
	return randomMatcher{p.list.withAll(list, n)}
}

func (p randomMatcher) match(r *Router, _ *Exchange, _ *Msg) bool {
	if len(p.list) == 0 {
		return false
	}
	r.send(&p.list[rand.IntN(len(p.list))].destination)
	return true
}

// A modulusMatcher implements x-modulus-hash: messages with the same keys go to the same destination, as long as the
// bindings do not change.
type modulusMatcher struct{ list pickList }

func (p modulusMatcher) with(list bindOps, n int64) matcher {
	return modulusMatcher{p.list.withAll(list, n)}
}

func (p modulusMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	if len(p.list) == 0 {
		return false
	}
	hash := uint64(stableSeed)
	for i := range m.keys() {
		hash = stableHash(hash, m.key(i))
	}
	r.send(&p.list[hash%uint64(len(p.list))].destination)
	return true
}
