package queue

// A Type is what x-queue-type says of a queue. All that depends on it is in the table types, or asked of it by name.
type Type uint8

// The types of queues.
const (
	Classic Type = iota
	Quorum

	Types = 2 // how many there are
)

var types = [Types]struct {
	name       string
	replicated bool
	counts     bool
}{
	Classic: {name: "classic"},
	Quorum:  {name: "quorum", replicated: true, counts: true},
}

// rules returns the rules of a queue of the type.
func (t Type) rules(q *Queue) rules { return classic{q} }

// TypeNamed returns the type that x-queue-type calls name; ok is false if there is none.
func TypeNamed(name string) (t Type, ok bool) {
	for i := range types {
		if types[i].name == name {
			return Type(i), true
		}
	}
	return Classic, false
}

// String returns the type's name, as x-queue-type has it.
func (t Type) String() string { return types[t].name }

// Module returns the type's name in events, metrics and error texts: that of RabbitMQ's module for it.
func (t Type) Module() string { return "rabbit_" + types[t].name + "_queue" }

// Replicated reports whether queues of the type have mirrors without any policy. They are durable, and never
// exclusive or auto-delete.
func (t Type) Replicated() bool { return types[t].replicated }
