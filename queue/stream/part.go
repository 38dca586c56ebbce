package stream

import (
	"context"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A compressed batch of a kilobyte may unpack to 64 MiB. So a chunk that is large in Format AMQP091 is never converted
// as a whole, nor by a runner. A reader gets the part that begins at its offset, and the batch is unpacked again for
// the next part.

// partBytes is the chunk.ConvertedSize of a part, of the largest chunk that is converted as a whole, and of the chunks
// that a runner converts before it looks at its inbox again. Tests make it small; nothing else changes it.
var partBytes = 4 << 20

// forConsumers returns the conversion for the stream's own consumers. Their messages go from this node straight to the
// clients, so the sections do not depend on the cluster version. Nor may they: a reader remembers its place in bytes.
func (st *Stream) forConsumers() chunk.Conversion {
	return chunk.Conversion{Stream: st.host.Config().Name, Sections: true}
}

// forQueues returns the conversion for subscriptions and the operators' tools. Their messages may reach other nodes,
// and the logs of other queues.
func (st *Stream) forQueues() chunk.Conversion {
	return chunk.Conversion{Stream: st.host.Config().Name, Sections: st.host.AllowsSections()}
}

// weight returns the approximate memory of the messages of c in Format AMQP091, in bytes.
func (c *cachedChunk) weight() int { return chunk.ConvertedSize(&c.Header, c.data) }

// large reports whether c is converted in parts.
func (c *cachedChunk) large() bool { return c.Format != chunk.AMQP091 && c.weight() > partBytes }

// converted reports whether c.other is there, and has the message with an offset if c has it.
func (c *cachedChunk) converted(offset uint64) bool {
	i := max(offset, c.Offset) - c.Offset
	return c.otherBuf != nil && (c.partEnd == 0 || uint64(c.partFirst) <= i && i < uint64(c.partEnd))
}

// convert prepares c.entries for Format AMQP091, and returns the offset after these entries. Of a large chunk they are
// the part that begins at an offset, or at the chunk's first message if that is later. convert waits for its turn, so
// the caller must not be a runner. c must not be in a cache yet. The error is that of queue.Account.Unpack.
func (c *cachedChunk) convert(
	ctx context.Context, offset uint64, how chunk.Conversion, a *queue.Account,
) (end uint64, err error) {
	const lightParts = 16 // a chunk below this fraction of a part is not worth a turn
	weight := c.weight()  // all of a large chunk is unpacked for each part
	if c.Format == chunk.AMQP091 || weight <= partBytes/lightParts {
		return c.End(), nil
	}
	if weight <= partBytes {
		return c.End(), a.Unpack(ctx, false, func() int {
			c.entries(chunk.AMQP091, how)
			return weight
		})
	}
	c.forgetOther()
	first := uint32(min(max(offset, c.Offset), c.End()-1) - c.Offset)
	err = a.Unpack(ctx, true, func() int {
		data, count := chunk.PartToAMQP091(nil, c.Format, c.data, how, int(first), partBytes)
		c.otherBuf = amqp.TightBuffer(len(data))
		c.other = append(c.otherBuf.Bytes()[:0], data...)
		c.partFirst, c.partEnd = first, first+uint32(count)
		if count == 0 { // the entries are malformed; readers must get past them
			c.partEnd = c.Count
		}
		return weight
	})
	return c.Offset + uint64(c.partEnd), err
}

// findPart returns a block with the part of its chunk at which r stands; nil if there is none.
func (c *blockCache) findPart(r *chunkReader) *block {
	for _, b := range c.list {
		if b.from == r.seq && len(b.chunks) == 1 && b.chunks[0].partEnd != 0 && b.chunks[0].converted(r.offset) {
			return b
		}
	}
	return nil
}

// requestPart makes r wait for a block that has only its chunk, with the part that begins at its offset.
func (c *blockCache) requestPart(r *chunkReader) {
	want := blockRequest{from: r.seq, part: true, offset: r.offset}
	c.await(r, want, func(o blockRequest) bool { return o == want })
}
