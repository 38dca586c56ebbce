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
	q := b.QueueNumbered(number)
	if q == nil {
		return nil
	}
	err := q.Quarantine(next)
	if err == nil {
		b.returnMessages(q)
	}
	return err
}

// Quarantine is Salvage without the return of the messages, which is left to the next start.
func (q *Queue) Quarantine(next func() ([]store.Message, error)) error {
	b := q.vhost.broker
	m := b.opt.Messages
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
	}
	return err
}

// ReplaceRecords replaces the contents of a log that no queue has opened with the records from next, whose numbers are
// above the log's. next is as for Salvage. The former records stay until the new ones are durable.
func ReplaceRecords(log *store.Queue, next func() ([]store.Message, error)) error {
	former := log.Last()
	if err := copyRecords(log, next); err != nil || former == 0 {
		return err
	}
	log.Settle(1, former)
	synced := make(chan error, 1)
	log.Sync(func(err error) { synced <- err })
	return <-synced
}

// copyRecords appends the readable records from next to a log, and waits until they are durable.
func copyRecords(log *store.Queue, next func() ([]store.Message, error)) error {
	written := newWritten()
	log.Handle(written, store.FlushSync)
	for {
		list, err := next()
		if len(list) == 0 {
			return err
		}
		before := log.Last()
		for i := range list {
			if rec := &list[i]; rec.Err == nil {
				rec.Origin, rec.Flags = store.Origin{}, rec.Flags&^store.FlagTransient
				log.Message(rec)
			} else if rec.Memory != nil {
				rec.Memory.Release(1)
			}
		}
		if log.Submit(); log.Last() == before {
			continue
		}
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
