package queue

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/chunk"
	"github.com/warrenmq/warren/queue/note"
)

// marks holds the publishing ids and the stored offsets of a stream that this node serves. A change goes into the same
// chunk as the messages that caused it, so both survive or neither does. Now and then a chunk is a snapshot, with all
// marks: a start reads the chunks from there on, and retention keeps the last one.
type marks struct {
	committed map[chunk.Key]marked
	pending   map[chunk.Key]change // newest change of each mark that has uncommitted ones
	bytes     int                  // approximate size of a snapshot
	clock     uint64               // counts the committed changes
	flying    int                  // changes in the writer's flying drafts

	snapshot uint64 // last snapshot that was appended; 0: none yet
	due      bool   // the next chunk that can be a snapshot must be one
	since    int    // bytes of the chunks after it
	safe     uint64 // last snapshot that was committed
}

type marked struct{ value, changedAt uint64 }

// A change is an element of a draft's marks.
type change struct {
	in *draft
	at int
}

const (
	markOverhead  = 16      // bytes of a mark besides its reference
	marksBytesMax = 4 << 20 // in one stream; beyond it those that were changed longest ago are forgotten
	changesMax    = 1024    // in one chunk
	snapshotShare = 16      // snapshots take about this fraction of a stream, at most
	snapshotEvery = 4096    // most chunks from one snapshot to the next, unless a commit has more
)

// latest returns the value of a mark, with uncommitted changes.
func (m *marks) latest(kind chunk.Kind, reference []byte) (value uint64, ok bool) {
	if c, ok := m.pending[chunk.Key{Kind: kind, Reference: string(reference)}]; ok {
		return c.in.marks[c.at].Value, true
	}
	v, ok := m.committed[chunk.Key{Kind: kind, Reference: string(reference)}]
	return v.value, ok
}

// setMark changes a mark with the waiting draft d.
func (w *writer) setMark(d *draft, kind chunk.Kind, reference []byte, value uint64) {
	m := &w.marks
	if c := m.pending[chunk.Key{Kind: kind, Reference: string(reference)}]; c.in == d {
		d.marks[c.at].Value = value
		return
	}
	if m.pending == nil {
		m.pending = map[chunk.Key]change{}
	}
	key := chunk.Key{Kind: kind, Reference: string(reference)}
	m.pending[key] = change{d, len(d.marks)}
	d.marks = append(d.marks, chunk.Mark{Key: key, Value: value})
	w.charge(d, len(reference)+itemOverhead)
}

// trailer returns the Trailer of d, which is about to be appended.
func (m *marks) trailer(d *draft) (t chunk.Trailer) {
	m.since += int(d.Size)
	m.due = m.due || m.snapshot == 0 || m.since >= snapshotShare*m.bytes || d.seq-m.snapshot >= snapshotEvery
	if m.due && m.flying == 0 {
		for _, key := range m.byAge() {
			t.Marks = chunk.AppendMark(t.Marks, chunk.Mark{Key: key, Value: m.committed[key].value})
		}
		m.snapshot, m.since, m.due = d.seq, 0, false
	}
	for _, mark := range d.marks {
		t.Marks = chunk.AppendMark(t.Marks, mark)
	}
	m.flying += len(d.marks)
	t.Back, t.Filter = d.seq-m.snapshot, chunk.NewFilter(d.hashes)
	return t
}

// byAge returns the keys of the committed marks, in the order of their last changes.
func (m *marks) byAge() []chunk.Key {
	if len(m.committed) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Keys(m.committed), func(a, b chunk.Key) int {
		return cmp.Compare(m.committed[a].changedAt, m.committed[b].changedAt)
	})
}

// resolve commits the changes of d if ok, and otherwise takes them back.
func (m *marks) resolve(d *draft, ok bool) {
	for _, mark := range d.marks {
		if m.pending[mark.Key].in == d {
			delete(m.pending, mark.Key)
		}
		if ok {
			m.commit(mark)
		}
	}
	if d.seq == 0 { // it was not appended
		return
	}
	switch m.flying -= len(d.marks); {
	case d.trailer.Back > 0:
	case ok:
		m.safe = d.seq
	default:
		m.due = true
	}
}

func (m *marks) commit(mark chunk.Mark) {
	if m.committed == nil {
		m.committed = map[chunk.Key]marked{}
	}
	if _, ok := m.committed[mark.Key]; !ok {
		m.bytes += len(mark.Reference) + markOverhead
	}
	m.clock++
	m.committed[mark.Key] = marked{mark.Value, m.clock}
	if m.bytes <= marksBytesMax {
		return
	}
	for _, key := range m.byAge()[:len(m.committed)/8] {
		m.bytes -= len(key.Reference) + markOverhead
		delete(m.committed, key)
	}
}

// apply commits the encoded marks of a chunk.
func (m *marks) apply(b []byte) {
	for mark, rest, ok := chunk.ParseMark(b); ok; mark, rest, ok = chunk.ParseMark(rest) {
		m.commit(mark)
	}
}

// load reads the marks as they were after the chunk c. oldest is the number of the first chunk in the log. The changes
// in unreadable chunks are lost; in place of an unreadable snapshot it uses the one before.
func (m *marks) load(f finder, oldest uint64, c found) {
	last := c.seq
	for c.back > 0 {
		c, _ = f.last(oldest, c.seq-min(c.seq, c.back)) // fails only if the log is gone
	}
	m.safe = max(c.seq, oldest)
	m.apply(c.marks)
	for from := max(c.seq+1, oldest); from <= last && last > 0; {
		b, err := f.read(from, last, blockBytes)
		if err != nil {
			return
		}
		for i := range b.chunks {
			m.apply(b.chunks[i].trailer.Marks)
		}
		from = b.to + 1
		b.release()
	}
}

// Mark returns a publisher's highest id or a consumer's stored offset; ok is false if the stream has none. The answer
// covers everything that was submitted before, so Mark waits until that is committed, or until ctx ends. If the serving
// node fails after that, Mark waits like any call. q must be a stream, served by any node. The error is that of ctx, or
// one for the client.
func (q *Queue) Mark(ctx context.Context, key chunk.Key) (value uint64, ok bool, err error) {
	buf, passed := amqp.TightBuffer(0), make(barrier)
	f := NewFlusher()
	f.Stop = ctx.Done()
	e := Enveloper{slab: make([]byte, 0, envelopeMax)}
	f.Submit(q, []Event{{msg: e.wrap(buf, opBarrier, 0, "", nil), from: passed, role: enveloped}})
	f.Close()
	buf.Release(1)
	select {
	case <-passed:
	case <-ctx.Done():
		return 0, false, ctx.Err()
	}
	w := question{kind: note.Query, mark: key}
	if q.ask(&w, func(int64) { w.value, w.got = q.stream().writer.marks.lookup(key) }) == callGone {
		return 0, false, q.errGone()
	}
	return w.value, w.got, w.err
}

// Marks returns the committed marks of a stream, by kind and reference. served is false if this node does not serve it.
// Marks waits for the events that were submitted before, but not for their commit.
func (q *Queue) Marks() (all map[chunk.Kind]map[string]uint64, served bool) {
	var committed map[chunk.Key]marked
	q.do(inTurn, func(int64) { committed, served = maps.Clone(q.stream().writer.marks.committed), q.away == nil })
	all = map[chunk.Kind]map[string]uint64{}
	for key, m := range committed {
		if all[key.Kind] == nil {
			all[key.Kind] = map[string]uint64{}
		}
		all[key.Kind][key.Reference] = m.value
	}
	return all, served
}

// lookup returns the committed value of a mark.
func (m *marks) lookup(key chunk.Key) (value uint64, ok bool) {
	v, ok := m.committed[key]
	return v.value, ok
}

// A barrier is closed when its publish is answered.
type barrier chan struct{}

// Confirmed implements Publisher.
func (b barrier) Confirmed([]uint64, bool) { close(b) }
