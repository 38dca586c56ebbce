package stream

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/limits/backpressure"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A writer is the state of a stream that this node leads. Publishes are packed into pending chunks, which are appended
// to the log only when all earlier chunks have an outcome. So chunks grow with the load as commits do, and the offsets
// of a refused chunk are still free for the next chunk.
type writer struct {
	waiting  []*pendingChunk     // not appended yet; the last chunk takes further messages
	inFlight []*pendingChunk     // appended, without an outcome
	bytes    int                 // of both lists
	full     backpressure.Signal // for bytes, with the limit pendingBytesMax
	size     int                 // of the entries that were appended last: a guess at the next entries

	seq            uint64       // number of the last record in the log, whatever its outcome
	oldest, newest chunkHeader  // first and last committed chunk; zero if there is none
	end            chunk.Header // empty chunk at the end of the log: the next Offset and Position, and the last Time
	begun          bool         // this node has appended since it became the leader
	failed         bool         // a chunk was refused, and end still counts that chunk
	unsubmitted    bool         // the log has changes that need a Submit

	compaction compactionState
	hold       retentionHold
	tracking   tracking
	bucket     tokenBucket
	producers  producers
	numbered   uint64 // highest number of a publish by this node's clients

	refuseAt int64 // when a node that stops refuses its waiting dead letters; 0: never

	truncating     bool   // a goroutine looks for the first chunk to keep
	truncateBefore uint64 // chunks before this number wait to be settled; 0: none
	settled        uint64 // chunks before this number are settled
	retryAt        int64  // earliest time for the next empty chunk, in case the last empty chunk was refused
	checkAt        int64  // when to check retention and unsaved tracking records again; 0: after the next change
}

// A chunkHeader is the header of a chunk in the log, with the number of the record.
type chunkHeader struct {
	seq uint64
	chunk.Header
}

// A pendingChunk is a chunk that is not committed yet.
type pendingChunk struct {
	chunkHeader              // describes only the entries until the chunk is appended
	buf         *amqp.Buffer // holds data, with a reference
	data        []byte       // entries
	load        Load
	bytes       int          // its share of writer.bytes
	runs        []publishRun // publishes, in order

	// committed is nil unless the chunk is a compaction's, to which nothing is added. It gets the header of a committed
	// chunk, and is closed in any case.
	committed chan chunkHeader

	transaction *transaction // to which all entries belong; nil: none

	published bool // some run is of messages, even if all are duplicates; else the chunk has only stored offsets

	hashes   []uint32               // of the entries' filter values, in Format Stream
	tracking []chunk.TrackingRecord // changes
	batches  []pendingBatch         // of the runs that are record batches
	changes  int                    // tracking records and BatchRecords in the trailer, without those of a snapshot
	trailer  chunk.Trailer          // set when the chunk is appended
}

func (pc *pendingChunk) takesChanges() bool {
	return len(pc.tracking) < changesMax && pc.committed == nil
}

// addRun adds a publish.
func (pc *pendingChunk) addRun(r *publishRun) {
	if n := len(pc.runs); n > 0 && pc.runs[n-1].continues(r) {
		pc.runs[n-1].n++
	} else {
		pc.runs = append(pc.runs, *r)
	}
}

// release releases the messages of the runs and, unless keep is set, the entries.
func (pc *pendingChunk) release(keep bool) {
	for i := range pc.runs {
		if m := pc.runs[i].message; m != nil {
			m.Release(1)
		}
	}
	if pc.committed != nil {
		close(pc.committed)
	}
	if !keep {
		pc.buf.Release(1)
	}
}

// A publishRun is a series of consecutive publishes from one source.
type publishRun struct {
	reply    queue.Reply // of the first publish
	producer uint64      // ID; 0 on a single node
	number   uint64      // the producer's number of the first publish
	n        uint32
	batch    uint32 // 1 + its index in pendingChunk.batches; 0: it is no record batch
	repeat   bool   // the publish came before and has no entry here; it is answered after the publishes ahead of it

	message *amqp.Message // with a reference; only in a cluster, for a command from this node
}

// answer confirms or refuses the publishes.
func (r *publishRun) answer(ok bool, out *queue.Effects) { out.Confirm(r.reply, uint64(r.n), ok) }

// continues reports whether next directly follows r.
func (r *publishRun) continues(next *publishRun) bool {
	n := uint64(r.n)
	return next.reply.Follows(r.reply, n) && r.producer == next.producer &&
		(r.producer == 0 || r.number+n == next.number) && !r.repeat && !next.repeat && next.message == nil &&
		r.batch == 0 && next.batch == 0
}

const (
	// chunkBytes is the most bytes of entries in a chunk with several messages. Its record fits a buffer of 128 KiB.
	chunkBytes = 120 << 10
	// chunkOverhead is the approximate size of a record without the chunk's entries, in bytes.
	chunkOverhead = 64
	// pendingOverhead is the approximate memory of a pending chunk without its entries, in bytes.
	pendingOverhead = 512
	// pendingBytesMax is the memory of all pending chunks, in bytes, beyond which publishers wait.
	pendingBytesMax = 16 << 20
	// itemOverhead is the approximate memory of a decoded message or a pending change besides its data, in bytes.
	itemOverhead = 192
	// nearEnd is the number of chunks that a consumer may be behind and still count as keeping up.
	nearEnd = 512
)

func (w *writer) idle() bool { return len(w.waiting)+len(w.inFlight) == 0 }

// each calls f for all pending chunks, in order.
func (w *writer) each(f func(*pendingChunk)) {
	for _, list := range [...][]*pendingChunk{w.inFlight, w.waiting} {
		for _, pc := range list {
			f(pc)
		}
	}
}

// lastChunk returns the newest pending chunk. w must not be idle.
func (w *writer) lastChunk() *pendingChunk {
	if n := len(w.waiting); n > 0 {
		return w.waiting[n-1]
	}
	return w.inFlight[len(w.inFlight)-1]
}

// barrier returns the chunk with whose outcome a command is answered that stores nothing; nil if the answer need not
// wait. A leader that is paused has to commit something first, because another node may have taken over, and know more.
func (w *writer) barrier(mode queue.Mode) *pendingChunk {
	switch {
	case !w.idle():
		return w.lastChunk()
	case mode == queue.Paused:
		return w.anyChunk()
	}
	return nil
}

// charge counts n more bytes of pc.
func (w *writer) charge(pc *pendingChunk, n int) {
	pc.bytes += n
	w.bytes += n
}

// reset releases everything, without answering the publishers.
func (w *writer) reset() {
	w.each(func(pc *pendingChunk) { pc.release(false) })
	w.full.Clear()
	account := w.tracking.usage.account
	account.Track(-w.tracking.usage.memory - w.tracking.batches.memory)
	*w = writer{}
	w.tracking.usage.account = account
}

// chunkFor returns the last waiting chunk, with room for size more bytes of entries in a format, and for a change of a
// tracking record. It begins a new chunk if the load of the last chunk would exceed limit bytes. t is the transaction
// of the entries, or nil.
func (w *writer) chunkFor(t *transaction, format chunk.Format, size int, more Load, limit int) *pendingChunk {
	if n := len(w.waiting); n > 0 && w.waiting[n-1].takesChanges() {
		pc := w.waiting[n-1]
		if more.count == 0 {
			return pc
		}
		if (pc.Count == 0 || pc.Format == format && pc.transaction == t) && pc.load.add(more, limit) {
			if need := len(pc.data) + size; need > cap(pc.data) {
				pc.moveTo(amqp.NewBuffer(need))
			}
			pc.Format, pc.transaction = format, t
			return pc
		}
	}
	if t == nil { // the chunks of several transactions take turns, and stay small
		size = max(size, min(max(w.size, w.bytes), limit))
	}
	pc := &pendingChunk{buf: amqp.NewBuffer(size), load: more, transaction: t}
	pc.Format, pc.data = format, pc.buf.Bytes()[:0]
	w.enqueue(pc)
	return pc
}

// enqueue makes pc the last waiting chunk.
func (w *writer) enqueue(pc *pendingChunk) {
	if n := len(w.waiting); n > 0 {
		w.waiting[n-1].shrink()
	}
	w.waiting = append(w.waiting, pc)
	w.charge(pc, pendingOverhead)
}

// anyChunk returns a waiting chunk with room for a change of a tracking record. The chunk may stay without messages.
func (w *writer) anyChunk() *pendingChunk { return w.chunkFor(nil, chunk.AMQP091, 0, Load{}, 0) }

// shrink moves the entries to a smaller buffer, if they fill less than half of theirs.
func (pc *pendingChunk) shrink() {
	if 2*len(pc.data) < cap(pc.data) && cap(pc.data) > 1 {
		pc.moveTo(amqp.TightBuffer(len(pc.data)))
	}
}

// moveTo moves the entries to b, and takes over the caller's reference to it.
func (pc *pendingChunk) moveTo(b *amqp.Buffer) {
	pc.data = append(b.Bytes()[:0], pc.data...)
	pc.buf.Release(1)
	pc.buf = b
}
