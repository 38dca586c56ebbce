package store

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// A Message is a record of a queue: a message, unless Kind says otherwise.
type Message struct {
	Seq        uint64
	Expires    int64  // Unix milliseconds; 0: never
	Deliveries uint32 // how often it was returned to the queue
	Priority   uint8
	Kind       Kind
	Flags      uint8 // FlagTransient, FlagTimed, FlagNoCache; the other bits are the queue's own
	// MayWait means that no publisher is known to wait for the outcome: see Options.CommitDelay. It is not stored.
	MayWait bool
	// NoLinger means that the message is not settled before it is written, so that holding it back would be in vain:
	// see Options.Linger. It is not stored.
	NoLinger bool

	// Origin is the message that this one replaces, if it was moved from another queue. The origin must be on disk.
	// Recovery finds only the new message, even after a crash before the origin was settled.
	Origin Origin

	Address []byte   // at most AddressMax bytes
	Props   []byte   // at most 16 MiB less one byte
	Body    []byte   // after Read: the whole body
	More    [][]byte // further parts of the body, only for Queue.Message

	// Memory holds the parts; it is nil if they are not reference-counted. Queue.Message takes over one reference, and
	// releases it when the message is on disk or no longer needs to be written. After Read the caller releases it.
	Memory Memory
	// Err is set by Read if the record is unreadable or damaged. Of the message's data only Seq is set. The
	// message stays live until it is settled: see Rewrite.
	Err error
}

// AddressMax is the limit of Message.Address, in bytes.
const AddressMax = 1<<16 - 1

// Message flags that the store interprets.
const (
	FlagTransient = 1 << 7 // recovery discards the message
	FlagTimed     = 1 << 6 // recovery reports the message's expiry time, see Found
	FlagNoCache   = 1 << 4 // the message stays, but will probably not be read soon: see uncache
)

// An Origin identifies a message of a queue. The zero value means no origin.
type Origin struct{ Queue, Seq uint64 }

// A Memory is reference-counted memory: an *amqp.Message or an *amqp.Buffer.
type Memory interface{ Release(n int32) }

// A Handler receives the outcome of a queue's messages. The committer calls it, one call at a time. It must not block,
// because all queues would wait.
type Handler interface {
	// Durable reports that each message up to upTo is on disk as the queue's Flush mode requires, or was settled, or
	// was reported as failed earlier. For messages settled before their write, the call may be slightly delayed.
	Durable(upTo uint64)
	// Failed reports that the messages up to upTo are not on disk and never will be, except for those that were settled
	// or reported by Durable. The store has discarded them.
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

// A Range is the sequence numbers from From to To, inclusive.
type Range struct{ From, To uint64 }

// A Queue holds the messages of one queue. Message, Settle, SetDeliveries and Submit must be called by one goroutine at
// a time, the queue's runner; they neither do I/O nor wait for it. The other methods may be called by any goroutine.
type Queue struct {
	// immutable
	s  *Store
	id uint64

	tenant atomic.Pointer[Tenant] // nil before SetTenant
	light  atomic.Bool            // at the last Submit of messages, the tenant was light and a publisher waited

	// guarded by mu, which is held at most for the time it takes to copy a few messages
	mu      sync.Mutex
	handler Handler
	*writeState
	index         index
	last          uint64            // highest sequence number ever seen
	delivered     uint64            // highest sequence number delivered, see Delivered
	failUpTo      uint64            // unwritten messages up to this number fail, see Chain
	inFile        uint64            // id of the last segment with messages of this queue
	countedChunks int               // index.deep as last added to Store.indexBytes
	counts        map[uint64]uint32 // delivery counts of live messages; an unwritten one has its own in its op
	recovered     *recovered        // results of recovery; nil when all have been collected
	lastSynced    syncedRecord

	flush            Flush
	deliveredWritten bool // out is on disk, or in a commit
	dirty            bool // the queue is in the committer's list
	dropped          bool
	spilling         bool // a spill of the index is requested or running
	expires          bool // some recovered messages have an expiry time
	chained          bool // see Chain
	keepsLast        bool // the queue has been chained, in any process: the manifest keeps its highest number
	tracked          bool // the queue is in Store.tracked
}

// writeState is the state that a queue needs only while it has data to write, and for a moment afterwards.
// Store.releaseIdle frees it.
type writeState struct {
	queued       opQueue // messages that wait for the committer
	inFlight     []op    // messages in the current commit
	elided       uint64  // highest number settled before its write and not yet reported; 0: none
	awaited      uint64  // highest number of a message without MayWait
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

// allocWriteState gives q its own writeState, which it needs before it can queue anything for writing. q.mu is held.
func (q *Queue) allocWriteState() {
	if q.writeState == &idleWriteState {
		q.writeState = new(writeState)
	}
}

// recovered holds the results of recovery for a queue, other than its messages.
type recovered struct {
	timed []Timed  // kept until Recovered is called
	torn  []uint64 // likewise
	marks []Mark   // of a replicated queue; kept until Marks is called
	gap   gap      // of a replicated queue, see IntactUpTo

	recent uint64 // kept until Recovered is called

	missing         rangeSet // see Missing; kept until they are settled
	unreadable      []uint64 // kept until Unreadable is called
	withoutMetadata []uint64 // see WithoutMetadata; found after recovery
}

// ensureRecovered returns q.found for writing, and allocates it if necessary.
func (q *Queue) ensureRecovered() *recovered {
	if q.recovered == nil {
		q.recovered = new(recovered)
	}
	return q.recovered
}

// trimRecovered frees q.found if nothing in it is needed any more. q.mu is held.
func (q *Queue) trimRecovered() {
	f := q.recovered
	if f != nil && f.timed == nil && f.marks == nil && !f.gap.known && f.recent == 0 &&
		len(f.missing)+len(f.unreadable)+len(f.withoutMetadata) == 0 {
		q.recovered = nil
	}
}

// ID returns the queue's id.
func (q *Queue) ID() uint64 { return q.id }

// Origin returns the Origin of message seq, for the message that replaces it in another queue.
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
	size := recordSize(m)
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		m.release()
		return
	}
	if m.Seq <= q.last {
		q.mu.Unlock()
		panic("store: the message's number is not higher than those before")
	}
	q.last = m.Seq
	q.allocWriteState()
	if !m.MayWait {
		q.awaited = m.Seq
	}
	if m.NoLinger {
		q.noLingerUpTo = m.Seq
	}
	q.queued.add(m, size, &q.s.ops)
	q.currentTenant().pending.Add(pendingBytes(uint32(size)))
	q.mu.Unlock()
	q.s.pending.Add(pendingBytes(uint32(size)))
}

func (m *Message) release() {
	if m.Memory != nil {
		m.Memory.Release(1)
	}
}

// Settle marks the live messages in [from, to] as settled. A message that is not on disk yet no longer needs to be
// written, and can be confirmed at once.
func (q *Queue) Settle(from, to uint64) {
	q.mu.Lock()
	from, to = max(from, 1), min(to, q.last) // on disk, a range from 0 encodes Delivered
	if q.dropped || from > to {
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
			q.deleteCounts(from, to)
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

// Delivered records that the messages up to upTo have been delivered. Recovery reports this position, so that they can
// be marked as redelivered. It is written with the next settlements, or shortly afterwards.
func (q *Queue) Delivered(upTo uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if upTo > q.delivered && !q.dropped {
		q.index.touch(q.delivered+1, upTo)
		q.delivered, q.deliveredWritten = upTo, false
	}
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
	q.settles = append(q.settles, Range{from, to})
}

func (q *Queue) deleteCounts(from, to uint64) {
	if to-from < uint64(len(q.counts)) {
		for s := from; s <= to; s++ {
			delete(q.counts, s)
		}
		return
	}
	for s := range q.counts {
		if s >= from && s <= to {
			delete(q.counts, s)
		}
	}
}

// SetDeliveries sets the delivery count of a live message. The count may decrease.
func (q *Queue) SetDeliveries(seq uint64, deliveries uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped {
		return
	}
	waiting := q.queued.waiting()
	if i := opFrom(waiting, seq); i < len(waiting) && waiting[i].m.Seq == seq {
		if o := &waiting[i]; o.state == opWaiting {
			o.m.Deliveries = deliveries
			size := uint32(recordSize(&o.m))
			growth := int64(size) - int64(o.size)
			o.size = size
			q.s.pending.Add(growth)
			q.currentTenant().pending.Add(growth)
		}
		return
	}
	i := opFrom(q.inFlight, seq)
	taken := i < len(q.inFlight) && q.inFlight[i].m.Seq == seq && q.inFlight[i].state == opWaiting
	if !taken {
		if _, ok := q.index.find(seq); !ok {
			return
		}
		q.index.touch(seq, seq)
	}
	q.allocWriteState()
	q.countUpdates = append(q.countUpdates, Range{seq, uint64(deliveries)})
	q.setCount(seq, deliveries)
	if taken {
		q.storeCount(seq, deliveries) // even 0, or the commit would note the count that the record has
	}
}

// setCount sets the delivery count of a written message. A count of 0 takes no memory: a queue may keep millions of
// acknowledged messages.
func (q *Queue) setCount(seq uint64, deliveries uint32) {
	if deliveries == 0 {
		delete(q.counts, seq)
	} else {
		q.storeCount(seq, deliveries)
	}
}

func (q *Queue) storeCount(seq uint64, deliveries uint32) {
	if q.counts == nil {
		q.counts = make(map[uint64]uint32)
	}
	q.counts[seq] = deliveries
}

// Deliveries calls yield for each live message that has a delivery count, in any order.
func (q *Queue) Deliveries(yield func(seq uint64, deliveries uint32)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for seq, n := range q.counts {
		yield(seq, n)
	}
	for o := range q.unwritten(0, math.MaxUint64) {
		if _, noted := q.counts[o.m.Seq]; !noted && o.m.hasDeliveryCount() {
			yield(o.m.Seq, o.m.Deliveries)
		}
	}
}

// hasDeliveryCount reports whether m was appended with a delivery count. Marks use the field for something else.
func (m *Message) hasDeliveryCount() bool { return m.Deliveries != 0 && m.Flags&FlagMark == 0 }

// Submit hands the appended data to the committer. Normally it returns nil. If the disk has fallen behind, it returns a
// channel that is closed when the disk has caught up. Publishers should wait for that, but not in the queue's runner.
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
// means that they could not be written; they are retried later. Sync does not block, and needs no Submit.
func (q *Queue) Sync(done func(error)) {
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		go done(nil) // ends at once, as all of these do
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

// Bytes returns the disk space used by the queue's live messages.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.bytes
}

// Last returns the highest sequence number that the store has seen for this queue. The next one must be higher.
func (q *Queue) Last() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// Found summarises the recovered messages of a queue: all live ones that are not transient.
type Found struct {
	Messages  int
	Bytes     int64   // size of their content
	Expires   bool    // some of them may expire
	Delivered uint64  // messages up to this number may have been delivered
	Timed     []Timed // changelog records and messages with FlagTimed, in order

	// Recent is the first number that was written after the last checkpoint, so at most about checkpointEvery before a
	// crash. It is 0 if there is none.
	Recent uint64

	// Torn lists the changelog records and messages with FlagTimed, live or not, that lie behind a torn write, in
	// order. They were never reported as durable, and earlier messages may be missing. A disk fault near the end of a
	// file looks the same.
	Torn []uint64
}

// Recovered returns the state that a queue starts with after a restart.
func (q *Queue) Recovered() Found {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := Found{Messages: q.index.count, Bytes: q.index.body, Expires: q.expires, Delivered: q.delivered}
	if f := q.recovered; f != nil {
		for _, t := range f.timed {
			if _, ok := q.index.find(t.Seq); ok {
				all.Timed = append(all.Timed, t)
			}
		}
		all.Torn, f.timed, f.torn = f.torn, nil, nil
		all.Recent, f.recent = f.recent, 0
		q.trimRecovered()
	}
	return all
}

// Count returns the number of live messages in [from, to], written or not, and the bytes of their content. The bytes
// are an estimate for the parts of a deep queue whose index is on disk.
func (q *Queue) Count(from, to uint64) (n int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes = q.index.sum(from, to)
	for o := range q.unwritten(from, to) {
		n++
		bytes += int64(o.m.payload() - len(o.m.Address) - len(o.m.Props))
	}
	return n, bytes
}

// Drop deletes the queue and all its messages. It returns at once; the space is freed in the background. Neither the
// queue nor its id may be used again. Once the queue's runner has stopped, another goroutine may call Drop in its
// place.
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
		bytes += pendingBytes(waiting[i].size)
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
		waiting[i].m.release()
	}
	q.s.requeue(parked)
}
