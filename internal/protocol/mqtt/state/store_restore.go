package state

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// The records from a backup or a quarantine find their sessions by name. If a crash undid their settlement, a later
// session of the same client would get their entries. So the leader rewrites these entries with the present numbers.

// rewriteState has the sessions whose entries are to be rewritten.
type rewriteState struct {
	restored  map[uint64]string // names of the queues, by present number
	rewriteAt int64             // no rewrite begins earlier, after a failure; Unix milliseconds, or 0
}

// rewriteKey is the routing key of a rewritten entry.
const rewriteKey = "rewrite"

// markRestored plans the rewrite of a session's entries. name is borrowed.
func (s *rewriteState) markRestored(number uint64, name string) {
	container.Put(&s.restored, number, strings.Clone(name))
}

// rewriteRestored appends the planned rewrites, unless they could undo an uncommitted write.
func (x *storeEngine) rewriteRestored(now int64) {
	if x.Uncommitted() > 0 || now < x.rewriteAt {
		return
	}
	for number, name := range x.restored {
		w := write{Operation: opPutEntry, Session: sessionRef{name, x.owner.LogOf(number), x.owner.ID()}}
		for _, e := range x.entriesOf(number) {
			w.Key, w.Value = e.name(), []byte(e.data[e.nameSize:])
			m := amqp.Compose("", rewriteKey, &writeProperties, w.appendHead(nil))
			x.append(now, &w, m, queue.Reply{}, nil) // a replacement needs no room
			m.Release(1)
		}
	}
	x.rewriteState = rewriteState{}
}

// isRewrite reports whether a leader of this store has made m, the message for w.
func (x *storeEngine) isRewrite(m *amqp.Message, w *write) bool {
	return amqp.StringView(m.RoutingKey()) == rewriteKey && w.Session.Store == x.owner.ID()
}

// retryRewrite plans another rewrite if the failed record m was a rewrite.
func (x *storeEngine) retryRewrite(now int64, m *amqp.Message) {
	if w, _ := parseWrite(m.WholeBody()); x.isRewrite(m, &w) {
		x.markRestored(x.owner.SessionNumber(w.Session), w.Session.Queue)
		x.rewriteAt = now + system.RetryDelay
	}
}
