package stream

import (
	"hash/crc32"
	"math"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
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

// A ChunkSubscription reads a stream in whole chunks. The caller fills it in for Stream.Subscribe, and uses it only
// once.
type ChunkSubscription struct {
	Subscriber   Subscriber
	Start        queue.Start // an offset beyond the end means the next message
	Credit       int         // chunks that may be delivered at first
	TakesRegions bool        // the Subscriber sends from files, and its client verifies the entries

	// If there are Filters, only chunks that have a message with one of these filter values are delivered; with
	// Unfiltered also those that have a message without a value.
	Filters    []string
	Unfiltered bool

	reader chunkReader
}

// A Chunk is a chunk in Format Stream on its way to a Subscriber. Either Data or Regions have its entries.
type Chunk struct {
	chunk.Header
	Committed uint64 // offset of the stream's last chunk with messages, as far as this node knows

	Data    []byte
	Buffer  *amqp.Buffer // holds Data
	Regions []*store.FileRegion
}

// Len returns the size of the entries in bytes.
func (c *Chunk) Len() int {
	n := len(c.Data)
	for _, region := range c.Regions {
		n += region.Size
	}
	return n
}

// joinedMax is the most bytes of chunks in files that are delivered as one chunk. That saves the client's credit for
// each chunk, which wakes the node and costs as much as sending the chunk.
const joinedMax = 1000 << 10

// join adds the entries of next to c, if both are file regions and a client cannot tell the result from one chunk.
func (c *Chunk) join(next *cachedChunk) bool {
	if len(c.Regions) == 0 || next.region == nil || next.Offset != c.End() || next.Time != c.Time ||
		c.Size+next.Size > joinedMax || c.Count+next.Count > math.MaxUint16 {
		return false
	}
	c.Count, c.Entries, c.Size = c.Count+next.Count, c.Entries+next.Entries, c.Size+next.Size
	c.CRC, c.Regions = chunk.JoinCRC(c.CRC, next.CRC, next.region.Size), append(c.Regions, next.region)
	return true
}

// checkFirst is the number of bytes that a subscription gets from memory before it gets any file region. The broker
// cannot check the entries in a region, so it is the client that notices damage, by the chunk's CRC. The client then
// subscribes again, at that chunk or at an offset that it has stored a little earlier. This time the broker reads the
// chunk, and takes another node's copy or skips the chunk.
const checkFirst = 16 << 20

// Subscribe starts s. It calls started before the first delivery. It waits for the disk and for other nodes. The error
// is for the client.
//
// A subscription ends with Unsubscribe, or when the stream tells its watchers that it is gone.
func (st *Stream) Subscribe(s *ChunkSubscription, started func()) error {
	s.reader = chunkReader{stream: st, sub: s, credit: s.Credit}
	if len(s.Filters) > 0 {
		s.reader.filter = newFilter(s.Filters, s.Unfiltered)
	}
	return st.start(&s.reader, s.Start, started)
}

// Unsubscribe ends s; no delivery begins afterwards.
func (s *ChunkSubscription) Unsubscribe() {
	st := s.reader.stream
	st.host.Do(func(int64) { st.cancel(func(r *chunkReader) bool { return r.sub == s }) })
}

// Grant returns the event that allows n more chunks, at least one.
func (s *ChunkSubscription) Grant(n int) queue.Event { return queue.Credit(s.reader.handle, n) }

// Position is like queue.Consumer.Position.
func (s *ChunkSubscription) Position() (offset, lag uint64) { return s.reader.Position() }

// creditLimit is the most credit that a reader accumulates.
const creditLimit = math.MaxInt32 / 2

// takesRegions reports whether r can use chunks whose entries are still in the file.
func (r *chunkReader) takesRegions() bool {
	return r.sub != nil && r.sub.TakesRegions && r.checked >= checkFirst
}

// deliverChunk delivers c to a subscription, unless c has nothing for the subscription. The next chunks may go with c.
// It returns false if there is no room.
func (st *Stream) deliverChunk(c *cachedChunk, r *chunkReader, sc *scratch, out *queue.Effects) bool {
	if c.End() <= r.offset || !r.filter.matchesChunk(c) {
		r.seq, r.offset = r.seq+1, max(r.offset, c.End())
		return true
	}
	if !sc.hasRoom(r) {
		return false
	}
	d := &sc.chunk
	d.Buffer, d.Data = st.entries(r.block, c, chunk.Stream)
	d.Header, d.Committed = c.Header, max(st.tail, c.Offset)
	if c.region != nil {
		d.Regions = append(d.Regions, c.region)
	}
	for r.seq++; r.seq <= r.block.to; r.seq++ {
		if next := &r.block.chunks[r.seq-r.block.first()]; !r.filter.matchesChunk(next) || !d.join(next) {
			break
		}
	}
	st.sendChunk(r, sc, out)
	return true
}

// hasRoom reports whether the subscription r may get another chunk.
func (sc *scratch) hasRoom(r *chunkReader) bool {
	if sc.room <= 0 {
		sc.room = r.sub.Subscriber.Room()
	}
	return sc.room > 0
}

// deliverConverted is deliverChunk for a chunk that reaches Format Stream by way of Format AMQP091. Such a chunk may
// have more messages than the protocol's chunks can have. So each call delivers only a run of consecutive messages.
func (st *Stream) deliverConverted(c *cachedChunk, r *chunkReader, sc *scratch, out *queue.Effects) bool {
	if !sc.hasRoom(r) {
		return false
	}
	_, data := st.messagesOf(c, r, sc, out)
	from, count := r.at, uint32(0)
	var e chunk.Entry
	for count < chunk.MaxEntries && (count == 0 || r.at-from < chunkBytes) {
		rest, ok := e.Parse(data[r.at:])
		wanted := c.Offset+uint64(r.passed) >= r.offset && !e.Absent()
		if !ok || !wanted && count > 0 {
			break
		}
		r.at, r.passed = len(data)-len(rest), r.passed+1
		if wanted {
			count++
		} else {
			from, r.offset = r.at, max(r.offset, c.Offset+uint64(r.passed))
		}
	}
	if count > 0 {
		d := &sc.chunk
		d.Buffer, d.Data = buffered(r.at-from, func(b []byte) []byte { return chunk.ToStream(b, data[from:r.at]) })
		defer d.Buffer.Release(1)
		d.Offset, d.Count, d.Entries = c.Offset+uint64(r.passed-count), count, uint16(count)
		d.Format, d.Time, d.Size, d.CRC = chunk.Stream, c.Time, uint64(len(d.Data)), crc32.ChecksumIEEE(d.Data)
		d.Committed = max(st.tail, d.Offset)
		st.sendChunk(r, sc, out)
	}
	if count == 0 || r.at == len(data) {
		r.leaveEntries(c)
	}
	return true
}

// sendChunk passes sc.chunk to the subscription r.
func (st *Stream) sendChunk(r *chunkReader, sc *scratch, out *queue.Effects) {
	to, d := r.sub.Subscriber, &sc.chunk
	out.Hold(to)
	to.Deliver(d)
	sc.room -= int(d.Size)
	r.offset, r.checked, r.credit = d.End(), r.checked+d.Size, r.credit-1
	st.counters.DeliveredNoAck += uint64(d.Count)
	clear(d.Regions)
	*d = Chunk{Regions: d.Regions[:0]}
}
