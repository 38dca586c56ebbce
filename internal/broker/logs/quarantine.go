package logs

import (
	"errors"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/quarantine"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/internal/store"
)

// Quarantined returns the quarantined logs of this node, sorted by ID. m may be nil.
func (m *Manager) Quarantined() (list []quarantine.Info) {
	m.locked(func() { list = m.quarantine.List() })
	return list
}

// IsQuarantined reports whether the log with the given id is in quarantine. m may be nil.
func (m *Manager) IsQuarantined(id uint64) (is bool) {
	m.locked(func() { is = m.quarantine.Has(id) })
	return is
}

// Waiting reports whether q has reclaimed a log, and returns the ids of the other logs that may return to q. m may be
// nil.
func (m *Manager) Waiting(q Queue) (reclaimed bool, others []uint64) {
	m.locked(func() {
		_, reclaimed = m.returned[q.Number]
		for _, l := range m.quarantine.Of(q.Owner) {
			if !l.Busy {
				others = append(others, l.Records.ID())
			}
		}
	})
	return reclaimed, others
}

// Restore calls publish for a quarantined log, and deletes the log if publish succeeds. publish returns the number of
// messages that have left the log. m may be nil.
func (m *Manager) Restore(id uint64, publish func(*quarantine.Log) (int, error)) (restored int, err error) {
	if m == nil {
		return 0, quarantine.ErrNotFound
	}
	m.mu.Lock()
	l, err := m.quarantine.Idle(id)
	if err == nil {
		l.Busy = true
	}
	m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	restored, err = publish(l)
	m.mu.Lock()
	defer m.mu.Unlock()
	l.Busy, l.Messages = false, max(l.Messages-restored, 0)
	if err == nil {
		m.quarantine.Remove(l)
		l.Records.Drop()
	}
	return restored, err
}

// Quarantine keeps records of q for the operator as divergent: they may have been refused or acknowledged. next returns
// the records in order, and none at the end; Quarantine takes over their references. The result is nil when the records
// are durable. After an error nothing has changed. Loss records are left out, and reported.
func (m *Manager) Quarantine(q Queue, next rawlog.Source) error {
	unreadable := 0
	if _, err := m.copy(q, catalog.Divergent, countUnreadable(next, &unreadable)); err != nil {
		return err
	}
	if unreadable > 0 { // another copy may have them
		ReportUnreadable(m.host.Incidents, q.Owner.Subject(), unreadable, false)
	}
	return nil
}

// maxReported is the number of quarantined logs that a start logs individually.
const maxReported = 100

func (m *Manager) reportQuarantine(isNamed func(vhost, name string) bool) {
	queues, messages := 0, 0
	for i, l := range m.Quarantined() {
		reason := "the definitions do not have their queue"
		switch isCopy := l.ID&copyBit != 0; {
		case l.Divergent:
			reason = "they are divergent, and wait for 'mqctl quarantine restore' or 'discard'"
		case isCopy && l.Kind == "":
			reason = "they are probably a copy that a crash has interrupted"
		case isCopy && isNamed(l.VHost, l.Name):
			reason = "they are saved from a copy of their queue, and not published again yet"
		default:
			queues++
			messages += l.Messages
		}
		if i < maxReported {
			m.host.Log.Warn("messages quarantined: "+reason,
				"id", l.ID, "kind", l.Kind, "vhost", l.VHost, "name", l.Name, "messages", l.Messages)
		}
	}
	if queues > 0 {
		m.host.Log.Warn("quarantined messages return when their queues are imported or declared again: "+
			"'mqctl quarantine list' shows them", "queues", queues, "messages", messages)
	}
}

// describes reports whether the progress in a subscription's log can be about the offsets in a stream's log; 0 is no
// log. A subscription is younger than its stream, so the subscription has the higher number. With the progress for an
// earlier stream of the same name, a subscription would skip messages.
func describes(progress, stream uint64) bool { return stream != 0 && stream < progress }

// Reclaim makes the newest quarantined log of q's owner the log of q, and reports whether there is such a log. q is a
// new durable queue of a single node, which is about to be opened. stream is the number of a subscription's stream, or
// 0. m may be nil.
func (m *Manager) Reclaim(q Queue, stream uint64) bool {
	if m == nil || q.Number == 0 {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	list := m.quarantine.Of(q.Owner)
	_, uploaded := m.uploads[q.Number]
	if uploaded || len(list) == 0 || list[len(list)-1].Busy || !list[len(list)-1].Reusable {
		return false
	}
	l := list[len(list)-1]
	if catalog.IsSubscription(q.Owner.Kind) && !describes(l.Records.ID(), m.returned[stream]) {
		return false
	}
	m.quarantine.Remove(l)
	rawlog.Unmirror(l.Records, l.Mirrors)
	m.returned[q.Number] = l.Records.ID()
	m.host.Log.Info("quarantined messages returned to their queue",
		"id", l.Records.ID(), "kind", l.Owner.Kind, "vhost", l.Owner.VHost, "name", l.Owner.Name, "messages",
		l.Messages)
	return true
}

// DiscardQuarantined deletes a quarantined log for good. m may be nil.
func (m *Manager) DiscardQuarantined(id uint64) error {
	if m == nil {
		return quarantine.ErrNotFound
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	l, err := m.quarantine.Idle(id)
	if err != nil {
		return err
	}
	m.quarantine.Remove(l)
	l.Records.Drop()
	m.catalog.Add(id, catalog.Entry{Owner: l.Owner, State: catalog.Deleted})
	m.catalog.Flush() // a failure matters only if a crash undoes the drop too
	m.host.Log.Warn("quarantined messages discarded",
		"id", id, "kind", l.Owner.Kind, "vhost", l.Owner.VHost, "name", l.Owner.Name, "messages", l.Messages)
	return nil
}

// copyBit distinguishes the number of a quarantined copy from that of a transient queue's log. A start drops the
// latter, and must not depend on the catalog for the difference.
const copyBit = 1 << 62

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

// copy copies the records from next to a new quarantined log of q. It returns the log's id, or 0 if there was
// nothing to keep.
func (m *Manager) copy(q Queue, state string, next rawlog.Source) (id uint64, err error) {
	log := m.store.Queue(m.spill.Add(1) | copyBit)
	var l *quarantine.Log
	layout, err := rawlog.Copy(log, next)
	if err == nil {
		l = quarantine.Inspect(log, layout, catalog.Entry{Owner: q.Owner, State: state})
	}
	if l != nil {
		err = m.addToQuarantine(l)
	}
	if err != nil || l == nil {
		log.Drop()
		return 0, err
	}
	return log.ID(), nil
}

// addToQuarantine quarantines a log while the node runs, and returns when the catalog has recorded the quarantine.
func (m *Manager) addToQuarantine(l *quarantine.Log) error {
	queues := m.host.Queues()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.startup != nil {
		return errors.New("the node is starting")
	}
	m.quarantine.Add(l)
	err := m.catalog.Rewrite(m.entries(queues))
	if err != nil {
		m.quarantine.Remove(l)
	}
	return err
}
