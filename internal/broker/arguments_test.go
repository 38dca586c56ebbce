package broker

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// A new definition with two values for an argument is refused, however deep they lie.
func TestArgumentTwice(t *testing.T) {
	b := New(Options{})
	v, err := b.AddVHost("/")
	must(t, err)
	a := Access{VHost: v, User: b.Users().Root("operator")}
	twice := amqp.Table{{Name: "a", Value: "mine"}, {Name: "b", Value: nil}, {Name: "a", Value: "yours"}}
	for _, tt := range []struct {
		name    string
		args    amqp.Table
		refused bool
	}{
		{"different", twice, true},
		{"in a table", amqp.Table{{Name: "t", Value: twice}}, true},
		{"in an array", amqp.Table{{Name: "l", Value: amqp.Array{twice}}}, true},
		{"equal", amqp.Table{twice[0], twice[0]}, false},
	} {
		q, x := QueueSpec{Name: tt.name, Args: tt.args}, exchange.Spec{Name: tt.name, Type: "direct", Args: tt.args}
		binding := exchange.Binding{Source: "amq.headers", Destination: "amq.fanout", ToExchange: true, Args: tt.args}
		var batch Batch
		for i, taken := range []bool{batch.DeclareQueue(a, q), batch.DeclareExchange(a, x), batch.Bind(a, binding)} {
			if taken == tt.refused {
				t.Errorf("%s: change %d is in the batch: %v", tt.name, i, taken)
			}
		}
		_, _, err := a.DeclareQueue(q)
		for i, err := range []error{err, a.DeclareExchange(x), a.Bind(binding)} {
			if refused := err != nil && amqp.CodeOf(err) == amqp.PreconditionFailed; refused != tt.refused {
				t.Errorf("%s: change %d: %v", tt.name, i, err)
			}
		}
	}
}

// An earlier version has stored such definitions. They can be declared again, and are exported as they were checked.
func TestStoredArgumentTwice(t *testing.T) {
	b := New(Options{})
	v, err := b.AddVHost("/")
	must(t, err)
	const name = "x-dead-letter-exchange"
	s := QueueSpec{Name: "q", Args: amqp.Table{{Name: name, Value: "mine"}, {Name: name, Value: "yours"}}}
	_, err = v.add(&newQueue{v: v, cfg: configOf(v.Name, s)}, nil)
	must(t, err)
	binding := exchange.Binding{Source: "amq.headers", Destination: "q", Args: s.Args}
	_, err = propose(b, &bind{v: v, binding: binding}, nil)
	must(t, err)

	_, _, err = v.DeclareQueue(s, nil, nil)
	must(t, err)
	must(t, v.Bind(binding, nil))
	doc := ExportVHostFunc(v)
	if q, b := doc.Queues[0].Arguments[name], doc.Bindings[0].Arguments[name]; q != "mine" || b != "mine" {
		t.Errorf("exported with %v and %v", q, b)
	}
}
