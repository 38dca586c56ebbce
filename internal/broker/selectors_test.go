package broker

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// Earlier versions stored any x-selector, and ignored it. Such a binding survives a start, and still routes everything.
// It may be declared again, so that neither its application nor a file of definitions that is loaded at each start
// fails.
func TestWrongSelectorOfEarlierVersion(t *testing.T) {
	d := &disk{dir: t.TempDir()}
	b := restarted(t, d)
	v, err := b.AddVHost("/")
	must(t, err)
	_, _, err = v.DeclareQueue(QueueSpec{Name: "q", Durable: true}, nil, nil)
	must(t, err)
	old := exchange.Binding{
		Source: "amq.fanout", Destination: "q", Args: amqp.Table{{Name: exchange.SelectorArg, Value: "a ==="}},
	}
	if v.Bind(old, nil) == nil {
		t.Fatal("the selector is accepted")
	}
	_, err = propose(b, &bind{v: v, binding: old}, nil)
	must(t, err)

	b = restarted(t, d.killed(t))
	v = b.find("/")
	routed, err := root(v).Publish(t.Context(), "amq.fanout", "", &amqp.Properties{}, nil, "")
	if err != nil || !routed {
		t.Errorf("the binding does not route: %v", err)
	}
	must(t, v.Bind(old, nil))
	_, err = ImportFunc(b, ExportFunc(b), "", true)
	must(t, err)
}
