package node

import (
	"fmt"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/config"
)

// awaitMirrors waits until all queues are synchronised on all nodes.
func awaitMirrors(t *testing.T, n *Node) {
	t.Helper()
	m := n.member.Load()
	size := len(m.group.Registry())
	waitFor(t, "the mirrors are synchronised", func() bool {
		for _, id := range m.replicas.Groups() {
			if d := m.group.Decision(id); d != nil && d.Shared && (len(d.InSync) != size || d.Leader.Node == 0) {
				return false
			}
		}
		return true
	})
}

// The last node is a RAM node. A recovery keeps all that it has in memory and in its overflow files, also what was
// confirmed after the loss of the disk node. The node's disk has older copies, from its time as a disk node.
func TestRecoverRAMNode(t *testing.T) {
	needsClusters(t)
	nodes := several(t, 3, func(cfg *config.Config) { cfg.CacheBytes = 64 << 10 })
	disk, last, other := nodes[0], nodes[1], nodes[2]
	deposit(t, disk, "orders", asQuorum, "acknowledged", "a")
	deposit(t, disk, "events", asStream, "e1", "e2")
	deposit(t, disk, "audit", client.Table{"x-subscribe": "events", "x-stream-offset": "first"})
	for _, n := range nodes[1:] {
		must(t, n.StopApp(), n.Become(config.RAMNode), n.StartApp())
		awaitMirrors(t, disk)
	}
	c := newTxClient(t, dial(t, last), "")
	c.next("orders")
	c.half("orders", "t")
	must(t, c.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, asDelayed))
	c.send("ack", "later", "", false, client.Publishing{Headers: client.Table{"x-delay": 3_600_000}})
	awaitMirrors(t, last)

	disk.Close()
	var many []string
	for i := range 100 {
		many = append(many, fmt.Sprintf("%4000d", i))
	}
	deposit(t, last, "orders", asQuorum, "b")
	deposit(t, last, "events", asStream, "e3")
	deposit(t, last, "unmirrored", nil, many...)
	other.Close()

	const want = "[{/ audit 0 synchronised} {/ events 3 synchronised} {/ later 1 synchronised} " +
		"{/ orders 2 synchronised} {/ unmirrored 100 synchronised}]"
	for range 2 { // a look changes nothing
		left, err := last.Remains(t.Context())
		if must(t, err); fmt.Sprint(left.Queues) != want || !left.InMemory {
			t.Fatalf("the node has %v, want %s", left, want)
		}
	}
	// A first attempt has failed after it has written a queue.
	v, err := last.broker.VHost("/")
	must(t, err)
	m := last.member.Load()
	log := last.store.Queue(v.LogsOf("orders")[0])
	must(t, broker.ReplaceRecords(log, m.replicas.Memory(group(log.ID())).Records(log.Last())))
	_, err = last.Recover(t.Context(), "")
	must(t, err)
	waitFor(t, "the node serves", func() bool { return last.API() != nil })
	if log := strings.Join(last.logs.Tail(200), "\n"); strings.Contains(log, "in-memory messages lost") {
		t.Errorf("the log says:\n%s", log)
	}
	holds(t, last, "unmirrored", many...)
	awaitQuarantined(t, last, 0)
	must(t, last.StopApp(), last.StartApp())
	holds(t, last, "unmirrored", many...)
	holds(t, last, "events", "e1", "e2", "e3")
	holds(t, last, "audit", "e1", "e2", "e3")
	awaitDelayed(t, last, "later", 1)
	c = newTxClient(t, dial(t, last), "")
	c.decide("t", "commit", "ack")
	c.has("orders", "a b t")
}
