package system

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// An MQTTBackup has the state that the records of a store's log describe, for a restore into another store.
type MQTTBackup struct {
	Retained map[string]MQTTWrite   // by topic
	Entries  map[string][]MQTTWrite // by the name of the session's queue, in the order of the records
	Wills    int                    // that were registered
}

// NewMQTTBackup returns the state of an empty log.
func NewMQTTBackup() *MQTTBackup {
	return &MQTTBackup{Retained: map[string]MQTTWrite{}, Entries: map[string][]MQTTWrite{}}
}

// Apply applies the body of the log's next record, and reports whether the record is valid. It keeps body.
func (b *MQTTBackup) Apply(body []byte) bool {
	w, ok := parseMQTTWrite(body)
	if !ok {
		return false
	}
	switch w.Operation {
	case SetRetained:
		b.Retained[w.Key] = w
	case ClearRetained:
		delete(b.Retained, w.Key)
	case PutEntry, DeleteEntry:
		list := slices.DeleteFunc(b.Entries[w.Session.Queue], func(old MQTTWrite) bool { return old.Key == w.Key })
		if w.Operation == PutEntry && w.Key != EpochEntry { // an epoch concerns only the earlier connections
			list = append(list, w)
		}
		b.Entries[w.Session.Queue] = list
	case RegisterWill:
		b.Wills++
	}
	return true
}

// restoredKey is the routing key of a write from an MQTTBackup.
const restoredKey = "restored"

// Superseded is the refusal of a restored retained message whose topic has a retained message.
const Superseded queue.Refusal = 96

// ComposeRestored is like Compose, for a write from an MQTTBackup. Such a write replaces no retained message.
func (w *MQTTWrite) ComposeRestored() *amqp.Message {
	return amqp.Compose("", restoredKey, &writeProperties, w.appendHead(nil))
}

// isSuperseded reports whether w, the write in m, is from a backup and would replace a retained message.
func (x *mqtt) isSuperseded(m *amqp.Message, w *MQTTWrite) (exists bool) {
	if w.Operation == SetRetained && view(m.RoutingKey()) == restoredKey {
		_, exists = x.retained.Get(retainedAt(w.Key))
	}
	return exists
}
