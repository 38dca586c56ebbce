package exchange

import "slices"

// An unlogged queue and its bindings are in the tables of all nodes, but not in their common log of changes. So each
// node has them at another moment, and the result of a logged change must not depend on them. Such a change begins with
// Table.Logged, which hides them, and ends with Table.Merged. Where the two meet, the logged change wins.

// Displaced lists what logged changes have removed from a table without seeing it.
type Displaced struct {
	Queues   []*Queue  // whose names were taken
	Bindings []Binding // of any unlogged queue, whose sources were deleted
}

// Logged returns t with its unlogged queues and their bindings hidden. The tables that are made from the result hide
// them too. None of these tables may be used for routing.
func (t *Table) Logged() *Table {
	if t.unlogged == 0 {
		return t
	}
	n := *t
	n.hidden = new(Displaced)
	return &n
}

// Merged is the inverse of Logged.
func (t *Table) Merged() (*Table, Displaced) {
	if t.hidden == nil {
		return t, Displaced{}
	}
	n := *t
	n.hidden = nil
	return &n, *t.hidden
}

// UnloggedCount returns the number of unlogged queues.
func (t *Table) UnloggedCount() int { return t.unlogged }

func (t *Table) hides(q *Queue) bool { return q.Unlogged && t.hidden != nil }

// toUnlogged reports whether b, which t has, leads to an unlogged queue.
func (t *Table) toUnlogged(b *Binding) bool {
	if t.unlogged == 0 || b.ToExchange {
		return false
	}
	q, ok := t.queues.at(b.Destination)
	return ok && q.queue.Unlogged
}

// displace returns t without the hidden queues that have the name or an alias of q.
func (t *Table) displace(q *Queue) *Table {
	if t.hidden == nil {
		return t
	}
	names := []string{q.Name}
	if q.Names != nil {
		names = append(names, q.Names.Aliases...)
	}
	for _, name := range names {
		if old, ok := t.queues.at(name); ok && old.queue.Unlogged {
			e := edit{Table: *t}
			e.removeQueue(old)
			e.hidden = &Displaced{append(slices.Clip(e.hidden.Queues), old.queue), e.hidden.Bindings}
			t = &e.Table
		}
	}
	return t
}

// UsedInLog is Used without the bindings of unlogged queues, and with the pins.
func (x *Exchange) UsedInLog() bool { return x.from.size > x.unlogged || len(x.pins) > 0 }

// Pins returns the nodes that have pinned x, in ascending order. The caller must not change the result.
func (x *Exchange) Pins() []uint32 { return x.pins }

// Pin keeps an auto-delete exchange from being deleted, for a node whose unlogged queues have bindings from it. A
// missing exchange changes nothing.
func (t *Table) Pin(exchange string, node uint32) *Table {
	e := edit{Table: *t}
	e.changeExchange(exchange, func(x *Exchange) {
		if i, found := slices.BinarySearch(x.pins, node); !found {
			x.pins = inserted(x.pins, i, node)
		}
	})
	return &e.Table
}

// Unpin undoes Pin. If there was a pin, the effect and the results are as for the Unbind of a binding.
func (t *Table) Unpin(exchange string, node uint32) (_ *Table, unbound []Binding, gone []string) {
	e := edit{Table: *t}
	e.changeExchange(exchange, func(x *Exchange) {
		if i, found := slices.BinarySearch(x.pins, node); found {
			x.pins, e.sources = removed(x.pins, i), []string{exchange}
		}
	})
	e.autoDelete()
	return &e.Table, e.removed, e.gone
}
