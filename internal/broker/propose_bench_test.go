package broker

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/warrenmq/warren/exchange"
)

// What a node of a cluster has to do for a queue with two bindings that another one declares, and what a snapshot of
// them takes.
func BenchmarkApply(b *testing.B) {
	w := new(world)
	w.more.L = &w.mu
	m := w.member(1)
	defer func() { m.b.Stop() }()
	apply := func(o change) { m.apply(&entryOf{by: 2, ops: [][]byte{encode(o, 1)}}) }
	apply(&importSnapshot{snapshot{vhosts: []vhostRecord{{Name: "/"}}}})
	v := m.b.find("/")
	i := 0
	for b.Loop() {
		name := fmt.Sprint("queue-", i)
		apply(&newQueue{v: v, cfg: configOf("/", QueueSpec{Name: name, Durable: true})})
		for _, key := range []string{"a.b.c", name} {
			apply(&bind{v: v, binding: exchange.Binding{Source: "amq.topic", Destination: name, Key: key}})
		}
		i++
	}
	var out bytes.Buffer
	if err := m.b.snapshotWriter().write(&out); err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(float64(out.Len())/float64(i), "snapshot-B/op")
}

// What a declaration costs on a node that is alone, apart from the disk.
func BenchmarkDeclare(b *testing.B) {
	v, err := New(Options{}).AddVHost("/")
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	i := 0
	for b.Loop() {
		name := fmt.Sprint("queue-", i)
		if _, _, err := v.DeclareQueue(QueueSpec{Name: name}, nil, nil); err != nil {
			b.Fatal(err)
		}
		if err := v.Bind(exchange.Binding{Source: "amq.topic", Destination: name, Key: name}, nil); err != nil {
			b.Fatal(err)
		}
		i++
	}
}
