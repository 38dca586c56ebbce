package broker

import (
	"errors"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/store"
)

// copyBit distinguishes the number of a quarantined copy from that of a transient queue's log. A start drops the
// latter, and must not depend on the catalog for the difference.
const copyBit = 1 << 62

// Quarantine keeps records of the queue with a log for the operator, in doubt: they may have been refused or
// acknowledged. next returns the records in order, and none at the end; Quarantine takes over their references. The
// result is nil when the records are durable, or if the queue is gone. After an error nothing has changed. Loss records
// are left out, and reported.
func (b *Broker) Quarantine(log uint64, next func() ([]store.Message, error)) error {
	q := b.queueWithLog(log)
	if q == nil {
		return nil
	}
	unreadable := 0
	if _, err := q.quarantine(catalog.InDoubt, countUnreadable(next, &unreadable)); err != nil {
		return err
	}
	if unreadable > 0 { // another copy may have them
		b.reportUnreadable(q.logOwner().Subject(), unreadable, false)
	}
	return nil
}

// countUnreadable returns the records from next, and adds the number of loss records to n.
func countUnreadable(next rawlog.Source, n *int) rawlog.Source {
	return func() ([]store.Message, error) {
		list, err := next()
		for i := range list {
			if list[i].Kind == store.KindLoss {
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
	log := m.store.Queue(m.spill.Add(1) | copyBit)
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
