package queue

import (
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A Subscriber is a stream's interface to a client of the stream protocol. Its methods are called as those of a
// Session.
type Subscriber interface {
	// Room is as in Session. A chunk may exceed it.
	Room() int
	// Deliver sends a chunk, which is borrowed.
	Deliver(*Chunk)
}

// A ChunkSubscription reads a stream in whole chunks. The caller fills it in for Queue.Subscribe, and uses it only
// once.
type ChunkSubscription struct {
	Subscriber Subscriber
	Start      Start // an offset beyond the end means the next message
	Credit     int   // chunks that may be delivered at first
	Loans      bool  // the Subscriber can send the entries from a file

	// If there are Filters, only chunks that have a message with one of these filter values are delivered; with
	// Unfiltered also those that have a message without a value.
	Filters    []string
	Unfiltered bool

	q      *Queue
	reader reader
}

// A Chunk is a chunk in Format Stream on its way to a Subscriber. Either Data or Loans have its entries.
type Chunk struct {
	chunk.Header
	Committed uint64 // offset of the stream's last chunk with messages, as far as this node knows

	Data   []byte
	Buffer *amqp.Buffer // holds Data
	Loans  []*store.FileRegion
}

// Len returns the size of the entries in bytes.
func (c *Chunk) Len() int {
	n := len(c.Data)
	for _, l := range c.Loans {
		n += l.Size
	}
	return n
}

// joinedMax is the most bytes of lent chunks that are delivered as one. That saves the client's credit for each, which
// wakes the node and costs as much as sending the chunk.
const joinedMax = 1000 << 10

// join adds the entries of next to c, if both are lent and a client cannot tell the result from one chunk.
func (c *Chunk) join(next *cached) bool {
	if len(c.Loans) == 0 || next.loan == nil || next.Offset != c.End() || next.Time != c.Time ||
		c.Size+next.Size > joinedMax || c.Count+next.Count > chunk.MaxCount {
		return false
	}
	c.Count, c.Entries, c.Size = c.Count+next.Count, c.Entries+next.Entries, c.Size+next.Size
	c.CRC, c.Loans = chunk.JoinCRC(c.CRC, next.CRC, next.loan.Size), append(c.Loans, next.loan)
	return true
}

// checkFirst is the number of bytes that a subscription gets from memory before any is lent. The broker cannot check
// lent entries, so it is the client that notices damage, by the chunk's CRC. It then subscribes again, at that chunk or
// at an offset that it has stored a little earlier. This time the broker reads the chunk, and takes another node's copy
// or skips it.
const checkFirst = 16 << 20

// Subscribe starts s. It calls started before the first delivery. q must be a stream, served by any node. Subscribe
// waits for the disk and for other nodes; the error is for the client.
//
// A subscription ends with Unsubscribe, or when the stream tells its watchers that it is gone.
func (q *Queue) Subscribe(s *ChunkSubscription, started func()) error {
	s.q, s.reader = q, reader{sub: s, credit: s.Credit}
	if len(s.Filters) > 0 {
		s.reader.filter = newFilter(s.Filters, s.Unfiltered)
	}
	return q.stream().start(&s.reader, s.Start, started)
}

// Unsubscribe ends s; no delivery begins afterwards.
func (s *ChunkSubscription) Unsubscribe() {
	s.q.do(inTurn, func(int64) { s.q.stream().cancel(func(r *reader) bool { return r.sub == s }) })
}

// Grant returns the event that allows n more chunks, at least one.
func (s *ChunkSubscription) Grant(n int) Event {
	return Event{kind: kindSettle, handle: s.reader.handle, verdict: returned, seq: uint64(n - 1)}
}

// Position is like Consumer.Position.
func (s *ChunkSubscription) Position() (offset, lag uint64) { return s.reader.position(s.q) }

// creditLimit is the most credit that a reader accumulates.
const creditLimit = math.MaxInt32 / 2

// borrows reports whether r can use chunks that are lent.
func (r *reader) borrows() bool { return r.sub != nil && r.sub.Loans && r.checked >= checkFirst }

// lendable reports whether a record is an undamaged chunk, as far as that shows without its entries, and needs no
// conversion for a Subscriber.
func lendable(rec *store.Message) bool {
	head, _, err := chunk.ParseHeader(rec.Address)
	if err == nil {
		_, err = chunk.ParseTrailer(rec.Address, rec.Props)
	}
	return err == nil && head.Format == chunk.Stream
}

// feedChunk delivers c to a subscription, unless it has nothing for it, and perhaps the next chunks with it. It returns
// false if there is no room.
func (st *stream) feedChunk(c *cached, r *reader, v *views, out *Effects) bool {
	if c.End() <= r.offset || !r.filter.matchesChunk(c) {
		r.seq, r.offset = r.seq+1, max(r.offset, c.End())
		return true
	}
	to, d := r.sub.Subscriber, &v.chunk
	if v.room <= 0 {
		v.room = to.Room()
		if v.room <= 0 {
			return false
		}
	}
	d.Buffer, d.Data = st.entries(r.block, c, chunk.Stream)
	d.Header, d.Committed = c.Header, max(st.tail, c.Offset)
	if c.loan != nil {
		d.Loans = append(d.Loans, c.loan)
	}
	for r.seq++; r.seq <= r.block.to; r.seq++ {
		if next := &r.block.chunks[r.seq-r.block.first()]; !r.filter.matchesChunk(next) || !d.join(next) {
			break
		}
	}
	out.flusher.hold(to)
	to.Deliver(d)
	v.room -= int(d.Size)
	r.offset, r.checked, r.credit = d.End(), r.checked+d.Size, r.credit-1
	st.tally.DeliveredNoAck += uint64(d.Count)
	clear(d.Loans)
	*d = Chunk{Loans: d.Loans[:0]}
	return true
}

// A Watcher is told of the events after which a client of the stream protocol has to look for a stream again. The
// stream's runner calls its methods, which must not block.
type Watcher interface {
	// Moved reports that a new node serves the stream, other than this one. Publishes and subscriptions go on.
	Moved()
	// Gone reports that the stream is deleted, or has lost committed messages. All subscriptions have ended.
	Gone()
}

// StreamDeleted reports whether the stream q is deleted. It is true before a Watcher is told. It does not wait.
func (q *Queue) StreamDeleted() bool { return q.stream().deleted.Load() }

// Watch adds w to the watchers of a stream, and returns false if it is deleted.
func (q *Queue) Watch(w Watcher) bool {
	return q.do(inTurn, func(int64) {
		st := q.stream()
		if st.watchers == nil {
			st.watchers = map[Watcher]struct{}{}
		}
		st.watchers[w] = struct{}{}
	})
}

// Unwatch removes w from the watchers of a stream. It does not wait, so w may still be called.
func (q *Queue) Unwatch(w Watcher) {
	q.post(inTurn, func(int64) { delete(q.stream().watchers, w) }, nil)
}

// watchLeader tells the watchers if the serving node has changed. It is called after each batch.
func (st *stream) watchLeader() {
	leader := servedByThisNode
	if a := st.q.proxy; a != nil {
		if a.remote == nil {
			return
		}
		leader = a.remote.Node()
	}
	if leader != st.leader && st.leader != "" && leader != servedByThisNode {
		for w := range st.watchers {
			w.Moved()
		}
	}
	st.leader = leader
}

// servedByThisNode stands for this node's name, which a queue does not know.
const servedByThisNode = "."
