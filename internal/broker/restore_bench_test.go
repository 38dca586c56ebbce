package broker

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/exchange"
)

// BenchmarkRestart measures a start with 50,000 queues and 100,000 bindings.
func BenchmarkRestart(b *testing.B) {
	x := snapshot{vhosts: []vhostRecord{{Name: "/"}}}
	for i := range 50_000 {
		name := fmt.Sprintf("queue-%06d", i)
		x.queues = append(x.queues, queueItem{vhost: "/", spec: QueueSpec{Name: name, Durable: true}})
		for j := range 2 {
			binding := exchange.Binding{Source: "amq.topic", Destination: name, Key: fmt.Sprintf("a.%d", 2*i+j)}
			x.bindings = append(x.bindings, bindingItem{"/", binding})
		}
	}
	store := &disk{dir: b.TempDir()}
	if err := x.propose(restarted(b, store), nil); err != nil {
		b.Fatal(err)
	}
	store.Close()
	for b.Loop() {
		restarted(b, store)
		store.Close()
	}
}
