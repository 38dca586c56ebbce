package queue

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/internal/changelog"
	"github.com/warrenmq/warren/queue/internal/seqset"
	"github.com/warrenmq/warren/queue/record"
)

// recover puts all messages that the log had at the start into cold parts. The result counts the messages whose
// priority could not be read. These messages stay in the log, for the next start.
func (s *state) recover() (unread int) {
	now, ls := s.lastUsed, s.openLog()
	last := ls.log.Last()
	s.seq = max(s.seq, last)
	ls.pending.safe = last
	found := ls.log.Recovered()
	if changelog.Listed(&found, store.KindDedup) {
		s.openDedup().load(now, &found)
	}
	if s.retainsAcked() || changelog.Listed(&found, store.KindProgress) {
		s.openRetained(now).load(now, &found)
	}
	if d := s.dedup; d != nil {
		s.restoreAttached(takeAttached(&d.Index), last)
	}
	if x := s.undelivered; x != nil {
		found.Messages -= x.stats.Waiting
		found.Bytes -= x.stats.Bytes
	}
	if found.Messages == 0 {
		return 0
	}
	ls.maybeDelivered = found.Delivered
	unread = s.recoverCold(&found, last)
	if s.set.Dedup.Queued {
		s.loadQueued(now)
	}
	s.openHistory().arrivals = seqset.AllArrivedAt(now) // their real age is unknown
	if s.set.ExpireAnywhere {
		for _, t := range found.Timed {
			s.willExpire(now, &item{seq: t.Seq, expires: t.Expires})
		}
	}
	return unread
}

// recoverCold creates the cold parts for the messages that found counts. last is the highest number in the log.
func (s *state) recoverCold(found *store.Found, last uint64) (unread int) {
	ls := s.logState
	unread = found.Messages
	add := func(level uint8, n int, bytes int64) {
		unread -= n
		c := s.coldFrom(level, 1)
		c.last, c.expires = last, found.Expires
		c.n += n
		c.bytes += bytes
		c.persistent = share{c.n, c.bytes}
	}
	if ls.levels == nil {
		add(0, found.Messages, found.Bytes)
	} else {
		ls.log.Priorities(func(seq uint64, priority uint8, bytes int64) {
			level, isMessage := s.ready.level(priority), s.dedup == nil || !s.dedup.Changelog.Has(seq)
			if isMessage && !ls.isMasked(seq) && ls.levels.Put(seq, level) {
				add(level, 1, bytes)
			}
		})
	}
	for l := range s.ready.levels {
		if s.ready.levels[l].cold != nil {
			s.updateTotals(uint8(l))
		}
	}
	return unread
}

// scan calls f for each message in the log from a number on. The messages are borrowed. The result has the
// numbers of the lost messages. scan waits for the disk, and so is only for recovery.
func (s *state) scan(from uint64, f func(*store.Message, *amqp.Message)) (lost []uint64) {
	eachRecord(s.logState.log.Read, from, s.seq, func(rec *store.Message) { // see Storage.Interrupted
		if rec.Kind != store.KindMessage && rec.Kind != store.KindLoss {
			return
		}
		if m, err := record.Restore(rec); err == nil {
			f(rec, m)
		} else {
			lost = append(lost, rec.Seq)
		}
	})
	return lost
}

// A readFunc is like Log.Read.
type readFunc func(from, to uint64, maxBytes int, done func([]store.Message, error))

// eachRecord lends each live record in [from, to] to f, whether it is readable or not. It waits for the disk.
func eachRecord(read readFunc, from, to uint64, f func(*store.Message)) error {
	for from <= to {
		list, err := store.AwaitRead(func(done store.ReadDone) { read(from, to, loadBytes, done) })
		if len(list) == 0 {
			return err
		}
		from = list[len(list)-1].Seq + 1
		for i := range list {
			f(&list[i])
		}
		store.ReleaseAll(list)
		store.Recycle(list)
	}
	return nil
}
