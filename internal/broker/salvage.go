package broker

import (
	"errors"

	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// salvageBit tells the number of a log with salvaged messages from that of a transient queue. A start drops the logs of
// transient queues, and must not depend on the catalog for the difference: the salvaged messages have no other copy.
const salvageBit = 1 << 62

// Salvage quarantines messages of a mirrored queue that only this node's copy has, because the queue's leader has lost
// them and has gone on. They are then published to the queue again, like any quarantined messages. Messages that are
// inDoubt may be refused or acknowledged ones, so they wait for the operator.
//
// next returns the records in order, and none at the end; Salvage takes over their references. It returns nil when the
// records are durable, or if the queue is gone. After an error nothing has changed. Unreadable records are left out,
// and reported.
func (b *Broker) Salvage(number mirror.GroupID, inDoubt bool, next func() ([]store.Message, error)) error {
	q := b.QueueNumbered(number)
	if q == nil {
		return nil
	}
	state := stateQuarantined
	if inDoubt {
		state = stateInDoubt
	}
	unreadable := 0
	if _, err := q.quarantine(state, countUnreadable(next, &unreadable)); err != nil {
		return err
	}
	if unreadable > 0 { // another mirror may salvage them
		b.opt.Incidents.Record(integrity.Incident{
			Kind: integrity.Lost, Subject: q.logOwner().subject(), Messages: int64(unreadable), Inexact: true,
			Cause: "unreadable on disk",
		})
	}
	if !inDoubt {
		b.returnMessages(q)
	}
	return nil
}

// countUnreadable returns the records from next, and adds the number of unreadable ones to n.
func countUnreadable(next func() ([]store.Message, error), n *int) func() ([]store.Message, error) {
	return func() ([]store.Message, error) {
		list, err := next()
		for i := range list {
			if list[i].Err != nil {
				*n++
			}
		}
		return list, err
	}
}

// quarantine copies the records from next to a new quarantined log of q. It returns the log's id, or 0 if there was
// nothing to keep.
func (q *Queue) quarantine(state string, next func() ([]store.Message, error)) (id uint64, err error) {
	b := q.vhost.broker
	m := b.opt.Messages
	log := m.store.Queue(m.spill.Add(1) | salvageBit)
	var l *quarantinedLog
	marks, err := copyRecords(log, next)
	if err == nil {
		l = newQuarantinedLog(log, layoutWith(log, marks, log.Timed()), catalogEntry{q.logOwner(), state})
	}
	if l != nil {
		err = b.addToQuarantine(l)
	}
	if err != nil || l == nil {
		log.Drop()
		return 0, err
	}
	return log.ID(), nil
}

// replaceRecords replaces the contents of a log that no queue has opened with the records from next, whose numbers are
// above the log's. next is as for Salvage, and returns a mark first. After an error the log has either its former
// records or a beginning of the new ones.
func replaceRecords(log *store.Queue, next func() ([]store.Message, error)) error {
	log.Chain() // a restart would take the messages in a gap for acknowledged ones
	log.Mend()
	former := log.Last()
	_, err := copyRecords(log, func() ([]store.Message, error) {
		if log.Last() > former { // the mark is durable and has superseded them, and the disk may need their room
			log.Settle(1, former)
		}
		return next()
	})
	if err != nil {
		return err
	}
	synced := make(chan error, 1)
	log.Sync(func(err error) { synced <- err })
	return <-synced
}

// copyRecords appends the readable records from next to a log, and waits until they are durable. It calls next only
// when all earlier records are. It returns the marks among them. The caller must report the unreadable records.
func copyRecords(log *store.Queue, next func() ([]store.Message, error)) (marks []store.Mark, err error) {
	written := newWritten()
	log.Handle(written, store.FlushSync)
	for {
		list, err := next()
		if len(list) == 0 {
			return marks, err
		}
		before := log.Last()
		for i := range list {
			if rec := &list[i]; rec.Err == nil {
				rec.Origin, rec.Flags = store.Origin{}, rec.Flags&^store.FlagTransient
				if rec.Flags&store.FlagMark != 0 {
					marks = append(marks, store.Mark{Seq: rec.Seq, Value: rec.Expires, Count: rec.Deliveries})
				}
				log.Message(rec)
			} else if rec.Memory != nil {
				rec.Memory.Release(1)
			}
		}
		log.Submit()
		if log.Last() == before {
			continue
		}
		if err := written.wait(log.Last()); err != nil {
			return nil, err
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
	m.hold(l)
	err := m.catalog.rewrite(m.entries(queues))
	if err != nil {
		m.release(l)
	}
	return err
}
