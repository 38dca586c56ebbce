package stream

import (
	"context"
	"errors"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A Fetcher reads a stream as record batches, for the Fetch requests of one Kafka connection. Each request names its
// offset anew, and the Fetcher remembers where the last request has ended. A Fetcher counts as a consumer, and holds no
// data between two calls. One goroutine at a time may use a Fetcher, and that goroutine must not be a runner.
type Fetcher struct {
	tail    *tailReader
	state   queue.TailState // at the last Fetch
	horizon horizon         // likewise
	end     uint64          // likewise: the offset at which the client has to stop
	at      cursor          // zero if it is unknown
	passed  uint64          // offset after the last chunk that had no records for the client
	size    int             // bytes of the last chunk, as a guess at the next chunks; 0: there is no guess
}

// ErrOutOfRange is the error for an offset that the stream's leader neither has nor will use next.
var ErrOutOfRange = errors.New("the offset is not within the stream")

// A FetchLimit says how much a Fetch may return.
type FetchLimit struct {
	Bytes   int
	AtLeast bool // the first batch is returned even if it exceeds Bytes
	Regions bool // the caller can send from files
	// Uncommitted asks for the batches as they are stored. Otherwise they end at the stable offset, and lack markers
	// and aborted records; but see coverGap.
	Uncommitted bool
}

// Batches are whole record batches of one stream, in order. The first batch may begin before the requested offset.
type Batches struct {
	First, Stable, Next uint64 // of the stream's extent
	End                 uint64 // offset after the batches, or the requested offset
	Parts               []BatchPart
	Bytes, Records      int
}

// A BatchPart has some record batches: either Data in Buffer, or Region. It has a reference to that memory. Both are
// verified. No client could do that in the broker's place, because the checksum of a batch leaves its offset out.
type BatchPart struct {
	Data   []byte
	Buffer *amqp.Buffer
	Region *store.FileRegion
}

// Release releases the parts.
func (b *Batches) Release() {
	for _, p := range b.Parts {
		if p.Region != nil {
			p.Region.Release(1)
		} else {
			p.Buffer.Release(1)
		}
	}
	b.Parts, b.Bytes, b.Records = nil, 0, 0
}

// OpenFetcher returns a Fetcher, which must be closed. wake must not block: see Await. OpenFetcher waits for the
// leader. The error is for the client.
func (st *Stream) OpenFetcher(wake func()) (*Fetcher, error) {
	r := st.openTail(wake, true)
	if _, err := r.Prime(0); err != nil {
		r.Close()
		return nil, err
	}
	return &Fetcher{tail: r}, nil
}

// Close ends the Fetcher. It does not wait.
func (f *Fetcher) Close() { f.tail.Close() }

// Await has wake called once, on any goroutine, when the stream has changed since the last Fetch.
func (f *Fetcher) Await() { f.tail.Await(f.state.Version) }

// AtEnd reports whether to.End is the end of a stream that has not changed since the last Fetch. If so, it does what
// Fetch would do: it sets the extent in to. AtEnd does not wait.
func (f *Fetcher) AtEnd(to *Batches) bool {
	tc := f.tail.cache
	tc.mu.Lock()
	defer tc.mu.Unlock()
	if tc.now.Version != f.state.Version || tc.closed || f.at != (cursor{tc.last + 1, tc.end}) || to.End != tc.end {
		return false
	}
	to.First, to.Stable, to.Next = tc.now.First, tc.now.Next, tc.end
	return true
}

// Fetch adds committed batches from the offset to.End on, as far as this node knows them. It waits for the disk and for
// other nodes. The error is ErrOutOfRange, that of ctx, or an error for the client. After an error to may have more
// batches than before.
func (f *Fetcher) Fetch(ctx context.Context, limit FetchLimit, to *Batches) error {
	tc, st := f.tail.cache, f.tail.stream
	tc.mu.Lock()
	state, next, last, source, closed := tc.now, tc.end, tc.last, tc.source, tc.closed
	f.horizon = tc.horizon
	tc.mu.Unlock()
	if closed {
		return st.host.Config().ErrGone()
	}
	if state.Epoch != f.state.Epoch {
		f.at = cursor{}
	}
	f.state, f.end = state, state.Next
	if limit.Uncommitted {
		f.end = next
	}
	to.First, to.Stable, to.Next = state.First, state.Next, max(next, to.End)
	if to.End < state.First || to.End > next { // this node may merely be behind
		if err := f.checkRange(ctx, to); err != nil {
			return err
		}
	}
	if to.End == next {
		f.at = cursor{last + 1, to.End}
	}
	if to.End >= f.end || limit.Bytes <= 0 && !limit.AtLeast {
		return nil
	}
	limit.Bytes += to.Bytes
	before := to.Records
	err := f.read(ctx, seeker{source: source, once: true}, last, limit, to)
	st.countFetched(uint64(to.Records - before))
	return err
}

// countFetched counts records as delivered. The runner learns of them later, so that a Fetch does not wake it.
func (st *Stream) countFetched(records uint64) {
	if records > 0 && st.fetched.Add(records) == records {
		time.AfterFunc(reportEvery*time.Millisecond, func() {
			st.host.Post(func(int64) { st.counters.DeliveredNoAck += st.fetched.Swap(0) }, nil)
		})
	}
}

// checkRange returns ErrOutOfRange unless the leader has the offset to.End, or will use that offset next.
func (f *Fetcher) checkRange(ctx context.Context, to *Batches) error {
	e, err := f.tail.stream.Extent(ctx)
	if err != nil {
		return err
	}
	to.First, to.Stable, to.Next = e.First, max(e.First, e.Stable()), e.Next
	if to.End < e.First || to.End > e.Next {
		return ErrOutOfRange
	}
	return nil
}

// read implements Fetch for an offset before the end. last is the last chunk. limit includes the bytes of to.
func (f *Fetcher) read(ctx context.Context, sk seeker, last uint64, limit FetchLimit, to *Batches) error {
	st, from := f.tail.stream, to.End
	if f.at.seq == 0 || f.at.offset != from {
		before, _, err := sk.search(1, last, func(h *chunk.Header) bool { return h.End() > from })
		if err != nil {
			return st.errUnreadable(err)
		}
		f.at = cursor{before.seq + 1, from}
	}
	for more := true; more && f.at.seq <= last && (to.Bytes < limit.Bytes || to.Bytes == 0); {
		b, err := f.readBlock(sk, last, limit.Bytes-to.Bytes, limit.Regions)
		if err != nil {
			return st.errUnreadable(err)
		}
		if !limit.Uncommitted {
			err = st.errUnreadable(st.hideUncommitted(b, sk, f.horizon))
		}
		if err == nil {
			more, err = f.takeBlock(ctx, b, &limit, to)
		}
		b.release()
		if err != nil {
			return err
		}
	}
	if f.at.seq > last && f.at.offset < f.end {
		if err := f.pass(ctx, f.end, to); err != nil {
			return err
		}
	}
	if f.at.offset >= f.end || f.at.offset == f.passed {
		to.coverGap(f.at.offset)
	}
	to.Next = max(to.Next, to.End)
	return nil
}

// readBlock reads about room bytes of chunks at the cursor.
func (f *Fetcher) readBlock(sk seeker, last uint64, room int, regions bool) (*block, error) {
	if b := f.tail.cache.recentAt(f.at, last); b != nil {
		return b, nil
	}
	if regions { // the store would go on for megabytes, with a system call for each chunk
		sk.source = RegionSource(sk.source, chunk.Kafka)
		last = min(last, f.at.seq+uint64(max(room, 0)/max(f.size, 1)))
	}
	return sk.read(f.at.seq, last, min(max(room, 1), blockBytes))
}

// takeBlock adds the batches of b, and reports whether there may be room for more.
func (f *Fetcher) takeBlock(ctx context.Context, b *block, limit *FetchLimit, to *Batches) (more bool, err error) {
	for i := range b.chunks {
		c := &b.chunks[i]
		f.size = int(c.Size)
		if c.InPrefix() { // the numbers of these chunks are far apart
			f.size = 0
		}
		if c.Offset-c.Gap > f.at.offset {
			if err := f.pass(ctx, c.Offset-c.Gap, to); err != nil {
				return false, err
			}
		}
		f.at.offset = max(f.at.offset, c.Offset)
		for f.at.seq = c.seq; f.at.offset < c.End(); {
			if c.visibility == undecided || !limit.Uncommitted && c.Unstable > 0 && f.at.offset >= f.end {
				return false, nil
			}
			if c.Format == chunk.Kafka && c.Unpacked == 0 { // hidden, or copied from a broker that had no records there
				f.at.offset, f.passed, limit.Bytes = c.End(), c.End(), limit.Bytes-int(c.Size)
				if limit.Bytes <= to.Bytes {
					f.at.seq++
					return false, nil
				}
				break
			}
			if c.region != nil && (f.at.offset > c.Offset || to.Bytes+c.region.Size > limit.Bytes) {
				limit.Regions = false // only a whole chunk can be sent from its file
				return to.Bytes == 0, nil
			}
			if c.region != nil && !c.region.Verify() {
				limit.Regions = false // a read into memory finds the damage too, and takes another node's copy
				return true, nil
			}
			if all, err := f.takeChunk(ctx, c, limit, to); !all {
				return false, err
			}
		}
	}
	f.at.seq = b.to + 1
	return true, nil
}

// takeChunk adds the batches of c or of a part of c, and reports whether all of them had room.
func (f *Fetcher) takeChunk(ctx context.Context, c *cachedChunk, limit *FetchLimit, to *Batches) (all bool, err error) {
	if c.region != nil {
		c.region.Retain(1)
		f.add(BatchPart{Region: c.region}, c.region.Size, c.End(), to)
		return true, nil
	}
	buf, data, end, err := f.tail.stream.batchesOf(ctx, c, f.at.offset)
	if err != nil {
		return false, err
	}
	size, taken := 0, f.at.offset
	all = true
	for b, rest, ok := recordbatch.Cut(data); ok && all; b, rest, ok = recordbatch.Cut(rest) {
		all = to.Bytes+size+len(b) <= limit.Bytes || limit.AtLeast && to.Bytes+size == 0
		if all {
			size, taken = size+len(b), b.End()
		}
	}
	if size > 0 {
		f.add(BatchPart{Data: data[:size], Buffer: buf}, size, taken, to)
	} else {
		buf.Release(1)
	}
	if all {
		f.at.offset = end
	}
	return all, nil
}

// add adds a part that ends before the offset end.
func (f *Fetcher) add(p BatchPart, size int, end uint64, to *Batches) {
	to.Parts, to.End = append(to.Parts, p), end
	to.Bytes, to.Records = to.Bytes+size, to.Records+int(end-f.at.offset)
	f.at.offset = end
}

// pass moves the cursor over offsets that the log lacks. Retention must not move a consumer in silence, so the error
// is ErrOutOfRange in that case. Otherwise no node can read the offsets.
func (f *Fetcher) pass(ctx context.Context, end uint64, to *Batches) error {
	st, at := f.tail.stream, Batches{End: f.at.offset}
	if err := f.checkRange(ctx, &at); err != nil {
		to.First = max(to.First, at.First)
		return err
	}
	st.owner.Skipped(st.host.Queue(), f.at.offset, end)
	f.at.offset = end
	return nil
}

// coverGap adds a marker just before end, if the batches end sooner. A consumer would otherwise ask for these offsets
// for ever. A batch without records is no substitute: librdkafka 2.16 does not move its position over one, and after
// ten of them reports a message that is too large.
func (b *Batches) coverGap(end uint64) {
	if b.End >= end {
		return
	}
	marker := recordbatch.Marker(-1, -1, true, -1)
	marker.Place(end - 1)
	buf, data := buffered(len(marker), func(b []byte) []byte { return append(b, marker...) })
	b.Parts = append(b.Parts, BatchPart{Data: data, Buffer: buf})
	b.End, b.Bytes = end, b.Bytes+len(data)
}

// batchesOf returns the record batches for the messages of c from an offset up to end, which is the end of c or of a
// part. The caller must release buf. c must be in memory, and not in a cache. batchesOf may wait for its turn.
func (st *Stream) batchesOf(
	ctx context.Context, c *cachedChunk, offset uint64,
) (buf *amqp.Buffer, data []byte, end uint64, err error) {
	if c.Format == chunk.Kafka {
		data = c.data
		for b, rest, ok := recordbatch.Cut(data); ok && b.End() <= offset; b, rest, ok = recordbatch.Cut(rest) {
			data = rest
		}
		c.buf.Retain(1)
		return c.buf, data, c.End(), nil
	}
	if c.Format == chunk.Compacted {
		buf, data = buffered(len(c.data), func(b []byte) []byte {
			return chunk.RunsToKafka(b, &c.Header, c.data, offset)
		})
		return buf, data, c.End(), nil
	}
	how := st.forConsumers()
	end, err = c.convert(ctx, offset, how, st.account)
	if err != nil {
		return nil, nil, 0, err
	}
	_, entries := c.entries(chunk.AMQP091, how)
	defer c.forgetOther()
	buf, data = buffered(len(entries), func(b []byte) []byte {
		return chunk.ToKafka(b, entries, c.Offset+uint64(c.partFirst), offset, c.Time)
	})
	return buf, data, end, nil
}
