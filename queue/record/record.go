// Package record converts between messages and the records of a queue's log. The flags and the place of the
// annotations are stored, and must not change. The package knows no queue.
package record

import (
	"cmp"
	"errors"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

// Flags of a message in the log.
const (
	flagLegacyAnnotations = 1 // like flagAnnotations, in the form that earlier versions wrote
	FlagDelivered         = 2 // it was delivered on arrival, or another node may have delivered it
	FlagCommitFirst       = 4 // see queue.CommitsFirst
	flagAnnotations       = 8 // the message's annotations follow its address
)

// Of returns the log record for m. The record takes over the caller's reference.
func Of(m *amqp.Message, seq uint64, expires int64) store.Message {
	rec := store.Message{Seq: seq, Expires: expires, Priority: m.Priority, Address: m.Address, Props: m.Header,
		Body: m.Body, More: m.More(), BodyID: m.BodyID, Memory: m}
	if m.Annotated() {
		rec.Address, rec.Flags = annotatedAddress(m), flagAnnotations
	}
	return rec
}

var errLost = errors.New("record: the message is lost")

// Restore returns the message of a record that was read from the log. The message takes over the record's reference,
// unless there is an error.
func Restore(rec *store.Message) (*amqp.Message, error) {
	if rec.Kind == store.KindLoss || rec.Kind == store.KindMark {
		return nil, errLost
	}
	if m, ok := rec.Memory.(*amqp.Message); ok {
		return m, nil // the log is in memory and has kept the message itself
	}
	address, annotations, err := splitAnnotations(rec)
	if err != nil {
		return nil, err
	}
	m, err := amqp.Restore(rec.Memory.(*amqp.Buffer), address, rec.Props, rec.Body)
	if err == nil {
		m.BodyID = rec.BodyID
		m.SetAnnotations(annotations)
	}
	return m, err
}

// Find returns the index of message seq in the sorted list; ok is false if it is not there.
func Find(list []store.Message, seq uint64) (i int, ok bool) {
	return slices.BinarySearchFunc(list, seq, func(m store.Message, seq uint64) int { return cmp.Compare(m.Seq, seq) })
}
