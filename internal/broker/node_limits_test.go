package broker

import (
	"log/slog"
	"testing"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// TestNodeLimits checks that the operator's limits apply to all vhosts together, and that existing objects can still be
// used.
func TestNodeLimits(t *testing.T) {
	b := New(Options{Log: slog.New(slog.DiscardHandler)})
	v, err := b.AddVHost("a")
	must(t, err)
	w, err := b.AddVHost("b")
	must(t, err)
	b.SetNodeLimits(quota.NodeLimits{VHosts: 2, Queues: 2, Exchanges: 15})
	wants := func(err error, want string) {
		t.Helper()
		if err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	_, err = b.AddVHost("c")
	wants(err, "PRECONDITION_FAILED - cannot create vhost 'c': vhost limit of 2 is reached")
	_, err = b.AddVHost("b")
	must(t, err)

	free := func() error { return nil }
	must(t, v.DeclareExchange(exchange.Spec{Name: "x", Type: "direct"}, nil, free))
	wants(w.DeclareExchange(exchange.Spec{Name: "x", Type: "direct"}, nil, free),
		"PRECONDITION_FAILED - cannot declare exchange 'x' in vhost 'b': exchange limit of 15 is reached")
	must(t, v.DeclareExchange(exchange.Spec{Name: "x", Type: "direct"}, nil, free))

	declare := func(v *VHost, name string) error {
		_, _, err := v.DeclareQueue(QueueSpec{Name: name}, nil, free)
		return err
	}
	must(t, declare(v, "q"))
	must(t, declare(w, "q"))
	wants(declare(w, "r"), "PRECONDITION_FAILED - cannot declare queue 'r': queue limit in cluster (2) is reached")
	must(t, declare(w, "q"))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
