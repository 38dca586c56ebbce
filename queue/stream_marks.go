package queue

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/rpc"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// marks holds the publishing ids and the stored offsets of a stream that this node serves. A change goes into the same
// chunk as the messages that caused it, so both survive or neither does. Now and then a chunk is a snapshot, with all
// marks: a start reads the chunks from there on, and retention keeps the last one.
//
// No mark is ever evicted: see stream_owners.go for whose marks they are, and for the limits on new ones.
type marks struct {
	committed map[chunk.Key]marked
	pending   map[chunk.Key]change // newest change of each mark that has uncommitted ones
	newest    map[chunk.Key]string // for a key without Owner: the owner whose mark of that name has changed last
	usage     usage
	clock     uint64 // counts the committed changes
	flying    int    // changes in the writer's flying drafts

	snapshot uint64 // last snapshot that was appended; 0: none yet
	due      bool   // the next chunk that can be a snapshot must be one
	since    int    // bytes of the chunks after it
	safe     uint64 // last snapshot that was committed

	// Edits change committed without a draft, and reach the log with the next snapshot.
	edits, drafted, saved uint64 // their number: now, at the last appended snapshot, and at the last committed one
}

type marked struct{ value, changedAt uint64 }

// A change is an element of a draft's marks.
type change struct {
	in *draft
	at int
}

const (
	changesMax    = 1024 // in one chunk
	snapshotShare = 16   // snapshots take about this fraction of a stream, at most
	snapshotEvery = 4096 // most chunks from one snapshot to the next, unless a commit has more
)

// latest returns the value of a mark, with uncommitted changes.
func (m *marks) latest(key chunk.Key) (value uint64, ok bool) {
	if c, ok := m.pending[key]; ok {
		return c.in.marks[c.at].Value, true
	}
	v, ok := m.committed[key]
	return v.value, ok
}

// has reports whether a mark exists, committed or not. These are the marks that usage counts.
func (m *marks) has(key chunk.Key) bool {
	_, ok := m.latest(key)
	return ok
}

// setMark changes a mark with the waiting draft d.
func (w *writer) setMark(d *draft, key chunk.Key, value uint64) {
	m := &w.marks
	if c := m.pending[key]; c.in == d {
		d.marks[c.at].Value = value
		return
	}
	if m.pending == nil {
		m.pending = map[chunk.Key]change{}
	}
	key = m.keep(key)
	m.pending[key] = change{d, len(d.marks)}
	d.marks = append(d.marks, chunk.TrackingRecord{Key: key, Value: value})
	w.charge(d, len(key.Reference)+len(key.Owner)+itemOverhead)
}

// keep returns a copy of a borrowed key for one of the maps, and counts it if it is new.
func (m *marks) keep(key chunk.Key) chunk.Key {
	key.Reference, key.Owner = strings.Clone(key.Reference), strings.Clone(key.Owner)
	if !m.has(key) {
		m.usage.add(key, 1)
	}
	return key
}

// edit changes a mark in memory only.
func (m *marks) edit(key chunk.Key, value uint64) {
	if c, ok := m.pending[key]; ok {
		c.in.marks[c.at].Value = value // or its commit would bring the older value back
	}
	m.commit(chunk.TrackingRecord{Key: m.keep(key), Value: value})
	m.edits++
}

// An allowance limits the bytes that a stream writes for marks. It is a token bucket.
//
// A chunk that has only stored offsets does not count for the stream's size limit, or a user who may only read could
// push the messages out. So retention does not bound such chunks. While the allowance is spent, the offsets under
// known names are edits, and many of them share one snapshot.
type allowance struct {
	used int64 // bytes
	at   int64 // of the last refill, Unix milliseconds
}

const (
	allowanceBurst  = 16 << 20 // bytes
	allowanceRate   = 1        // bytes per millisecond
	allowanceFactor = 4        // bytes that each byte of messages adds; retention removes both together
)

func (a *allowance) spent() bool { return a.used >= allowanceBurst }

func (a *allowance) refill(now int64) {
	a.used, a.at = max(0, a.used-max(0, now-a.at)*allowanceRate), now
}

// spend counts a chunk that has the given bytes besides its entries, and the given Size.
func (a *allowance) spend(now int64, bytes int, size uint64) {
	a.refill(now)
	a.used = max(0, a.used+int64(bytes)-allowanceFactor*int64(size))
}

// saveEdits plans a snapshot for the edits, if there are any. It waits for the end of a disk alarm and for the
// allowance, unless the node stops.
func (st *stream) saveEdits(now int64) {
	w, m := &st.writer, &st.writer.marks
	w.allowance.refill(now)
	switch {
	case m.saved == m.edits:
	case (st.account.LowOnDisk() || w.allowance.spent()) && !st.q.state.halted:
		w.cutAt = sooner(w.cutAt, now+retry)
	default:
		m.due = m.due || m.drafted != m.edits
		w.appendEmpty(now)
	}
}

// trailer returns the Trailer of d, which is about to be appended.
func (m *marks) trailer(d *draft) (t chunk.Trailer) {
	m.since += int(d.Size)
	m.due = m.due || m.snapshot == 0 || m.since >= snapshotShare*m.usage.encoded() || d.seq-m.snapshot >= snapshotEvery
	if m.due && m.flying == 0 {
		for _, key := range m.byAge() {
			t.Tracking = chunk.AppendTracking(t.Tracking, chunk.TrackingRecord{Key: key, Value: m.committed[key].value})
		}
		m.snapshot, m.since, m.due, m.drafted = d.seq, 0, false, m.edits
	}
	for _, mark := range d.marks {
		t.Tracking = chunk.AppendTracking(t.Tracking, mark)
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
		if ok {
			m.commit(mark)
		}
		if m.pending[mark.Key].in != d {
			continue
		}
		delete(m.pending, mark.Key)
		if !m.has(mark.Key) {
			m.usage.add(mark.Key, -1)
		}
	}
	if d.seq == 0 { // it was not appended
		return
	}
	m.flying -= len(d.marks)
	switch {
	case d.trailer.Back > 0:
	case ok:
		m.safe, m.saved = d.seq, m.drafted
	default:
		m.due = true
	}
}

// commit sets the committed value of a mark that usage counts.
func (m *marks) commit(mark chunk.TrackingRecord) {
	if m.committed == nil {
		m.committed = map[chunk.Key]marked{}
	}
	m.clock++
	m.committed[mark.Key] = marked{mark.Value, m.clock}
	m.index(mark.Key)
}

// index records that the mark with a key is the newest of its name.
func (m *marks) index(key chunk.Key) {
	if key.Owner == "" {
		return
	}
	if m.newest == nil {
		m.newest = map[chunk.Key]string{}
	}
	m.newest[shared(key)] = key.Owner
}

// apply commits the encoded marks of a chunk.
func (m *marks) apply(b []byte) {
	for mark, rest, ok := chunk.ParseTracking(b); ok; mark, rest, ok = chunk.ParseTracking(rest) {
		if !m.has(mark.Key) {
			m.usage.add(mark.Key, 1)
		}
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
			m.apply(b.chunks[i].trailer.Tracking)
		}
		from = b.to + 1
		b.release()
	}
}

// QueryTracking returns a publisher's highest id or a consumer's stored offset, as the user key.Owner sees it (see
// Tracker); ok is false if the stream has none. The answer covers everything that was submitted before, so Mark waits
// until that is committed, or until ctx ends. If the serving node fails after that, Mark waits like any call. q must be
// a stream, served by any node. The error is that of ctx, or one for the client.
func (q *Queue) QueryTracking(ctx context.Context, key chunk.Key) (value uint64, ok bool, err error) {
	if _, err := q.awaitCommit(ctx); err != nil {
		return 0, false, err
	}
	w := question{kind: rpc.Query, mark: key}
	if q.ask(&w, func(int64) { w.value, w.got = q.stream().lookup(key) }) == callGone {
		return 0, false, q.errGone()
	}
	return w.value, w.got, w.err
}

// awaitCommit waits until everything that was submitted to a stream has an outcome, and reports whether the last chunk
// was stored. The error is that of ctx.
func (q *Queue) awaitCommit(ctx context.Context) (stored bool, err error) {
	buf, passed := amqp.TightBuffer(0), make(barrier, 1)
	f := NewFlusher()
	f.Stop = ctx.Done()
	e := CommandEncoder{slab: make([]byte, 0, envelopeMax)}
	f.Submit(q, []Event{{msg: e.wrap(buf, opBarrier, 0, Tracker{}, "", nil), from: passed, role: command}})
	f.Close()
	buf.Release(1)
	select {
	case stored = <-passed:
		return stored, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// TrackingRecords returns the committed marks of a stream, in the order of their last changes. served is false if this
// node does not serve the stream. Marks waits for the events that were submitted before, but not for their commit.
func (q *Queue) TrackingRecords() (all []chunk.TrackingRecord, served bool) {
	var m marks
	q.do(inTurn, func(int64) { m.committed, served = maps.Clone(q.stream().writer.marks.committed), q.proxy == nil })
	for _, key := range m.byAge() {
		all = append(all, chunk.TrackingRecord{Key: key, Value: m.committed[key].value})
	}
	return all, served
}

// DeleteTracking deletes the marks that satisfy which, except for the keep of them that have changed last, and returns
// their number. It waits until that is committed, or until ctx ends. q must be a stream that this node serves. The
// runner calls which. The error is that of ctx, or one for the client.
func (q *Queue) DeleteTracking(ctx context.Context, which func(chunk.Key) bool, keep int) (n int, err error) {
	st, term := q.stream(), uint32(0)
	if err := q.here(func(int64) {
		n, term = st.writer.marks.forget(which, keep), q.state.term
		if n > 0 {
			st.writer.anyDraft()
		}
	}); err != nil || n == 0 {
		return 0, err
	}
	stored, err := q.awaitCommit(ctx)
	if err == nil {
		err = q.here(func(int64) { stored = stored && q.state.term == term })
	}
	if err == nil && !stored {
		err = amqp.Errorf(amqp.InternalError, "%s has not stored the deletion: ask again", &q.cfg)
	}
	return n, err
}

// forget implements ForgetMarks in memory. The next chunk is a snapshot.
func (m *marks) forget(which func(chunk.Key) bool, keep int) (n int) {
	all := m.byAge()
	doomed := slices.DeleteFunc(slices.Clone(all), func(key chunk.Key) bool { return !which(key) })
	doomed = doomed[:max(0, len(doomed)-keep)]
	if len(doomed) == 0 {
		return 0
	}
	for _, key := range doomed {
		delete(m.committed, key)
		if !m.has(key) {
			m.usage.add(key, -1)
		}
	}
	rest := make(map[chunk.Key]marked, len(m.committed)) // a map never shrinks
	m.newest = nil
	for _, key := range all {
		if v, ok := m.committed[key]; ok {
			rest[key] = v
			m.index(key)
		}
	}
	m.committed, m.due = rest, true
	m.edits++
	return len(doomed)
}

// A barrier gets the answer to its publish. Its capacity is 1.
type barrier chan bool

// Confirmed implements Publisher.
func (b barrier) Confirmed(_ []uint64, ok bool) { b <- ok }
