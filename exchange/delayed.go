package exchange

import "github.com/warrenmq/warren/amqp"

// delayedTypeArg is the argument of an x-delayed-message exchange that names the type by which it routes.
const delayedTypeArg = "x-delayed-type"

// delayedKind returns the kind of an x-delayed-message exchange. Such an exchange delays each message by the time in
// its header x-delay. Messages without that header, and messages that are due, are routed by the type in
// x-delayed-type.
func delayedKind(s *Spec) (*kind, error) {
	v, _ := s.Args.Lookup(delayedTypeArg)
	typ, ok := v.(string)
	if !ok {
		return nil, amqp.Errorf(amqp.PreconditionFailed,
			"Invalid argument, '%s' must be an existing exchange type", delayedTypeArg)
	}
	if err := CheckType(typ); err != nil {
		return nil, err
	}
	k := *kinds[typ]
	if (&Spec{Type: typ}).HasSystemQueue() {
		return nil, amqp.Errorf(amqp.PreconditionFailed,
			"Invalid argument, '%s' must be another exchange type", delayedTypeArg)
	}
	empty := k.empty
	k.keyOnly = false
	k.empty = func(s *Spec) matcher { return delayedMatcher{empty(s)} }
	return &k, nil
}

type delayedMatcher struct{ inner matcher }

func (d delayedMatcher) with(list bindOps, n int64) matcher {
	return delayedMatcher{d.inner.with(list, n)}
}

func (d delayedMatcher) match(r *Router, x *Exchange, m *Msg) bool {
	if d.holds(x, m) {
		r.addQueue(x.systemQueue)
		return true
	}
	return d.inner.match(r, x, m)
}

// holds reports whether m is to be delayed.
func (delayedMatcher) holds(x *Exchange, m *Msg) bool {
	ms, _ := m.Headers.Delay()
	return ms > 0 && x.systemQueue != nil
}

// RoutingType returns the type that matches messages with bindings: for a delayed exchange its x-delayed-type, and
// otherwise Type.
func (s *Spec) RoutingType() string {
	if s.Type != DelayedType {
		return s.Type
	}
	return s.Args.Text(delayedTypeArg)
}
