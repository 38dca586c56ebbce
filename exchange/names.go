package exchange

import (
	"cmp"
	"iter"
	"slices"
)

// Names has the other names of a queue. A Names is immutable.
type Names struct {
	Former  []string // the names that the queue had, the first one first
	Aliases []string // the names that stand for the queue in the default exchange, in bindings, and in Resolve

	// Generations tells which of several queues has had a former name last: the queue with the highest number for that
	// name. A name that no other queue had before has no entry.
	Generations map[string]int64
}

// Resolve returns the queue that has a name, or has it as an alias.
func (t *Table) Resolve(name string) (*Queue, bool) {
	if q, ok := t.Queue(name); ok {
		return q, true
	}
	return t.aliases.at(name)
}

// RealName returns the name of the queue that has the given alias. It returns any other name unchanged.
func (t *Table) RealName(name string) string {
	if q, ok := t.aliases.at(name); ok {
		return q.Name
	}
	return name
}

// Renamed iterates over the queues that have Names, in no particular order.
func (t *Table) Renamed() iter.Seq[*Queue] {
	return func(yield func(*Queue) bool) { t.renamed.each(yield) }
}

// Formerly is Resolve for a name that was stored earlier. If the name is free, Formerly returns the queue that had
// the name last.
func (t *Table) Formerly(name string) (*Queue, bool) {
	if q, ok := t.Resolve(name); ok {
		return q, true
	}
	last := t.lastHolder(name)
	return last, last != nil
}

// NextGeneration returns the entry of Names.Generations for the queue that has a name now, and gives the name up.
func (t *Table) NextGeneration(name string) int64 {
	if last := t.lastHolder(name); last != nil {
		return last.Names.Generations[name] + 1
	}
	return 0
}

// lastHolder returns the queue that has given up a name last; nil if no queue has that former name.
func (t *Table) lastHolder(name string) (last *Queue) {
	for q := range t.Renamed() {
		if !slices.Contains(q.Names.Former, name) {
			continue
		}
		if last == nil || q.Names.Generations[name] > last.Names.Generations[name] {
			last = q
		}
	}
	return last
}

// ReplaceQueue replaces the queue called name by q, which gets its bindings. q may have another name, and must meet the
// conditions of AddQueue.
func (t *Table) ReplaceQueue(name string, q *Queue) *Table {
	old, ok := t.queues.at(name)
	if !ok || t.hides(old.queue) {
		return t.AddQueue(q)
	}
	e := edit{Table: *t}
	e.removeQueue(old) // without autoDelete, because the bindings return
	for i := range e.removed {
		e.removed[i].Destination = q.Name
	}
	next, _, _, err := e.Table.AddQueue(q).BindAll(e.removed)
	if err != nil {
		panic("exchange: a binding is refused for the same queue under another name: " + err.Error())
	}
	return next
}

func (t *Table) addNames(q *Queue) {
	if q.Names == nil {
		return
	}
	t.renamed = t.renamed.set(q.Name, q)
	for _, alias := range q.Names.Aliases {
		t.aliases = t.aliases.set(alias, q)
	}
}

func (t *Table) removeNames(q *Queue) {
	if q.Names == nil {
		return
	}
	t.renamed = t.renamed.without(q.Name)
	for _, alias := range q.Names.Aliases {
		t.aliases = t.aliases.without(alias)
	}
}

// resolveDestination replaces an alias in b by the name of its queue.
func (t *Table) resolveDestination(b *Binding) {
	if !b.ToExchange {
		b.Destination = t.RealName(b.Destination)
	}
}

// An Alias is a former name that still stands for a queue.
type Alias struct{ Name, Queue string }

// Aliases returns the aliases of the table's queues, sorted by name.
func (t *Table) Aliases() (list []Alias) {
	for q := range t.Renamed() {
		for _, name := range q.Names.Aliases {
			list = append(list, Alias{name, q.Name})
		}
	}
	slices.SortFunc(list, func(a, b Alias) int { return cmp.Compare(a.Name, b.Name) })
	return list
}
