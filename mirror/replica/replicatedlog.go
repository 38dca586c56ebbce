package replica

import (
	"errors"
	"slices"
	"sync"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
)

// A replicatedLog is the form of a log with mirrors: the queue passes batches of messages and settlements to the
// replica. The queue's runner owns the replicatedLog.
type replicatedLog struct {
	l     *log
	batch *batch // nil if there is nothing to hand over
	last  uint64 // highest number in use
}

// A batch is the messages and settlements of a queue since the last one.
type batch struct {
	messages  []store.Message
	size      int // of messages as entries, at most
	settled   []mirror.Range
	counts    []mirror.DeliveryCount
	watermark mirror.Index // 0: no new watermark
}

var batches = sync.Pool{New: func() any { return new(batch) }}

// drop releases the messages that are left, and the batch.
func (b *batch) drop() {
	store.ReleaseAll(b.messages)
	clear(b.messages)
	b.messages, b.settled, b.counts, b.size = b.messages[:0], b.settled[:0], b.counts[:0], 0
	b.watermark = 0
	if cap(b.messages) <= 4096 && cap(b.settled) <= 4096 && cap(b.counts) <= 4096 {
		batches.Put(b)
	}
}

func (s *replicatedLog) next() *batch {
	if s.batch == nil {
		s.batch = batches.Get().(*batch)
	}
	return s.batch
}

// flush passes the batch to the replica.
func (s *replicatedLog) flush() {
	if b := s.batch; b != nil {
		s.batch = nil
		s.l.p.post(event{kind: appended, log: s.l, batch: b})
	}
}

func (s *replicatedLog) listen(store.Flush) {} // the replica does

// Last returns the last entry.
func (s *replicatedLog) Last() uint64 {
	s.l.p.call(func() { s.last = max(s.last, uint64(s.l.p.local.indexMap.Last())) })
	return s.last
}

// Recovered returns what the queue begins with.
func (s *replicatedLog) Recovered() (found store.Found) {
	lo := &s.l.p.local
	s.flush() // the queue may have settled loss records
	s.l.p.call(func() { found = lo.recovered(lo.reader(), s.l.maybeDelivered) })
	// A changelog record that is not listed would pass for a message.
	found.Timed = s.l.addMissingTimes(found.Timed, (*store.Message).Timed)
	return found
}

// Message appends a message.
func (s *replicatedLog) Message(m *store.Message) {
	b, n := s.next(), size(m)
	if len(b.messages) > 0 && b.size+n > frameMax {
		s.flush()
		b = s.next()
	}
	b.messages = append(b.messages, *m)
	b.size += n
	s.last = m.Seq
}

// Settle settles messages.
func (s *replicatedLog) Settle(from, to uint64) {
	from, to = max(from, 1), min(to, s.last)
	if from > to {
		return
	}
	b := s.next()
	b.settled = mirror.Range{From: mirror.Index(from), To: mirror.Index(to)}.AppendTo(b.settled)
}

// SetDeliveries sets how often a message has come back.
func (s *replicatedLog) SetDeliveries(seq uint64, deliveries uint32) {
	b := s.next()
	b.counts = append(b.counts, mirror.DeliveryCount{Entry: mirror.Index(seq), Count: deliveries})
}

// Delivered does nothing: mirrors know the watermark.
func (s *replicatedLog) Delivered(uint64) {}

// Submit hands over what was appended and settled.
func (s *replicatedLog) Submit() (slow <-chan struct{}) {
	s.flush()
	if disk := s.l.disk; disk != nil {
		return disk.Pressure()
	}
	return nil
}

// Origin names nothing: see replica.append.
func (s *replicatedLog) Origin(uint64) store.Origin { return store.Origin{} }

// Read reads messages back.
func (s *replicatedLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	s.flush() // settled messages must not come back
	s.l.read(done, func(lo *localLog, have func([]store.Message, error)) {
		lo.read(mirror.Range{From: mirror.Index(max(from, 1)), To: mirror.Index(to)}, maxBytes, have)
	})
}

// ReadEach reads certain messages back.
func (s *replicatedLog) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	s.flush()
	s.l.read(done, func(lo *localLog, have func([]store.Message, error)) { lo.readEach(seqs, maxBytes, have) })
}

// TryRead implements queue.ListedLog. It asks the other nodes once for an unreadable message.
func (s *replicatedLog) TryRead(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	s.flush()
	p := s.l.p
	have := func(list []store.Message, err error) {
		go func() { // ends after one round
			n, _ := p.substitute(list, 0)
			n = min(max(n, 1), len(list))
			store.ReleaseAll(list[n:])
			store.MarkLost(list[:n])
			done(list[:n], err)
		}()
	}
	if !p.call(func() {
		p.local.read(mirror.Range{From: mirror.Index(max(from, 1)), To: mirror.Index(to)}, maxBytes, have)
	}) {
		s.l.ended(done)
	}
}

// read has the replica's runner call f, which eventually calls have. The read is repeated until it has a first message
// without an error, or the leadership ends.
func (l *log) read(done func([]store.Message, error), f func(lo *localLog, have func([]store.Message, error))) {
	again := func() {
		if l.phase.Load() == phaseEnded {
			done(nil, errClosed)
		} else {
			l.read(done, f)
		}
	}
	have := func(list []store.Message, err error) {
		if err != nil {
			done(list, err)
		} else {
			l.p.repairRead(list, again, done)
		}
	}
	if !l.p.call(func() { f(&l.p.local, have) }) {
		l.ended(done)
	}
}

// each lends the live entries with some ascending indexes to f. It waits as a read does.
func (l *log) each(rest []uint64, f func(*store.Message)) {
	for len(rest) > 0 {
		list, _ := store.AwaitRead(func(done store.ReadDone) {
			l.read(done, func(lo *localLog, have store.ReadDone) { lo.readEach(rest, fetchMax, have) })
		})
		if len(list) == 0 {
			return
		}
		for i := range list {
			f(&list[i])
		}
		n, _ := slices.BinarySearch(rest, list[len(list)-1].Seq+1)
		rest = rest[n:]
		store.ReleaseAll(list)
	}
}

// eachWithoutMetadata is each for the entries that are missing from the store's lists of times and priorities; see
// store.Queue.WithoutMetadata.
func (l *log) eachWithoutMetadata(f func(*store.Message)) {
	p := l.p
	var rest []uint64
	p.call(func() {
		if p.local.disk == nil || l.direct != nil {
			return
		}
		for _, number := range p.local.disk.WithoutMetadata() {
			if i, ok := p.local.indexMap.Entry(number); ok {
				rest = append(rest, uint64(i))
			}
		}
	})
	l.each(rest, f)
}

var errClosed = errors.New("replica: the node stops")

// ended answers a read of a log that has ended. A deleted queue has no messages. A node that stops returns an error
// instead, so that the queue does not treat the messages as gone.
func (l *log) ended(done func([]store.Message, error)) {
	if l.p.r.closed.Load() {
		done(nil, errClosed)
	} else {
		done(nil, nil)
	}
}
