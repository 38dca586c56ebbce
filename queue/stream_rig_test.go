package queue

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
)

// A streamRig is a stream on a single node, with a real store on a disk in memory. It is the stream's owner, and its
// publisher. A message's body is its number, padded with blanks.
type streamRig struct {
	nobody
	testNode
	t     *testing.T
	disk  *storetest.Disk
	store *store.Store
	cache Cache
	set   Settings
	q     *Queue
	reads atomic.Int64 // records read from the log
	shift uint64       // added to the number of the log, once a copy has replaced it
	sent  uint64       // number of the next message

	mu               sync.Mutex // guards the fields below
	confirmed, nacks []uint64
	skipped          []string
	reused           []uint64
	subscriptions    []*Queue
}

var streamConfig = Config{VHost: "/", Name: "s", Durable: true, Type: Stream}

// withStream calls f with a new rig, in a bubble. Afterwards the stream must have given back all its memory.
func withStream(t *testing.T, f func(r *streamRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &streamRig{t: t, disk: storetest.New(1), set: NoSettings(), cache: Cache{Limit: 64 << 20}}
		r.testNode.open()
		r.start()
		defer r.stop()
		f(r)
	})
}

// countedLog counts the records that are read.
type countedLog struct {
	*store.Queue
	reads *atomic.Int64
}

func (l countedLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.Queue.Read(from, to, maxBytes, func(list []store.Message, err error) {
		l.reads.Add(int64(len(list)))
		done(list, err)
	})
}

func (r *streamRig) log() Log { return countedLog{r.store.Queue(1 + r.shift), &r.reads} }

func (r *streamRig) start() {
	var err error
	r.store, _, err = store.Open(r.disk, "d", store.Options{
		SegmentSize: 1 << 20, NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) },
	})
	if err != nil {
		r.t.Fatal(err)
	}
	r.q = New(streamConfig, r.set, r, DefaultInboxMax, Storage{Open: r.log, Recovered: true, Cache: &r.cache})
	r.q.Start()
	synctest.Wait()
}

func (r *streamRig) stop() {
	for _, q := range r.Subscriptions(r.q) {
		q.Halt()
		q.Follow(nil) // Stop leaves the messages in memory
		q.Stop()
	}
	r.mu.Lock()
	r.subscriptions = nil
	r.mu.Unlock()
	r.q.Halt()
	r.q.Stop()
	if err := r.store.Close(); err != nil {
		r.t.Error(err)
	}
	synctest.Wait()
	if r.cache.Used() != 0 {
		r.t.Errorf("%d bytes of the cache are still in use", r.cache.Used())
	}
	if b := r.account; b != nil && b.memory.Tracking.Used()|b.node.reading.Load() != 0 {
		r.t.Errorf("%d and %d bytes of the node's budget are in use", b.memory.Tracking.Used(), b.node.reading.Load())
	}
}

func (r *streamRig) restart() {
	r.stop()
	r.start()
}

func (r *streamRig) limit(change func(*Settings)) {
	change(&r.set)
	r.q.Set(r.set)
	synctest.Wait()
}

// submit publishes n messages of a size to q at once. The filter values are used in turn.
func (r *streamRig) submit(q *Queue, n, size int, values ...string) {
	var events []Event
	for i := range n {
		var p amqp.Properties
		if len(values) > 0 && values[i%len(values)] != "-" {
			p.Flags, p.Headers = amqp.FlagHeaders, amqp.Table{{Name: filterHeader, Value: values[i%len(values)]}}
		}
		m := amqp.Compose("", "s", &p, fmt.Appendf(nil, "%-*d", size, r.sent))
		defer m.Release(1)
		events = append(events, Publish(m, r, r.sent))
		r.sent++
	}
	q.Submit(events)
}

// publish publishes the given number of batches, one after the other.
func (r *streamRig) publish(batches, n, size int, values ...string) {
	for range batches {
		r.submit(r.q, n, size, values...)
		synctest.Wait()
	}
}

func (r *streamRig) Confirmed(seqs []uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ok {
		r.confirmed = append(r.confirmed, seqs...)
	} else {
		r.nacks = append(r.nacks, seqs...)
	}
}

func (r *streamRig) Skipped(_ *Queue, from, to uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.skipped = append(r.skipped, fmt.Sprintf("%d-%d", from, to-1))
}

func (r *streamRig) Reused(_ *Queue, from uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reused = append(r.reused, from)
}

// PartitionIndex takes the name of a super stream for the index.
func (*streamRig) PartitionIndex(super, _ string) int {
	n, _ := strconv.Atoi(super)
	return n
}

func (r *streamRig) Subscriptions(*Queue) []*Queue {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.subscriptions
}

// adopt makes q a subscription of the stream, which stops with the rig.
func (r *streamRig) adopt(q *Queue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscriptions = append(r.subscriptions, q)
}

// flip damages the record of the message with the given number and size.
func (r *streamRig) flip(number, size int) {
	for _, name := range r.disk.Names() {
		f, _ := r.disk.Open(name)
		n, _ := f.Size()
		data := make([]byte, n)
		f.ReadAt(data, 0)
		if at := bytes.Index(data, fmt.Appendf([]byte{0, 0}, "%-*d", size, number)); at >= 0 {
			r.disk.Flip(name, 8*int64(at+3))
			return
		}
	}
	r.t.Fatalf("message %d is not on the disk", number)
}

func (r *streamRig) want(what string, got any, want string) {
	r.t.Helper()
	if list, ok := got.([]uint64); ok {
		got = spans(list)
	}
	if fmt.Sprint(got) != want {
		r.t.Errorf("%s: %v, want %s", what, got, want)
	}
}

// spans formats numbers as in "1-3 7".
func spans(list []uint64) string {
	var parts []string
	for i := 0; i < len(list); i++ {
		from := list[i]
		for i+1 < len(list) && list[i+1] == list[i]+1 {
			i++
		}
		parts = append(parts, fmt.Sprint(from))
		if list[i] != from {
			parts[len(parts)-1] += fmt.Sprint("-", list[i])
		}
	}
	return strings.Join(parts, " ")
}

// A streamClient is a session with one consumer.
type streamClient struct {
	borrower // for the methods that a stream does not call
	Consumer

	mu               sync.Mutex // guards the fields below
	offsets, numbers []uint64
	unacked          []Handle
	full, cancelled  bool
	called           bool // it has room once, although it is full
}

// consume starts a consumer of q. args are names and values.
func (r *streamRig) consume(q *Queue, prefetch int, args ...any) *streamClient {
	r.t.Helper()
	c := new(streamClient)
	c.Session, c.Prefetch = c, prefetch
	for i := 0; i < len(args); i += 2 {
		c.Args = c.Args.With(args[i].(string), args[i+1])
	}
	if err := q.Consume(&c.Consumer, func() {}); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	return c
}

// all returns a consumer that has read the stream from the beginning.
func (r *streamRig) all() *streamClient { return r.consume(r.q, 1<<30, OffsetHeader, "first") }

func (c *streamClient) Deliver(_ *Consumer, batch []Delivery) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range batch {
		offset, _ := amqp.Headers(d.Message.Header).Value(OffsetHeader)
		number, _ := strconv.ParseUint(string(bytes.TrimSpace(d.Message.Body)), 10, 64)
		c.offsets, c.numbers = append(c.offsets, uint64(offset.(int64))), append(c.numbers, number)
		c.unacked = append(c.unacked, d.Handle)
	}
}

func (c *streamClient) Room(*Consumer) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full && !c.called {
		return 0
	}
	c.called = false
	return 64 << 10
}

func (c *streamClient) Cancelled(*Consumer) { c.cancelled = true }

// settle settles up to n deliveries, and returns their number.
func (c *streamClient) settle(n int, how func(Handle) Event) int {
	var events []Event
	c.mu.Lock()
	n = min(n, len(c.unacked))
	for _, h := range c.unacked[:n] {
		if ev := how(h); len(events) == 0 || !events[len(events)-1].Absorb(&ev) {
			events = append(events, ev)
		}
	}
	c.unacked = c.unacked[n:]
	c.mu.Unlock()
	c.queue.Submit(events)
	synctest.Wait()
	return n
}

// drain acknowledges deliveries until there are no more.
func (c *streamClient) drain() {
	for c.settle(c.Prefetch, Ack) > 0 {
	}
}
