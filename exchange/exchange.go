package exchange

import (
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
)

// A Spec is the declaration of an exchange. Spec: 1.6.2.1, with RabbitMQ's internal and auto-delete.
type Spec struct {
	Name       string
	Type       string
	Durable    bool
	AutoDelete bool // delete the exchange when its last binding is removed
	Internal   bool // clients may not publish to it
	Args       amqp.Table
}

// An Exchange is one exchange in one version of a Table. An Exchange is immutable: after a change of its bindings, the
// next Table has another Exchange of the same name.
type Exchange struct {
	Spec

	vhost       string
	kind        *kind
	id          uint32         // small, unique in a Table, kept across changes: see idSet
	alternate   string         // from the argument; "" if there is none
	policy      Policy         // see SetPolicy
	from, to    hamt[*Binding] // by Binding.identity
	unlogged    int            // number of bindings in from that lead to unlogged queues
	pins        []uint32       // see Table.Pin
	matcher     matcher        // index of the bindings from x, specific to the type
	systemQueue *Queue         // see SetSystemQueue
}

// Alternate returns the name of the alternate exchange, which gets the messages that match no binding, or "". The
// argument takes precedence over a policy. The exchange need not exist.
func (x *Exchange) Alternate() string {
	if x.alternate != "" {
		return x.alternate
	}
	return x.policy.Alternate
}

// Used reports whether there is a binding from x. If so, a deletion with if-unused is refused.
func (x *Exchange) Used() bool { return x.from.size > 0 }

// BindingCount returns the number of bindings from x and to it, without those of the default exchange.
func (x *Exchange) BindingCount() int { return x.from.size + x.to.size }

// HistoryLength returns the number of messages that an x-recent-history exchange stores for later bindings, and 0 for
// any other type. The caller stores these messages, and sends them to the destinations of new bindings.
func (x *Exchange) HistoryLength() int {
	m := x.matcher
	if d, ok := m.(delayedMatcher); ok {
		m = d.inner
	}
	if h, ok := m.(historyMatcher); ok {
		return h.length
	}
	return 0
}

// A matcher holds the bindings from one exchange, indexed for its type. It is immutable, like all of a Table.
type matcher interface {
	// with returns the matcher after bindings were added (n is 1) or removed (n is -1).
	with(list bindOps, n int64) matcher
	// match sends each destination of a message to r, and reports whether there was any.
	match(r *Router, x *Exchange, m *Msg) bool
}

// A kind is an exchange type.
type kind struct {
	description  string                    // description for users: where messages go
	keyOnly      bool                      // the routing keys alone decide, apart from selectors
	selects      bool                      // bindings may have SelectorArg
	patterns     bool                      // binding keys are patterns with # and *
	jmsSelectors bool                      // bindings may have jmsSelectorArg
	check        func(*Table, *Spec) error // validates arguments; nil: accept all
	checkBinding func(*Binding) error      // validates keys and arguments of bindings; nil: accept all
	empty        func(*Spec) matcher       // matcher of an exchange without bindings
}

// kinds are all exchange types. A new type needs a row here and a matcher.
var kinds = map[string]*kind{
	"direct": {description: "to the queues bound with the routing key", keyOnly: true, selects: true,
		check: checkSuperArgs, empty: newDirectMatcher},
	"fanout": {description: "to all queues bound", keyOnly: true, selects: true, empty: newFanoutMatcher},
	"topic": {description: "to the queues whose pattern the routing key matches", keyOnly: true, selects: true,
		patterns: true, empty: func(*Spec) matcher { return topicMatcher{&topicNode{}} }},
	"headers": {description: "to the queues whose arguments the headers match", selects: true,
		checkBinding: checkHeadersBinding, empty: func(*Spec) matcher { return headersMatcher{} }},
	jmsType: {description: "to the queues whose JMS selector the message meets", keyOnly: true, selects: true,
		jmsSelectors: true, empty: newFanoutMatcher},
	DelayedType: {description: "later, as another type would"}, // see delayedKind
	DeduplicationType: {description: "to all queues bound, but each id only once", check: checkCacheArgs,
		empty: func(*Spec) matcher { return dedupMatcher{} }},
	"x-consistent-hash": {description: "to one queue, chosen by a hash, in proportion to weights", check: checkHashArgs,
		checkBinding: checkWeight, empty: newConsistentMatcher},
	"x-modulus-hash": {description: "to one queue, chosen by a hash",
		empty: func(*Spec) matcher { return modulusMatcher{} }},
	"x-random": {description: "to one queue by chance", empty: func(*Spec) matcher { return randomMatcher{} }},
	"x-local-random": {description: "to one queue of this node by chance",
		empty: func(*Spec) matcher { return randomMatcher{} }},
	"x-recent-history": {description: "to all queues bound, and the last messages to those bound later",
		check: checkHistoryArgs, empty: newHistoryMatcher},
	"x-federation-upstream": {description: "to all queues bound, but for messages that have been where these lead",
		selects: true, check: checkFederationArgs, empty: newFederationMatcher},
}

// Describe describes in a few words where exchanges of a type send messages.
func Describe(typ string) string { return kinds[typ].description }

// Types returns the names of all exchange types, sorted.
func Types() []string { return slices.Sorted(maps.Keys(kinds)) }

// CheckType returns PRECONDITION_FAILED if there is no such exchange type. RabbitMQ checks the type before everything
// else in an exchange.declare that is not passive.
func CheckType(typ string) error {
	if typ == "" {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid exchange type ''")
	}
	if kinds[typ] == nil {
		return amqp.Errorf(amqp.PreconditionFailed, "unknown exchange type '%s'", typ)
	}
	return nil
}
