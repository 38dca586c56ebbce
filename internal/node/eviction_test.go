package node

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// Unacknowledged messages of a mirrored queue leave the memory, and are read from the log when they are requeued: on
// their leader, and on the next leader.
func TestEvictionWithMirrors(t *testing.T) { bubble.Run(t, testEvictionWithMirrors) }

func testEvictionWithMirrors(t *testing.T) {
	nodes := several(t, 3, func(c *config.Config) { c.CacheBytes = 64 << 10 })
	bodies := make([]string, 2000)
	for i := range bodies {
		bodies[i] = string(bytes.Repeat(fmt.Appendf(nil, "%7d ", i), 128))
	}
	deposit(t, nodes[0], "evicted", client.Table{"x-queue-type": "quorum"}, bodies...)
	ch := dial(t, nodes[1])
	deliveries, err := ch.Consume("evicted", "", false, false, false, false, nil)
	must(t, err)
	receive := func(again bool) (last uint64) {
		t.Helper()
		for i, body := range bodies {
			d := <-deliveries
			if string(d.Body) != body || again && !d.Redelivered {
				t.Fatalf("delivery %d has %.8q, redelivered: %t", i, d.Body, d.Redelivered)
			}
			last = d.DeliveryTag
		}
		return last
	}
	must(t, ch.Nack(receive(false), true, true))
	receive(true)

	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	q, err := v.Queue("evicted", nil)
	must(t, err)
	if st, _, err := q.Touch(); err != nil || st.Counters.DiskReads <= uint64(len(bodies)) {
		t.Errorf("%d messages were read for two deliveries of %d: %v", st.Counters.DiskReads, len(bodies), err)
	}
	m := nodes[0].member.Load()
	to := slices.IndexFunc(nodes, func(n *Node) bool { return n.Name() != m.Leader(q.Number()) })
	wait.UntilNil(t, "the move", func() error { return m.MoveLeader(t.Context(), q.Number(), nodes[to].Name()) })
	receive(true)
}
