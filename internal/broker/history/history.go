// Package history keeps the last messages of x-recent-history exchanges. A new binding gets them first.
package history

import (
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/limits/budget"
)

// Messages are the histories of a vhost.
type Messages struct {
	mu     sync.Mutex                 // guards the fields below
	kept   map[string][]*amqp.Message // by exchange, the oldest first, with a reference to each
	memory budget.Reservation         // for kept
}

// New returns empty histories that are charged to an account.
func New(a *budget.Account) *Messages { return &Messages{memory: budget.Reservation{Account: a}} }

// keptSize returns the approximate memory of a message in a history, in bytes. Its buffer is at least half full.
func keptSize(m *amqp.Message) int64 { return 2*int64(m.Footprint()) + 256 }

// drop releases a message that leaves the history. h.mu is held.
func (h *Messages) drop(m *amqp.Message) {
	h.memory.Shrink(keptSize(m))
	m.Release(1)
}

// crowded reports whether the histories use more of the vhost's budget than is still free for its queues. h.mu is held.
func (h *Messages) crowded() bool { return h.memory.Bytes() > h.memory.Account.Room() }

// Store adds m to the messages of each exchange. It takes its own references.
func (h *Messages) Store(exchanges []*exchange.Exchange, m *amqp.Message) {
	h.mu.Lock()
	defer h.mu.Unlock()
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
		container.Put(&h.kept, x.Name, list)
	}
}

// Forget deletes the messages of deleted exchanges.
func (h *Messages) Forget(exchanges []string) {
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

// Recent returns the stored messages of an exchange. The caller must release each message.
func (h *Messages) Recent(name string) []*amqp.Message {
	h.mu.Lock()
	defer h.mu.Unlock()
	list := append([]*amqp.Message(nil), h.kept[name]...)
	for _, m := range list {
		m.Retain(1)
	}
	return list
}
