package broker

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/queue"
)

// history stores the last messages of a vhost's x-recent-history exchanges, for new bindings.
type history struct {
	mu     sync.Mutex                 // guards the fields below
	kept   map[string][]*amqp.Message // by exchange, the oldest first, with a reference to each
	memory budget.Reservation         // for kept
}

// keptSize returns the approximate memory of a message in a history, in bytes. Its buffer is at least half full.
func keptSize(m *amqp.Message) int64 { return 2*int64(m.Footprint()) + 256 }

// drop releases a message that leaves the history. h.mu is held.
func (h *history) drop(m *amqp.Message) {
	h.memory.Shrink(keptSize(m))
	m.Release(1)
}

// crowded reports whether the histories use more of the vhost's budget than is still free for its queues. h.mu is held.
func (h *history) crowded() bool { return h.memory.Bytes() > h.memory.Account.Room() }

// store adds m to the messages of each exchange. It takes its own references.
func (h *history) store(exchanges []*exchange.Exchange, m *amqp.Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.kept == nil {
		h.kept = make(map[string][]*amqp.Message)
	}
	for _, x := range exchanges {
		buf := amqp.TightBuffer(m.Footprint())
		list := append(h.kept[x.Name], m.CopyTo(buf, buf.Bytes()))
		h.memory.Resize(h.memory.Bytes() + keptSize(m))
		for len(list) > x.HistoryLength() || len(list) > 0 && h.crowded() {
			if len(list) <= x.HistoryLength() {
				h.memory.Account.Report("an exchange keeps a shorter history", "exchange", x.Name)
			}
			h.drop(list[0])
			list[0], list = nil, list[1:]
		}
		h.kept[x.Name] = list
	}
}

// forget deletes the messages of deleted exchanges.
func (h *history) forget(exchanges []string) {
	if len(exchanges) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range exchanges {
		for _, m := range h.kept[name] {
			h.drop(m)
		}
		delete(h.kept, name)
	}
}

// recent returns the stored messages of an exchange. The caller must release each message.
func (h *history) recent(name string) []*amqp.Message {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := append([]*amqp.Message(nil), h.kept[name]...)
	for _, m := range list {
		m.Retain(1)
	}
	return list
}

// replay sends the stored messages of x to the destination of a new binding.
func (v *VHost) replay(x *exchange.Exchange, b exchange.Binding) {
	for _, m := range v.history.recent(x.Name) {
		if b.ToExchange {
			v.post(b.Destination, m, string(m.RoutingKey()), nil, nil, nil)
		} else if q, ok := v.Table().Resolve(b.Destination); ok {
			QueueOf(q).PartitionFor(m, 0).Post(queue.Publish(m, nil, 0))
		}
		m.Release(1)
	}
}
