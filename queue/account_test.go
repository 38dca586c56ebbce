package queue

import (
	"context"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A testNode is the Resources of a NodeBudget, and the AccountOwner of its only Account.
type testNode struct {
	account   *Account
	tracking  *budget.Pool
	diskAlarm atomic.Bool
	shortages sync.Map // keys are the values of Shortage.Limit
}

func (n *testNode) open() {
	n.tracking = budget.NewPool("tracking", nil)
	n.account = n.newAccount(NewNodeBudget(n))
}

func (n *testNode) newAccount(b *NodeBudget) *Account {
	memory := Memory{Tracking: n.tracking.NewAccount("vhost", "/")}
	return b.NewAccount(memory, func(_ *Config, s Shortage) { n.shortages.Store(s.Limit, true) })
}

func (n *testNode) Account() *Account { return n.account }
func (n *testNode) Blocked() bool     { return n.diskAlarm.Load() }
func (n *testNode) LowOnDisk() bool   { return n.diskAlarm.Load() }

func (n *testNode) reached(limit string) bool {
	_, ok := n.shortages.Load(limit)
	return ok
}

func TestBudgetKeepsReserves(t *testing.T) {
	var n testNode
	n.open()
	n.tracking.SetLimit(64 << 20)
	fill := func(a *Account, held int64) int64 {
		for a.MayTrack(held, 1<<10) {
			a.Track(1 << 10)
		}
		return n.tracking.Usage().Used >> 20
	}
	other := n.newAccount(n.account.node)
	got := []int64{fill(n.account, 1<<20), fill(n.account, 0), fill(other, 0)}
	if want := []int64{48, 56, 57}; !slices.Equal(got, want) {
		t.Errorf("a large queue, small ones, and another vhost fill the budget to %v MiB, want %v", got, want)
	}
}

// storeOffsets stores an offset under n names of 250 bytes, from the number first on.
func storeOffsets(q *Queue, by Tracker, first, n int, offset uint64) {
	buf := amqp.NewBuffer(0)
	defer buf.Release(1)
	var e CommandEncoder
	var events []Event
	for i := range n {
		events = append(events, e.StoreOffset(buf, by, longName(first+i), offset))
	}
	q.Submit(events)
	synctest.Wait()
}

func longName(n int) string { return fmt.Sprintf("%0250d", n) }

// seenBy returns a mark as a user sees it, or "none".
func seenBy(q *Queue, user string, kind chunk.Kind, name string) string {
	value, ok, err := q.QueryTracking(context.Background(), Tracker{User: user}.Key(kind, name))
	if !ok || err != nil {
		return "none"
	}
	return fmt.Sprint(value)
}

func TestFloodOfNamesErasesNothing(t *testing.T) {
	withStream(t, func(r *streamRig) {
		const flood = marksBytesMax / 250
		app, reader := Tracker{User: "app"}, Tracker{User: "reader"}
		offsets := func(names ...int) (got []string) {
			for _, n := range names {
				by := app
				if n >= 10 {
					by = reader
				}
				got = append(got, seenBy(r.q, by.User, chunk.Offset, longName(n)))
			}
			return got
		}
		r.publisher(r.q, "till").batch(3)
		storeOffsets(r.q, app, 0, 1, 2)
		storeOffsets(r.q, reader, 10, flood, 1)
		storeOffsets(r.q, app, 1, 1, 5)
		r.publisher(r.q, "new").batch(7)
		r.restart()
		r.want("old, new, first and last of the flood", offsets(0, 1, 10, flood), "[2 5 1 none]")
		r.want("ids", markOf(r.q, chunk.Sequence, "till")+markOf(r.q, chunk.Sequence, "new"), "37")
		r.want("reported", r.reached(LimitOfUser), "true")

		n, err := r.q.DeleteTracking(context.Background(), func(k chunk.Key) bool { return k.Owner == "reader" }, 1)
		r.want("deletion", []any{n > flood/2, err}, "[true <nil>]")
		storeOffsets(r.q, reader, flood, 1, 1)
		r.restart()
		r.want("after the deletion", offsets(0, 1, 10, flood), "[2 5 none 1]")
		all, _ := r.q.TrackingRecords()
		r.want("marks", len(all), "6")
	})
}

func TestUsersChangeOnlyTheirOwnMarks(t *testing.T) {
	withStream(t, func(r *streamRig) {
		for _, step := range []struct {
			by    Tracker
			value uint64
			want  string // offsets and publishing ids that a, b and c see
		}{
			{Tracker{User: "a"}, 5, "[5 5 none none none none]"},
			{Tracker{User: "b"}, 900, "[5 5 900 900 none none]"},
			{Tracker{User: "a"}, 6, "[6 6 900 900 none none]"},
			{Tracker{User: "c", Shares: true}, 7, "[7 7 7 900 7 7]"},
			{Tracker{User: "b"}, 0, "[7 7 0 900 7 7]"},
		} {
			storeOffsets(r.q, step.by, 0, 1, step.value)
			p := r.publisher(r.q, "p")
			p.Tracker = step.by
			p.batch(step.value)
			r.restart()
			var got []string
			for _, user := range []string{"a", "b", "c"} {
				got = append(got, seenBy(r.q, user, chunk.Offset, longName(0)), seenBy(r.q, user, chunk.Sequence, "p"))
			}
			r.want(fmt.Sprint(step.by, step.value), got, step.want)
		}
		r.want("another user's mark is reported", r.reached(""), "true")
	})
}

func TestAnotherUsersPublishingIDDropsNoMessage(t *testing.T) {
	withStream(t, func(r *streamRig) {
		for _, step := range []struct {
			by Tracker
			id uint64
		}{{Tracker{User: "first"}, 1e9}, {Tracker{User: "second"}, 2}, {Tracker{User: "admin", Shares: true}, 1}} {
			p := r.publisher(r.q, "p")
			p.Tracker = step.by
			p.batch(step.id)
			synctest.Wait()
		}
		c := r.all()
		c.drain()
		r.want("messages", c.offsets, "0-2")
	})
}

func TestOffsetsDuringDiskAlarm(t *testing.T) {
	withStream(t, func(r *streamRig) {
		offset := func(n int) string { return seenBy(r.q, "", chunk.Offset, longName(n)) }
		chunks := func() uint64 { return r.q.Look().Stream.LastChunk }
		storeOffsets(r.q, Tracker{}, 0, 2, 1)
		before := chunks()
		r.diskAlarm.Store(true)
		storeOffsets(r.q, Tracker{}, 0, 3, 2)
		r.want("a known name, a new one, new chunks", []any{offset(0), offset(2), chunks() - before}, "[2 none 0]")
		r.diskAlarm.Store(false)
		time.Sleep(2 * time.Second)
		r.want("chunks after the alarm", chunks()-before, "1")
		r.diskAlarm.Store(true)
		storeOffsets(r.q, Tracker{}, 1, 1, 3)
		r.restart()
		r.want("after a stop during an alarm", offset(0)+offset(1), "23")
	})
}

// A user who may only read must neither push messages out of a stream with a size limit, nor fill the disk.
func TestStoredOffsetsDisplaceNoMessage(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.limit(func(set *Settings) { set.MaxBytes = 4000 })
		r.publish(10, 1, 100)
		chunks := func() uint64 { return r.q.Look().Stream.LastChunk }
		const names, rounds = 1000, 70 // a round is a chunk of about 270 KB
		for i := range uint64(rounds) {
			storeOffsets(r.q, Tracker{}, 0, names, i)
		}
		c := r.all()
		c.drain()
		r.want("messages", c.offsets, "0-9")
		before := chunks()
		storeOffsets(r.q, Tracker{}, 0, 1, 777)
		r.want("chunks beyond the allowance", chunks()-before, "0")
		time.Sleep(20 * time.Minute)
		r.want("chunks later", chunks()-before, "1")
		storeOffsets(r.q, Tracker{}, 1, 1, 888)
		r.restart()
		offset := func(n int) string { return seenBy(r.q, "", chunk.Offset, longName(n)) }
		r.want("offsets after a restart", []string{offset(0), offset(1), offset(2)}, "[777 888 69]")
	})
}

// idQueue returns a queue of the rig's node with a rule for ids, and a function that publishes a message with headers
// and reports whether it was taken for a duplicate.
func (r *streamRig) idQueue(rule Deduplication) (q *Queue, duplicate func(headers ...any) bool) {
	set := NoSettings()
	set.Dedup = rule
	q = New(Config{Name: "q", Durable: true}, set, r, DefaultInboxMax,
		Storage{Open: func() Log { return r.store.Queue(9) }, Recovered: true, Cache: &r.cache})
	return q, func(headers ...any) bool {
		p := amqp.Properties{Flags: amqp.FlagHeaders}
		for pair := range slices.Chunk(headers, 2) {
			p.Headers = p.Headers.With(pair[0].(string), pair[1])
		}
		m, before := amqp.Compose("", "q", &p, nil), q.Look().Counters.Duplicates
		defer m.Release(1)
		m.SetUser(amqp.NewUserID("ann"))
		q.Submit([]Event{Publish(m, nil, 0)})
		synctest.Wait()
		return q.Look().Counters.Duplicates > before
	}
}

func TestFloodOfIDsErasesNothing(t *testing.T) {
	byID := func(n int) []any { return []any{amqp.DeduplicationHeader, int64(n)} }
	for name, c := range map[string]struct {
		rule    Deduplication
		headers func(n int) []any
		limit   string
		want    string // whether the first and the last id of the flood count
	}{
		"producers": {Deduplication{}, func(n int) []any {
			return []any{amqp.ProducerHeader, int64(n), amqp.SequenceHeader, int64(1)}
		}, LimitOfNode, "[true false]"},
		"waiting messages": {Deduplication{Queued: true}, byID, LimitOfNode, "[true false]"},
		"a time":           {Deduplication{Size: 1000, TTL: 1e6, Keeps: true}, byID, LimitOfNode, "[true false]"},
		"a full time":      {Deduplication{Size: 10, TTL: 1e6, Keeps: true}, byID, LimitOfQueue, "[true false]"},
		"a size goes on":   {Deduplication{Size: 1000}, byID, LimitOfNode, "[false true]"},
	} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(r *streamRig) {
				const flood, limit = 100, 4 << 10
				r.tracking.SetLimit(limit)
				q, duplicate := r.idQueue(c.rule)
				defer q.Delete(false, false)
				for n := range flood {
					duplicate(c.headers(n)...)
				}
				r.want("delivered", q.Look().Ready, fmt.Sprint(flood))
				r.want("duplicates", []bool{duplicate(c.headers(0)...), duplicate(c.headers(flood - 1)...)}, c.want)
				r.want("reported, within the limit", r.reached(c.limit) && r.tracking.Usage().Used <= limit, "true")
			})
		})
	}
}

// The numbers that an earlier version has stored count for all users, but no publish adds to them.
func TestProducersWithoutUser(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q, _ := r.idQueue(Deduplication{})
		defer q.Delete(false, false)
		q.do(inTurn, func(int64) { q.state.openDedup().hear(digestOf([]byte("p")), span{1, 1}, true) })
		for _, step := range []struct {
			specs string
			ready int
		}{{"1 1,user=bob", 0}, {"2,user= 2,user=", 2}, {"2 2,user=bob 2", 4}} {
			sendIDs(q, nil, step.specs)
			synctest.Wait()
			r.want(step.specs, q.Look().Ready, fmt.Sprint(step.ready))
		}
	})
}

func TestForgetProducers(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q, duplicate := r.idQueue(Deduplication{})
		from := func(producer string) bool {
			return duplicate(amqp.ProducerHeader, producer, amqp.SequenceHeader, int64(1))
		}
		from("old")
		from("new")
		n, err := q.ForgetProducers(1)
		r.want("deleted", []any{n, err}, "[1 <nil>]")
		synctest.Wait()
		q.Follow(nil)
		q.Stop()
		r.restart()
		q, duplicate = r.idQueue(Deduplication{})
		defer q.Delete(false, false)
		r.want("duplicates", []bool{from("old"), from("new")}, "[false true]")
	})
}

// publishPacked publishes n messages of a size as one compressed batch.
func (r *streamRig) publishPacked(n, size int) {
	be := binary.BigEndian
	var plain []byte
	for range n {
		plain = fmt.Appendf(be.AppendUint32(plain, uint32(size)), "%-*d", size, r.sent)
		r.sent++
	}
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(64<<10))
	packed := encoder.EncodeAll(plain, nil)
	buf := amqp.NewBuffer(len(packed) + 32)
	defer buf.Release(1)
	b := be.AppendUint16(append(be.AppendUint64(buf.Bytes()[:0], r.sent), 0x80|byte(chunk.Zstd)<<4), uint16(n))
	b = append(be.AppendUint32(be.AppendUint32(b, uint32(len(plain))), uint32(len(packed))), packed...)
	r.q.Submit([]Event{new(CommandEncoder).Publish(buf, &Batch{Items: b}, nil, 0)})
	synctest.Wait()
}

// withDecoders is withStream for a test that unpacks zstd. A pooled decoder has a channel, which must not be used in
// another bubble.
func withDecoders(t *testing.T, f func(r *streamRig)) {
	withStream(t, f)
	runtime.GC()
	runtime.GC() // empties the pools
}

// Each reader gets large and small batches in order, and has only a few parts in memory while it waits.
func TestCompressedBatchesAreUnpackedInParts(t *testing.T) {
	defer func(was int) { partBytes = was }(partBytes)
	partBytes = 16 << 10
	for name, start := range map[string]func(r *streamRig) (*Queue, *streamClient){
		"consumer": func(r *streamRig) (*Queue, *streamClient) {
			return r.q, r.consume(r.q, 1, OffsetHeader, int64(5))
		},
		"subscription": func(r *streamRig) (*Queue, *streamClient) {
			q, c := r.view(9, 5, asItIs), new(subscriber)
			c.Session, c.Prefetch = c, 1
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				r.t.Fatal(err)
			}
			synctest.Wait()
			return q, &c.streamClient
		},
	} {
		for _, othersUse := range []int64{0, 3 * readingMax} {
			t.Run(fmt.Sprint(name, othersUse), func(t *testing.T) {
				withDecoders(t, func(r *streamRig) {
					r.account.Cache(othersUse)
					defer r.account.Cache(-othersUse)
					for _, n := range []int{150, 2, 2, 2, 1, 40} {
						r.publishPacked(n, 4000)
					}
					q, c := start(r)
					if used := r.account.node.reading.Load() - othersUse; used > 64<<10 && q == r.q ||
						used > 0 && othersUse > 0 {
						t.Errorf("%d bytes are in the stream's cache", used)
					}
					if f := r.q.stream().feed; f != nil {
						for _, p := range f.pages.list {
							if p.bytes > 2*int64(partBytes) {
								t.Errorf("a page has %d bytes", p.bytes)
							}
						}
					}
					r.publishPacked(20, 4000)
					for i := 0; i < len(c.unacked); i++ {
						apply(q, Ack(c.unacked[i]))
					}
					r.want("offsets", c.offsets, "5-216")
					r.want("bodies", c.numbers, "5-216")
				})
			})
		}
	}
	withDecoders(t, func(r *streamRig) {
		for _, n := range []int{30, 2, 2, 2, 2, 2, 2, 10} {
			r.publishPacked(n, 4000)
		}
		var browsed []uint64
		r.q.Scan(context.Background(), AtOffset(7), func(rec *Record) bool {
			browsed = append(browsed, rec.Offset)
			return true
		})
		r.want("browsed", browsed, "7-51")
		r.want("at once", r.all().numbers, "0-51")
		c := r.consume(r.q, 9, OffsetHeader, "first", selectorArgument, `"x-stream-offset" = 45`)
		r.want("selected", c.numbers, "45")
	})
}
