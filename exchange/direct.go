package exchange

// A directMatcher routes a message to the bindings whose key equals one of its routing keys. Spec: 3.1.3.1.
type directMatcher struct{ byKey hamt[*destinations] }

func (d directMatcher) with(list bindOps, n int64) matcher {
	list = keyBy(list, func(op *bindOp) (uint64, string) { return hashOf(op.Key), op.Key })
	return directMatcher{merge(d.byKey, list, func(old *destinations, there bool, same bindOps) (*destinations, bool) {
		if !there {
			old = &destinations{}
		}
		next := old.with(same, n)
		return &next, !next.empty()
	})}
}

func (d directMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	matched := false
	for i := range m.keys() {
		if to, ok := d.byKey.at(m.key(i)); ok {
			matched = r.sendOnce(to) || matched
		}
	}
	return matched
}

// A defaultMatcher implements the default exchange, in which the key is the name or an alias of a queue. It keeps no
// bindings, because the Table has all queues. Spec: 3.1.3.1.
type defaultMatcher struct{}

func (defaultMatcher) with(bindOps, int64) matcher { return defaultMatcher{} }

func (defaultMatcher) match(r *Router, _ *Exchange, m *Msg) bool {
	matched := false
	for i := range m.keys() {
		if q, ok := r.table.queues.at(m.key(i)); ok {
			r.addQueue(q.queue)
			matched = true
		} else if q, ok := r.table.aliases.at(m.key(i)); ok {
			r.addQueue(q)
			matched = true
		}
	}
	return matched
}

// A fanoutMatcher routes every message to all bindings. Spec: 3.1.3.2.
type fanoutMatcher struct{ all destinations }

func newFanoutMatcher(*Spec) matcher { return fanoutMatcher{} }

func (f fanoutMatcher) with(list bindOps, n int64) matcher { return fanoutMatcher{f.all.with(list, n)} }

func (f fanoutMatcher) match(r *Router, _ *Exchange, _ *Msg) bool { return r.sendAll(&f.all) }
