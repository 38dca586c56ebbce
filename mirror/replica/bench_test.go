package replica

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	steps "github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A bench is a cluster in one process, with real disks and links; only the consensus group is taken for granted.
type bench struct {
	testing.TB
	nodes    []*benchNode
	commands chan func(*mirror.Table) []mirror.Change
	served   chan *queue.Queue
}

type benchNode struct {
	b     *bench
	self  mirror.Member
	id    cluster.ID
	net   *cluster.Net
	store *store.Store
	r     *Replicas

	mu     sync.Mutex // guards queues
	queues map[mirror.GroupID]*queue.Queue
}

func newBench(t testing.TB, nodes int) *bench {
	b := &bench{TB: t, commands: make(chan func(*mirror.Table) []mirror.Change, 1000),
		served: make(chan *queue.Queue, 1000)}
	for i := range nodes {
		n := &benchNode{b: b, self: mirror.Member{Node: mirror.NodeID(i + 1), Boot: 1},
			queues: map[mirror.GroupID]*queue.Queue{}}
		self, err := cluster.OpenIdentity(machine.OS.Disk, t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		n.id = self.Node
		n.store, _, err = store.Open(machine.OS.Disk, t.TempDir(),
			store.Options{NewBuffer: func(size int) store.Buffer { return amqp.NewBuffer(size) }})
		if err != nil {
			t.Fatal(err)
		}
		n.r = New(Options{Store: n.store, Cache: &queue.Cache{Limit: 64 << 20}, Net: n, Host: n,
			Log:  slog.New(slog.DiscardHandler),
			Self: func() mirror.Member { return n.self }, Valid: func() bool { return true },
			Propose: func(list []mirror.GroupRequest) error {
				b.commands <- handleRequests(slices.Clone(list))
				return nil
			}})
		b.nodes = append(b.nodes, n)
		n.net, err = cluster.Listen(cluster.Options{Self: self,
			Keys:   cluster.Keys{Secret: "a secret of the tests alone"},
			Listen: "127.0.0.1:0", Handler: n, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
	}
	done := make(chan struct{})
	go b.decide(done) // ends when commands is closed
	for _, n := range b.nodes {
		for _, o := range b.nodes {
			if n != o {
				n.net.Link(o.id, o.net.Addr().String())
			}
		}
	}
	t.Cleanup(func() {
		for _, n := range b.nodes {
			n.r.Close()
		}
		for _, n := range b.nodes {
			n.net.Close()
			for _, q := range n.queues {
				q.Stop()
			}
			n.store.Close()
		}
		close(b.commands)
		<-done
	})
	return b
}

// decide is the consensus group.
func (b *bench) decide(done chan struct{}) {
	defer close(done)
	t := &mirror.Table{}
	for _, n := range b.nodes {
		t.Boot(n.self, mirror.Disk, mirror.BootInfo{Clean: true})
	}
	for _, n := range b.nodes {
		n.r.Decided(0, nil, true)
	}
	for f := range b.commands {
		changes := f(t)
		for _, n := range b.nodes {
			n.r.Decided(0, changes, false)
		}
	}
}

func (n *benchNode) peer(id cluster.ID) *benchNode {
	for _, o := range n.b.nodes {
		if o.id == id {
			return o
		}
	}
	return nil
}

// Send implements Net, as Room.
func (n *benchNode) Send(to mirror.NodeID, f amqp.NodeFrame) error {
	return n.net.Send(n.b.nodes[to-1].id, cluster.Mirror, f)
}
func (n *benchNode) Room(to mirror.NodeID) <-chan struct{} {
	return n.net.Room(n.b.nodes[to-1].id, cluster.Mirror)
}

// Linked implements cluster.Handler, like the methods that follow.
func (n *benchNode) Linked(p cluster.Identity) { n.r.Linked(n.peer(p.Node).self) }
func (n *benchNode) Unlinked(p cluster.Identity, _ error) {
	n.r.Unlinked(n.peer(p.Node).self.Node)
}
func (n *benchNode) Received(from cluster.ID, _ cluster.Kind, body []byte, b *amqp.Buffer) {
	n.r.Received(n.peer(from).self.Node, body, b)
}
func (n *benchNode) Called(context.Context, cluster.ID, []byte) ([]byte, error) { return nil, nil }

// Lead implements Host, like the methods that follow.
func (n *benchNode) Lead(id mirror.GroupID, st queue.Storage) {
	q := queue.New(queue.Config{Name: "q", Durable: true}, queue.NoSettings(), n, queue.DefaultInboxMax, st)
	n.mu.Lock()
	n.queues[id] = q
	n.mu.Unlock()
	q.Start()
	n.b.served <- q
}
func (n *benchNode) StepDown(id mirror.GroupID) {
	n.mu.Lock()
	q := n.queues[id]
	delete(n.queues, id)
	n.mu.Unlock()
	if q != nil {
		q.Stop()
	}
}
func (n *benchNode) Pause(id mirror.GroupID, on bool) {
	n.mu.Lock()
	q := n.queues[id]
	n.mu.Unlock()
	if q != nil && on {
		q.Hold()
	} else if q != nil {
		q.Wake()
	}
}
func (n *benchNode) FlushConfirms(mirror.GroupID) {}

// DeadLetter implements queue.Owner, like the methods that follow.
func (n *benchNode) DeadLetter(*queue.Queue, *queue.Dropped) {
}
func (n *benchNode) Lost(_ *queue.Queue, k int, _ bool)              { n.b.Errorf("%d messages were lost", k) }
func (n *benchNode) Expired(*queue.Queue)                            {}
func (n *benchNode) Active(*queue.Queue)                             {}
func (*benchNode) TraceStep(*queue.Queue, *amqp.Message, steps.What) {}
func (n *benchNode) Deleted(*queue.Queue)                            {}

// queue declares a queue and returns it once it has a leader and all nodes are in sync.
func (b *bench) queue(id mirror.GroupID, p *mirror.Policy, near mirror.NodeID) *queue.Queue {
	b.commands <- func(t *mirror.Table) []mirror.Change { return t.Create(id, p, near) }
	return <-b.served
}

// whole waits until n nodes are in sync.
func (b *bench) whole(id mirror.GroupID, n int) {
	for got := make(chan int); ; time.Sleep(time.Millisecond) {
		b.commands <- func(t *mirror.Table) []mirror.Change { got <- len(t.Decision(id).InSync); return nil }
		if <-got >= n {
			return
		}
	}
}

// A client publishes to a queue with a window of unconfirmed messages, and consumes from it, as over two connections.
type client struct {
	q         *queue.Queue
	confirmed atomic.Int64
	refused   atomic.Int64
	wake      chan struct{} // capacity 1

	mu   sync.Mutex // guards acks
	acks []queue.Event
	got  chan struct{} // capacity 1
}

const (
	benchWindow = 256
	benchBatch  = 64 // messages that come with one read
)

func newClient(q *queue.Queue) *client {
	return &client{q: q, wake: make(chan struct{}, 1), got: make(chan struct{}, 1)}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Confirmed implements queue.Publisher.
func (c *client) Confirmed(seqs []uint64, ok bool) {
	if !ok {
		c.refused.Add(int64(len(seqs)))
	}
	c.confirmed.Add(int64(len(seqs)))
	signal(c.wake)
}

// publish publishes n messages of 1 KiB, and returns when all are confirmed.
func (c *client) publish(n int) {
	props := amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}
	m := amqp.Compose("", "q", &props, make([]byte, 1024))
	defer m.Release(1)
	events := make([]queue.Event, 0, benchBatch)
	begun := int(c.confirmed.Load())
	for sent := 0; sent < n; {
		for sent-(int(c.confirmed.Load())-begun) > benchWindow-benchBatch {
			<-c.wake
		}
		buf := amqp.NewBuffer(benchBatch * m.Footprint())
		data := buf.Bytes()
		for range min(benchBatch, n-sent) {
			events = append(events, queue.Publish(m.CopyTo(buf, data[:m.Footprint()]), c, uint64(sent+1)))
			data = data[m.Footprint():]
			sent++
		}
		c.q.Submit(events)
		clear(events)
		events = events[:0]
		buf.Release(1)
	}
	for int(c.confirmed.Load())-begun < n {
		<-c.wake
	}
}

// consume settles n messages.
func (c *client) consume(n int) {
	c.q.Consume(&queue.Consumer{Session: c, Tag: "c", Prefetch: 1000}, func() {})
	var acks []queue.Event
	for n > 0 {
		<-c.got
		c.mu.Lock()
		acks, c.acks = c.acks, acks[:0]
		c.mu.Unlock()
		n -= len(acks)
		if len(acks) > 0 {
			c.q.Submit(acks)
		}
	}
}

// Deliver implements queue.Session, like the methods that follow.
func (c *client) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c.mu.Lock()
	for i := range batch {
		c.acks = append(c.acks, queue.Ack(batch[i].Handle))
	}
	c.mu.Unlock()
	signal(c.got)
}
func (c *client) Got(queue.Delivery, bool, int) {}
func (c *client) Room(*queue.Consumer) int      { return 1 << 20 }
func (c *client) Acquire(*queue.Consumer) bool  { return true }
func (c *client) Release(*queue.Consumer, int)  {}
func (c *client) Cancelled(*queue.Consumer)     {}

// cpu returns the processor time of the process.
func cpu() time.Duration {
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		panic(err)
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// Persistent messages of 1 KiB, confirmed, consumed and acknowledged, with all nodes in one process: disks and links
// included, clients not. -benchtime 200000x gives figures that compare.
func BenchmarkMirrored(b *testing.B) {
	for _, tt := range []struct{ nodes, queues int }{{1, 1}, {3, 1}, {3, 4}} {
		b.Run(fmt.Sprintf("nodes=%d/queues=%d", tt.nodes, tt.queues), func(b *testing.B) {
			c := newBench(b, tt.nodes)
			var clients []*client
			for i := range tt.queues {
				id := mirror.GroupID(i + 1)
				clients = append(clients, newClient(c.queue(id, &mirror.Policy{Mode: mirror.All},
					mirror.NodeID(i%tt.nodes+1))))
				c.whole(id, tt.nodes)
			}
			var all sync.WaitGroup
			b.ReportAllocs()
			b.ResetTimer()
			begun := cpu()
			for _, cl := range clients {
				n := b.N/tt.queues + 1
				all.Go(func() { cl.publish(n) })
				all.Go(func() { cl.consume(n) })
			}
			all.Wait()
			b.ReportMetric((cpu()-begun).Seconds()*1e6/float64(b.N), "cpu-s/million")
			b.StopTimer()
			for _, cl := range clients {
				if n := cl.refused.Load(); n > 0 {
					b.Errorf("%d publishes were refused", n)
				}
			}
		})
	}
}

// A queue with b.N messages of 1 KiB on one node gets two mirrors, while a client publishes: how long the copy takes,
// and what the client notices. -benchtime 200000x is a queue that does not fit into its cache.
func BenchmarkSynchronise(b *testing.B) {
	c := newBench(b, 3)
	cl := newClient(c.queue(1, &mirror.Policy{Mode: mirror.Single}, 1))
	cl.publish(b.N)
	times := func(until func() bool) (took []time.Duration) {
		for len(took) < 100 || !until() {
			begun := time.Now()
			cl.publish(benchBatch)
			took = append(took, time.Since(begun))
		}
		slices.Sort(took)
		return took
	}
	before := times(func() bool { return true })
	b.ResetTimer()
	used, all := cpu(), make(chan struct{})
	c.commands <- func(t *mirror.Table) []mirror.Change {
		return t.SetPolicy(1, &mirror.Policy{Mode: mirror.All, Min: 1})
	}
	go func() {
		c.whole(1, 3)
		close(all)
	}()
	var heap uint64
	during := times(func() bool {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		heap = max(heap, m.HeapInuse)
		select {
		case <-all:
			return true
		default:
			return false
		}
	})
	b.ReportMetric((cpu()-used).Seconds()*1e6/float64(b.N), "cpu-s/million")
	b.ReportMetric(float64(heap>>20), "heap-MB")
	for name, took := range map[string][]time.Duration{"before": before, "during": during} {
		b.ReportMetric(float64(took[len(took)/2].Microseconds()), "p50-"+name+"-µs")
		b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-"+name+"-µs")
	}
}

func (*benchNode) Options() *queue.OwnerOptions { return &queue.NoOptions }
