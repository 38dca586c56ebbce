package broker

import (
	"errors"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/integrity"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// salvageBit distinguishes the number of a log with salvaged messages from the number of a transient queue's log. A
// start drops the logs of transient queues, and must not depend on the catalog for the difference: the salvaged
// messages have no other copy.
const salvageBit = 1 << 62

// Salvage quarantines messages of a mirrored queue that only this node's copy has, because the queue's leader has lost
// the messages and has continued without them. The messages are then published to the queue again, like any quarantined
// messages. Messages that are inDoubt may have been refused or acknowledged, so they wait for the operator.
//
// next returns the records in order, and none at the end; Salvage takes over their references. Salvage returns nil when
// the records are durable, or if the queue is gone. After an error nothing has changed. Unreadable records are left
// out, and reported.
func (b *Broker) Salvage(number mirror.GroupID, inDoubt bool, next rawlog.Source) error {
	q := b.QueueNumbered(number)
	if q == nil {
		return nil
	}
	state := catalog.Quarantined
	if inDoubt {
		state = catalog.InDoubt
	}
	unreadable := 0
	if _, err := q.quarantine(state, countUnreadable(next, &unreadable)); err != nil {
		return err
	}
	if unreadable > 0 { // another mirror may salvage them
		b.opt.Incidents.Record(integrity.Incident{
			Kind: integrity.Lost, Subject: q.logOwner().Subject(), Messages: int64(unreadable), Inexact: true,
			Cause: "unreadable on disk",
		})
	}
	if !inDoubt {
		b.returnMessages(q)
	}
	return nil
}

// countUnreadable returns the records from next, and adds the number of unreadable ones to n.
func countUnreadable(next rawlog.Source, n *int) rawlog.Source {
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
func (q *Queue) quarantine(state string, next rawlog.Source) (id uint64, err error) {
	b := q.vhost.broker
	m := b.opt.Messages
	log := m.store.Queue(m.spill.Add(1) | salvageBit)
	var l *quarantinedLog
	layout, err := rawlog.Copy(log, next)
	if err == nil {
		l = newQuarantinedLog(log, layout, catalog.Entry{Owner: q.logOwner(), State: state})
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

// addToQuarantine quarantines a log while the node runs, and returns when the catalog has recorded the quarantine.
func (b *Broker) addToQuarantine(l *quarantinedLog) error {
	m, queues := b.opt.Messages, b.withLogs()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.startup != nil {
		return errors.New("the node is starting")
	}
	m.addQuarantined(l)
	err := m.catalog.Rewrite(m.entries(queues))
	if err != nil {
		m.removeQuarantined(l)
	}
	return err
}
