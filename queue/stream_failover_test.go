package queue

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// fakeCopies is the Copies of a node. At first it has no copy itself.
type fakeCopies struct {
	rig       *streamRig
	committed atomic.Uint64 // of its own copy; 0: it has none
	current   atomic.Bool
	silent    atomic.Uint64 // no node answers for the chunks up to this one
}

func (c *fakeCopies) Committed() (uint64, bool) { return c.committed.Load(), c.committed.Load() > 0 }
func (c *fakeCopies) Current() bool             { return c.current.Load() }
func (*fakeCopies) Watch(func())                {}
func (c *fakeCopies) Cache() *Cache             { return &c.rig.cache }

func (c *fakeCopies) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	if from <= c.silent.Load() {
		done(nil, storetest.ErrInjected)
		return
	}
	c.rig.log().Read(from, to, maxBytes, done)
}

// streamNodes is a stream on three nodes. The rig's log stands for the copies, so a new leader has all that was
// appended.
type streamNodes struct {
	*streamRig
	nodes  [3]*Queue
	lines  [3][3]*line // from a node to its leader
	copies [3]fakeCopies
	leader int
	paused atomic.Bool // the leader has no lease
}

func withStreamNodes(t *testing.T, f func(n *streamNodes)) {
	withStream(t, func(r *streamRig) {
		r.q.Stop()
		n := &streamNodes{streamRig: r}
		for i := range n.nodes {
			n.nodes[i] = NewProxy(streamConfig, r.set, r, DefaultInboxMax)
			n.copies[i].rig = r
			n.nodes[i].UseCopies(&n.copies[i])
			defer n.nodes[i].Stop()
		}
		for i := range n.nodes {
			for k := range n.nodes {
				n.lines[i][k] = connect(t, n.nodes[i], n.nodes[k])
				n.lines[i][k].ends[0].node = fmt.Sprint("rabbit@", k)
			}
		}
		n.lead(0)
		f(n)
	})
}

func (n *streamNodes) mode() Mode {
	if n.paused.Load() {
		return Paused
	}
	return Direct
}

// lead makes node k serve the stream.
func (n *streamNodes) lead(k int) {
	n.nodes[n.leader].Follow(nil)
	n.leader = k
	n.disk.Hook(nil)
	synctest.Wait()
	n.nodes[k].Serve(Storage{Open: n.log, Recovered: true, Cache: &n.cache, Mode: n.mode})
	for i, q := range n.nodes {
		if i != k {
			q.Follow(n.lines[i][k].ends[0])
		}
	}
	synctest.Wait()
}

// unanswered has node i publish, and holds back the leader's answers.
func (n *streamNodes) unanswered(i, count int) {
	l := n.lines[i][n.leader]
	l.delay()
	n.submit(n.nodes[i], count, 20)
	l.move(0, 100)
	synctest.Wait()
}

// A new leader stores no message twice, whichever node repeats it, and whether or not that node is the new leader.
func TestStreamRecognisesRepeats(t *testing.T) {
	for next := range 3 {
		withStreamNodes(t, func(n *streamNodes) {
			var clients []*streamClient
			for _, q := range n.nodes {
				clients = append(clients, n.consume(q, 100))
			}
			n.want("consumers", n.nodes[0].Look().Consumers, "3")
			n.unanswered(1, 5)
			n.unanswered(2, 5)
			hangs := make(chan struct{})
			n.disk.Hook(func(storetest.Op) error { <-hangs; return nil })
			n.submit(n.nodes[0], 5, 20) // appended
			n.submit(n.nodes[0], 5, 20) // waiting behind these
			n.unanswered(1, 5)
			n.nodes[0].Follow(nil)
			close(hangs)
			for i := 1; i < 3; i++ {
				n.lines[i][0].slow = false
				n.lines[i][0].sever(false)
			}
			n.want("confirmed by the first leader", n.confirmed, "")
			n.lead(next)
			n.want("confirmed", slices.Sorted(slices.Values(n.confirmed)), "0-24")
			for _, c := range clients {
				n.want("offsets", c.offsets, "0-24")
				n.want("messages", slices.Sorted(slices.Values(c.numbers)), "0-24")
			}
			time.Sleep(2 * reportEvery * time.Millisecond)
			synctest.Wait()
			n.want("consumers", n.nodes[next].Look().Consumers, "3")
			n.want("producers that are still listed", n.nodes[next].stream().writer.producers.list, "[]")
		})
	}
}

// A repeat is not confirmed just because later messages are in the stream.
func TestStreamRefusesRepeatOfLostMessage(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		c := n.consume(n.nodes[1], 100)
		n.unanswered(1, 2)
		n.disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
		n.unanswered(1, 2)
		n.disk.Hook(nil)
		time.Sleep(5 * time.Second)
		n.unanswered(1, 2)
		n.lines[1][0].sever(true)
		n.lead(2)
		n.want("confirmed", n.confirmed, "0-1 4-5")
		n.want("refused", n.nacks, "2-3")
		n.want("messages", c.numbers, "0-1 4-5")
	})
}

// Publishes wait for a leader much longer than those to other queues, but not when the node stops.
func TestStreamWaitsForLeader(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.nodes[0].Follow(nil)
		for range 2 {
			n.submit(n.nodes[0], 2, 20)
			time.Sleep(time.Hour)
		}
		n.lead(1)
		n.want("confirmed", n.confirmed, "0-3")
		n.nodes[0].Follow(nil)
		n.submit(n.nodes[0], 2, 20)
		time.Sleep(time.Hour)
		n.nodes[0].Halt()
		time.Sleep(2 * HaltTimeout * time.Millisecond)
		synctest.Wait()
		n.want("refused", n.nacks, "4-5")
	})
}

// If all copies are lost, offsets begin anew. Consumers must not wait for their old ones in silence.
func TestStreamCancelsConsumersAfterLoss(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		var clients []*streamClient
		for _, q := range n.nodes {
			clients = append(clients, n.consume(q, 100))
		}
		n.submit(n.nodes[0], 2, 20)
		synctest.Wait()
		n.nodes[0].Follow(nil)
		n.store.Queue(1).Drop()
		n.lead(1)
		for i, c := range clients {
			if !c.cancelled {
				t.Errorf("the consumer on node %d is not cancelled", i)
			}
		}
	})
}

// The leader knows of a consumer on another node by the time that it starts.
func TestStreamIsInUseAtOnce(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		c := new(streamClient)
		c.Session, c.Prefetch = c, 1
		n.nodes[1].Consume(&c.Consumer, n.lines[1][0].delay)
		_, err := n.nodes[0].Delete(true, false)
		n.want("if-unused", err, "PRECONDITION_FAILED - queue 's' in vhost '/' in use")
	})
}

func TestStreamCountsMemoryOnAllNodes(t *testing.T) {
	withStreamNodes(t, func(n *streamNodes) {
		n.submit(n.nodes[0], 100, 1000)
		synctest.Wait()
		n.consume(n.nodes[1], 1, OffsetHeader, "first")
		if n.cache.Used() < 100_000 {
			t.Errorf("%d bytes count against the cache", n.cache.Used())
		}
	})
}

func TestRangesWithout(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 200 {
		list, model := []chunk.Range{{From: 1, To: 20}}, []uint64(nil)
		for n := range uint64(20) {
			model = append(model, n+1)
		}
		for range 5 {
			from := rng.Uint64N(22)
			to := from + rng.Uint64N(6)
			list = without(list, from, to)
			model = slices.DeleteFunc(model, func(n uint64) bool { return from <= n && n <= to })
		}
		var got []uint64
		for _, r := range list {
			for n := r.From; n <= r.To; n++ {
				got = append(got, n)
			}
		}
		if !slices.Equal(got, model) {
			t.Fatalf("%v, want %s", list, spans(model))
		}
	}
}

// Processes that have ended without all their answers do not make every chunk longer for ever.
func TestProducersAreBounded(t *testing.T) {
	var p producers
	for id := range uint64(100) {
		p.store(int64(id), &run{producer: id + 1, number: 1, n: 1})
	}
	p.prune(100)
	if len(p.list) != producersMax || !p.has(100, 1) {
		t.Errorf("left: %v", p.list)
	}
	p.prune(98 + producerLife)
	if len(p.list) != 1 || !p.has(100, 1) {
		t.Errorf("left after an hour: %v", p.list)
	}
}

func (c *fakeCopies) Lend(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	c.Read(from, to, maxBytes, done)
}
