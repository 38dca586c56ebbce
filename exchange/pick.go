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
	key  string // pickKey, by which the list is sorted
	hash uint64 // the same on all nodes
}

// pickKey returns the key of a destination in a pickList, and the part of the key that is hashed. A renamed queue keeps
// the place and the hash of its first name, so that the messages of a key do not go to another queue after a rename.
func (d destination) pickKey() (key, hashed string) {
	if d.queue == nil || d.queue.Names == nil || len(d.queue.Names.Former) == 0 {
		return d.key(), d.key()
	}
	hashed = "q" + d.queue.Names.Former[0]
	return hashed + "\x00" + d.queue.Name, hashed
}

// with adds change to the number of bindings of each binding's destination. It copies l only once.
func (l pickList) with(list bindOps, change func(*Binding) int64) pickList {
	changes := make(pickList, len(list))
	for i := range list {
		to := list[i].item.to
		to.bindings = change(list[i].item.Binding)
		changes[i] = newPick(to)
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
	return append(next, l...).separate()
}

func newPick(to destination) pick {
	key, hashed := to.pickKey()
	return pick{to, key, stableHash(stableSeed, hashed)}
}

// separate gives a renamed queue another hash while an earlier entry has the same first name. With equal hashes one of
// the two queues would get no message.
func (l pickList) separate() pickList {
	for i := range l {
		if q := l[i].queue; q == nil || q.Names == nil {
			continue
		}
		key, hashed := l[i].pickKey()
		if i > 0 {
			if _, before := l[i-1].pickKey(); before == hashed {
				hashed = key
			}
		}
		l[i].hash = stableHash(stableSeed, hashed)
	}
	return l
}

func (l pickList) withAll(list bindOps, n int64) pickList {
	return l.with(list, func(*Binding) int64 { return n })
}

// sendAll sends the message to all candidates, and reports whether there are any.
func (l pickList) sendAll(r *Router) bool {
	for i := range l {
		r.send(&l[i].destination)
	}
	return len(l) > 0
}

// A randomMatcher routes each message to one destination at random. It implements x-random, and x-local-random too:
// Warren does not prefer the queues of the local node.
type randomMatcher struct{ list pickList }

func (p randomMatcher) with(list bindOps, n int64) matcher {
	return randomMatcher{p.list.withAll(list, n)}
}

func (p randomMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	if len(p.list) == 0 {
		return p.list.sendAll(r)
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
		return p.list.sendAll(r)
	}
	hash := uint64(stableSeed)
	for i := range m.keys() {
		hash = stableHash(hash, m.key(i))
	}
	r.send(&p.list[hash%uint64(len(p.list))].destination)
	return true
}
