package exchange

import "slices"

// AddQueue adds a queue. The default exchange routes to it at once, by its name. A queue of the same name is replaced,
// and its bindings lead to q from then on. No other queue may have the name or an alias of q as a name or an alias.
func (t *Table) AddQueue(q *Queue) *Table {
	t = t.displace(q)
	if _, ok := t.queues.at(q.Name); ok {
		return t.ReplaceQueue(q.Name, q)
	}
	next := *t
	next.queues = t.queues.set(q.Name, &target{queue: q})
	if !q.IsSession() {
		next.others = t.others.set(q.Name, q)
	}
	next.footprint += q.Footprint
	next.addNames(q)
	if q.Unlogged {
		next.unlogged++
	}
	return &next
}

// RemoveQueue removes a queue and the bindings to it. Auto-delete exchanges that lose their last binding are deleted
// too, recursively. removed lists all removed bindings, except the implicit one of the default exchange; gone lists the
// deleted exchanges. A missing queue changes nothing.
func (t *Table) RemoveQueue(name string) (_ *Table, removed []Binding, gone []string) {
	q, ok := t.queues.at(name)
	if !ok || t.hides(q.queue) {
		return t, nil, nil
	}
	e := edit{Table: *t}
	e.removeQueue(q)
	e.autoDelete()
	return &e.Table, e.removed, e.gone
}

// removeQueue removes a queue with its aliases and bindings.
func (e *edit) removeQueue(q *target) {
	e.unbind(q.to.list())
	e.queues = e.queues.without(q.queue.Name)
	if !q.queue.IsSession() {
		e.others = e.others.without(q.queue.Name)
	}
	e.footprint -= q.queue.Footprint
	e.removeNames(q.queue)
	if q.queue.Unlogged {
		e.unlogged--
	}
}

// DeleteExchange removes an exchange and the bindings from and to it. Auto-delete exchanges that lose their last
// binding are deleted too, recursively. removed lists all removed bindings; gone lists the other deleted exchanges. A
// missing exchange and the default exchange change nothing. The caller checks whether the exchange may be deleted: see
// Used.
func (t *Table) DeleteExchange(name string) (_ *Table, removed []Binding, gone []string) {
	x, ok := t.Exchange(name)
	if !ok || name == "" {
		return t, nil, nil
	}
	e := edit{Table: *t}
	e.delete(x)
	e.autoDelete()
	return &e.Table, e.removed, e.gone
}

// unbind removes bindings of the table at both of their ends.
func (e *edit) unbind(bindings []hamtEntry[*Binding]) {
	list := e.bindOpsFor(bindings)
	e.applyToSources(list, -1)
	e.applyToDestinations(list, -1)
	e.recordRemoved(bindings)
}

// recordRemoved records removed bindings and their sources, for autoDelete and for the caller.
func (e *edit) recordRemoved(bindings []hamtEntry[*Binding]) {
	e.removed = slices.Grow(e.removed, len(bindings))
	for i := range bindings {
		b := bindings[i].value
		e.removed = append(e.removed, *b)
		e.footprint -= b.Footprint()
		if n := len(e.sources); !e.toUnlogged(b) && (n == 0 || e.sources[n-1] != b.Source) {
			e.sources = append(e.sources, b.Source)
		}
	}
}

// delete removes x and all its bindings. Because x itself is deleted, its matcher need not be updated.
func (e *edit) delete(x *Exchange) {
	itself := func(b hamtEntry[*Binding]) bool {
		return b.value.ToExchange && b.value.Destination == x.Name && b.value.Source == x.Name
	}
	e.unbind(slices.DeleteFunc(x.to.list(), itself))
	from := x.from.list()
	var displaced []Binding
	for i := range from {
		e.longWords -= x.longWords(from[i].value)
		if e.hidden != nil && e.toUnlogged(from[i].value) {
			displaced = append(displaced, *from[i].value)
		}
	}
	if displaced != nil {
		e.hidden = &Displaced{e.hidden.Queues, append(displaced, e.hidden.Bindings...)}
	}
	e.recordRemoved(from)
	e.applyToDestinations(e.bindOpsFor(slices.DeleteFunc(from, itself)), -1)
	e.exchanges = e.exchanges.without(x.Name)
	e.footprint -= x.Spec.Footprint()
	e.ids = e.ids.put(x.id)
}

// autoDelete deletes the auto-delete exchanges that have lost their last binding, until none is left. An exchange that
// never had a binding is not among the sources, so it stays. Unlogged bindings count through their pins alone.
func (e *edit) autoDelete() {
	for i := 0; i < len(e.sources); i++ {
		x, ok := e.Exchange(e.sources[i])
		if !ok || !x.AutoDelete || x.UsedInLog() {
			continue
		}
		e.delete(x)
		e.gone = append(e.gone, x.Name)
	}
}
