package broker

import (
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
	"github.com/warrenmq/warren/queue/table"
)

// A SessionEntry is a named value of an MQTT session. A session is known by its queue. The store drops the entries of
// a session when its queue is deleted, and never returns them for a later queue of the same name.
type SessionEntry = system.SessionEntry

// entryPartMax is the maximum length of the name of a SessionEntry, and of its value, in bytes.
const entryPartMax = 1024

// PutSessionEntry adds or replaces an entry of a session. It works in a full vhost and during alarms. The store refuses
// a new entry with queue.TooMany at the vhost's budget of memory. The name and the value have at most 1024 bytes each,
// of any values.
func (s *Sender) PutSessionEntry(session *Queue, name string, value []byte, from queue.Publisher, number uint64) error {
	if max(len(name), len(value)) > entryPartMax {
		return amqp.Errorf(amqp.PreconditionFailed, "an entry of a session is longer than %d bytes", entryPartMax)
	}
	w := system.MQTTWrite{Operation: system.PutEntry, Key: name, Epoch: s.Epoch, Value: value}
	return s.writeMQTT(&w, session, from, number)
}

// DeleteSessionEntry removes an entry of a session, if it exists.
func (s *Sender) DeleteSessionEntry(session *Queue, name string, from queue.Publisher, number uint64) error {
	w := system.MQTTWrite{Operation: system.DeleteEntry, Key: name, Epoch: s.Epoch}
	return s.writeMQTT(&w, session, from, number)
}

// NextEpoch returns the Sender.Epoch for a connection that was accepted at since, and has read its session's entries.
// The result is 0 on a single node, where no connection can miss a takeover. The stored epoch keeps a slow clock from
// locking the session out.
func (b *Broker) NextEpoch(since time.Time, entries []SessionEntry) uint64 {
	if b.standalone != nil {
		return 0
	}
	var stored uint64
	if i := slices.IndexFunc(entries, func(e SessionEntry) bool { return e.Name == system.EpochEntry }); i >= 0 {
		stored, _ = binary.Uvarint(entries[i].Value)
	}
	return max(stored+1, uint64(since.UnixMicro()))
}

// PutEpoch makes the store refuse the session's writes with a lower Epoch than that of s.
func (s *Sender) PutEpoch(session *Queue, from queue.Publisher, number uint64) error {
	return s.PutSessionEntry(session, system.EpochEntry, binary.AppendUvarint(nil, s.Epoch), from, number)
}

// SessionEntries returns all entries of a session, in the order in which they were last put.
func (v *VHost) SessionEntries(session *Queue) (list []SessionEntry, err error) {
	err = v.readMQTT(func(s system.MQTTStore, late <-chan time.Time) (err error) {
		list, err = s.Entries(late, session.number)
		return err
	})
	return list, err
}

// AnySessionHas reports whether a session whose queue exists has an entry with the name.
func (v *VHost) AnySessionHas(name string) (has bool, err error) {
	err = v.readMQTT(func(s system.MQTTStore, late <-chan time.Time) (err error) {
		has, err = s.HasEntry(late, name)
		return err
	})
	return has, err
}

// StoreID implements system.MQTTOwner, like SessionLog and SessionNumber.
func (o mqttOwner) StoreID() uint64 { return o.store.system.mqtt.id }

func (o mqttOwner) SessionLog(number uint64) uint64 { return o.vhost.broker.opt.Messages.log(number) }

func (o mqttOwner) SessionNumber(s system.MQTTSession) uint64 {
	n := o.store.system.mqtt
	q := n.find(o.vhost.Table(), s.Queue, s.Number, s.Store)
	if q == nil && s.Store == n.id {
		if o.vhost.broker.awaitsQueue(s.Number) {
			return s.Number
		}
		q = n.find(o.vhost.Table(), s.Queue, s.Number, s.Store) // the restore may have ended just now
	}
	if q == nil {
		return 0
	}
	return q.number
}

// LastEntryEnded implements system.MQTTOwner. It deletes the queue of a share group, unless a member is connected.
func (o mqttOwner) LastEntryEnded(name string) {
	v := o.vhost
	if t, ok := v.Table().Queue(SessionQueuePrefix + name); ok && strings.HasPrefix(name, mqttsession.SharePrefix) {
		go func() { // ends with the answers of both queues, or their timeouts
			if member, err := v.AnySessionHas(name); err == nil && !member { // a session may be joining
				v.DeleteQueue(QueueOf(t), true, false, nil) // after an error the queue expires
			}
		}()
	}
}

// endSession ends the MQTT session of q, if it has one. q has left the table of its vhost.
func (q *Queue) endSession() {
	if store := q.vhost.mqttStore(); store != nil {
		table.ReferencesOf(store.Queue).Deleted(q.number)
	}
}
