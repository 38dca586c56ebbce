package exchange

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/selector"
)

const (
	// SelectorArg is the argument of a binding that filters the messages which match the binding's key.
	SelectorArg = "x-selector"

	// jmsType is the exchange type that rabbitmq-jms declares for subscribers with selectors, and jmsSelectorArg the
	// argument of their bindings. As in RabbitMQ's plugin, the keys of those bindings are ignored.
	jmsType        = "x-jms-topic"
	jmsSelectorArg = "rjms_erlang_selector"
)

// Selector returns the selector of b, a binding from x; nil if it has none. The error is PRECONDITION_FAILED if the
// selector is invalid, or if x does not support selectors.
func (x *Exchange) Selector(b *Binding) (*selector.Selector, error) {
	name, parse := SelectorArg, selector.Parse
	v, ok := b.Args.Lookup(name)
	if term, isJMS := b.Args.Lookup(jmsSelectorArg); isJMS && x.kind.jmsSelectors {
		if ok {
			return nil, errSelector(name, "the binding has '"+jmsSelectorArg+"' too")
		}
		name, parse, v, ok = jmsSelectorArg, selector.ParseTerm, term, true
	}
	if _, headers := x.matcher.(headersMatcher); !ok || headers && comparesSelector(b.Args) {
		return nil, nil
	}
	text, ok := v.(string)
	if !ok {
		return nil, errSelector(name, "expected longstr, got "+amqp.TypeName(v))
	}
	s, err := parse(text)
	switch {
	case err != nil:
		return nil, errSelector(name, err.Error())
	case s != nil && x.IsSuperStream():
		return nil, errSelector(name, "a super stream takes no selectors")
	case s != nil && !x.kind.selects:
		return nil, errSelector(name, "only direct, topic, fanout, headers and x-jms-topic exchanges take selectors")
	}
	return s, nil
}

// errSelector leaves out the names of the binding's ends, which could push the reason out of a reply's 255 bytes.
func errSelector(arg, why string) error {
	return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for binding: %s", arg, why)
}

// CheckBinding validates a binding that t does not have yet. The error comes from Exchange.Selector or
// amqp.Table.CheckArguments, or is PRECONDITION_FAILED for a pattern that exceeds the limit on long patterns. Call
// CheckBinding for every binding that a user asks for. Bind and BindAll ignore these errors, because they also restore
// bindings that earlier versions have accepted.
func (t *Table) CheckBinding(b *Binding) error {
	x, ok := t.Exchange(b.Source)
	if !ok {
		return nil // Bind reports the missing exchange
	}
	_, err := x.Selector(b)
	if err == nil {
		err = cmp.Or(b.Args.CheckArguments(), t.checkPattern(x, b))
	}
	if err != nil {
		if _, there := x.from.at(b.identity()); there {
			return nil
		}
	}
	return err
}

// A selection holds the destinations of the bindings that have the same key and the same selector. A message is tested
// once for all these bindings.
type selection struct {
	selector *selector.Selector
	to       destinations // without selections of its own
}

// withSelections is destinations.with for bindings that have selectors. The result is nil if no selection is left.
func withSelections(old *hamt[*selection], list bindOps, n int64) *hamt[*selection] {
	var all hamt[*selection]
	if old != nil {
		all = *old
	}
	list = keyBy(list, func(op *bindOp) (uint64, string) { text := op.selector.String(); return hashOf(text), text })
	all = merge(all, list, func(old *selection, there bool, same bindOps) (*selection, bool) {
		s := selection{selector: same[0].item.selector}
		if there {
			s = *old
		}
		s.to = s.to.withPlain(same, n)
		return &s, !s.to.empty()
	})
	if all.size == 0 {
		return nil
	}
	return &all
}

// sendSelected adds the destinations whose selectors the message meets, and reports whether there were any.
//
// All selectors on a message's route share selector.MaxSteps. A selector that runs out of steps passes the message, but
// does not count as a match. So the message reaches both the selector's destinations and the alternate exchange, and
// neither misses a message that was meant for it.
func (r *Router) sendSelected(all *hamt[*selection]) (matched bool) {
	r.KeyOnly = false
	var m selector.Message
	if r.message != nil {
		m.Address, m.Header = r.message.Address, r.message.Header
	}
	all.each(func(s *selection) bool {
		result, steps := s.selector.Evaluate(&m, selector.FreeSteps+r.sharedSteps)
		r.sharedSteps -= max(steps-selector.FreeSteps, 0)
		switch result {
		case selector.Selected:
			matched = r.sendAll(&s.to)
		case selector.StepLimit:
			r.StepLimitAt = r.visiting
			r.sendAll(&s.to)
		}
		return true
	})
	return matched
}
