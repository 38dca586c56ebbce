package state

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// A backup has the state that the records of a store's log describe, for a restore into another store.
type backup struct {
	Retained map[string]write   // by topic
	Entries  map[string][]write // by the name of the session's queue, in the order of the records
	Wills    int                // that were registered
}

// Apply applies the body of the log's next record, and reports whether the record is valid. It keeps body.
func (b *backup) Apply(body []byte) bool {
	w, ok := parseWrite(body)
	if !ok {
		return false
	}
	switch w.Operation {
	case opSetRetained:
		b.Retained[w.Key] = w
	case opClearRetained:
		delete(b.Retained, w.Key)
	case opPutEntry, opDeleteEntry:
		list := slices.DeleteFunc(b.Entries[w.Session.Queue], func(old write) bool { return old.Key == w.Key })
		if w.Operation == opPutEntry && w.Key != epochEntry { // an epoch concerns only the earlier connections
			list = append(list, w)
		}
		b.Entries[w.Session.Queue] = list
	case opRegisterWill:
		b.Wills++
	}
	return true
}

// restoredKey is the routing key of a write from a backup.
const restoredKey = "restored"

// superseded is the refusal of a restored retained message whose topic has a retained message.
const superseded queue.Refusal = 96

// ComposeRestored is like Compose, for a write from a backup. Such a write replaces no retained message.
func (w *write) ComposeRestored() *amqp.Message {
	return amqp.Compose("", restoredKey, &writeProperties, w.appendHead(nil))
}

// isSuperseded reports whether w, the write in m, is from a backup and would replace a retained message.
func (x *storeEngine) isSuperseded(m *amqp.Message, w *write) (exists bool) {
	if w.Operation == opSetRetained && amqp.StringView(m.RoutingKey()) == restoredKey {
		_, exists = x.retained.Get(retainedAt(w.Key))
	}
	return exists
}
