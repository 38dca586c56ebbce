//go:build !race

package stream_test

import (
	"testing"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A voidLog accepts records and forgets them. The test reports their commit to the handler.
type voidLog struct {
	queue.Log
	handler store.EagerHandler
}

func (l *voidLog) Handle(h store.Handler, _ store.Flush) { l.handler = h.(store.EagerHandler) }
func (*voidLog) Message(m *store.Message)                { m.Memory.Release(1) }
func (*voidLog) Bytes() int64                            { return 0 }
func (*voidLog) Submit() <-chan struct{}                 { return nil }

// An acker is a publisher, and a session that collects an acknowledgement for each delivery.
type acker struct {
	queuetest.NopSession
	acks []queue.Event
}

func (*acker) Confirmed([]uint64, bool) {}
func (*acker) Room(*queue.Consumer) int { return 64 << 10 }

func (a *acker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	for _, d := range batch {
		a.acks = append(a.acks, queue.Ack(d.Handle))
	}
}

// A stream allocates for a chunk, not for its messages.
func TestNoAllocationInStream(t *testing.T) {
	const batch = 64
	log, client := new(voidLog), new(acker)
	st := queue.Storage{Open: func() queue.Log { return log }}
	q := queue.NewWithEngine(stream.Engine(new(queuetest.Rig)), queuetest.StreamConfig, queue.NoSettings(),
		queuetest.NopOwner{}, queue.DefaultInboxMax, st)
	defer q.Stop()
	q.Consume(&queue.Consumer{Session: client, Prefetch: 1000}, func() {})
	m := queuetest.Message{Size: 100}.Compose()
	defer m.Release(1)
	var events []queue.Event
	for i := range uint64(batch) {
		events = append(events, queue.Publish(m, client, i))
	}
	n := testing.AllocsPerRun(1000, func() {
		q.Submit(events)
		log.handler.DurableIdle(1 << 62)
		q.Submit(client.acks)
		client.acks = client.acks[:0]
	})
	if n > 8 || q.StatsSnapshot().Counters.Acked != 1001*batch {
		t.Errorf("%v allocations for %d messages; %+v", n, batch, q.StatsSnapshot().Counters)
	}
}
