package queue

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/chunk"
)

// A block is the chunks of one read or one commit.
type block struct {
	from, to  uint64   // numbers that it covers; those before the first chunk have no readable record
	chunks    []cached // with consecutive numbers, up to to
	lost      uint64   // unreadable records before the first chunk
	producers []byte   // of the first chunk, for chunk.ParseProducers

	bytes   int64 // charged to the cache
	used    int64 // time of the last use
	dropped bool  // it has left the cache
}

// cached is a chunk in memory.
type cached struct {
	mark
	buf  *amqp.Buffer // holds data, with a reference
	data []byte       // entries
}

// blockBytes is the size of a read.
const blockBytes = 256 << 10

// blockOf returns the block for the result of reading [from, to], and takes over list. The block ends before the first
// record that is missing after a chunk, so that a reader meets a gap only at the beginning of a block.
func blockOf(from, to uint64, list []store.Message) *block {
	b := &block{from: from, to: to, chunks: make([]cached, 0, len(list))}
	ended := false
	for i := range list {
		rec := &list[i]
		head, rest, err := chunk.ParseHead(rec.Address)
		good := rec.Err == nil && err == nil
		if ended = ended || len(b.chunks) > 0 && (!good || rec.Seq != b.to+1); ended {
			release(list[i : i+1])
			continue
		}
		if b.to = rec.Seq; !good {
			b.lost++
			release(list[i : i+1])
			continue
		}
		if len(b.chunks) == 0 {
			b.producers = rest
		}
		b.chunks = append(b.chunks, cached{mark{rec.Seq, head}, rec.Memory.(*amqp.Buffer), rec.Body})
	}
	store.Recycle(list)
	return b
}

func (b *block) covers(seq uint64) bool {
	return b != nil && !b.dropped && b.from <= seq && seq <= b.to
}

// first returns the number of the first chunk; to+1 if there is none.
func (b *block) first() uint64 { return b.to + 1 - uint64(len(b.chunks)) }

func (b *block) release() {
	for i := range b.chunks {
		b.chunks[i].buf.Release(1)
	}
	b.chunks, b.producers, b.dropped = nil, nil, true
}

// blocks is the cache that a stream's consumers on one node share. A consumer holds no block: any may be dropped
// between two batches, so consumers that have stopped reading cost no memory.
type blocks struct {
	list   []*block
	bytes  int64
	budget *Cache // charged for bytes

	reads   []*blockRead // in order of request
	running int          // reads that have been started
	retryAt int64        // no read is started before; 0: no limit
	sweepAt int64        // when unused blocks are dropped; 0: there are no blocks
}

// A blockRead is a request for the block that begins at a number.
type blockRead struct {
	from    uint64
	waiting []*reader
	started bool
}

const (
	blocksMax      = 256      // in one stream's cache, which is searched linearly
	blocksBytesMax = 32 << 20 // in one stream's cache: how far apart consumers can be and still share a read
	blockLife      = 2000     // milliseconds for which an unused block stays
	blockReadsMax  = 4        // at the same time
	rereadAfter    = 100      // milliseconds after a failed read
)

// find returns a block that covers seq, nil if there is none.
func (c *blocks) find(seq uint64) *block {
	for _, b := range slices.Backward(c.list) {
		if b.covers(seq) {
			return b
		}
	}
	return nil
}

// add takes over b.
func (c *blocks) add(now int64, b *block, budget *Cache) {
	c.budget = budget
	b.used, b.bytes = now, 4<<10 // the smallest buffer
	for i := range b.chunks {
		b.bytes += int64(len(b.chunks[i].data)) + itemOverhead
	}
	c.list, c.bytes = append(c.list, b), c.bytes+b.bytes
	c.budget.Add(b.bytes)
	c.sweepAt = cmp.Or(c.sweepAt, now+blockLife)
}

// drop drops the blocks for which unwanted returns true.
func (c *blocks) drop(unwanted func(*block) bool) {
	c.list = slices.DeleteFunc(c.list, func(b *block) bool {
		if !unwanted(b) {
			return false
		}
		c.bytes -= b.bytes
		c.budget.Add(-b.bytes)
		b.release()
		return true
	})
	if len(c.list) == 0 {
		c.list, c.sweepAt = nil, 0
	}
}

// trim applies the limits. While the cache of all queues is full, each of the consumers may keep one block.
func (c *blocks) trim(now int64, consumers int) {
	if c.sweepAt != 0 && now >= c.sweepAt {
		c.sweepAt = now + blockLife
		c.drop(func(b *block) bool { return now-b.used >= blockLife })
	}
	// One block stays whatever its size, or a large message would be read again for each consumer.
	for len(c.list) > blocksMax || c.bytes > blocksBytesMax && len(c.list) > 1 ||
		len(c.list) > consumers && c.budget.Full() {
		oldest := slices.MinFunc(c.list, func(a, b *block) int { return cmp.Compare(a.used, b.used) })
		c.drop(func(b *block) bool { return b == oldest })
	}
}

// clear drops all blocks, and discards the results of running reads.
func (c *blocks) clear() {
	c.drop(func(*block) bool { return true })
	*c = blocks{}
}

func (c *blocks) deadline() int64 { return sooner(c.sweepAt, c.retryAt) }

// request makes r wait for the block that begins at its chunk.
func (c *blocks) request(r *reader) {
	for _, read := range c.reads {
		if read.from == r.seq {
			read.waiting = append(read.waiting, r)
			return
		}
	}
	c.reads = append(c.reads, &blockRead{from: r.seq, waiting: []*reader{r}})
}

// startReads starts the oldest requests.
func (st *stream) startReads(now int64) {
	q, c := st.q, &st.cache
	if !waited(now, c.retryAt, rereadAfter) {
		return
	}
	c.retryAt = 0
	for _, read := range c.reads {
		if c.running == blockReadsMax {
			return
		}
		if read.started {
			continue
		}
		read.started = true
		c.running++
		from, to := read.from, st.last
		for _, b := range c.list {
			if b.from > from {
				to = min(to, b.from-1)
			}
		}
		st.source().Read(from, to, blockBytes, func(list []store.Message, err error) {
			b := blockOf(from, to, list)
			q.post(inTurn, func(now int64) { st.haveRead(now, read, b, err) }, b.release)
		})
	}
}

// haveRead applies the result of a read.
func (st *stream) haveRead(now int64, read *blockRead, b *block, err error) {
	c := &st.cache
	i := slices.Index(c.reads, read)
	if i < 0 {
		b.release()
		return
	}
	c.running--
	c.reads = slices.Delete(c.reads, i, i+1)
	for _, r := range read.waiting {
		st.readers.wake(r)
	}
	if err != nil { // the readers ask again, behind the other requests
		c.retryAt = now + rereadAfter
		return
	}
	// A single node's log does not report records that were lost before the last start.
	if oldest := st.writer.oldest.seq; oldest != 0 && b.from > oldest && b.first() > b.from {
		b.lost = max(b.lost, 1)
	}
	for k := range b.chunks {
		st.advance(0, b.chunks[k].End())
		st.tally.Read += uint64(b.chunks[k].Count)
	}
	c.add(now, b, st.budget())
}
