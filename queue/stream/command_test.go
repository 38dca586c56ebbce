package stream_test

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
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A batchClient publishes as a connection of the stream protocol does. A message is its id, padded with blanks. The
// rig gets the answer to a batch under the batch's first id.
type batchClient struct {
	*queuetest.Rig
	stream.Batch
	q      *queue.Queue
	size   int    // of a message
	filter string // value of the next messages
}

func publisher(r *queuetest.Rig, q *queue.Queue, reference string) *batchClient {
	return &batchClient{Rig: r, q: q, Reference: reference, Filtered: true, size: 20}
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
	c.q.Submit([]queue.Event{new(stream.CommandEncoder).Publish(buf, &c.Batch, c.Rig, ids[0])})
	c.Follows, c.After = c.Reference != "", max(c.After, slices.Max(ids))
}

// batch submits a batch, and waits for its effects.
func (c *batchClient) batch(ids ...uint64) {
	c.send(ids...)
	synctest.Wait()
}

func storeOffset(q *queue.Queue, reference string, offset uint64) {
	buf := amqp.NewBuffer(0)
	defer buf.Release(1)
	q.Submit([]queue.Event{new(stream.CommandEncoder).StoreOffset(buf, queue.Tracker{}, reference, offset)})
}

// tracked returns a tracking record as text: its value, "none", or an error.
func tracked(q *queue.Queue, kind chunk.Kind, reference string) string {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	switch value, ok, err := stream.Of(q).QueryTracking(ctx, chunk.Key{Kind: kind, Reference: reference}); {
	case err != nil:
		return err.Error()
	case ok:
		return fmt.Sprint(value)
	}
	return "none"
}

// A chunkClient is a Subscriber and a Watcher.
type chunkClient struct {
	stream.ChunkSubscription
	t *testing.T

	mu               sync.Mutex // guards the fields below
	Offsets, Numbers []uint64
	chunks           int
	committed        uint64
	events           []string
}

func subscribe(r *queuetest.Rig, q *queue.Queue, s *stream.ChunkSubscription) *chunkClient {
	r.T.Helper()
	c := &chunkClient{t: r.T}
	c.Subscriber, c.Start, c.Credit, c.Filters, c.Unfiltered = c, s.Start, s.Credit, s.Filters, s.Unfiltered
	if err := stream.Of(q).Subscribe(&c.ChunkSubscription, func() {}); err != nil || !stream.Of(q).Watch(c) {
		r.T.Fatal(err)
	}
	synctest.Wait()
	return c
}

// everything returns a subscription that has read q from the beginning.
func everything(r *queuetest.Rig, q *queue.Queue) *chunkClient {
	return subscribe(r, q, &stream.ChunkSubscription{Start: queue.AtFirst(), Credit: 1 << 20})
}

func (*chunkClient) Room() int { return 64 << 10 }

func (c *chunkClient) Deliver(ch *stream.Chunk) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var e chunk.StreamEntry
	n := 0
	for rest, ok := e.Parse(ch.Data); ok; rest, ok = e.Parse(rest) {
		number, _ := strconv.ParseUint(string(bytes.TrimSpace(e.Data[max(0, len(e.Data)-20):])), 10, 64)
		c.Offsets, c.Numbers = append(c.Offsets, ch.Offset+uint64(n)), append(c.Numbers, number)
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
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Want("an unknown name", tracked(r.Queue, chunk.Sequence, "a"), "none")
		a := publisher(r, r.Queue, "a")
		a.batch(0)
		a.batch(0, 5)
		a.batch(3, 7, 6, 8)
		a.batch(8)
		publisher(r, r.Queue, "b").batch(1, 2)
		publisher(r, r.Queue, "").batch(4, 4, 2)
		r.Restart()
		publisher(r, r.Queue, "a").batch(7, 9)
		r.Want("stored", everything(r, r.Queue).Numbers, "0 5 7-8 1-2 4 4 2 9")
		r.Want("confirmed batches", r.Acks, "0 0 3 8 1 4 7")
		r.Want("sequence of a", tracked(r.Queue, chunk.Sequence, "a"), "9")
		r.Want("sequence of b", tracked(r.Queue, chunk.Sequence, "b"), "2")
		r.Want("offset of b", tracked(r.Queue, chunk.Offset, "b"), "none")
	})
}

// If later ids were stored after a refusal, the repeat of the refused ones would be confirmed and dropped.
func TestStreamRefusesIDsAfterAGap(t *testing.T) {
	queuetest.RunCluster(t, func(n *queuetest.Cluster) {
		q := n.Nodes[0]
		a := publisher(n.Rig, q, "a")
		a.batch(1, 2)
		fails := make(chan struct{})
		n.Disk.Hook(func(storetest.Op) error { <-fails; return storetest.ErrInjected })
		a.batch(3, 4)
		a.batch(5, 6)
		publisher(n.Rig, q, "a").batch(4) // a duplicate of one that is about to be refused
		n.Paused.Store(true)              // so that the disk works again when these two could be appended
		close(fails)
		synctest.Wait()
		n.Disk.Hook(nil)
		time.Sleep(time.Minute)
		n.Paused.Store(false)
		a.batch(7)
		n.Want("refused", n.Nacks, "3 5 4 7")
		n.Want("sequence", tracked(q, chunk.Sequence, "a"), "2")
		publisher(n.Rig, q, "a").batch(3, 4, 5, 6, 7)
		n.Lead(1)
		n.Want("stored", everything(n.Rig, q).Numbers, "1-7")
		n.Want("sequence at the next leader", tracked(q, chunk.Sequence, "a"), "7")
	})
}

func TestSubscriptionCredit(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		p := publisher(r, r.Queue, "")
		for i := range uint64(6) {
			p.batch(2*i, 2*i+1)
		}
		c := subscribe(r, r.Queue, &stream.ChunkSubscription{Start: queue.AtOffset(3), Credit: 1})
		r.Want("the whole chunk with the offset", c.Offsets, "2-3")
		r.Want("committed", c.committed, "10")
		grant := c.Grant(1)
		more := c.Grant(2)
		grant.Absorb(&more)
		r.Queue.Submit([]queue.Event{grant})
		synctest.Wait()
		r.Want("after three more", c.Offsets, "2-9")
		offset, lag := c.Position()
		r.Want("offset and lag", []any{offset, lag}, "[10 2]")
		beyond := subscribe(r, r.Queue, &stream.ChunkSubscription{Start: queue.AtOffset(99), Credit: 1})
		c.Unsubscribe()
		r.Queue.Submit([]queue.Event{c.Grant(5)})
		p.batch(12)
		r.Want("after Unsubscribe", c.Offsets, "2-9")
		r.Want("from beyond the end", beyond.Offsets, "12")
		r.Queue.Delete(false, false)
		p.batch(13)
		r.Want("events", beyond.events, "[gone]")
		r.Want("refused by a deleted stream", r.Nacks, "13")
	})
}

// Each protocol reads and filters what the other has published.
func TestStreamOfBothFormats(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		p := publisher(r, r.Queue, "")
		r.Publish(1, 2, 20, "red", "-")
		r.Publish(1, 1, 20, "blue")
		for _, p.filter = range []string{"red", "", "blue"} {
			p.batch(r.Sent, r.Sent+1)
			r.Sent += 2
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
			s := &stream.ChunkSubscription{Start: queue.AtFirst(), Credit: 9}
			s.Filters, s.Unfiltered = strings.Fields(tt.values), tt.unfiltered
			r.Want("subscription with "+tt.values, subscribe(r, r.Queue, s).Numbers, tt.chunks)
			args := []any{queue.OffsetHeader, "first", unfilteredArgument, tt.unfiltered}
			var values amqp.Array
			for _, v := range s.Filters {
				values = append(values, v)
			}
			if values != nil {
				args = append(args, filterArgument, values)
			}
			c := r.Consume(r.Queue, 1, args...)
			c.Drain()
			r.Want("consumer with "+tt.values, c.Numbers, tt.exact)
			r.Want("its offsets", c.Offsets, tt.exact)
		}
		var scanned []uint64
		stream.Of(r.Queue).Scan(t.Context(), queue.AtOffset(4), func(rec *queue.Record) bool {
			scanned = append(scanned, rec.Offset)
			return true
		})
		r.Want("scanned", scanned, "4-8")
	})
}

// Batches and stored offsets reach a new leader exactly once, from any node.
func TestBatchesSurviveFailover(t *testing.T) {
	for next := 1; next < 3; next++ {
		queuetest.RunCluster(t, func(n *queuetest.Cluster) {
			readers := []*chunkClient{everything(n.Rig, n.Nodes[0]), everything(n.Rig, n.Nodes[1])}
			remote, local := publisher(n.Rig, n.Nodes[1], ""), publisher(n.Rig, n.Nodes[0], "near")
			l := n.Links[1][0]
			l.Delay()
			remote.send(1, 2)
			l.Move(0, 100)
			synctest.Wait()
			hangs := make(chan struct{})
			n.Disk.Hook(func(storetest.Op) error { <-hangs; return nil })
			local.send(3, 4) // appended
			local.send(5, 6) // waiting
			storeOffset(n.Nodes[0], "c", 77)
			n.Nodes[0].Follow(nil)
			close(hangs)
			l.Slow = false
			l.Sever(false)
			n.Lead(next)
			n.Want("confirmed", slices.Sorted(slices.Values(n.Acks)), "1 3 5")
			for i, q := range n.Nodes {
				got := []string{tracked(q, chunk.Sequence, "near"), tracked(q, chunk.Offset, "c")}
				n.Want(fmt.Sprint("tracking records on node ", i), got, "[6 77]")
			}
			for i, c := range readers {
				n.Want("messages", c.Numbers, "1-6")
				n.Want("events", c.events, map[bool]string{true: "[]", false: "[moved]"}[i == next])
			}
		})
	}
}
