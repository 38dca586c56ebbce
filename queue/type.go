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
	QoS0 // the exclusive queue of an MQTT session's filters with QoS 0; only the broker can choose this type

	Types = iota // number of types
)

var types = [Types]struct {
	name       string
	module     string        // see Type.Module
	engine     EngineFactory // nil: it is in another package
	replicated bool          // see Type.Replicated
	counts     bool          // deliveries have the header x-delivery-count
	foreign    []string      // arguments of basic.consume that it refuses
}{
	Classic: {name: "classic", module: "rabbit_classic_queue", engine: newClassic, foreign: ofStreams},
	Quorum: {name: "quorum", module: "rabbit_quorum_queue", engine: newClassic, replicated: true, counts: true,
		foreign: ofStreams},
	Stream: {name: "stream", module: "rabbit_stream_queue", replicated: true,
		foreign: []string{"x-priority", "x-cancel-on-ha-failover"}},
	QoS0: {name: "rabbit_mqtt_qos0_queue", module: "rabbit_mqtt_qos0_queue", engine: newQoS0, foreign: ofStreams},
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

// TypeNamed returns the type with the given x-queue-type name; ok is false if clients can declare no such type.
func TypeNamed(name string) (t Type, ok bool) {
	for i := range types {
		if types[i].name == name && Type(i).Declarable() {
			return Type(i), true
		}
	}
	return Classic, false
}

// String returns the type's name, as in x-queue-type.
func (t Type) String() string { return types[t].name }

// Module returns the type's name in events, metrics and error texts: that of RabbitMQ's module for it.
func (t Type) Module() string { return types[t].module }

// RefusedArgument returns the name of an argument of basic.consume in args that the type refuses; "" if there is none.
func (t Type) RefusedArgument(args amqp.Table) string {
	for _, name := range types[t].foreign {
		if _, ok := args.Lookup(name); ok {
			return name
		}
	}
	return ""
}

// Declarable reports whether clients can choose the type.
func (t Type) Declarable() bool { return t != QoS0 }

// BestEffort reports whether a queue of the type drops messages rather than make a publisher wait or fail.
func (t Type) BestEffort() bool { return t == QoS0 }

// Replicated reports whether queues of the type have mirrors without any policy. Such queues are durable, and never
// exclusive or auto-delete.
func (t Type) Replicated() bool { return types[t].replicated }
