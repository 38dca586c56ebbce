package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer/wire"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/client"
)

// A logCopy is one log of a backup that is being made. One goroutine at a time uses it.
type logCopy struct {
	Log
	source wire.Log
	queue  definitions.Queue // zero for an exchange

	// spare has blocks that the copy has given up, by the number of their first record. If the same bytes are read
	// again, such a block is used again.
	spare   map[uint64]*Block
	skipped []marker // the records that the broker has skipped since the last update

	// of the present attempt
	cut         *wire.State // nil until wire.StepCut has succeeded
	listedAtEnd bool        // the queue still existed after all cuts

	err          error     // of the present attempt
	failingSince time.Time // zero unless the last attempt to copy has failed
}

// A marker stands for records that no block has.
type marker struct {
	from, to   uint64
	unreadable bool // else transient
}

// sparseRatio limits the room that settled messages take. A block is rewritten if it has more than that many records
// for each live record.
const sparseRatio = 4

// update makes the blocks have the live records of a state, apart from those that are settled meanwhile.
//
// Within an epoch a number always belongs to the same record, so the blocks stay. In another epoch all records are read
// again. The reads then end where the former blocks end, so that unchanged records give the same blocks.
func (c *logCopy) update(ctx context.Context, b *creation, st *wire.State) error {
	former := c.Blocks
	c.Blocks, c.skipped = nil, nil
	next := uint64(1)
	var kept []*Block
	for _, block := range former {
		live := st.Live.Within(block.First, block.Last)
		n := live.Len()
		if c.Epoch == st.Epoch && n*sparseRatio >= block.Records && live.Intersect(block.Live).Len() == n {
			block.Live, kept = live, append(kept, block)
		} else if n > 0 {
			c.spare[block.First] = block
		}
	}
	c.Epoch = st.Epoch
	for i, block := range kept {
		if err := c.read(ctx, b, false, st.Live.Within(next, block.First-1)); err != nil {
			c.Blocks = append(c.Blocks, kept[i:]...)
			return err
		}
		c.Blocks, next = append(c.Blocks, block), block.Last+1
	}
	return c.read(ctx, b, false, st.Live.Within(next, wire.MaxNumber))
}

// read appends blocks with the records wanted, of the log or of its tail.
func (c *logCopy) read(ctx context.Context, b *creation, tail bool, wanted wire.Numbers) error {
	starts := slices.Sorted(maps.Keys(c.spare))
	for from := wanted.First(); from != 0; {
		r := wire.Read{Log: c.source.Number, Epoch: c.Epoch, Tail: tail, From: from, To: wanted.Last()}
		r.MaxBytes = b.blockSize
		switch i, found := slices.BinarySearch(starts, from); {
		case found:
			r.To, r.MaxBytes = min(r.To, c.spare[from].Last), max(r.MaxBytes, c.spare[from].RawSize)
		case i < len(starts):
			r.To = min(r.To, starts[i]-1)
		}
		end, err := c.readBlock(ctx, b, r)
		if err != nil {
			return err
		}
		from = wanted.Next(end + 1)
	}
	return nil
}

var errIncompleteAnswer = errors.New("the node's answer has ended early")

// readBlock makes one request, and appends its records as a block. end is the last number that the answer covers.
func (c *logCopy) readBlock(ctx context.Context, b *creation, r wire.Read) (end uint64, err error) {
	buf := borrow()
	defer func() {
		if buf != nil {
			buffers.Put(buf)
		}
	}()
	answer := bytes.NewBuffer(slices.Grow(*buf, blockSize+blockSize/8))
	err = b.broker.post(ctx, b.path+client.Path("nodes", c.source.Node, "read"), r, answer)
	*buf = answer.Bytes()
	if err != nil {
		return 0, err
	}
	block, skipped := new(Block), c.skipped
	raw, err := wire.Filter(*buf, func(h *wire.Header, _ []byte) bool {
		switch h.Kind {
		case wire.MarkEnd:
			end = h.Number
		case wire.MarkTransient, wire.MarkUnreadable:
			skipped = addMarker(skipped, h.Number, h.Kind == wire.MarkUnreadable)
		default:
			block.Live.Add(h.Number, h.Number)
			return true
		}
		return false
	})
	if err != nil || end < r.From {
		return 0, errIncompleteAnswer
	}
	c.skipped = skipped
	if len(raw) == 0 {
		return end, nil
	}
	block.First, block.Last, block.Records = block.Live.First(), block.Live.Last(), block.Live.Len()
	block.RawSize, block.Digest = len(raw), digestOf(raw)
	if same := c.spare[block.First]; same != nil && same.Digest == block.Digest {
		same.Live, block = block.Live, same
	} else {
		*buf = raw
		b.store(ctx, block, buf)
		buf = nil
	}
	c.Blocks = append(c.Blocks, block)
	b.options.progress(0, int64(block.RawSize))
	return end, b.broker.pace(ctx, block.RawSize)
}

func addMarker(list []marker, number uint64, unreadable bool) []marker {
	if n := len(list); n > 0 && list[n-1].to+1 == number && list[n-1].unreadable == unreadable {
		list[n-1].to = number
		return list
	}
	return append(list, marker{number, number, unreadable})
}

// finish appends the tail, and removes the records that were settled before the cut.
func (c *logCopy) finish(ctx context.Context, b *creation, end *wire.State) error {
	cut := c.cut.Live
	c.Messages, c.Transient, c.Deliveries = c.cut.Messages, c.cut.Transient, c.cut.Deliveries
	var blocks []*Block
	for _, block := range c.Blocks {
		block.Live = block.Live.Intersect(cut)
		if len(block.Live) > 0 {
			blocks = append(blocks, block)
		}
	}
	c.Blocks, c.Delivered = blocks, end.Delivered
	if err := c.read(ctx, b, true, end.Live); err != nil {
		return err
	}
	// The tail has the live records of the cut that are not in the earlier blocks, and all later records.
	wanted := cut
	if first := end.Live.First(); first != 0 {
		wanted = append(cut.Within(1, first-1), end.Live...)
	}
	var found, unreadable uint64
	for _, block := range c.Blocks {
		found += block.Live.Intersect(wanted).Len()
	}
	for _, m := range c.skipped {
		n := wanted.Within(m.from, m.to).Len()
		found += n
		if m.unreadable {
			unreadable += n
		}
	}
	c.Unreadable = unreadable
	if found != wanted.Len() || cut.Intersect(wanted).Len() != cut.Len() { // no backup may look whole and not be
		return fmt.Errorf("the node has sent %d of %d records", found, wanted.Len())
	}
	return nil
}
