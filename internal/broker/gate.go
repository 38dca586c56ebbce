package broker

import (
	"sync"

	"github.com/warrenmq/warren/internal/meta"
	"github.com/warrenmq/warren/internal/store"
)

// A gate delays the confirms of a queue's messages until the queue's definition is on disk. Another connection may
// publish to the queue before that, and a crash would then lose the queue with a confirmed message. The declaring
// connection needs no gate: it waits for its answer.
type gate struct {
	store.Handler
	definitions Definitions
	at          meta.Position

	mu   sync.Mutex // guards late
	late uint64     // delayed position; a goroutine waits if it is not 0
}

// gate returns the handler for a queue's log: h, or a gate in front of it. It is called at the queue's first message,
// when the queue's definition has been submitted.
func (b *Broker) gate(h store.Handler) store.Handler {
	if at := b.Pending(); at > 0 {
		return &gate{Handler: h, definitions: b.opt.Definitions, at: at}
	}
	return h
}

// Durable implements store.Handler.
func (g *gate) Durable(upTo uint64) {
	if g.definitions.Committed() >= g.at {
		g.Handler.Durable(upTo)
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.late == 0 {
		go g.wait() // ends when the definitions are on disk, or cannot get there
	}
	g.late = upTo
}

func (g *gate) wait() {
	err := g.definitions.Wait(g.at)
	g.mu.Lock()
	upTo := g.late
	g.late = 0
	g.mu.Unlock()
	if err != nil {
		g.Handler.Failed(upTo, err)
	} else {
		g.Handler.Durable(upTo)
	}
}
