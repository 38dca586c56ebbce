package store

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/container"
)

// A Handler receives the outcome of a queue's messages. The calls for one queue come one at a time. The methods must
// not block, because all queues would wait.
type Handler interface {
	// Durable reports that each message up to upTo is on disk as the queue's Flush mode requires, or was settled, or
	// was reported as failed earlier. For messages settled before their write, the call may be slightly delayed.
	Durable(upTo uint64)
	// Failed reports that the messages up to upTo are not on disk and never will be. The store has discarded them.
	// Messages that were settled or reported by Durable are not affected.
	Failed(upTo uint64, err error)
}

// An EagerHandler is a Handler that can use the committer's goroutine for a moment.
type EagerHandler interface {
	Handler
	// DurableIdle replaces Durable after a small commit of this queue alone, if the committer has no other work. It may
	// do a little work itself rather than start a goroutine, but still must not block.
	DurableIdle(upTo uint64)
}

// Flush determines when a queue's messages count as durable.
type Flush uint8

const (
	// FlushSync: after a sync. Messages survive a power cut.
	FlushSync Flush = iota
	// FlushInterval: after the write; a sync follows within Options.FlushInterval. Messages survive a crash of the
	// process, and all but the most recent survive a power cut.
	FlushInterval
	// FlushNone: after the write, without any sync. Messages survive a crash of the process.
	FlushNone
)

// A Range is a range of sequence numbers.
type Range = container.Range[uint64]

// A Queue holds the messages of one queue. Only one goroutine at a time, the queue's runner, may call Message, Settle,
// SetDeliveries and Submit. These methods neither do I/O nor wait for I/O. Any goroutine may call the other methods.
type Queue struct {
	// immutable
	s  *Store
	id uint64

	tenant atomic.Pointer[Tenant] // nil before SetTenant
	light  atomic.Bool            // at the last Submit of messages, the tenant was light and a publisher waited

	largeBodies atomic.Int32 // that wait for the disk

	// guarded by mu, which is held at most for the time it takes to copy a few messages
	mu      sync.Mutex
	handler Handler
	*writeState
	index         index
	last          uint64            // highest sequence number ever seen
	delivered     uint64            // highest sequence number delivered, see Delivered
	failUpTo      uint64            // unwritten messages up to this number fail, see SetStickyFailure
	inFile        uint64            // id of the last segment with messages of this queue
	countedChunks int               // index.deep as last added to Store.indexBytes
	counts        map[uint64]uint32 // delivery counts of live messages; an unwritten message has its count in its op
	recovered     *recovered        // results of recovery; nil when all have been collected
	lastSynced    syncedRecord

	flush            Flush
	deliveredWritten bool // out is on disk, or in a commit
	dirty            bool // the queue is in the committer's list
	dropped          bool
	halted           bool // see Store.StopWaiting
	spilling         bool // a spill of the index is requested or running
	expires          bool // some recovered messages have an expiry time
	stickyFailure    bool // see SetStickyFailure
	keepsLast        bool // SetStickyFailure was called, in any process: the manifest keeps the last number
	tracked          bool // the queue is in Store.tracked
}

// writeState is the state that a queue needs only while there is data to write, and for a moment afterwards.
// Store.releaseIdle frees the state.
type writeState struct {
	queued       opQueue // messages that wait for the committer
	inFlight     []op    // messages in the current commit
	elided       uint64  // highest number settled before its write and not yet reported; 0: none
	wanted       uint64  // highest number of a message without Unawaited
	awaited      uint64  // highest number of a message without Unawaited and MayWait
	noLingerUpTo uint64  // highest number of a message with NoLinger
	settles      []Range
	countUpdates []Range        // changed delivery counts, as pairs of seq and count
	syncs        []func(error)  // see Sync
	parked       []*readRequest // reads that wait for the current commit
	linger       linger
	ownTenant    Tenant // counts the queue's messages before SetTenant
	registered   bool   // the queue is in Store.writing
	used         bool   // active since the last call of releaseIdle
}

// idleWriteState is the empty writeState that all idle queues share. It must never be modified.
var idleWriteState writeState

// allocWriteState gives q its own writeState. A queue must call it before it queues anything for writing. q.mu is held.
func (q *Queue) allocWriteState() {
	if q.writeState == &idleWriteState {
		q.writeState = new(writeState)
	}
}

// ID returns the queue's id.
func (q *Queue) ID() uint64 { return q.id }

// Origin returns a reference to message seq, for its replacement in another queue.
func (q *Queue) Origin(seq uint64) Origin { return Origin{q.id, seq} }

// Handle sets the handler for the queue's messages, which may be nil, and the flush mode.
func (q *Queue) Handle(h Handler, f Flush) {
	q.mu.Lock()
	q.handler, q.flush = h, f
	q.mu.Unlock()
}

// Message appends a message. It panics if the sequence number is not higher than all earlier ones, if a part exceeds
// the limit documented in type Message, or unless m.ValidKind. The parts must not change until Memory is released.
func (q *Queue) Message(m *Message) {
	if len(m.Address) > AddressMax || len(m.Props) > maxProps {
		panic("store: a part of the message is too long")
	}
	if !m.ValidKind() {
		panic("store: the record's fields do not suit its kind")
	}
	if m.ContentSize() > q.s.opt.CommitMax {
		large := *m
		large.BodyID = cmp.Or(m.BodyID, amqp.NewBodyID())
		large.Memory = q.newLargeBody(&large)
		m = &large
	}
	m.format11 = !q.s.StoresEntryIDs()
	size := recordSize(m)
	q.mu.Lock()
	if q.dropped || q.halted {
		q.mu.Unlock()
		m.Release()
		return
	}
	if m.Seq <= q.last {
		q.mu.Unlock()
		panic("store: the message's number is not higher than those before")
	}
	q.last = m.Seq
	q.allocWriteState()
	if !m.Unawaited {
		q.wanted = m.Seq
		if !m.MayWait {
			q.awaited = m.Seq
		}
	}
	if m.NoLinger {
		q.noLingerUpTo = m.Seq
	}
	pending := q.queued.add(m, size, &q.s.ops).pendingBytes()
	q.currentTenant().pending.Add(pending)
	q.mu.Unlock()
	q.s.pending.Add(pending)
}

// Settle marks the live messages in [from, to] as settled. A message that is not on disk yet no longer needs to be
// written, and can be confirmed at once.
func (q *Queue) Settle(from, to uint64) {
	q.mu.Lock()
	from, to = max(from, 1), min(to, q.last) // on disk, a range from 0 encodes Delivered
	if q.dropped || q.halted || from > to {
		q.mu.Unlock()
		return
	}
	var emptied bool
	var freed []*page
	n := 0
	if q.index.count > 0 {
		n, emptied = q.index.settle(from, to)
		freed, q.index.freed = q.index.freed, nil
		q.account()
	}
	if q.recovered != nil && q.settleMissing(from, to) {
		n++
	}
	for i := opFrom(q.inFlight, from); i < len(q.inFlight) && q.inFlight[i].m.Seq <= to; i++ {
		if o := &q.inFlight[i]; o.state == opWaiting {
			o.state = opSettledInFlight
			n++
		}
	}
	if n > 0 {
		if len(q.counts) > 0 {
			container.DeleteRange(q.counts, from, to)
		}
		q.allocWriteState()
		q.addSettle(from, to)
	}
	waiting := q.queued.waiting()
	for i := opFrom(waiting, from); i < len(waiting) && waiting[i].m.Seq <= to; i++ {
		if o := &waiting[i]; o.state == opWaiting {
			o.state = opSettled
			n++
		}
	}
	if n > 0 {
		q.linger.settled += n
	}
	shed := q.dropSettled()
	q.mu.Unlock()
	if shed > 0 {
		q.s.subtractPending(shed)
	}
	if freed != nil {
		q.s.releasePages(freed...)
	} else if emptied {
		q.s.wakeCleaner()
	}
}

// Delivered records that the messages up to upTo have been delivered. Recovery reports this position, so that the
// messages can be marked as redelivered. The position is written with the next settlements, or shortly afterwards.
func (q *Queue) Delivered(upTo uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.dropped && q.setDelivered(upTo) {
		q.deliveredWritten = false
	}
}

// setDelivered advances the delivered position, and reports whether it has moved.
func (q *Queue) setDelivered(upTo uint64) bool {
	if upTo <= q.delivered {
		return false
	}
	q.index.touch(q.delivered+1, upTo)
	q.delivered = upTo
	return true
}

func (q *Queue) addSettle(from, to uint64) {
	if n := len(q.settles); n > 0 {
		if last := &q.settles[n-1]; last.To+1 == from && last.From != 0 {
			last.To = to
			return
		} else if to+1 == last.From {
			last.From = from
			return
		}
	}
	q.settles = append(q.settles, Range{From: from, To: to})
}

// Submit hands the appended data to the committer, and normally returns nil. If the disk has fallen behind, Submit
// returns a channel that is closed when the disk has caught up. Publishers should wait for the channel, but the queue's
// runner must not.
func (q *Queue) Submit() (slow <-chan struct{}) {
	q.mu.Lock()
	var r request
	if waiting := q.queued.waiting(); len(waiting) > 0 || q.elided > 0 {
		now := time.Now()
		r = q.request(now)
		light := q.s.classify(q.currentTenant(), now) && len(waiting) > 0 && waiting[0].m.Seq <= q.awaited
		q.light.Store(light)
		if light {
			r.light = q.currentTenant()
		}
	}
	messages := r != request{}
	updates := len(q.settles) > 0 || len(q.countUpdates) > 0 || q.delivered > 0 && !q.deliveredWritten
	add := !q.dirty && !q.dropped && (messages || updates)
	q.dirty = q.dirty || add
	q.mu.Unlock()
	if add || messages {
		q.s.enqueue(q, add, r)
	}
	return q.Pressure()
}

// Sync calls done, on another goroutine, once all earlier settlements would survive a crash of the machine. An error
// means that the settlements could not be written; the store retries them later. Sync does not block, and needs no
// Submit.
func (q *Queue) Sync(done func(error)) {
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		go done(nil) // ends at once, like every goroutine for a callback of Sync
		return
	}
	q.allocWriteState()
	q.syncs = append(q.syncs, done)
	add := !q.dirty
	q.dirty = true
	q.mu.Unlock()
	q.s.enqueue(q, add, request{urgent: true})
}

// Len returns the number of messages on disk that are not settled.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.count
}

// Bytes returns the disk space used by the queue's live messages. A shared body counts for each of its messages.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.bytes + q.index.shared
}

// Last returns the highest sequence number that the store has seen for this queue. The next number must be higher.
func (q *Queue) Last() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// Count returns the number of live messages in [from, to], written or not, and the bytes of their content. The bytes
// are an estimate for the parts of a deep queue whose index is on disk.
func (q *Queue) Count(from, to uint64) (n int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes = q.index.sum(from, to)
	for o := range q.unwritten(from, to) {
		n++
		bytes += int64(o.m.ContentSize())
	}
	return n, bytes
}

// Drop deletes the queue and all its messages. Drop returns at once; the space is freed in the background. Neither the
// queue nor its id may be used again. Once the queue's runner has stopped, any goroutine may call Drop.
func (q *Queue) Drop() {
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		return
	}
	q.dropped = true
	q.allocWriteState()
	waiting, chunks := q.queued.waiting(), q.index.chunks[q.index.head:]
	q.queued, q.settles, q.countUpdates, q.counts, q.elided = opQueue{}, nil, nil, nil, 0
	q.index = index{}
	q.account()
	var bytes int64
	for i := range waiting {
		bytes += waiting[i].pendingBytes()
	}
	q.currentTenant().pending.Add(-bytes)
	parked, syncs := q.parked, q.syncs
	q.parked, q.syncs = nil, nil
	q.mu.Unlock()
	for _, done := range syncs {
		go done(nil)
	}
	q.s.removeQueue(q, chunks)
	q.s.subtractPending(bytes)
	for i := range waiting {
		waiting[i].m.Release()
	}
	q.s.requeue(parked)
}
