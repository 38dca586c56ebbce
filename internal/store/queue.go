package store

import (
	"math"
	"sync"
)

// A Message is a message as the store keeps it.
type Message struct {
	Seq        uint64
	Expires    int64  // Unix milliseconds; 0: never
	Deliveries uint32 // how often it came back
	Priority   uint8
	Flags      uint8 // FlagTransient, FlagTimed; the other bits are the queue's own

	// Origin is the message that this one takes the place of, if it has moved from another queue. That one must
	// be on disk. A restart finds this one alone, also if it comes before the other was settled.
	Origin Origin

	Address []byte   // at most 65,535 bytes
	Props   []byte   // at most 16 MiB less one byte
	Body    []byte   // all of it after Read
	More    [][]byte // parts of the body behind Body, for Message

	// Memory is where the parts lie; nil if it is not counted. Queue.Message takes over one reference and gives
	// it up when the message is on disk, or need not get there. After Read it is the caller's to release.
	Memory Memory
	// Err is set by Read, and nothing else but Seq, when the record cannot be read or is damaged: this message is lost.
	Err error
}

// Flags of a message that the store heeds.
const (
	FlagTransient = 1 << 7 // a restart forgets the message
	FlagTimed     = 1 << 6 // a restart tells the queue when it expires, see Found
)

// An Origin names a message of a queue. The zero Origin is none.
type Origin struct{ Queue, Seq uint64 }

// A Memory is memory whose references are counted: an *amqp.Message or an *amqp.Buffer.
type Memory interface{ Release(n int32) }

// A Handler is told what became of a queue's messages. It is called by the committer, one call at a time, and must not
// block: every queue waits for it.
type Handler interface {
	// Durable says that every message appended with a number up to upTo is on disk as the queue's Flush asks, or was
	// settled, or was reported as failed before. Of what is settled before it is written it may come a little late.
	Durable(upTo uint64)
	// Failed says that the messages up to upTo that were neither settled nor reported by Durable are not on
	// disk and will not be. The store has forgotten them.
	Failed(upTo uint64, err error)
}

// Flush says when a queue's messages count as durable.
type Flush uint8

const (
	// FlushSync is after a sync: they survive a power cut.
	FlushSync Flush = iota
	// FlushInterval is after the write; a sync follows within Options.FlushInterval. They survive a crash of
	// the process, and a power cut but for the last of them.
	FlushInterval
	// FlushNone is after the write; no sync is made for them. They survive a crash of the process.
	FlushNone
)

// A Range is the numbers from From to To, both included.
type Range struct{ From, To uint64 }

// A Queue is the messages of one queue. Message, Settle, SetDeliveries and Submit are for one goroutine at a time, the queue's
// runner; they do no I/O and wait for none. The other methods may be called by any goroutine.
type Queue struct {
	// immutable
	s  *Store
	id uint64

	// guarded by mu, which is held for a copy of a few messages at most
	mu      sync.Mutex
	handler Handler
	*traffic
	index   index
	last    uint64            // highest number ever seen
	out     uint64            // highest number that was at a client, see Delivered
	doomed  uint64            // of a replicated queue: highest number of a message that fails if it is not written yet
	inFile  uint64            // id of the last segment with messages of it
	counted int               // of index.deep: what the store knows of
	counts  map[uint64]uint32 // deliveries of live messages that have any, but for those on their way
	found   *found            // of a restart; nil if there is nothing that anybody has yet to ask for

	flush    Flush
	outSaid  bool // out is on disk, or on its way there
	dirty    bool // the committer has it in its list
	dropped  bool
	spilling bool // a reader is to look at the index, or does
	expires  bool // some messages that a restart found may expire
	chained  bool // see Chain
}

// traffic is the memory that a queue has only while something of it is on its way to the disk, and for a moment
// after that. Store.cool takes it away again.
type traffic struct {
	line     line   // submitted or to be
	inFlight []op   // by the commit that is under way
	elided   uint64 // highest number that was settled before the committer took it, and not reported yet; 0: none
	settles  []Range
	recounts []Range        // seq and deliveries
	syncs    []func(error)  // see Sync
	parked   []*readRequest // wait for the commit under way
	patience patience
	listed   bool // Store.warm has the queue
	used     bool // since cool has looked
}

// still is shared by all other queues, and never changed.
var still traffic

// stir makes q ready for something that is to get to the disk. q.mu is held.
func (q *Queue) stir() {
	if q.traffic == &still {
		q.traffic = new(traffic)
	}
}

// found is what a restart finds of a queue, beside its messages.
type found struct {
	timed []Timed // until Recovered
	marks []Mark  // of a replicated queue, until Marks
	gap   gap     // likewise
}

// atStart returns what a restart has found, to be written to.
func (q *Queue) atStart() *found {
	if q.found == nil {
		q.found = new(found)
	}
	return q.found
}

// asked lets go of what nobody will ask for again. q.mu is held.
func (q *Queue) asked() {
	if f := q.found; f != nil && f.timed == nil && f.marks == nil && !f.gap.known {
		q.found = nil
	}
}

// ID returns the queue's number.
func (q *Queue) ID() uint64 { return q.id }

// Origin names the message with the given number, for one in another queue that takes its place.
func (q *Queue) Origin(seq uint64) Origin { return Origin{q.id, seq} }

// Handle sets the handler for the queue's messages, which may be nil, and how they are flushed.
func (q *Queue) Handle(h Handler, f Flush) {
	q.mu.Lock()
	q.handler, q.flush = h, f
	q.mu.Unlock()
}

// Message appends a message. Its number must be higher than those of all before; if it is not, or a part is longer than
// Message says, that is a bug of the caller and panics. The parts must not change until Memory is released.
func (q *Queue) Message(m *Message) {
	if len(m.Address) > maxAddress || len(m.Props) > maxProps {
		panic("store: a part of the message is too long")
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
	q.stir()
	q.line.add(m, size, &q.s.ops)
	q.mu.Unlock()
	q.s.pending.Add(int64(size))
}

func (m *Message) release() {
	if m.Memory != nil {
		m.Memory.Release(1)
	}
}

// Settle says that the messages from from to to, as far as they are live, are done with. One that is not on
// disk yet need not get there: its confirm can go out at once.
func (q *Queue) Settle(from, to uint64) {
	q.mu.Lock()
	from, to = max(from, 1), min(to, q.last) // a range from 0 on disk is what Delivered says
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
	for i := opFrom(q.inFlight, from); i < len(q.inFlight) && q.inFlight[i].m.Seq <= to; i++ {
		if o := &q.inFlight[i]; o.state == opWaiting {
			o.state = opDead
			n++
		}
	}
	if n > 0 {
		if len(q.counts) > 0 {
			q.uncount(from, to)
		}
		q.stir()
		q.addSettle(from, to)
	}
	waiting := q.line.waiting()
	for i := opFrom(waiting, from); i < len(waiting) && waiting[i].m.Seq <= to; i++ {
		if o := &waiting[i]; o.state == opWaiting {
			o.state = opSettled
			n++
		}
	}
	if n > 0 {
		q.patience.settled += n
	}
	shed := q.shed()
	q.mu.Unlock()
	if shed > 0 {
		q.s.unpend(shed)
	}
	if freed != nil {
		q.s.freed(freed...)
	} else if emptied {
		q.s.wakeJanitor()
	}
}

// Delivered says that messages up to upTo have been at a client: a restart tells, so that those that come again
// can be marked. It is written with the next settlements, or a little later.
func (q *Queue) Delivered(upTo uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if upTo > q.out && !q.dropped {
		q.index.touch(q.out+1, upTo)
		q.out, q.outSaid = upTo, false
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

func (q *Queue) uncount(from, to uint64) {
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

// SetDeliveries sets how often a live message has come back. It may be less than before.
func (q *Queue) SetDeliveries(seq uint64, deliveries uint32) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped {
		return
	}
	waiting := q.line.waiting()
	if i := opFrom(waiting, seq); i < len(waiting) && waiting[i].m.Seq == seq {
		if o := &waiting[i]; o.state == opWaiting {
			q.s.pending.Add(-int64(o.size))
			o.m.Deliveries = deliveries
			o.size = uint32(recordSize(&o.m))
			q.s.pending.Add(int64(o.size))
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
	q.stir()
	q.recounts = append(q.recounts, Range{seq, uint64(deliveries)})
	q.count(seq, deliveries)
}

func (q *Queue) count(seq uint64, deliveries uint32) {
	if q.counts == nil {
		q.counts = make(map[uint64]uint32)
	}
	q.counts[seq] = deliveries
}

// Deliveries calls yield for the live messages that have come back, in any order.
func (q *Queue) Deliveries(yield func(seq uint64, deliveries uint32)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for seq, n := range q.counts {
		yield(seq, n)
	}
	for o := range q.coming(0, math.MaxUint64) {
		if _, noted := q.counts[o.m.Seq]; !noted && o.m.cameBack() {
			yield(o.m.Seq, o.m.Deliveries)
		}
	}
}

// cameBack reports whether m came with a count of deliveries.
func (m *Message) cameBack() bool { return m.Deliveries != 0 && m.Flags&FlagMark == 0 }

// Submit hands what was appended to the committer. If the disk has fallen behind it returns a channel that is
// closed when it has caught up: publishers should wait for that, elsewhere than in the queue's runner.
// Otherwise it returns nil.
func (q *Queue) Submit() (slow <-chan struct{}) {
	q.mu.Lock()
	urgent := (len(q.line.waiting()) > 0 || q.elided > 0) && !q.patience.held
	add := !q.dirty && !q.dropped && (urgent || len(q.settles) > 0 || len(q.recounts) > 0 || q.out > 0 && !q.outSaid)
	q.dirty = q.dirty || add
	q.mu.Unlock()
	if add || urgent {
		q.s.enqueue(q, add, urgent)
	}
	return q.s.Pressure()
}

// Sync calls done, on another goroutine, when everything that was settled before would survive a crash of the
// machine. The error says that the disk could not take it; it is tried again later. It neither waits nor needs
// Submit.
func (q *Queue) Sync(done func(error)) {
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		go done(nil) // ends at once, as all of these do
		return
	}
	q.stir()
	q.syncs = append(q.syncs, done)
	add := !q.dirty
	q.dirty = true
	q.mu.Unlock()
	q.s.enqueue(q, add, true)
}

// Len returns the number of messages on disk that are not settled.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.count
}

// Bytes returns how much of the disk the queue's live messages take.
func (q *Queue) Bytes() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.bytes
}

// Last returns the highest number that the store has seen of this queue. The next message's must be higher.
func (q *Queue) Last() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.last
}

// Found is what a restart finds of a queue: its live messages, but for transient ones.
type Found struct {
	Messages  int
	Bytes     int64   // of their content
	Expires   bool    // some of them may expire
	Delivered uint64  // those up to here may have been at a client
	Timed     []Timed // those marked so, in order
}

// Timed is a message whose time the queue wants to know wherever the message stands.
type Timed struct {
	Seq     uint64
	Expires int64 // Unix milliseconds
}

// Recovered returns what is there: a queue begins with it, after a restart.
func (q *Queue) Recovered() Found {
	q.mu.Lock()
	defer q.mu.Unlock()
	all := Found{Messages: q.index.count, Bytes: q.index.body, Expires: q.expires, Delivered: q.out}
	if f := q.found; f != nil {
		for _, t := range f.timed {
			if _, ok := q.index.find(t.Seq); ok {
				all.Timed = append(all.Timed, t)
			}
		}
		f.timed = nil
		q.asked()
	}
	return all
}

// Count returns how many messages numbered from from to to are live, on disk or on their way there, and the
// bytes of their content, which are about right where some are settled among very many.
func (q *Queue) Count(from, to uint64) (n int, bytes int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes = q.index.sum(from, to)
	for o := range q.coming(from, to) {
		n++
		bytes += int64(o.m.payload() - len(o.m.Address) - len(o.m.Props))
	}
	return n, bytes
}

// Drop forgets the queue and all its messages. It returns at once; the space is freed in the background. The queue must
// not be used again, and its number not be given to another one. It may be called instead of the queue's runner once
// that has stopped.
func (q *Queue) Drop() {
	q.mu.Lock()
	if q.dropped {
		q.mu.Unlock()
		return
	}
	q.dropped = true
	q.stir()
	waiting, chunks := q.line.waiting(), q.index.chunks[q.index.head:]
	q.line, q.settles, q.recounts, q.counts, q.elided = line{}, nil, nil, nil, 0
	q.index = index{}
	q.account()
	parked, syncs := q.parked, q.syncs
	q.parked, q.syncs = nil, nil
	q.mu.Unlock()
	for _, done := range syncs {
		go done(nil)
	}
	q.s.forget(q, chunks)
	for i := range waiting {
		q.s.unpend(int64(waiting[i].size))
		waiting[i].m.release()
	}
	q.s.requeue(parked)
}
