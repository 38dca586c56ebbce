package stream_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// A keyedLog writes messages with keys to a stream, and knows them all. The body of each is its offset.
type keyedLog struct {
	*queuetest.Rig
	keys []string // by offset; "" is no key, and a tombstone's key begins with "-"
}

// compacting returns a keyedLog whose stream is compacted some seconds after each write.
func compacting(r *queuetest.Rig, queues ...*queue.Queue) *keyedLog {
	r.Settings.Compaction = queue.Compaction{
		On: true, DirtyBytes: 1 << 30, DirtyAge: 2 * time.Second, MaxLag: time.Hour, KeepTombstones: time.Hour,
	}
	for _, q := range queues {
		q.Set(r.Settings)
	}
	return &keyedLog{Rig: r}
}

// Result implements queue.ResultHandler.
func (*keyedLog) Result(uint64, uint64) {}

const keyedSize = 200 // bytes of a body

// add notes the next message, and returns its key and its body.
func (l *keyedLog) add(key string) (_, body []byte) {
	body = fmt.Appendf(nil, "%-*d", keyedSize, len(l.keys))
	l.keys = append(l.keys, key)
	switch {
	case key == "":
		return nil, body
	case key[0] == '-':
		return []byte(key[1:]), nil
	}
	return []byte(key), body
}

// produce writes one record batch.
func (l *keyedLog) produce(q *queue.Queue, keys ...string) {
	data := l.batch(keys...)
	l.produceBatch(q, data, len(data))
}

// batch notes the next messages, and returns their record batch.
func (l *keyedLog) batch(keys ...string) []byte {
	w := recordbatch.Begin(nil, 0)
	for i, key := range keys {
		r := recordbatch.Record{Delta: i, Time: time.Now().UnixMilli()}
		r.Key, r.Value = l.add(key)
		w.Add(&r)
	}
	return w.End(uint64(len(keys)))
}

func (l *keyedLog) produceBatch(q *queue.Queue, data []byte, unpacked int) {
	buf := amqp.TightBuffer(len(data))
	defer buf.Release(1)
	b := stream.RecordBatch{Batch: append(buf.Bytes()[:0], data...), Unpacked: unpacked}
	queuetest.Apply(q, new(stream.CommandEncoder).Produce(buf, &b, l, 0))
}

// publish writes messages of AMQP 0-9-1.
func (l *keyedLog) publish(q *queue.Queue, keys ...string) {
	var events []queue.Event
	for _, key := range keys {
		var p amqp.Properties
		key, body := l.add(key)
		if body == nil {
			p.Flags, p.Headers = amqp.FlagHeaders, amqp.Table{{Name: "x-kafka-tombstone", Value: true}}
		}
		m := amqp.Compose("x", string(key), &p, body)
		defer m.Release(1)
		events = append(events, queue.Publish(m, l, 0))
	}
	queuetest.Apply(q, events...)
}

// newest returns the offsets that a compaction has to keep; those of tombstones only with tombstones.
func (l *keyedLog) newest(tombstones bool) (offsets []uint64) {
	seen := map[string]bool{}
	for offset, key := range slices.Backward(l.keys) {
		name, tombstone := bytes.CutPrefix([]byte(key), []byte("-"))
		if key == "" || !seen[string(name)] && (tombstones || !tombstone) {
			offsets = append(offsets, uint64(offset))
		}
		seen[string(name)] = true
	}
	slices.Reverse(offsets)
	return offsets
}

// A batchReader reads like a Kafka consumer, and checks each record's body.
type batchReader struct {
	*stream.Fetcher
	t       *testing.T
	next    uint64
	offsets []uint64
}

func readBatches(t *testing.T, q *queue.Queue, from uint64) *batchReader {
	t.Helper()
	f, err := stream.Of(q).OpenFetcher(func() {})
	if err != nil {
		t.Fatal(err)
	}
	return &batchReader{Fetcher: f, t: t, next: from}
}

// step makes one Fetch of some bytes, and reports whether the reader has moved.
func (b *batchReader) step(size int) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	got := stream.Batches{End: b.next}
	defer got.Release()
	if err := b.Fetch(ctx, stream.FetchLimit{Bytes: size, AtLeast: true}, &got); err != nil {
		b.t.Fatalf("fetch at %d: %v", b.next, err)
	}
	from := b.next
	for _, p := range got.Parts {
		for batch, rest, ok := recordbatch.Cut(p.Data); ok; batch, rest, ok = recordbatch.Cut(rest) {
			err := batch.Each(func(r *recordbatch.Record) bool {
				if batch.IsControl() {
					return true
				}
				offset := batch.Offset() + uint64(r.Delta)
				if r.Value != nil && string(bytes.TrimSpace(r.Value)) != strconv.FormatUint(offset, 10) {
					b.t.Errorf("offset %d has %.10q", offset, r.Value)
				}
				if offset >= b.next {
					b.offsets = append(b.offsets, offset)
				}
				return true
			})
			if err != nil {
				b.t.Fatal(err)
			}
			b.next = batch.End()
		}
	}
	return b.next > from
}

// rest reads to the end, closes the reader, and returns all its offsets.
func (b *batchReader) rest() []uint64 {
	defer b.Close()
	for b.step(1 << 20) {
	}
	return b.offsets
}

// wantAll checks what each kind of reader gets from the beginning of q.
func (l *keyedLog) wantAll(when string, q *queue.Queue, want string) {
	l.T.Helper()
	c := l.Consume(q, 1<<30, queue.OffsetHeader, "first")
	q.Cancel(&c.Consumer)
	l.Want(when+": consumer", c.Offsets, want)
	s := everything(l.Rig, q)
	s.Unsubscribe()
	l.Want(when+": stream protocol", s.Offsets, want)
	first, _ := stream.Of(q).Offset(queue.AtFirst())
	l.Want(when+": Kafka", readBatches(l.T, q, first).rest(), want)
	var scanned []uint64
	err := stream.Of(q).Scan(context.Background(), queue.AtFirst(), func(r *queue.Record) bool {
		scanned = append(scanned, r.Offset)
		return true
	})
	l.Want(when+": scan", []any{queuetest.Spans(scanned), err}, "["+want+" <nil>]")
}

func TestCompactionKeepsTheNewestOfEachKey(t *testing.T) {
	for name, write := range map[string]func(*keyedLog, *queue.Queue, ...string){
		"Kafka": (*keyedLog).produce, "AMQP": (*keyedLog).publish,
	} {
		t.Run(name, func(t *testing.T) {
			queuetest.Run(t, func(r *queuetest.Rig) {
				l := compacting(r, r.Queue)
				write(l, r.Queue, "a", "b", "c")
				write(l, r.Queue, "a", "", "d", "a")
				write(l, r.Queue, "-b", "e", "-e")
				l.wantAll("young", r.Queue, "0-9")
				time.Sleep(time.Minute)
				l.wantAll("compacted", r.Queue, "2 4-7 9")
				r.Want("subscription", r.Take(r.Subscribe(2, 0, nil), 100), "2 4-7 9")
				r.Restart()
				l.wantAll("after a restart", r.Queue, "2 4-7 9")
				time.Sleep(2 * time.Hour)
				l.wantAll("without tombstones, but for the newest message", r.Queue, "2 4-6 9")
				reader := readBatches(t, r.Queue, 7)
				r.Want("from a gap", []any{reader.rest(), reader.next}, "[[9] 10]")
				write(l, r.Queue, "c")
				time.Sleep(time.Minute)
				l.wantAll("again", r.Queue, "4-6 10")
				e, _ := r.Queue.Stats()
				r.Want("the first offset stays", []uint64{e.Stream.First, e.Stream.Next}, "0 11")
				r.Want("reported as lost", r.SkippedRanges, "[]")
			})
		})
	}
}

func TestCompactionBoundsTheLog(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		for round := range 200 {
			l.produce(r.Queue, append(slices.Repeat([]string{"busy"}, 50), fmt.Sprint("rare", round))...)
			time.Sleep(time.Second)
		}
		time.Sleep(time.Minute)
		l.wantAll("at the end", r.Queue, queuetest.Spans(l.newest(true)))
		records, size := r.Log().Count(1, 1<<40)
		if stats, _ := r.Queue.Stats(); records > 10 || size > 100_000 || stats.Stream.Bytes > size {
			t.Errorf("%d records with %d bytes, which count as %d", records, size, stats.Stream.Bytes)
		}
	})
}

func TestCompactionObeysItsSettings(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r)
		r.Change(func(s *queue.Settings) { s.Compaction.MinLag = 10 * time.Minute })
		l.produce(r.Queue, "a", "a")
		time.Sleep(9 * time.Minute)
		l.produce(r.Queue, "a", "b", "b")
		time.Sleep(7 * time.Minute)
		l.wantAll("the second batch is too young", r.Queue, "1-4")
		time.Sleep(time.Hour)
		l.wantAll("both are old", r.Queue, "2 4")

		r.Change(func(s *queue.Settings) { s.Compaction.MinLag, s.HoldBytes = 0, 1<<30 })
		sub := r.Subscribe(2, 5, nil)
		l.produce(r.Queue, "c", "c")
		time.Sleep(time.Minute)
		r.Want("a subscription holds its messages", r.Take(sub, 100), "5-6")
		time.Sleep(time.Minute)
		l.wantAll("released", r.Queue, "2 4 6")

		r.Change(func(s *queue.Settings) { s.Compaction.On = false })
		l.produce(r.Queue, "c")
		time.Sleep(time.Hour)
		l.wantAll("switched off", r.Queue, "2 4 6-7")
	})
}

func TestRetentionOfACompactedStream(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		many := make([]string, 600) // a chunk of its own in the compacted prefix
		for round := range 3 {
			for i := range many {
				many[i] = fmt.Sprint(round, "/", i)
			}
			l.produce(r.Queue, many...)
			time.Sleep(time.Hour)
		}
		r.Change(func(s *queue.Settings) { s.MaxAge = 150 * time.Minute })
		time.Sleep(time.Minute)
		l.wantAll("within the prefix", r.Queue, "600-1799")
		r.Restart()
		time.Sleep(time.Minute)
		l.wantAll("after a restart", r.Queue, "600-1799")
		if err := stream.Of(r.Queue).DeleteBefore(context.Background(), 1790); err != nil {
			t.Fatal(err)
		}
		l.produce(r.Queue, "x")
		time.Sleep(time.Minute)
		r.Want("after DeleteBefore", r.ConsumeAll().Offsets, "1790-1800")
		r.Change(func(s *queue.Settings) { s.Compaction.On = false })
		time.Sleep(2 * time.Hour)
		l.produce(r.Queue, "y")
		time.Sleep(time.Hour)
		r.Restart()
		l.wantAll("beyond the prefix", r.Queue, "1801")
		records, _ := r.Log().Count(1, 1<<40)
		r.Want("few records, and no loss", []any{records < 5, r.SkippedRanges}, "[true []]")
	})
}

// Messages of the stream protocol have no keys, and keep their bytes and their filter values.
func TestCompactionKeepsStreamClientsMessages(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l, p := compacting(r, r.Queue), publisher(r, r.Queue, "")
		l.produce(r.Queue, "a", "a")
		p.filter = "red"
		p.batch(2, 3)
		l.keys = append(l.keys, "", "")
		l.produce(r.Queue, "b", "b")
		time.Sleep(time.Minute)
		l.wantAll("compacted", r.Queue, "1-3 5")
		r.Want("by filter", r.Consume(r.Queue, 100, queue.OffsetHeader, "first", filterArgument, "red").Offsets, "2-3")
	})
}

func TestDamagedPrefix(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		l := compacting(r, r.Queue)
		many := make([]string, 600)
		for round := range 3 {
			for i := range many {
				many[i] = fmt.Sprint(round, "/", i)
			}
			l.produce(r.Queue, many...)
		}
		time.Sleep(time.Minute)
		stats, _ := r.Queue.Stats()
		lose := func(seq uint64) {
			r.Queue.Halt()
			r.Store.Queue(1).Settle(seq, seq)
			r.Store.Queue(1).Submit()
			r.Restart()
		}
		lose(stats.Stream.Manifest - 3) // before the prefix chunks of the third batch and of the end
		l.wantAll("without a prefix chunk", r.Queue, "0-599 1200-1799")
		r.Want("reported", slices.Compact(r.SkippedRanges), "[600-1199]")
		lose(stats.Stream.Manifest)
		l.wantAll("without the manifest", r.Queue, "0-599 1200-1799")
		time.Sleep(time.Minute)
		l.wantAll("compacted again", r.Queue, "0-599 1200-1799")
	})
}

// One bad sector can take the manifest and all later chunks, which name it.
func TestPrefixSurvivesADamagedEnd(t *testing.T) {
	for _, compactions := range []int{1, 2} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			l := compacting(r, r.Queue)
			for i := range compactions {
				l.produce(r.Queue, "a", "a", fmt.Sprint("b", i))
				time.Sleep(time.Minute)
			}
			want := queuetest.Spans(l.newest(true))
			stats, _ := r.Queue.Stats()
			read := make(chan []store.Message, 1)
			r.Log().Read(stats.Stream.Manifest, stats.Stream.LastChunk, 1<<20, func(list []store.Message, _ error) {
				read <- list
			})
			end := <-read
			for _, rec := range end {
				r.FlipIn(rec.Address)
			}
			store.ReleaseAll(end)
			for range 2 {
				r.Restart()
				l.wantAll("after a restart", r.Queue, want)
				time.Sleep(time.Minute)
				l.wantAll("later", r.Queue, want)
			}
		})
	}
}

// write writes some random messages.
func (l *keyedLog) write(random *rand.Rand, q *queue.Queue) {
	keys := make([]string, 1+random.IntN(1+random.IntN(400)))
	for i := range keys {
		switch key := fmt.Sprint("k", random.IntN(1+random.IntN(2000))); random.IntN(50) {
		case 0:
		case 1, 2, 3:
			keys[i] = "-" + key
		default:
			keys[i] = key
		}
	}
	if random.IntN(2) == 0 {
		l.produce(q, keys...)
	} else {
		l.publish(q, keys...)
	}
}

// wantNewest checks that a reader has got its offsets in order, and all that no compaction may remove.
func (l *keyedLog) wantNewest(reader string, got []uint64) {
	l.T.Helper()
	if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
		l.T.Errorf("%s: out of order: %s", reader, queuetest.Spans(got))
	}
	for _, offset := range l.newest(true) {
		if _, found := slices.BinarySearch(got, offset); !found {
			l.T.Errorf("%s lacks the offset %d", reader, offset)
			return
		}
	}
}

// Readers of all kinds on all nodes stand anywhere while the stream is compacted, and while its leader changes.
func TestReadersDuringCompactions(t *testing.T) {
	defer func(was int) { *stream.KeysMax = was }(*stream.KeysMax)
	for seed := range uint64(long.Pick(2, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			*stream.KeysMax = []int{100, 1 << 19}[seed%2]
			random := rand.New(rand.NewPCG(seed, 1))
			queuetest.RunCluster(t, func(n *queuetest.Cluster) { readDuringCompactions(n, random) })
		})
	}
}

func readDuringCompactions(n *queuetest.Cluster, random *rand.Rand) {
	l, node := compacting(n.Rig, n.Nodes[:]...), func() *queue.Queue { return n.Nodes[random.IntN(len(n.Nodes))] }
	l.write(random, node())
	consumer := n.Consume(node(), 50, queue.OffsetHeader, "first")
	chunks := subscribe(n.Rig, n.Nodes[1], &stream.ChunkSubscription{Start: queue.AtFirst(), Credit: 1})
	kafka := readBatches(n.T, node(), 0)
	n.Queue = node()
	subscriber := n.Consume(n.Subscribe(2, 0, nil), 50)
	for range 150 {
		switch random.IntN(10) {
		case 0:
			consumer.Settle(random.IntN(50), queue.Ack)
		case 1:
			subscriber.Settle(random.IntN(50), queue.Ack)
		case 2:
			queuetest.Apply(n.Nodes[1], chunks.Grant(1))
		case 3:
			kafka.step(random.IntN(20_000))
		case 4:
			l.failOverSoon(n, random)
		case 5, 6:
			time.Sleep(time.Duration(random.IntN(4000)) * time.Millisecond)
		default:
			l.write(random, node())
		}
	}
	time.Sleep(20 * time.Minute)
	consumer.Drain()
	subscriber.Drain()
	queuetest.Apply(n.Nodes[1], chunks.Grant(1<<20))
	l.wantNewest("the consumer", consumer.Offsets)
	l.wantNewest("the subscription", subscriber.Offsets)
	l.wantNewest("the stream client", chunks.Offsets)
	l.wantNewest("the Kafka client", kafka.rest())
	for i, q := range n.Nodes {
		l.wantAll(fmt.Sprint("node ", i), q, queuetest.Spans(l.newest(true)))
	}
	n.Want("reported as lost or reused", []any{n.SkippedRanges, n.ReusedFrom}, "[[] []]")
}

// failOverSoon changes the leader in the middle of the next compaction, if one begins within some seconds.
func (l *keyedLog) failOverSoon(n *queuetest.Cluster, random *rand.Rand) {
	syncs := random.IntN(6)
	n.Disk.Hook(func(op storetest.Op) error {
		if op.Kind == "sync" {
			syncs--
			n.Paused.Store(syncs < 0)
		}
		return nil
	})
	time.Sleep(4 * time.Second)
	synctest.Wait()
	n.Disk.Hook(nil)
	n.Lead(random.IntN(len(n.Nodes)))
	n.Paused.Store(false)
	for _, q := range n.Nodes {
		queuetest.Apply(q, queue.Tick())
	}
}

// The power fails at each write of a compaction in turn.
func TestPowerCutDuringCompaction(t *testing.T) {
	long.SkipIfShort(t)
	for cutAt, reached := 0, true; reached; cutAt++ {
		queuetest.Run(t, func(r *queuetest.Rig) {
			l, random := compacting(r, r.Queue), rand.New(rand.NewPCG(1, 1))
			for i := range 16 {
				l.write(random, r.Queue)
				if i == 8 {
					time.Sleep(time.Minute)
				}
			}
			var after *storetest.Disk
			disk, ops := r.Disk, new(atomic.Int64)
			stopped := make(chan struct{})
			disk.Hook(func(storetest.Op) error {
				if int(ops.Add(1)) == cutAt+1 {
					<-stopped
				}
				return nil
			})
			time.Sleep(time.Minute)
			synctest.Wait()
			after, reached = disk.Crash(uint64(cutAt)), int(ops.Load()) > cutAt
			close(stopped)
			r.Stop()
			r.Disk = after
			r.Start()
			l.wantNewest(fmt.Sprint("after operation ", cutAt), r.ConsumeAll().Offsets)
			time.Sleep(time.Minute)
			l.wantAll(fmt.Sprint("after operation ", cutAt), r.Queue, queuetest.Spans(l.newest(true)))
			r.Want("reported as lost", r.SkippedRanges, "[]")
		})
	}
}
