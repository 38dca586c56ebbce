package system

import (
	"encoding/binary"

	"github.com/warrenmq/warren/amqp"
)

// RestoreDelayed prepares a delayed message from a backup for its publish to a queue from Delay or Schedule. The queue
// holds m until due, in Unix milliseconds, whatever the headers say. Unless only is "", m then goes only to these
// queues, in the form of queue.Attempt.Remaining. Only the creator of m may call RestoreDelayed.
func RestoreDelayed(m *amqp.Message, due int64, only string) {
	m.SetAnnotations(m.Annotations().With(amqp.AnnotationRestored, string(binary.AppendVarint(nil, due))+only))
}

// restoredAs returns the arguments of RestoreDelayed. ok is false for a message that is not from a backup.
func restoredAs(m *amqp.Message) (due int64, only string, ok bool) {
	value := m.Annotations().Get(amqp.AnnotationRestored)
	if value == "" {
		return 0, "", false
	}
	c := amqp.Cursor{Rest: []byte(value)}
	due = c.Varint()
	return due, string(c.Rest), true
}

// withoutRestored returns m as it was before RestoreDelayed, with a reference for the caller.
func withoutRestored(m *amqp.Message) *amqp.Message {
	plain := m.Clone()
	plain.SetAnnotations(m.Annotations().Without(amqp.AnnotationRestored))
	return plain
}
