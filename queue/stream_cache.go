package queue

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A block is the chunks of one read or one commit.
type block struct {
	from, to  uint64   // numbers that it covers; those before the first chunk have no readable record
	chunks    []cached // with consecutive numbers, up to to
	lost      uint64   // unreadable records before the first chunk
	awaited   bool     // no copy has answered in time for the last record; see finder.log
	producers []byte   // of the first chunk, for chunk.ParseProducers
	lent      bool     // some chunks have a loan

	bytes   int64 // charged to the cache
	used    int64 // time of the last use
	dropped bool  // it has left the cache
}

// cached is a chunk in memory.
type cached struct {
	label
	trailer chunk.Trailer
	buf     *amqp.Buffer      // holds data, with a reference
	data    []byte            // entries
	loan    *store.FileRegion // with a reference, in place of buf and data

	otherBuf *amqp.Buffer // holds other, with a reference; nil until a reader needs it
	other    []byte       // entries in the other format
	// In a large chunk other has only the messages with these indexes, see convertPart. Otherwise both are 0.
	partFirst, partEnd uint32
}

// entries returns the entries of c in a format. stream is the name of the stream. In Format AMQP091 a large chunk needs
// convertPart first.
func (c *cached) entries(format chunk.Format, stream string) (*amqp.Buffer, []byte) {
	if c.Format == format || c.Count == 0 {
		return c.buf, c.data
	}
	if c.otherBuf != nil {
		return c.otherBuf, c.other
	}
	buf := amqp.NewBuffer(2 * len(c.data))
	if format == chunk.Stream {
		c.other = chunk.ToStream(buf.Bytes()[:0], c.data)
		c.Entries, c.CRC = uint16(c.Count), crc32.ChecksumIEEE(c.other)
	} else {
		c.other = chunk.ToAMQP091(buf.Bytes()[:0], c.data, stream)
	}
	if room := len(buf.Bytes()); cap(c.other) != room || 4*len(c.other) < room {
		defer buf.Release(1)
		buf = amqp.TightBuffer(len(c.other))
		c.other = append(buf.Bytes()[:0], c.other...)
	}
	c.otherBuf = buf
	return buf, c.other
}

// forgetOther releases the converted entries.
func (c *cached) forgetOther() {
	if c.otherBuf != nil {
		c.otherBuf.Release(1)
		c.otherBuf, c.other, c.partFirst, c.partEnd = nil, nil, 0, 0
	}
}

// entries returns the entries of c, a chunk of b, in a format. A conversion stays in the cache for other readers.
func (st *stream) entries(b *block, c *cached, format chunk.Format) (*amqp.Buffer, []byte) {
	had := len(c.other)
	buf, data := c.entries(format, st.q.cfg.Name)
	st.cache.charge(b, int64(len(c.other)-had))
	return buf, data
}

const (
	blockBytes     = 256 << 10 // size of a read
	cachedOverhead = 256       // bytes of a cached chunk besides its parts
)

// blockOf returns the block for the result of reading [from, to], and takes over list. The block ends before the first
// record that is missing after a chunk, so that a reader meets a gap only at the beginning of a block.
func blockOf(from, to uint64, list []store.Message) *block {
	b := &block{from: from, to: to, chunks: make([]cached, 0, len(list))}
	ended := false
	for i := range list {
		rec := &list[i]
		head, rest, err := chunk.ParseHeader(rec.Address)
		trailer, terr := chunk.ParseTrailer(rec.Address, rec.Props)
		good := rec.Err == nil && err == nil && terr == nil
		ended = ended || len(b.chunks) > 0 && (!good || rec.Seq != b.to+1)
		if ended {
			release(list[i : i+1])
			continue
		}
		b.to = rec.Seq
		if !good {
			b.lost++
			release(list[i : i+1])
			continue
		}
		if len(b.chunks) == 0 {
			b.producers = rest
		}
		c := cached{label: label{rec.Seq, head}, trailer: trailer, data: rec.Body}
		c.loan, _ = rec.Memory.(*store.FileRegion)
		if c.loan == nil {
			c.buf = rec.Memory.(*amqp.Buffer)
		}
		b.chunks, b.lent = append(b.chunks, c), b.lent || c.loan != nil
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
		c := &b.chunks[i]
		c.forgetOther()
		if c.loan != nil {
			c.loan.Release(1)
		} else {
			c.buf.Release(1)
		}
	}
	b.chunks, b.producers, b.dropped = nil, nil, true
}

// blocks is the cache that a stream's consumers on one node share. A consumer holds no block: any may be dropped
// between two batches, so consumers that have stopped reading cost no memory.
type blocks struct {
	list    []*block
	bytes   int64
	budget  *Cache   // charged for bytes
	account *Account // likewise

	reads   []*blockRead // in order of request
	running int          // reads that have been started
	retryAt int64        // no read is started before; 0: no limit
	sweepAt int64        // when unused blocks are dropped; 0: there are no blocks
}

// A blockRead is a request for the block that begins at a number.
type blockRead struct {
	from    uint64
	lend    bool
	part    bool   // see requestPart
	offset  uint64 // at which the part begins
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

// find returns a block in which r can go on, nil if there is none.
func (c *blocks) find(r *reader) *block {
	for _, b := range slices.Backward(c.list) {
		if b.covers(r.seq) && (!b.lent || r.borrows()) {
			return b
		}
	}
	return nil
}

// add takes over b.
func (c *blocks) add(now int64, b *block, budget *Cache) {
	c.budget = budget
	bytes := 4 << 10 // the smallest buffer
	for i := range b.chunks {
		k := &b.chunks[i]
		bytes += len(k.data) + len(k.other) + len(k.trailer.Filter) + len(k.trailer.Tracking) + cachedOverhead
	}
	b.used, c.list = now, append(c.list, b)
	c.charge(b, int64(bytes))
	c.sweepAt = cmp.Or(c.sweepAt, now+blockLife)
}

// charge counts n more bytes of b.
func (c *blocks) charge(b *block, n int64) {
	if n != 0 {
		b.bytes += n
		c.bytes += n
		c.budget.Add(n)
		c.account.Cache(n)
	}
}

// forgetOthers releases the converted entries of all chunks of b.
func (c *blocks) forgetOthers(b *block) {
	for i := range b.chunks {
		c.charge(b, -int64(len(b.chunks[i].other)))
		b.chunks[i].forgetOther()
	}
}

// drop drops the blocks for which unwanted returns true.
func (c *blocks) drop(unwanted func(*block) bool) {
	c.list = slices.DeleteFunc(c.list, func(b *block) bool {
		if !unwanted(b) {
			return false
		}
		c.charge(b, -b.bytes)
		b.release()
		return true
	})
	if len(c.list) == 0 {
		c.list, c.sweepAt = nil, 0
	}
}

// trim applies the limits. While the cache of all queues is full, each of the consumers may keep one block, as far
// as the node's budget allows.
func (c *blocks) trim(now int64, consumers int) {
	if c.sweepAt != 0 && now >= c.sweepAt {
		c.sweepAt = now + blockLife
		c.drop(func(b *block) bool { return now-b.used >= blockLife })
	}
	// One block stays whatever its size, or a large message would be read again for each consumer.
	for len(c.list) > blocksMax || c.bytes > blocksBytesMax && len(c.list) > 1 ||
		len(c.list) > consumers && c.budget.Full() || !c.account.MayCache(c.bytes) {
		oldest := slices.MinFunc(c.list, func(a, b *block) int { return cmp.Compare(a.used, b.used) })
		c.drop(func(b *block) bool { return b == oldest })
	}
}

// clear drops all blocks, and discards the results of running reads.
func (c *blocks) clear() {
	c.drop(func(*block) bool { return true })
	*c = blocks{account: c.account}
}

func (c *blocks) deadline() int64 { return sooner(c.sweepAt, c.retryAt) }

// request makes r wait for the block that begins at its chunk.
func (c *blocks) request(r *reader) {
	for _, read := range c.reads {
		if read.from == r.seq && !read.part && (!read.lend || r.borrows()) {
			read.waiting = append(read.waiting, r)
			return
		}
	}
	c.reads = append(c.reads, &blockRead{from: r.seq, lend: r.borrows(), waiting: []*reader{r}})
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
		if read.part {
			to = from
		}
		st.readFunc(read.lend)(from, to, blockBytes, func(list []store.Message, err error) {
			b := blockOf(from, to, list)
			hand := func() { q.post(inTurn, func(now int64) { st.haveRead(now, read, b, err) }, b.release) }
			if !read.part || len(b.chunks) == 0 {
				hand()
				return
			}
			go func() { // ends with the conversion, which must not hold up the store's reader
				b.chunks[0].convertPart(read.offset, q.cfg.Name, st.account)
				hand()
			}()
		})
	}
}

// readFunc returns the function that reads committed chunks, or lends them if it can.
func (st *stream) readFunc(lend bool) func(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	switch {
	case !lend:
		return st.source().Read
	case st.copies != nil:
		return st.copies.Lend
	}
	return Lending(st.source()).Read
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
	if w := &st.writer; len(b.chunks) > 0 && b.chunks[0].seq == w.oldest.seq {
		w.oldest = b.chunks[0].label // see awaitOldest
	}
	for k := range b.chunks {
		st.advance(0, b.chunks[k].End())
		st.tally.Read += uint64(b.chunks[k].Count)
	}
	c.add(now, b, st.budget())
}
