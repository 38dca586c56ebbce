package logs

import (
	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
)

// A Save writes a RAM node's copy of one queue to the node's disk. It remembers what earlier attempts have left there.
type Save struct {
	Logs  *Manager
	Queue Queue

	quarantined uint64 // id of the quarantined log with a complete copy; 0: none
	replacing   bool   // an attempt has failed after it had begun to replace the queue's log
	complete    bool   // the last attempt has succeeded
}

// Complete reports whether the disk has all that the last attempt was given.
func (s *Save) Complete() bool {
	return s.complete && (s.quarantined == 0 || s.Logs.IsQuarantined(s.quarantined))
}

// Unmirrored quarantines the copy of a queue that has no marks, and replaces the copy of an earlier attempt. The next
// start returns the messages. The messages cannot be written to the queue's log: that would need the queue's own
// sequence numbers, and a failed attempt uses those up. next is as for Manager.Quarantine.
func (s *Save) Unmirrored(next rawlog.Source) error {
	s.complete = false
	unreadable := 0
	id, err := s.Logs.copy(s.Queue, catalog.Quarantined, countUnreadable(next, &unreadable))
	if err == nil {
		s.finish(id, unreadable)
	}
	return err
}

// Mirrored replaces the log of a queue with a copy that has marks. records returns a function like the argument of
// Manager.Quarantine, whose records have numbers above after.
func (s *Save) Mirrored(records func(after uint64) rawlog.Source) (err error) {
	s.complete = false
	log := s.Logs.store.Queue(s.Queue.Number)
	// The first mark supersedes the messages in the log. A failure after that mark must not lose these messages, so a
	// complete copy waits in quarantine meanwhile. The copy is divergent, because the log may get the same messages.
	if s.quarantined == 0 && !s.replacing && rawlog.CountMessages(log) > 0 {
		s.quarantined, err = s.Logs.copy(s.Queue, catalog.Divergent, records(0))
		if err != nil {
			return err
		}
	}
	s.replacing = true
	unreadable := 0
	err = rawlog.Replace(log, countUnreadable(records(log.Last()), &unreadable))
	if err == nil {
		s.finish(0, unreadable)
	}
	return err
}

// finish ends an attempt that has succeeded, and deletes the quarantined copy that is no longer needed. id is the log
// with the new copy if that copy is quarantined, else 0. unreadable is the number of records that the copy lacks.
func (s *Save) finish(id uint64, unreadable int) {
	if unreadable > 0 {
		ReportUnreadable(s.Logs.host.Incidents, s.Queue.Owner.Subject(), unreadable, true)
	}
	m := s.Logs
	m.mu.Lock()
	defer m.mu.Unlock()
	if l, err := m.quarantine.Idle(s.quarantined); err == nil {
		m.quarantine.Remove(l)
		l.Records.Drop()
	}
	s.quarantined, s.replacing, s.complete = id, false, true
}
