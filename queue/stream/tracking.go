package stream

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// tracking holds the tracking records of a stream that this node leads: the stored offsets, and the highest publishing
// ids. A change goes into the same chunk as the messages that caused it, so both survive or neither does. Now and then
// a chunk is a snapshot, with all records. Recover reads the chunks from the last snapshot on, and retention keeps that
// snapshot.
//
// No record is ever evicted. tracking_owners.go says whose records they are, and has the limits on new records.
type tracking struct {
	committed    map[chunk.Key]trackedValue
	pending      map[chunk.Key]change // newest change of each record with uncommitted changes
	newest       map[chunk.Key]string // for a key without Owner: whose record of that name has changed last
	batches      batchRecords
	transactions transactions
	usage        usage
	clock        uint64 // counts the committed changes
	inFlight     int    // changes in the chunks of writer.inFlight

	snapshot uint64 // last snapshot that was appended; 0: none yet
	due      bool   // the next chunk that can be a snapshot must be a snapshot
	since    int    // bytes of the chunks after that snapshot
	safe     uint64 // last snapshot that was committed

	// Edits change committed without a chunk, and reach the log with the next snapshot.
	edits, appended, saved uint64 // their number: now, at the last appended snapshot, and at the last committed one
}

type trackedValue struct{ value, changedAt uint64 }

// A change is an element of a pending chunk's tracking records.
type change struct {
	in *pendingChunk
	at int
}

const (
	changesMax    = 1024 // in one chunk
	snapshotShare = 16   // snapshots take about this fraction of a stream, at most
	snapshotEvery = 4096 // most chunks from one snapshot to the next, unless a commit has more
)

// latest returns the value of a tracking record, with uncommitted changes.
func (tr *tracking) latest(key chunk.Key) (value uint64, ok bool) {
	if c, ok := tr.pending[key]; ok {
		return c.in.tracking[c.at].Value, true
	}
	v, ok := tr.committed[key]
	return v.value, ok
}

// hasPending reports whether an uncommitted chunk may change a record.
func (tr *tracking) hasPending() bool {
	return len(tr.pending)+len(tr.batches.pending)+len(tr.transactions.open) > 0
}

// has reports whether a record exists, committed or not. These are the records that usage counts.
func (tr *tracking) has(key chunk.Key) bool {
	_, ok := tr.latest(key)
	return ok
}

// setTracking changes a tracking record with the waiting chunk pc.
func (w *writer) setTracking(pc *pendingChunk, key chunk.Key, value uint64) {
	tr := &w.tracking
	if c := tr.pending[key]; c.in == pc {
		pc.tracking[c.at].Value = value
		return
	}
	key = tr.keep(key)
	container.Put(&tr.pending, key, change{pc, len(pc.tracking)})
	pc.tracking = append(pc.tracking, chunk.TrackingRecord{Key: key, Value: value})
	w.charge(pc, len(key.Reference)+len(key.Owner)+itemOverhead)
}

// keep returns a copy of a borrowed key for one of the maps, and counts it if it is new.
func (tr *tracking) keep(key chunk.Key) chunk.Key {
	key.Reference, key.Owner = strings.Clone(key.Reference), strings.Clone(key.Owner)
	if !tr.has(key) {
		tr.usage.add(key, 1)
	}
	return key
}

// edit changes a tracking record in memory only.
func (tr *tracking) edit(key chunk.Key, value uint64) {
	if c, ok := tr.pending[key]; ok {
		c.in.tracking[c.at].Value = value // or its commit would bring the older value back
	}
	tr.commit(chunk.TrackingRecord{Key: tr.keep(key), Value: value})
	tr.edits++
}

// A tokenBucket limits the bytes that a stream writes for tracking records.
//
// A chunk that has only stored offsets does not count for the stream's size limit, or a user who may only read could
// push the messages out. So retention does not bound such chunks. While the bucket is spent, the offsets under known
// names are edits, and many edits share one snapshot.
type tokenBucket struct {
	used int64 // bytes
	at   int64 // of the last refill, Unix milliseconds
}

const (
	bucketBurst  = 16 << 20 // bytes
	bucketRate   = 1        // bytes per millisecond
	bucketFactor = 4        // bytes that each byte of messages adds; retention removes both together
)

func (b *tokenBucket) spent() bool { return b.used >= bucketBurst }

func (b *tokenBucket) refill(now int64) {
	b.used, b.at = max(0, b.used-max(0, now-b.at)*bucketRate), now
}

// spend counts a chunk that has the given bytes besides its entries, and the given Size.
func (b *tokenBucket) spend(now int64, bytes int, size uint64) {
	b.refill(now)
	b.used = max(0, b.used+int64(bytes)-bucketFactor*int64(size))
}

// saveEdits plans a snapshot for the edits, if there are any. It waits for the end of a disk alarm and for the
// token bucket, unless the node stops.
func (st *Stream) saveEdits(now int64) {
	w, tr := &st.writer, &st.writer.tracking
	w.bucket.refill(now)
	switch {
	case tr.saved == tr.edits:
	case (st.account.LowOnDisk() || w.bucket.spent()) && !st.host.Halted():
		w.checkAt = clock.Sooner(w.checkAt, now+retryAfter)
	default:
		tr.due = tr.due || tr.appended != tr.edits
		w.appendEmpty(now)
	}
}

// trailer returns the Trailer of pc, which is about to be appended.
func (tr *tracking) trailer(pc *pendingChunk) (t chunk.Trailer) {
	tr.since += int(pc.Size)
	size := tr.usage.encoded() + tr.batches.encoded() + len(tr.transactions.open)*transactionBytes
	tr.due = tr.due || tr.snapshot == 0 || tr.since >= snapshotShare*size || pc.seq-tr.snapshot >= snapshotEvery
	if tr.due && tr.inFlight == 0 {
		for _, key := range tr.byAge() {
			record := chunk.TrackingRecord{Key: key, Value: tr.committed[key].value}
			t.Tracking = chunk.AppendTracking(t.Tracking, record)
		}
		t.Tracking = tr.batches.appendSnapshot(t.Tracking, pc.Time, tr.usage.account)
		tr.snapshot, tr.since, tr.due, tr.appended = pc.seq, 0, false, tr.edits
	}
	for _, record := range pc.tracking {
		t.Tracking = chunk.AppendTracking(t.Tracking, record)
	}
	pc.changes = len(pc.tracking)
	for i := range pc.batches {
		if b := &pc.batches[i]; b.isRecorded() {
			t.Tracking = chunk.AppendBatchRecord(t.Tracking, &b.BatchRecord)
			pc.changes++
		}
	}
	tr.inFlight += pc.changes
	t.Tracking = tr.transactions.appendRecords(t.Tracking, pc, tr.snapshot == pc.seq)
	t.Back, t.Filter = pc.seq-tr.snapshot, chunk.NewFilter(pc.hashes)
	return t
}

// byAge returns the keys of the committed tracking records, in the order of their last changes.
func (tr *tracking) byAge() []chunk.Key {
	if len(tr.committed) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Keys(tr.committed), func(a, b chunk.Key) int {
		return cmp.Compare(tr.committed[a].changedAt, tr.committed[b].changedAt)
	})
}

// resolve commits the changes of pc if ok, and otherwise takes them back.
func (tr *tracking) resolve(pc *pendingChunk, ok bool) {
	for _, record := range pc.tracking {
		if ok {
			tr.commit(record)
		}
		if tr.pending[record.Key].in != pc {
			continue
		}
		delete(tr.pending, record.Key)
		if !tr.has(record.Key) {
			tr.usage.add(record.Key, -1)
		}
	}
	if pc.seq == 0 { // the chunk was not appended
		return
	}
	tr.inFlight -= pc.changes
	switch {
	case pc.trailer.Back > 0:
	case ok:
		tr.safe, tr.saved = pc.seq, tr.appended
	default:
		tr.due = true
	}
}

// commit sets the committed value of a tracking record that usage counts.
func (tr *tracking) commit(record chunk.TrackingRecord) {
	tr.clock++
	container.Put(&tr.committed, record.Key, trackedValue{record.Value, tr.clock})
	tr.index(record.Key)
}

// index records that the tracking record with a key is the newest of its name.
func (tr *tracking) index(key chunk.Key) {
	if key.Owner == "" {
		return
	}
	container.Put(&tr.newest, shared(key), key.Owner)
}

// apply commits the encoded tracking records of a chunk.
func (tr *tracking) apply(b []byte) {
	batch := func(r chunk.BatchRecord) { tr.batches.commit(&r, tr.usage.account) }
	chunk.EachRecord(b, batch, tr.applyRecord, tr.transactions.replay)
}

// applyOffsets is like apply, for the stored offsets and the transactions. Unlike ids, they hold even if their
// commit has lost a chunk.
func (tr *tracking) applyOffsets(b []byte) {
	chunk.EachRecord(b, nil, func(r chunk.TrackingRecord) {
		if r.Kind != chunk.Sequence {
			tr.applyRecord(r)
		}
	}, tr.transactions.replay)
}

func (tr *tracking) applyRecord(r chunk.TrackingRecord) {
	if !tr.has(r.Key) {
		tr.usage.add(r.Key, 1)
	}
	tr.commit(r)
}

// replayTracking passes the encoded records from the last snapshot up to the chunk c to apply, and returns the number
// of that snapshot. oldest is the number of the first chunk in the log. The snapshot before takes the place of a lost
// snapshot.
func (sk seeker) replayTracking(oldest uint64, c foundChunk, apply func([]byte)) (snapshot uint64) {
	last := c.seq
	for c.back > 0 {
		c, _ = sk.last(oldest, c.seq-min(c.seq, c.back)) // see queue.Storage.Interrupted
	}
	apply(c.tracking)
	for from := max(c.seq+1, oldest); from <= last && last > 0; {
		b, err := sk.read(from, last, blockBytes)
		if err != nil {
			break
		}
		for i := range b.chunks {
			apply(b.chunks[i].trailer.Tracking)
		}
		from = b.to + 1
		b.release()
	}
	return max(c.seq, oldest)
}

// forget implements DeleteTracking in memory. The next chunk is a snapshot.
func (tr *tracking) forget(which func(chunk.Key) bool, keep int) (n int) {
	all := tr.byAge()
	deleted := slices.DeleteFunc(slices.Clone(all), func(key chunk.Key) bool { return !which(key) })
	deleted = deleted[:max(0, len(deleted)-keep)]
	if len(deleted) == 0 {
		return 0
	}
	for _, key := range deleted {
		delete(tr.committed, key)
		if !tr.has(key) {
			tr.usage.add(key, -1)
		}
	}
	rest := make(map[chunk.Key]trackedValue, len(tr.committed)) // a map never shrinks
	tr.newest = nil
	for _, key := range all {
		if v, ok := tr.committed[key]; ok {
			rest[key] = v
			tr.index(key)
		}
	}
	tr.committed, tr.due = rest, true
	tr.edits++
	return len(deleted)
}
