package mqtt

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/args"
	"github.com/warrenmq/warren/queue"
)

// A queueKind is the lifetime and the type of a queueSpec.
type queueKind uint8

// The kinds of session queues. The default queue type of the vhost does not apply to them.
const (
	qos0Kind       queueKind = iota // exclusive, of the type queue.QoS0
	exclusiveKind                   // ends with its connection
	autoDeleteKind                  // durable, and ends with its last consumer
	persistentKind                  // durable, and ends when it has been unused for Expires
)

// A queueSpec describes a queue of an MQTT session or share group.
type queueSpec struct {
	Name    string // begins with broker.SessionQueuePrefix
	Kind    queueKind
	Expires time.Duration // x-expires with persistentKind, in whole milliseconds; 0: never
	Quorum  bool          // a new queue with persistentKind is a quorum queue; see mqtt.durable_queue_type
}

// specOf describes q. Expires is the queue's argument, without regard to policies.
func specOf(q *broker.Queue) queueSpec {
	cfg := q.Config()
	s := queueSpec{Name: cfg.Name, Kind: persistentKind, Quorum: cfg.Type == queue.Quorum}
	switch {
	case cfg.Type == queue.QoS0:
		s.Kind = qos0Kind
	case cfg.Exclusive:
		s.Kind = exclusiveKind
	case cfg.AutoDelete:
		s.Kind = autoDeleteKind
	default:
		value, _ := cfg.Args.Lookup("x-expires")
		ms, _ := amqp.Int(value)
		s.Expires = time.Duration(ms) * time.Millisecond
	}
	return s
}

func (s queueSpec) isExclusive() bool { return s.Kind <= exclusiveKind }

// abandonedExpiry ends a queue with autoDeleteKind whose consumers have gone with their node.
const abandonedExpiry = time.Minute

// expiresArgument returns the value of x-expires; nil if there is none.
func (s queueSpec) expiresArgument() any {
	switch {
	case s.Kind == autoDeleteKind:
		return abandonedExpiry.Milliseconds()
	case s.Kind != persistentKind || s.Expires <= 0:
		return nil
	}
	return max(s.Expires.Milliseconds(), 1)
}

func (s queueSpec) spec() broker.QueueSpec {
	spec := broker.QueueSpec{Name: s.Name, Exclusive: s.isExclusive(), Durable: !s.isExclusive(),
		AutoDelete: s.Kind == autoDeleteKind, QoS0: s.Kind == qos0Kind,
		Args: args.With(nil, "x-expires", s.expiresArgument())}
	if s.Quorum && s.Kind == persistentKind {
		spec.Args = args.With(spec.Args, "x-queue-type", queue.Quorum.String())
	}
	return spec
}
