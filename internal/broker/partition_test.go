package broker

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// Earlier versions stored x-partitions and ignored it. Such a queue must keep its one log, whatever the value is.
func TestOlderQueueIsNotPartitioned(t *testing.T) {
	for _, value := range []any{int32(4), "many"} {
		b := newWorld(t).member(1).b
		defer b.Stop()
		spec := QueueSpec{Name: "q", Durable: true, Args: amqp.Table{{Name: "x-partitions", Value: value}}}
		stored := snapshot{vhosts: []vhostRecord{{Name: "/"}}, queues: []queueItem{{vhost: "/", spec: spec, number: 7}}}
		if err := b.load(&stored); err != nil {
			t.Fatal(err)
		}
		if q, err := b.find("/").Queue("q", nil); err != nil || q.IsPartitioned() || q.Number() != 7 {
			t.Errorf("x-partitions %v: got %+v, %v", value, q, err)
		}
	}
}

func TestPartitionsCountForPartsOfImports(t *testing.T) {
	spec := QueueSpec{Partitioned: true, Args: amqp.Table{{Name: "x-partitions", Value: int32(63)}}}
	var x snapshot
	for range partQueues/64 + 1 {
		x.queues = append(x.queues, queueItem{spec: spec})
	}
	if parts := x.parts(); len(parts) != 2 || len(parts[1].queues) != 1 {
		t.Errorf("the import has %d parts", len(parts))
	}
}
