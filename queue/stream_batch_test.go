package queue

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A batchClient publishes as a connection of the stream protocol does. A message is its id, padded with blanks. The
// rig gets the answer to a batch under the batch's first id.
type batchClient struct {
	*streamRig
	Batch
	q      *Queue
	size   int    // of a message
	filter string // value of the next messages
}

func (r *streamRig) publisher(q *Queue, reference string) *batchClient {
	return &batchClient{streamRig: r, q: q, Batch: Batch{Reference: reference, Filtered: true}, size: 20}
}

// send submits a batch, without waiting for anything.
func (c *batchClient) send(ids ...uint64) {
	buf := amqp.NewBuffer(len(ids) * (c.size + 64))
	defer buf.Release(1)
	be, b := binary.BigEndian, buf.Bytes()[:0]
	for _, id := range ids {
		b = append(be.AppendUint16(be.AppendUint64(b, id), uint16(len(c.filter))), c.filter...)
		b = fmt.Appendf(be.AppendUint32(b, uint32(c.size)), "%-*d", c.size, id)
	}
	c.Items = b
	c.q.Submit([]Event{new(CommandEncoder).Publish(buf, &c.Batch, c.streamRig, ids[0])})
	c.Follows, c.After = c.Reference != "", max(c.After, slices.Max(ids))
}

// batch submits a batch, and waits for its effects.
func (c *batchClient) batch(ids ...uint64) {
	c.send(ids...)
	synctest.Wait()
}

func storeOffset(q *Queue, reference string, offset uint64) {
	buf := amqp.NewBuffer(0)
	defer buf.Release(1)
	q.Submit([]Event{new(CommandEncoder).StoreOffset(buf, Tracker{}, reference, offset)})
}

// markOf returns a mark as text: its value, "none", or an error.
func markOf(q *Queue, kind chunk.Kind, reference string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch value, ok, err := q.QueryTracking(ctx, chunk.Key{Kind: kind, Reference: reference}); {
	case err != nil:
		return err.Error()
	case ok:
		return fmt.Sprint(value)
	}
	return "none"
}

// A chunkClient is a Subscriber and a Watcher.
type chunkClient struct {
	ChunkSubscription
	t *testing.T

	mu               sync.Mutex // guards the fields below
	offsets, numbers []uint64
	chunks           int
	committed        uint64
	events           []string
}

func (r *streamRig) subscribe(q *Queue, s *ChunkSubscription) *chunkClient {
	r.t.Helper()
	c := &chunkClient{t: r.t}
	c.Subscriber, c.Start, c.Credit, c.Filters, c.Unfiltered = c, s.Start, s.Credit, s.Filters, s.Unfiltered
	if err := q.Subscribe(&c.ChunkSubscription, func() {}); err != nil || !q.Watch(c) {
		r.t.Fatal(err)
	}
	synctest.Wait()
	return c
}

// everything returns a subscription that has read q from the beginning.
func (r *streamRig) everything(q *Queue) *chunkClient {
	return r.subscribe(q, &ChunkSubscription{Start: AtFirst(), Credit: 1 << 20})
}

func (*chunkClient) Room() int { return 64 << 10 }

func (c *chunkClient) Deliver(ch *Chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var e chunk.StreamEntry
	n := 0
	for rest, ok := e.Parse(ch.Data); ok; rest, ok = e.Parse(rest) {
		number, _ := strconv.ParseUint(string(bytes.TrimSpace(e.Data[max(0, len(e.Data)-20):])), 10, 64)
		c.offsets, c.numbers = append(c.offsets, ch.Offset+uint64(n)), append(c.numbers, number)
		n++
	}
	if n == 0 || n != int(ch.Entries) || n != int(ch.Count) || ch.CRC != crc32.ChecksumIEEE(ch.Data) {
		c.t.Errorf("chunk %+v has %d entries with CRC %d", ch.Header, n, crc32.ChecksumIEEE(ch.Data))
	}
	c.chunks, c.committed = c.chunks+1, ch.Committed
}

func (c *chunkClient) Moved() { c.note("moved") }
func (c *chunkClient) Gone()  { c.note("gone") }

func (c *chunkClient) note(event string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, event)
}

func TestStreamDeduplicates(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.want("an unknown name", markOf(r.q, chunk.Sequence, "a"), "none")
		a := r.publisher(r.q, "a")
		a.batch(0)
		a.batch(0, 5)
		a.batch(3, 7, 6, 8)
		a.batch(8)
		r.publisher(r.q, "b").batch(1, 2)
		r.publisher(r.q, "").batch(4, 4, 2)
		r.restart()
		r.publisher(r.q, "a").batch(7, 9)
		r.want("stored", r.everything(r.q).numbers, "0 5 7-8 1-2 4 4 2 9")
		r.want("confirmed batches", r.confirmed, "0 0 3 8 1 4 7")
		r.want("sequence of a", markOf(r.q, chunk.Sequence, "a"), "9")
		r.want("sequence of b", markOf(r.q, chunk.Sequence, "b"), "2")
		r.want("offset of b", markOf(r.q, chunk.Offset, "b"), "none")
	})
}

// If later ids were stored after a refusal, the repeat of the refused ones would be confirmed and dropped.
func TestStreamRefusesIDsAfterAGap(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		q := n.nodes[0]
		a := n.publisher(q, "a")
		a.batch(1, 2)
		fails := make(chan struct{})
		n.disk.Hook(func(storetest.Op) error { <-fails; return storetest.ErrInjected })
		a.batch(3, 4)
		a.batch(5, 6)
		n.publisher(q, "a").batch(4) // a duplicate of one that is about to be refused
		n.paused.Store(true)         // so that the disk works again when these two could be appended
		close(fails)
		synctest.Wait()
		n.disk.Hook(nil)
		time.Sleep(time.Minute)
		n.paused.Store(false)
		a.batch(7)
		n.want("refused", n.nacks, "3 5 4 7")
		n.want("sequence", markOf(q, chunk.Sequence, "a"), "2")
		n.publisher(q, "a").batch(3, 4, 5, 6, 7)
		n.lead(1)
		n.want("stored", n.everything(q).numbers, "1-7")
		n.want("sequence at the next leader", markOf(q, chunk.Sequence, "a"), "7")
	})
}

func TestStreamStoresOffsets(t *testing.T) {
	withStream(t, func(r *streamRig) {
		storeOffset(r.q, "before any message", 3)
		r.publish(2, 5, 20)
		stored := time.Now().UnixMilli()
		for _, offset := range []uint64{7, 9, 2} {
			time.Sleep(time.Second)
			storeOffset(r.q, "c", offset)
			r.want("the last one wins", markOf(r.q, chunk.Offset, "c"), fmt.Sprint(offset))
		}
		r.restart()
		r.want("after a restart", markOf(r.q, chunk.Offset, "c")+markOf(r.q, chunk.Offset, "before any message"), "23")
		e := r.q.Look().Stream
		r.want("first, tail, next", []any{e.First, e.Tail, e.Next, e.Newest == stored}, "[0 5 10 true]")
		last := r.subscribe(r.q, &ChunkSubscription{Start: AtLast(), Credit: 10})
		r.publish(1, 1, 20)
		r.want("from the last chunk, without a gap", last.offsets, "5-10")
	})
}

// Marks outlive the chunks that have set them, and a start reads only a few chunks.
func TestStreamKeepsMarksThroughRetention(t *testing.T) {
	for name, limit := range map[string]func(*Settings){
		"size": func(set *Settings) { set.MaxBytes = 3000 },
		"age":  func(set *Settings) { set.MaxAge = time.Minute },
	} {
		withStream(t, func(r *streamRig) {
			r.limit(limit)
			for i := range 500 {
				storeOffset(r.q, fmt.Sprint("consumer ", i), uint64(i))
			}
			r.publisher(r.q, "a").batch(41, 42)
			for range 3 {
				r.publish(50, 1, 100)
				time.Sleep(time.Hour)
				synctest.Wait()
				if n, _ := r.log().Count(1, 1<<60); n > 30 {
					t.Errorf("%s: %d chunks are left", name, n)
				}
				r.restart()
				got := []string{
					markOf(r.q, chunk.Sequence, "a"),
					markOf(r.q, chunk.Offset, "consumer 0"), markOf(r.q, chunk.Offset, "consumer 499"),
				}
				r.want(name, got, "[42 0 499]")
			}
		})
	}
}

func TestStreamSnapshotsMarks(t *testing.T) {
	withStream(t, func(r *streamRig) {
		for i := range 100 {
			storeOffset(r.q, fmt.Sprintf("%020d", i), uint64(i))
		}
		r.publish(1000, 1, 500)
		if e, used := r.q.Look().Stream, r.log().Bytes(); used > e.Bytes+e.Bytes/8 {
			t.Errorf("%d bytes in the log for %d of the stream", used, e.Bytes)
		}
		r.reads.Store(0)
		r.restart()
		if r.reads.Load() > 150 {
			t.Errorf("%d chunks were read at the start", r.reads.Load())
		}
		r.want("offset", markOf(r.q, chunk.Offset, fmt.Sprintf("%020d", 57)), "57")
	})
}

func TestStreamSurvivesADamagedSnapshot(t *testing.T) {
	withStream(t, func(r *streamRig) {
		for i := range 100 {
			storeOffset(r.q, fmt.Sprintf("%020d", i), uint64(i))
		}
		r.publish(1, 1, 100_000) // large enough for a snapshot, like the next
		r.publish(1, 1, 100_000)
		r.publish(3, 1, 20)
		r.stop()
		r.flip(1, 100_000)
		r.start()
		r.want("offset", markOf(r.q, chunk.Offset, fmt.Sprintf("%020d", 57)), "57")
	})
}

func TestSubscriptionCredit(t *testing.T) {
	withStream(t, func(r *streamRig) {
		p := r.publisher(r.q, "")
		for i := range uint64(6) {
			p.batch(2*i, 2*i+1)
		}
		c := r.subscribe(r.q, &ChunkSubscription{Start: AtOffset(3), Credit: 1})
		r.want("the whole chunk with the offset", c.offsets, "2-3")
		r.want("committed", c.committed, "10")
		grant := c.Grant(1)
		more := c.Grant(2)
		grant.Absorb(&more)
		r.q.Submit([]Event{grant})
		synctest.Wait()
		r.want("after three more", c.offsets, "2-9")
		offset, lag := c.Position()
		r.want("offset and lag", []any{offset, lag}, "[10 2]")
		beyond := r.subscribe(r.q, &ChunkSubscription{Start: AtOffset(99), Credit: 1})
		c.Unsubscribe()
		r.q.Submit([]Event{c.Grant(5)})
		p.batch(12)
		r.want("after Unsubscribe", c.offsets, "2-9")
		r.want("from beyond the end", beyond.offsets, "12")
		r.q.Delete(false, false)
		p.batch(13)
		r.want("events", beyond.events, "[gone]")
		r.want("refused by a deleted stream", r.nacks, "13")
	})
}

// Each protocol reads and filters what the other has published.
func TestStreamOfBothFormats(t *testing.T) {
	withStream(t, func(r *streamRig) {
		p := r.publisher(r.q, "")
		r.publish(1, 2, 20, "red", "-")
		r.publish(1, 1, 20, "blue")
		for _, p.filter = range []string{"red", "", "blue"} {
			p.batch(r.sent, r.sent+1)
			r.sent += 2
		}
		for _, tt := range []struct {
			values        string
			unfiltered    bool
			chunks, exact string
		}{
			{"", false, "0-8", "0-8"},
			{"red", false, "0-1 3-4", "0 3-4"},
			{"green blue", false, "2 7-8", "2 7-8"},
			{"blue", true, "0-2 5-8", "1-2 5-8"},
		} {
			s := &ChunkSubscription{Start: AtFirst(), Credit: 9}
			s.Filters, s.Unfiltered = strings.Fields(tt.values), tt.unfiltered
			r.want("subscription with "+tt.values, r.subscribe(r.q, s).numbers, tt.chunks)
			args := []any{OffsetHeader, "first", unfilteredArgument, tt.unfiltered}
			var values amqp.Array
			for _, v := range s.Filters {
				values = append(values, v)
			}
			if values != nil {
				args = append(args, filterArgument, values)
			}
			c := r.consume(r.q, 1, args...)
			c.drain()
			r.want("consumer with "+tt.values, c.numbers, tt.exact)
			r.want("its offsets", c.offsets, tt.exact)
		}
		var scanned []uint64
		r.q.Scan(t.Context(), AtOffset(4), func(rec *Record) bool {
			scanned = append(scanned, rec.Offset)
			return true
		})
		r.want("scanned", scanned, "4-8")
	})
}

// Batches and stored offsets reach a new leader exactly once, from any node.
func TestBatchesSurviveFailover(t *testing.T) {
	for next := 1; next < 3; next++ {
		withStreamNodes(t, func(n *streamNodes) {
			readers := []*chunkClient{n.everything(n.nodes[0]), n.everything(n.nodes[1])}
			far, near := n.publisher(n.nodes[1], ""), n.publisher(n.nodes[0], "near")
			l := n.lines[1][0]
			l.delay()
			far.send(1, 2)
			l.move(0, 100)
			synctest.Wait()
			hangs := make(chan struct{})
			n.disk.Hook(func(storetest.Op) error { <-hangs; return nil })
			near.send(3, 4) // appended
			near.send(5, 6) // waiting
			storeOffset(n.nodes[0], "c", 77)
			n.nodes[0].Follow(nil)
			close(hangs)
			l.slow = false
			l.sever(false)
			n.lead(next)
			n.want("confirmed", slices.Sorted(slices.Values(n.confirmed)), "1 3 5")
			for i, q := range n.nodes {
				got := []string{markOf(q, chunk.Sequence, "near"), markOf(q, chunk.Offset, "c")}
				n.want(fmt.Sprint("marks on node ", i), got, "[6 77]")
			}
			for i, c := range readers {
				n.want("messages", c.numbers, "1-6")
				n.want("events", c.events, map[bool]string{true: "[]", false: "[moved]"}[i == next])
			}
		})
	}
}

func TestMarkNeedsALease(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.publisher(n.nodes[0], "a").batch(1)
		n.paused.Store(true)
		n.want("without a lease", markOf(n.nodes[0], chunk.Sequence, "a"), context.DeadlineExceeded.Error())
		n.paused.Store(false)
		n.want("with one", markOf(n.nodes[0], chunk.Sequence, "a"), "1")
	})
}
