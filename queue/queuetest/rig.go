// Package queuetest is the rig for tests of queues and their engines through the exported API. It has a node with a
// real store on a disk in memory, a cluster of three nodes, and clients that record what they get. Time is synctest's.
//
// The tests of queue/stream and the external tests of queue use it. The tests inside package queue cannot, because this
// package imports queue.
package queuetest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A Rig is a single node with a store, and a stream in log number 1 of that store. A test may put further queues into
// other logs. The Rig is the Owner of the queues, and their Publisher. A message's body is its number, padded with
// blanks.
type Rig struct {
	NopOwner
	*Node
	T        *testing.T
	Disk     *storetest.Disk
	Store    *store.Store
	Cache    queue.Cache
	Settings queue.Settings // of the stream
	Queue    *queue.Queue   // the stream
	Reads    atomic.Int64   // records read from the stream's log
	Sections atomic.Bool    // see AllowsSections
	Sent     uint64         // number of the next message
	shift    uint64         // added to the number of the stream's log, once LoseEnd has replaced the log

	mu            sync.Mutex // guards the fields below; a test may read them without it after synctest.Wait
	Acks, Nacks   []uint64
	SkippedRanges []string // see stream.Owner.Skipped
	ReusedFrom    []uint64 // see queue.OwnerOptions.Reused
	subscriptions []*queue.Queue
}

// StreamConfig declares the stream of a Rig.
var StreamConfig = queue.Config{VHost: "/", Name: "s", Durable: true, Type: queue.Stream}

// FilterHeader has the filter value of a message.
const FilterHeader = "x-stream-filter-value"

// Run calls f with a new Rig, in a bubble of synctest. Afterwards the stream must have given back all its memory.
func Run(t *testing.T, f func(r *Rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &Rig{Node: NewNode(), T: t, Disk: storetest.New(1), Settings: queue.NoSettings()}
		r.Cache.Limit = 64 << 20
		r.Start()
		defer r.Stop()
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

// AllowsSections is for queue.OwnerOptions.
func (r *Rig) AllowsSections() bool { return r.Sections.Load() }

// Log opens the stream's log.
func (r *Rig) Log() queue.Log { return countedLog{r.Store.Queue(1 + r.shift), &r.Reads} }

// Start opens the store and the stream.
func (r *Rig) Start() {
	var err error
	r.Store, _, err = store.Open(r.Disk, "d", store.Options{
		SegmentSize: 1 << 20, NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) },
	})
	if err != nil {
		r.T.Fatal(err)
	}
	st := queue.Storage{Open: r.Log, Recovered: true, Cache: &r.Cache}
	r.Queue = queue.NewWithEngine(stream.Engine(r), StreamConfig, r.Settings, r, queue.DefaultInboxMax, st)
	r.Queue.Start()
	synctest.Wait()
}

// Stop stops the stream and the adopted queues, and closes the store.
func (r *Rig) Stop() {
	for _, q := range r.Subscriptions(r.Queue) {
		q.Halt()
		q.Follow(nil) // Stop leaves the messages in memory
		q.Stop()
	}
	r.mu.Lock()
	r.subscriptions = nil
	r.mu.Unlock()
	r.Queue.Halt()
	r.Queue.Stop()
	if err := r.Store.Close(); err != nil {
		r.T.Error(err)
	}
	synctest.Wait()
	if r.Cache.Used() != 0 {
		r.T.Errorf("%d bytes of the cache are still in use", r.Cache.Used())
	}
	if tracking, cached := r.Tracking.Usage().Used, r.Caches.Usage().Used; tracking != 0 || cached != 0 {
		r.T.Errorf("%d and %d bytes of the node's budget are in use", tracking, cached)
	}
}

// Restart is Stop and Start. The test has to open its other queues again.
func (r *Rig) Restart() {
	r.Stop()
	r.Start()
}

// Change changes the stream's settings.
func (r *Rig) Change(change func(*queue.Settings)) {
	change(&r.Settings)
	r.Queue.Set(r.Settings)
	synctest.Wait()
}

// Submit publishes n messages of a size to q at once. The filter values are used in turn; "-" means none.
func (r *Rig) Submit(q *queue.Queue, n, size int, values ...string) {
	var events []queue.Event
	for i := range n {
		var p amqp.Properties
		if len(values) > 0 && values[i%len(values)] != "-" {
			p.Flags, p.Headers = amqp.FlagHeaders, amqp.Table{{Name: FilterHeader, Value: values[i%len(values)]}}
		}
		m := amqp.Compose("", "s", &p, fmt.Appendf(nil, "%-*d", size, r.Sent))
		defer m.Release(1)
		events = append(events, queue.Publish(m, r, r.Sent))
		r.Sent++
	}
	q.Submit(events)
}

// Publish publishes the given number of batches to the stream, and waits for the effects of each batch.
func (r *Rig) Publish(batches, n, size int, values ...string) {
	for range batches {
		r.Submit(r.Queue, n, size, values...)
		synctest.Wait()
	}
}

// Confirmed implements queue.Publisher.
func (r *Rig) Confirmed(seqs []uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ok {
		r.Acks = append(r.Acks, seqs...)
	} else {
		r.Nacks = append(r.Nacks, seqs...)
	}
}

// Skipped implements stream.Owner, like PartitionIndex and Subscriptions.
func (r *Rig) Skipped(_ *queue.Queue, from, to uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.SkippedRanges = slices.Compact(append(r.SkippedRanges, fmt.Sprintf("%d-%d", from, to-1)))
}

// SkippedSoFar returns a copy of SkippedRanges, for a test in which a compaction may add to them later.
func (r *Rig) SkippedSoFar() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]string(nil), r.SkippedRanges...)
}

// Reused is for queue.OwnerOptions.
func (r *Rig) Reused(_ *queue.Queue, from uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ReusedFrom = append(r.ReusedFrom, from)
}

// PartitionIndex takes the name of a super stream for the index.
func (*Rig) PartitionIndex(super, _ string) int {
	n, _ := strconv.Atoi(super)
	return n
}

// Subscriptions returns the adopted queues.
func (r *Rig) Subscriptions(*queue.Queue) []*queue.Queue {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.subscriptions
}

// Adopt makes q stop with the rig. The stream takes q for one of its subscriptions.
func (r *Rig) Adopt(q *queue.Queue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.subscriptions = append(r.subscriptions, q)
}

// Flip damages the record of the message with the given number and size.
func (r *Rig) Flip(number, size int) { r.FlipIn(fmt.Appendf([]byte{0, 0}, "%-*d", size, number)) }

// FlipIn damages the first place on the disk that has some bytes, at least four.
func (r *Rig) FlipIn(part []byte) {
	if !r.Disk.FlipIn(part) {
		r.T.Fatalf("%q is not on the disk", part)
	}
}

// Want fails the test unless got prints as want. A []uint64 prints as by Spans.
func (r *Rig) Want(what string, got any, want string) {
	r.T.Helper()
	if list, ok := got.([]uint64); ok {
		got = Spans(list)
	}
	if fmt.Sprint(got) != want {
		r.T.Errorf("%s: %v, want %s", what, got, want)
	}
}

// Spans formats numbers as in "1-3 7".
func Spans(list []uint64) string {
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

// LoseEnd gives the stream's log the state of a snapshot with the first n chunks, of one message each. The chunks are
// as old as they were. No node may lead the stream.
func (r *Rig) LoseEnd(n uint64) {
	log, done := r.Store.Queue(1), make(chan []store.Message, 1)
	log.Read(1, n, 1<<20, func(list []store.Message, _ error) { done <- slices.Clone(list) })
	list := <-done
	r.shift = 100
	log = r.Store.Queue(1 + r.shift)
	for _, m := range list {
		log.Message(&store.Message{Seq: m.Seq, Address: m.Address, Props: m.Props, Body: m.Body, Memory: m.Memory})
	}
	log.Submit()
	time.Sleep(time.Second)
}

// Options implements queue.Owner.
func (r *Rig) Options() *queue.OwnerOptions {
	return &queue.OwnerOptions{Account: r.Account(), AllowsSections: r.AllowsSections, Reused: r.Reused}
}

// IsPartition implements stream.Owner.
func (*Rig) IsPartition(string) bool { return false }
