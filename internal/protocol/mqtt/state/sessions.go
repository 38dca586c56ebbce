package state

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
)

// A session is known by its queue. The store drops the entries of a session when its queue is deleted, and never
// returns them for a later queue of the same name.

// entryPartMax is the maximum length of the name of a SessionEntry, and of its value, in bytes.
const entryPartMax = 1024

// PutEntry adds or replaces an entry of a session. It works in a full vhost and during alarms. The store refuses a new
// entry with queue.TooMany at the vhost's budget of memory. The name and the value have at most 1024 bytes each.
func (w Writer) PutEntry(session *broker.Queue, name string, value []byte) error {
	if max(len(name), len(value)) > entryPartMax {
		return amqp.Errorf(amqp.PreconditionFailed, "an entry of a session is longer than %d bytes", entryPartMax)
	}
	return w.submit(&write{Operation: opPutEntry, Key: name, Epoch: w.Epoch, Value: value}, session)
}

// DeleteEntry removes an entry of a session, if it exists.
func (w Writer) DeleteEntry(session *broker.Queue, name string) error {
	return w.submit(&write{Operation: opDeleteEntry, Key: name, Epoch: w.Epoch}, session)
}

// NextEpoch returns the Writer.Epoch for a connection that was accepted at since, and has read its session's entries.
// The result is 0 on a single node, where no connection can miss a takeover. The stored epoch keeps a slow clock from
// locking the session out.
func NextEpoch(b *broker.Broker, since time.Time, entries []SessionEntry) uint64 {
	if b.Incarnation().Member == 0 {
		return 0
	}
	var stored uint64
	if i := slices.IndexFunc(entries, func(e SessionEntry) bool { return e.Name == epochEntry }); i >= 0 {
		stored, _ = binary.Uvarint(entries[i].Value)
	}
	return max(stored+1, uint64(since.UnixMicro()))
}

// PutEpoch makes the store refuse the session's writes with a lower Epoch than that of w.
func (w Writer) PutEpoch(session *broker.Queue) error {
	return w.PutEntry(session, epochEntry, binary.AppendUvarint(nil, w.Epoch))
}

// Entries returns all entries of a session, in the order in which they were last put.
func Entries(session *broker.Queue) ([]SessionEntry, error) {
	c, err := ask(session.VHost(), askEntries, "", "", session.Number())
	return parseEntries(c), err
}

// AnySessionHas reports whether a session whose queue exists has an entry with the name.
func AnySessionHas(v *broker.VHost, name string) (bool, error) {
	c, err := ask(v, askName, name, "", 0)
	return len(c.Rest) > 0, err
}

// SessionNumber implements storeOwner.
func (s *vhostStore) SessionNumber(r sessionRef) uint64 {
	_, number := s.Find(r.Queue, r.Number, r.Store)
	return number
}

// LastEntryEnded implements storeOwner. It deletes the queue of a share group, unless a member is connected.
func (s *vhostStore) LastEntryEnded(name string) {
	v := s.vhost
	t, ok := v.Table().Queue(broker.SessionQueuePrefix + name)
	if !ok || !strings.HasPrefix(name, mqttsession.SharePrefix) {
		return
	}
	go func() { // ends with the answers of both queues, or their timeouts
		if member, err := AnySessionHas(v, name); err == nil && !member { // a session may be joining
			v.DeleteQueue(broker.QueueOf(t), true, false, nil) // after an error the queue expires
		}
	}()
}
