package exchange

import "slices"

// A destination is the queue or exchange that a binding leads to, with the number of equivalent bindings. Bindings are
// equivalent if they differ only in fields that the exchange's type ignores, such as most arguments in a direct
// exchange.
type destination struct {
	queue    *Queue // nil if the destination is an exchange
	exchange string
	bindings int64
}

// key returns a string that identifies the destination among queues and exchanges.
func (d destination) key() string {
	if d.queue != nil {
		return "q" + d.queue.Name
	}
	return "x" + d.exchange
}

// name returns the name of the queue or exchange.
func (d destination) name() string {
	if d.queue != nil {
		return d.queue.Name
	}
	return d.exchange
}

func (d destination) isStream() bool { return d.queue != nil && d.queue.Stream }

func (d destination) same(e destination) bool {
	return (d.queue == nil) == (e.queue == nil) && d.exchange == e.exchange &&
		(d.queue == nil || d.queue.Name == e.queue.Name)
}

// destinations is an immutable set of destinations. A small set is kept in a slice, which is fastest to iterate. A
// large set is kept in a hamt, so that changes stay cheap.
type destinations struct {
	few      []destination
	many     hamt[destination]
	selected *hamt[*selection] // of the bindings with selectors, by canonical text; nil if there are none
}

const (
	fewMax  = 16 // a slice that would exceed this becomes a hamt
	manyMin = 8  // a hamt that shrinks to this becomes a slice
)

func (d destinations) empty() bool { return len(d.few) == 0 && d.many.size == 0 && d.selected == nil }

// with adds n to the number of bindings of each destination in list, or subtracts if n is negative. A destination may
// occur more than once.
func (d destinations) with(list bindOps, n int64) destinations {
	selecting, plain := split(list, func(l *keyed[*bindOp]) bool { return l.item.selector != nil })
	if len(selecting) > 0 {
		d.selected = withSelections(d.selected, selecting, n)
	}
	if len(plain) > 0 {
		d = d.withPlain(plain, n)
	}
	return d
}

// withPlain is like with, but ignores the selectors of the bindings.
func (d destinations) withPlain(list bindOps, n int64) destinations {
	if d.many.size == 0 {
		if len(d.few)+len(list) <= fewMax || len(list) == 1 {
			for i := range list {
				d.few = withFew(d.few, list[i].item.to, n)
			}
			if len(d.few) <= fewMax {
				return d
			}
			list = nil
		}
		for _, old := range d.few {
			d.many = d.many.set(old.key(), old)
		}
		d.few = nil
	}
	list = keyBy(list, func(op *bindOp) (uint64, string) { key := op.to.key(); return hashOf(key), key })
	d.many = merge(d.many, list, func(old destination, _ bool, same bindOps) (destination, bool) {
		to := same[0].item.to
		to.bindings = old.bindings + n*int64(len(same))
		return to, to.bindings > 0
	})
	if d.many.size <= manyMin {
		d.many.each(func(e destination) bool {
			d.few = append(d.few, e)
			return true
		})
		d.many = hamt[destination]{}
	}
	return d
}

func withFew(few []destination, to destination, n int64) []destination {
	i := slices.IndexFunc(few, to.same)
	switch {
	case i < 0 && n > 0:
		to.bindings = n
		return inserted(few, len(few), to)
	case i < 0:
		return few
	case few[i].bindings+n > 0:
		to.bindings = few[i].bindings + n
		return replaced(few, i, to)
	}
	return removed(few, i)
}
