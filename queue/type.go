package queue

import "github.com/warrenmq/warren/amqp"

// A Type is a queue's x-queue-type. Code that depends on the type uses the table types, or tests for a particular type
// by its name.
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
	engine     EngineFactory // nil: it is in another package
	replicated bool          // see Type.Replicated
	counts     bool          // deliveries have the header x-delivery-count
	foreign    []string      // arguments of basic.consume that it refuses
}{
	Classic: {name: "classic", engine: newClassic, foreign: ofStreams},
	Quorum:  {name: "quorum", engine: newClassic, replicated: true, counts: true, foreign: ofStreams},
	Stream:  {name: "stream", replicated: true, foreign: []string{"x-priority", "x-cancel-on-ha-failover"}},
}

// ofStreams are the arguments of basic.consume that only streams take.
var ofStreams = []string{OffsetHeader, GroupArgument}

// builtinEngine returns this package's engine for a declaration.
func builtinEngine(cfg *Config) EngineFactory {
	if cfg.Subscribed != nil {
		return newSubscription
	}
	if types[cfg.Type].engine == nil {
		panic("queue: the engine of type " + cfg.Type.String() + " must be passed in")
	}
	return types[cfg.Type].engine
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

// RefusedArgument returns the name of an argument of basic.consume in args that the type refuses; "" if there is none.
func (t Type) RefusedArgument(args amqp.Table) string {
	for _, name := range types[t].foreign {
		if _, ok := args.Lookup(name); ok {
			return name
		}
	}
	return ""
}

// Replicated reports whether queues of the type have mirrors without any policy. Such queues are durable, and never
// exclusive or auto-delete.
func (t Type) Replicated() bool { return types[t].replicated }
