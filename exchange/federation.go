package exchange

import "github.com/warrenmq/warren/amqp"

// Arguments of an x-federation-upstream exchange. A downstream broker declares such an exchange on this broker.
const (
	maxHopsArg         = "x-max-hops"
	downstreamNameArg  = "x-downstream-name"
	downstreamVHostArg = "x-downstream-vhost"
)

// ReceivedFrom is the header that lists the brokers a federated message has passed, the latest first.
const ReceivedFrom = "x-received-from"

// A federationMatcher implements x-federation-upstream: a fanout that drops messages which the downstream broker would
// not accept anyway: messages that have made too many hops, or have already passed that broker.
type federationMatcher struct {
	fanoutMatcher
	maxHops     int64
	name, vhost string // cluster name and vhost of the broker at the other end
}

func checkFederationArgs(_ *Table, s *Spec) error {
	v, ok := s.Args.Lookup(maxHopsArg)
	if !ok {
		return amqp.Errorf(amqp.PreconditionFailed, "Argument %s missing", maxHopsArg)
	}
	if _, ok := amqp.Int(v); !ok {
		return amqp.Errorf(amqp.PreconditionFailed, "Argument %s must be of type long", maxHopsArg)
	}
	return nil
}

func newFederationMatcher(s *Spec) matcher {
	var f federationMatcher
	v, _ := s.Args.Lookup(maxHopsArg)
	f.maxHops, _ = amqp.Int(v)
	f.name, f.vhost = s.Args.Text(downstreamNameArg), s.Args.Text(downstreamVHostArg)
	return f
}

func (f federationMatcher) with(list bindOps, n int64) matcher {
	f.all = f.all.with(list, n)
	return f
}

// match returns true for dropped messages too, since they must not go to the alternate exchange.
func (f federationMatcher) match(r *Router, x *Exchange, m *Msg) bool {
	if been, ok := m.Headers.Value(ReceivedFrom); ok {
		if been, ok := been.(amqp.Array); ok && (int64(len(been)) >= f.maxHops || Visited(been, f.name, f.vhost)) {
			return true
		}
	}
	return f.fanoutMatcher.match(r, x, m)
}

// Visited reports whether a message or binding has passed the given vhost of the cluster called name. path is the list
// from the headers of a federated message or the arguments of a federated binding.
func Visited(path amqp.Array, name, vhost string) bool {
	for _, hop := range path {
		t, ok := hop.(amqp.Table)
		if ok && name != "" && t.Text("cluster-name") == name && t.Text("vhost") == vhost {
			return true
		}
	}
	return false
}
