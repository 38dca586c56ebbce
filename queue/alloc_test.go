//go:build !race

package queue

import (
	"testing"

	"github.com/warrenmq/warren/internal/store"
)

// On the message path nothing is allocated per message: published, delivered, acknowledged, confirmed. (The
// race detector empties pools at random.)
func TestNoAllocation(t *testing.T) {
	for name, noAck := range map[string]bool{"no-ack": true, "ack": false} {
		q := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
		s := &benchSession{q: q}
		q.Consume(&Consumer{Session: s, NoAck: noAck, Prefetch: 1000}, func() {})
		events, release := benchEvents(100)
		if n := testing.AllocsPerRun(1000, func() {
			q.Submit(events)
			s.settle()
		}); n > 0 {
			t.Errorf("%s: %v allocations for %d messages", name, n, benchBatch)
		}
		release()
	}
}

// A lazyLog accepts messages and never reports them as stored.
type lazyLog struct{ Log }

func (lazyLog) Handle(store.Handler, store.Flush) {}
func (lazyLog) Message(m *store.Message)          { m.Memory.Release(1) }
func (lazyLog) Settle(uint64, uint64)             {}
func (lazyLog) Delivered(uint64)                  {}
func (lazyLog) Bytes() int64                      { return 0 }
func (lazyLog) Submit() <-chan struct{}           { return nil }

// The queue does not allocate for persistent messages of a durable queue either.
func TestNoAllocationWithLog(t *testing.T) {
	q := New(Config{Name: "q", Durable: true}, NoSettings(), nobody{}, DefaultInboxMax,
		Storage{Cache: &Cache{Limit: 1 << 20}, Open: func() Log { return lazyLog{} }})
	s := &benchSession{q: q}
	q.Consume(&Consumer{Session: s, Prefetch: 1000}, func() {})
	events, release := benchEvents(100)
	defer release()
	for _, ev := range events {
		ev.msg.Persistent = true
	}
	if n := testing.AllocsPerRun(1000, func() {
		q.Submit(events)
		s.settle()
	}); n > 1 {
		t.Errorf("%v allocations for %d messages", n, benchBatch)
	}
}
