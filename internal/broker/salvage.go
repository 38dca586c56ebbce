package broker

import (
	"errors"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// Salvage quarantines messages of a mirrored queue that only this node's copy has, because the queue's leader has lost
// them and has gone on. They are then published to the queue again, like any quarantined messages.
//
// next returns the records in order, and none at the end; Salvage takes over their references. It returns nil when the
// records are durable, or if the queue is gone. After an error nothing has changed.
func (b *Broker) Salvage(number mirror.GroupID, next func() ([]store.Message, error)) error {
	m, q := b.opt.Messages, b.QueueNumbered(number)
	if q == nil {
		return nil
	}
	log := m.store.Queue(m.spill.Add(1)) // a start drops such a log, unless the catalog says that it is quarantined
	var l *quarantinedLog
	err := copyRecords(log, next)
	if err == nil {
		l = newQuarantinedLog(log, queue.Layout{Timed: log.Timed()}, q.logOwner())
	}
	if l != nil {
		err = b.addToQuarantine(l)
	}
	if err != nil || l == nil {
		log.Drop()
		return err
	}
	b.returnMessages(q)
	return nil
}

// copyRecords appends the readable records from next to an empty log, and waits until they are durable.
func copyRecords(log *store.Queue, next func() ([]store.Message, error)) error {
	written := newWritten()
	log.Handle(written, store.FlushSync)
	for {
		list, err := next()
		if len(list) == 0 {
			return err
		}
		for i := range list {
			if rec := &list[i]; rec.Err == nil {
				rec.Origin, rec.Flags = store.Origin{}, rec.Flags&^store.FlagTransient
				log.Message(rec)
			} else {
				rec.Memory.Release(1)
			}
		}
		log.Submit()
		if err := written.wait(log.Last()); err != nil {
			return err
		}
	}
}

// addToQuarantine quarantines a log while the node runs, and returns when the catalog says so.
func (b *Broker) addToQuarantine(l *quarantinedLog) error {
	m, queues := b.opt.Messages, b.withLogs()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.startup != nil {
		return errors.New("the node is starting")
	}
	m.quarantine[l.log.ID()] = l
	m.byOwner[l.owner] = append(m.byOwner[l.owner], l)
	err := m.catalog.rewrite(m.entries(queues))
	if err != nil {
		m.release(l)
	}
	return err
}
