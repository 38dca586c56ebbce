package queue

// A Type is a queue's x-queue-type. Code that depends on it uses the table types, or tests for a particular type by its
// name.
type Type uint8

// The types of queues.
const (
	Classic Type = iota
	Quorum
	Stream

	Types = iota // number of types
)

var types = [Types]struct {
	name       string
	rules      func(*Queue) rules
	replicated bool     // see Type.Replicated
	counts     bool     // deliveries have the header x-delivery-count
	foreign    []string // arguments of basic.consume that it refuses
}{
	Classic: {name: "classic", rules: newClassic, foreign: ofStreams},
	Quorum:  {name: "quorum", rules: newClassic, replicated: true, counts: true, foreign: ofStreams},
	Stream: {name: "stream", rules: newStream, replicated: true,
		foreign: []string{"x-priority", "x-cancel-on-ha-failover"}},
}

// ofStreams are the arguments of basic.consume that only streams take.
var ofStreams = []string{OffsetHeader, GroupArgument}

// rulesOf returns the rules for a new queue.
func rulesOf(q *Queue) rules {
	if q.cfg.Subscribed != nil {
		return &subscription{classic: classic{q}}
	}
	return types[q.cfg.Type].rules(q)
}

// TypeNamed returns the type with the given x-queue-type name; ok is false if there is none.
func TypeNamed(name string) (t Type, ok bool) {
	for i := range types {
		if types[i].name == name {
			return Type(i), true
		}
	}
	return Classic, false
}

// String returns the type's name, as in x-queue-type.
func (t Type) String() string { return types[t].name }

// Module returns the type's name in events, metrics and error texts: that of RabbitMQ's module for it.
func (t Type) Module() string { return "rabbit_" + types[t].name + "_queue" }

// Replicated reports whether queues of the type have mirrors without any policy. They are durable, and never
// exclusive or auto-delete.
func (t Type) Replicated() bool { return types[t].replicated }
