package exchange

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/selector"
)

// A Binding routes messages from an exchange to a queue or to another exchange. Two bindings are the same if all fields
// are equal; the order of the arguments does not matter.
type Binding struct {
	Source      string
	Destination string
	ToExchange  bool // Destination is an exchange, not a queue
	Key         string
	Args        amqp.Table // must not change once the Binding has been passed on
}

func implicit(queue string) Binding { return Binding{Destination: queue, Key: queue} }

// identity returns a string that is equal for equal bindings only.
func (b *Binding) identity() string {
	id := make([]byte, 0, len(b.Source)+len(b.Destination)+len(b.Key)+32)
	kind := byte('q')
	if b.ToExchange {
		kind = 'x'
	}
	id = append(id, kind)
	for _, s := range []string{b.Source, b.Destination, b.Key} {
		id = append(binary.BigEndian.AppendUint32(id, uint32(len(s))), s...)
	}
	args := b.Args
	if len(args) > 1 {
		args = slices.Clone(args)
		slices.SortStableFunc(args, func(a, b amqp.Field) int { return strings.Compare(a.Name, b.Name) })
	}
	return string(amqp.AppendTable(id, args))
}

// Equal reports whether a table takes b and other for the same binding.
func (b *Binding) Equal(other Binding) bool { return b.identity() == other.identity() }

// An edit is a Table under construction: a private copy, and the bindings and exchanges that the edit has removed.
type edit struct {
	Table
	removed []Binding
	gone    []string // exchanges deleted because they lost their last binding
	sources []string // exchanges that lost a binding: candidates for auto-delete
}

// changeExchange replaces an exchange by a changed copy.
func (e *edit) changeExchange(name string, change func(*Exchange)) {
	old, ok := e.Exchange(name)
	if !ok {
		return
	}
	x := *old
	change(&x)
	e.exchanges = e.exchanges.set(name, &x)
}

// A bindOp is a binding that is being added to a table or removed from it.
type bindOp struct {
	*Binding
	id      string // Binding.identity
	hash    uint64 // of id
	to      destination
	existed bool // the binding already existed

	selector *selector.Selector // nil if the binding has none, or an ignored one: see Table.CheckBinding

	rest string // part of the key that a topicMatcher has not read yet; valid if more is set
	more bool
}

// bindOps is a list of bindings, each with the key under which merge files it. A function that receives such a list may
// reorder the list and change the keys.
type bindOps = []keyed[*bindOp]

func keyBy(list bindOps, key func(*bindOp) (uint64, string)) bindOps {
	for i := range list {
		list[i].hash, list[i].key = key(list[i].item)
	}
	return list
}

func bySource(list bindOps) bindOps {
	return keyBy(list, func(op *bindOp) (uint64, string) { return hashOf(op.Source), op.Source })
}

func (op *bindOp) identified() (uint64, string) { return op.hash, op.id }

// split moves the items that satisfy f to the front.
func split(list bindOps, f func(*keyed[*bindOp]) bool) (yes, no bindOps) {
	n := 0
	for i := range list {
		if f(&list[i]) {
			list[n], list[i] = list[i], list[n]
			n++
		}
	}
	return list[:n], list[n:]
}

func isNew(l *keyed[*bindOp]) bool { return !l.item.existed }

// applyToSources adds bindings to their source exchanges if n is 1, or removes the bindings if n is -1. When it adds
// them, it sets bindOp.existed.
func (e *edit) applyToSources(list bindOps, n int64) {
	e.exchanges = merge(e.exchanges, bySource(list), func(old *Exchange, _ bool, list bindOps) (*Exchange, bool) {
		x := *old
		byID := keyBy(list, (*bindOp).identified)
		x.from = merge(x.from, byID, func(b *Binding, there bool, same bindOps) (*Binding, bool) {
			if n < 0 {
				return nil, false
			}
			for i := range same {
				same[i].item.existed = there || i > 0
			}
			if !there {
				b = same[0].item.Binding
				e.footprint += b.Footprint()
			}
			return b, true
		})
		list, _ = split(list, isNew)
		if len(list) > 0 {
			for i := range list {
				list[i].item.selector, _ = x.Selector(list[i].item.Binding)
				e.longWords += int(n) * x.longWords(list[i].item.Binding)
				if q := list[i].item.to.queue; q != nil && q.Unlogged {
					x.unlogged += int(n)
				}
			}
			x.matcher = x.matcher.with(list, n)
		}
		return &x, true
	})
}

// applyToDestinations adds or removes bindings at their destinations. It skips those with bindOp.existed.
func (e *edit) applyToDestinations(list bindOps, n int64) {
	list, _ = split(list, isNew)
	list = keyBy(list, func(op *bindOp) (uint64, string) { return hashOf(op.Destination), op.Destination })
	exchanges, queues := split(list, func(op *keyed[*bindOp]) bool { return op.item.ToExchange })
	change := func(to hamt[*Binding], list bindOps) hamt[*Binding] {
		return merge(to, keyBy(list, (*bindOp).identified), func(_ *Binding, _ bool, same bindOps) (*Binding, bool) {
			return same[0].item.Binding, n > 0
		})
	}
	e.exchanges = merge(e.exchanges, exchanges, func(old *Exchange, _ bool, list bindOps) (*Exchange, bool) {
		x := *old
		x.to = change(x.to, list)
		return &x, true
	})
	e.queues = merge(e.queues, queues, func(old *target, _ bool, list bindOps) (*target, bool) {
		return &target{old.queue, change(old.to, list)}, true
	})
}

// bindOpsFor returns bindOps for existing bindings of the table, so that they can be removed.
func (t *Table) bindOpsFor(bindings []hamtEntry[*Binding]) bindOps {
	all, list := make([]bindOp, len(bindings)), make(bindOps, len(bindings))
	for i := range bindings {
		b := &bindings[i]
		to, err := t.destination(b.value, true)
		if err != nil {
			panic("exchange: a binding outlived its destination: " + err.Error())
		}
		all[i] = bindOp{Binding: b.value, id: b.key, hash: b.hash, to: to}
		list[i].item = &all[i]
	}
	return list
}

// destination looks up the destination of b. With hidden it finds a hidden queue too.
func (t *Table) destination(b *Binding, hidden bool) (destination, error) {
	if b.ToExchange {
		x, ok := t.Exchange(b.Destination)
		if !ok {
			return destination{}, t.noExchange(b.Destination)
		}
		return destination{exchange: x.Name}, nil
	}
	to, ok := t.queues.at(b.Destination)
	if !ok || t.hides(to.queue) && !hidden {
		return destination{}, amqp.Errorf(amqp.NotFound, "no queue '%s' in vhost '%s'", b.Destination, t.vhost)
	}
	q := to.queue
	if q.Subscription {
		return destination{}, amqp.Errorf(amqp.PreconditionFailed,
			"queue '%s' in vhost '%s' is a subscription: bind its stream instead", q.Name, t.vhost)
	}
	return destination{queue: q}, nil
}

// Bind adds a binding; added is false if it already existed. The error is NOT_FOUND if the source or destination does
// not exist, PRECONDITION_FAILED if the source's type refuses the key or the arguments, and ACCESS_REFUSED if either
// end is the default exchange. If the source is an x-recent-history exchange, the caller must send the exchange's
// stored messages to the destination of an added binding. See also CheckBinding. Spec: 1.7.2.3, and RabbitMQ's
// exchange.bind.
func (t *Table) Bind(b Binding) (_ *Table, added bool, err error) {
	l, err := t.newBindOp(b)
	if err != nil {
		return nil, false, err
	}
	if x, _ := t.Exchange(b.Source); x != nil {
		if _, ok := x.from.get(l.hash, l.id); ok {
			return t, false, nil
		}
	}
	e := edit{Table: *t}
	list := bindOps{{item: &l}}
	e.applyToSources(list, 1)
	e.applyToDestinations(list, 1)
	return &e.Table, true, nil
}

// BindAll adds all bindings in list, much faster than one call of Bind for each. It returns the bindings that did not
// exist before. If a binding is refused, none is added, and at is the index of the first refused binding.
func (t *Table) BindAll(list []Binding) (_ *Table, added []*Binding, at int, err error) {
	all, each := make([]bindOp, len(list)), make(bindOps, len(list))
	for i := range list {
		all[i], err = t.newBindOp(list[i])
		if err != nil {
			return nil, nil, i, err
		}
		each[i].item = &all[i]
	}
	e := edit{Table: *t}
	e.applyToSources(each, 1)
	e.applyToDestinations(each, 1)
	for i := range all {
		if !all[i].existed {
			added = append(added, all[i].Binding)
		}
	}
	if len(added) == 0 {
		return t, nil, 0, nil
	}
	return &e.Table, added, 0, nil
}

// newBindOp validates b and looks up its destination.
func (t *Table) newBindOp(b Binding) (op bindOp, err error) {
	if b.Source == "" || b.ToExchange && b.Destination == "" {
		return op, amqp.Errorf(amqp.AccessRefused, "operation not permitted on the default exchange")
	}
	x, ok := t.Exchange(b.Source)
	if !ok {
		return op, t.noExchange(b.Source)
	}
	t.resolveDestination(&b)
	op.to, err = t.destination(&b, false)
	if err == nil && x.kind.checkBinding != nil {
		err = x.kind.checkBinding(&b)
	}
	if err != nil {
		return op, err
	}
	op.id = b.identity()
	op.hash = hashOf(op.id)
	// Use the strings that the table already holds, so that a binding does not keep copies of its own.
	b.Source, b.Destination = x.Name, op.to.name()
	at := 1 + 4 + len(b.Source) + 4 + len(b.Destination) + 4
	b.Key = op.id[at : at+len(b.Key)]
	op.Binding = &b
	return op, nil
}

// Unbind removes a binding. An auto-delete exchange that loses its last binding is deleted too. That removes the
// bindings to this exchange, which may delete further exchanges. removed lists all removed bindings, b first; gone
// lists the deleted exchanges. A missing binding is not an error, as in RabbitMQ: both lists are then empty. Spec:
// 1.7.2.7.
func (t *Table) Unbind(b Binding) (_ *Table, removed []Binding, gone []string) {
	x, ok := t.Exchange(b.Source)
	if !ok {
		return t, nil, nil
	}
	t.resolveDestination(&b)
	id := b.identity()
	hash := hashOf(id)
	own, ok := x.from.get(hash, id)
	if !ok || t.hidden != nil && t.toUnlogged(own) {
		return t, nil, nil
	}
	e := edit{Table: *t}
	e.unbind([]hamtEntry[*Binding]{{hash, id, own}})
	e.autoDelete()
	return &e.Table, e.removed, e.gone
}
