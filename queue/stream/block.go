package stream

import (
	"hash/crc32"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A block is the chunks of one read or one commit.
type block struct {
	from, to   uint64        // numbers that the block covers; numbers before the first chunk have no readable record
	chunks     []cachedChunk // with consecutive numbers, up to to
	lost       uint64        // unreadable records before the first chunk
	producers  []byte        // of the first chunk, for chunk.ParseProducers
	hasRegions bool          // some chunks have a region

	cacheEntry
	dropped bool // the block has left the cache
}

// A cachedChunk is a chunk in memory.
type cachedChunk struct {
	chunkHeader
	trailer chunk.Trailer
	buf     *amqp.Buffer      // holds data, with a reference
	data    []byte            // entries
	region  *store.FileRegion // with a reference, in place of buf and data: the entries are still in the file

	visibility visibility // see hideUncommitted

	otherBuf *amqp.Buffer // holds other, with a reference; nil until a reader needs it
	other    []byte       // entries in Format Stream if the chunk has Format AMQP091, and otherwise in AMQP091
	// In a large chunk other has only the messages with these indexes, see convert. Otherwise both are 0.
	partFirst, partEnd uint32
}

// entries returns the entries of c in its own format, or in that of c.other. In Format AMQP091 a large chunk needs
// convert first.
func (c *cachedChunk) entries(format chunk.Format, how chunk.Conversion) (*amqp.Buffer, []byte) {
	if c.Count == 0 { // a compaction's chunk has other contents
		return c.buf, nil
	}
	if c.Format == format {
		return c.buf, c.data
	}
	if c.otherBuf != nil {
		return c.otherBuf, c.other
	}
	c.otherBuf, c.other = buffered(max(len(c.data), int(c.Unpacked)), func(b []byte) []byte {
		if format == chunk.Stream {
			return chunk.ToStream(b, c.data)
		}
		return chunk.ToAMQP091(b, c.Format, c.data, how)
	})
	if format == chunk.Stream {
		c.Entries, c.CRC = uint16(c.Count), crc32.ChecksumIEEE(c.other)
	}
	return c.otherBuf, c.other
}

// buffered returns the bytes that convert appends for about size bytes of input, in a buffer with one reference.
func buffered(size int, convert func([]byte) []byte) (*amqp.Buffer, []byte) {
	buf := amqp.NewBuffer(2 * size)
	data := convert(buf.Bytes()[:0])
	if room := len(buf.Bytes()); cap(data) != room || 4*len(data) < room {
		defer buf.Release(1)
		buf = amqp.TightBuffer(len(data))
		data = append(buf.Bytes()[:0], data...)
	}
	return buf, data
}

// forgetOther releases the converted entries.
func (c *cachedChunk) forgetOther() {
	if c.otherBuf != nil {
		c.otherBuf.Release(1)
		c.otherBuf, c.other, c.partFirst, c.partEnd = nil, nil, 0, 0
	}
}

const (
	blockBytes     = 256 << 10 // size of a read
	cachedOverhead = 256       // bytes of a cached chunk besides its parts
)

// blockOf returns the block for the result of reading [from, to], and takes over list. The block ends before the first
// record that is missing after a chunk, so that a reader meets a gap only at the beginning of a block.
func blockOf(from, to uint64, list []store.Message) *block {
	b := &block{from: from, to: to, chunks: make([]cachedChunk, 0, len(list))}
	ended := false
	for i := range list {
		rec := &list[i]
		header, rest, err := chunk.ParseHeader(rec.Address)
		trailer, terr := chunk.ParseTrailer(rec.Address, rec.Props)
		good := err == nil && terr == nil
		ended = ended || len(b.chunks) > 0 && (!good || rec.Seq != b.to+1)
		if ended {
			rec.Release()
			continue
		}
		b.to = rec.Seq
		if !good {
			b.lost++
			rec.Release()
			continue
		}
		if len(b.chunks) == 0 {
			b.producers = rest
		}
		c := cachedChunk{chunkHeader: chunkHeader{rec.Seq, header}, trailer: trailer, data: rec.Body}
		c.region, _ = rec.Memory.(*store.FileRegion)
		if c.region == nil {
			c.buf = rec.Memory.(*amqp.Buffer)
		}
		b.chunks, b.hasRegions = append(b.chunks, c), b.hasRegions || c.region != nil
	}
	store.Recycle(list)
	return b
}

// wholeBlock returns the block for chunks with consecutive numbers, and takes over the chunks.
func wholeBlock(chunks []cachedChunk) *block {
	return &block{from: chunks[0].seq, to: chunks[len(chunks)-1].seq, chunks: chunks}
}

// inPrefix reports whether b has a chunk of a compacted prefix. The numbers before such a chunk are replaced, not
// missing.
func (b *block) inPrefix() bool { return len(b.chunks) > 0 && b.chunks[0].InPrefix() }

func (b *block) covers(seq uint64) bool {
	return b != nil && !b.dropped && b.from <= seq && seq <= b.to
}

// first returns the number of the first chunk; to+1 if there is none.
func (b *block) first() uint64 { return b.to + 1 - uint64(len(b.chunks)) }

func (b *block) release() {
	for i := range b.chunks {
		b.chunks[i].release()
	}
	b.chunks, b.producers, b.dropped = nil, nil, true
}

func (c *cachedChunk) release() {
	c.forgetOther()
	if c.region != nil {
		c.region.Release(1)
	} else {
		c.buf.Release(1)
	}
}
