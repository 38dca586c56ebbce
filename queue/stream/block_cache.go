package stream

import (
	"context"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// entries returns the entries of c, a chunk of b, in a format. A conversion stays in the cache for other readers.
func (st *Stream) entries(b *block, c *cachedChunk, format chunk.Format) (*amqp.Buffer, []byte) {
	had := len(c.other)
	buf, data := c.entries(format, st.forConsumers())
	st.cache.charge(b, int64(len(c.other)-had))
	return buf, data
}

// A blockCache has the blocks that a stream's consumers on one node share. A consumer holds no block: any block may be
// dropped between two batches, so consumers that have stopped reading cost no memory. The runner owns the cache.
type blockCache struct {
	lru[*block, blockRequest, *chunkReader]
	running int    // loads that have been started
	retryAt int64  // no load is started before this time; 0: no limit
	cut     uint64 // of the newest base that a read has met, see admit

	wanted context.Context // of the conversions of parts, which ends with the last consumer; nil before the first
	cancel context.CancelFunc
}

// A blockRequest asks for the block that begins at a chunk.
type blockRequest struct {
	from    uint64
	regions bool   // the entries may stay in the file
	part    bool   // see requestPart
	offset  uint64 // at which the part begins
}

type blockLoad = cacheLoad[blockRequest, *chunkReader]

const (
	blocksMax     = 256 // in one stream's cache, which is searched linearly
	blockReadsMax = 4   // at the same time
	rereadAfter   = 100 // milliseconds after a failed read
)

// find returns a block in which r can go on, nil if there is none.
func (c *blockCache) find(r *chunkReader) *block {
	for _, b := range slices.Backward(c.list) {
		if b.covers(r.seq) && (!b.hasRegions || r.takesRegions()) {
			return b
		}
	}
	return nil
}

// add takes over b.
func (c *blockCache) add(now int64, b *block, budget *queue.Cache) {
	c.budget = budget
	bytes := 4 << 10 // the smallest buffer
	for i := range b.chunks {
		k := &b.chunks[i]
		bytes += len(k.data) + len(k.other) + len(k.trailer.Filter) + len(k.trailer.Tracking) + cachedOverhead
	}
	c.insert(now, len(c.list), b, int64(bytes))
}

// admit reports whether the cache may have b, whose read began when c.cut was cutBefore. A reader within a chunk of a
// base stands at the number of the last chunk that is replaced. In the replaced chunks that reader would skip or repeat
// messages. So the first block of a compacted prefix drops these chunks, and earlier reads do not bring them back.
func (c *blockCache) admit(b *block, cutBefore uint64) bool {
	if b.inPrefix() && b.chunks[0].Cut > c.cut {
		c.cut = b.chunks[0].Cut
		c.drop(func(old *block) bool { return old.from <= c.cut })
		return true
	}
	return cutBefore == c.cut
}

// forgetOthers releases the converted entries of all chunks of b.
func (c *blockCache) forgetOthers(b *block) {
	for i := range b.chunks {
		c.charge(b, -int64(len(b.chunks[i].other)))
		b.chunks[i].forgetOther()
	}
}

// trim applies the limits. While the node's cache is full, each of the consumers may keep one block.
func (c *blockCache) trim(now int64, consumers int) {
	c.sweep(now)
	c.evict(blocksMax, consumers, c.budget)
	if consumers == 0 {
		c.endConversions()
	}
}

// endConversions makes the conversions fail that wait for their turn.
func (c *blockCache) endConversions() {
	if c.cancel != nil {
		c.cancel()
		c.wanted, c.cancel = nil, nil
	}
}

// clear drops all blocks, and discards the results of running reads.
func (c *blockCache) clear() {
	c.dropAll()
	c.endConversions()
	c.budget, c.loads, c.running, c.retryAt, c.cut = nil, nil, 0, 0, 0
}

func (c *blockCache) deadline() int64 { return clock.Sooner(c.sweepAt, c.retryAt) }

// request makes r wait for the block that begins at its chunk.
func (c *blockCache) request(r *chunkReader) {
	c.await(r, blockRequest{from: r.seq, regions: r.takesRegions()}, func(o blockRequest) bool {
		return o.from == r.seq && !o.part && (!o.regions || r.takesRegions())
	})
}

// startReads starts the oldest requests.
func (st *Stream) startReads(now int64) {
	c := &st.cache
	if !clock.Elapsed(now, c.retryAt, rereadAfter) {
		return
	}
	c.retryAt = 0
	for _, read := range c.loads {
		if c.running == blockReadsMax {
			return
		}
		if read.started {
			continue
		}
		read.started = true
		c.running++
		from, to, cut := read.key.from, st.last, c.cut
		for _, b := range c.list {
			if b.from > from {
				to = min(to, b.from-1)
			}
		}
		if read.key.part {
			to = from
			if c.cancel == nil {
				c.wanted, c.cancel = context.WithCancel(context.Background())
			}
		}
		source, wanted, h := st.source(), c.wanted, st.horizon()
		sk := seeker{source: source, once: true}
		if read.key.regions {
			source = RegionSource(source, chunk.Stream)
		}
		source.Read(from, to, blockBytes, func(list []store.Message, err error) {
			b := blockOf(from, to, list)
			hand := func() { st.host.Post(func(now int64) { st.haveRead(now, read, cut, b, err) }, b.release) }
			converts := read.key.part && len(b.chunks) > 0
			if err != nil || !converts && !b.hasTransactions() {
				hand()
				return
			}
			go func() { // ends with this work, which must not hold up the store's reader
				err = st.hideUncommitted(b, sk, h)
				if err == nil && converts {
					_, err = b.chunks[0].convert(wanted, read.key.offset, st.forConsumers(), st.account)
				}
				hand()
			}()
		})
	}
}

// haveRead applies the result of a read. cutBefore is as for admit.
func (st *Stream) haveRead(now int64, read *blockLoad, cutBefore uint64, b *block, err error) {
	c := &st.cache
	if !c.endLoad(read) {
		b.release()
		return
	}
	c.running--
	for _, r := range read.waiting {
		st.readers.wake(r)
	}
	if err != nil { // the readers ask again, behind the other requests
		c.retryAt = now + rereadAfter
		b.release()
		return
	}
	if !c.admit(b, cutBefore) {
		b.release()
		return
	}
	if st.mayLackChunks(b) {
		b.lost = max(b.lost, 1)
	}
	for k := range b.chunks {
		st.advance(0, b.chunks[k].End())
		st.counters.Read += uint64(b.chunks[k].Count)
	}
	c.add(now, b, st.budget())
}

// mayLackChunks reports whether chunks before the first chunk of b may be lost, although the read has reported none.
// A single node's log does not know the records that were lost before the last start, and neither does a rebuilt index.
func (st *Stream) mayLackChunks(b *block) bool {
	if b.inPrefix() {
		x := st.prefix.Load().index
		return x != nil && x.rebuilt
	}
	oldest := st.writer.oldest.seq
	return oldest != 0 && b.from > oldest && b.first() > b.from
}
