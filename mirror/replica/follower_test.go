package replica

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// A deep is a cluster of three disk nodes with a queue on all of them, led by the first.
type deep struct {
	*crowd
	*testQueue
	arrived [4]atomic.Int64 // bytes that came to each node
}

func inDeep(t *testing.T, f func(*deep)) {
	synctest.Test(t, func(t *testing.T) {
		d := &deep{crowd: newCrowd(t, 1, mirror.Disk, mirror.Disk, mirror.Disk)}
		d.testQueue = d.queue
		d.received = func(to *process, b *amqp.Buffer) { d.arrived[to.n.id].Add(int64(len(b.Bytes()))) }
		d.opt.Batch = 50
		d.begin()
		go d.relink()
		d.create(1, &mirror.Policy{Mode: mirror.All}, 1)
		d.until("all are in sync", func() bool { return d.inSync(2) && d.inSync(3) })
		f(d)
		d.end(true)
		time.Sleep(time.Second)
	})
}

// until waits for something that has to come to be, in virtual time.
func (d *deep) until(what string, is func() bool) {
	d.Helper()
	for begun := time.Now(); !is(); time.Sleep(10 * time.Millisecond) {
		if time.Since(begun) > time.Hour {
			d.Fatalf("it never happens that %s", what)
		}
	}
}

func (d *deep) inSync(n mirror.NodeID) bool {
	d.world.mu.Lock()
	defer d.world.mu.Unlock()
	is := d.table.Decision(1)
	return is != nil && slices.ContainsFunc(is.InSync, func(m mirror.Member) bool { return m.Node == n })
}

// leader returns the node that leads the queue, once all nodes are in sync.
func (d *deep) leader() *node {
	var n mirror.NodeID
	d.until("all nodes are in sync", func() bool {
		d.world.mu.Lock()
		defer d.world.mu.Unlock()
		is := d.table.Decision(1)
		n = is.Leader.Node
		return n != 0 && len(is.InSync) == len(d.nodes)
	})
	return d.nodes[n-1]
}

// move has another node lead the queue, to if it can.
func (d *deep) move(to mirror.NodeID) {
	from := d.leader()
	d.until("the queue moves", func() bool {
		from.run.r.HandOver(1, to)
		time.Sleep(time.Second)
		return d.leader() != from
	})
}

// put publishes messages of 4 KiB, and returns when all are confirmed.
func (d *deep) put(n int) {
	d.Helper()
	d.until("the queue is served", func() bool {
		d.crowd.mu.Lock()
		defer d.crowd.mu.Unlock()
		return len(d.serving) > 0
	})
	for range n {
		d.crowd.mu.Lock()
		var to *queue.Queue
		for _, to = range d.serving {
		}
		number := uint64(len(d.messages))
		d.messages = append(d.messages, testMessage{})
		d.crowd.mu.Unlock()
		p := amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}
		m := amqp.Compose("", "q", &p, append(binary.BigEndian.AppendUint64(nil, number), make([]byte, 4<<10)...))
		to.Submit([]queue.Event{queue.Publish(m, d.testQueue, number)})
		m.Release(1)
		if number%100 == 0 {
			d.answered()
		}
	}
	d.answered()
}

func (d *deep) answered() {
	d.Helper()
	d.until("all publishes are answered", func() bool {
		d.crowd.mu.Lock()
		defer d.crowd.mu.Unlock()
		return !slices.ContainsFunc(d.messages[1:], func(m testMessage) bool { return !m.confirmed && !m.refused })
	})
	d.crowd.mu.Lock()
	defer d.crowd.mu.Unlock()
	if n := slices.IndexFunc(d.messages, func(m testMessage) bool { return m.refused }); n >= 0 {
		d.Fatalf("message %d is refused", n)
	}
}

// used returns how many bytes a node's files take.
func (d *deep) used(n *node) (bytes int64) {
	for _, name := range n.disk.Names() {
		f, err := n.disk.Open(name)
		if err != nil {
			d.Fatal(err)
		}
		size, _ := f.Size()
		bytes += size
		f.Close()
	}
	return bytes
}

// Consumed messages take no room, on any of the nodes.
func TestFollowerReclaims(t *testing.T) {
	long.SkipIfShort(t)
	inDeep(t, func(d *deep) {
		d.put(8000)
		time.Sleep(time.Minute)
		for _, n := range d.nodes {
			if got, limit := d.used(n), storeOptions().LogMax; got > limit {
				t.Errorf("after 32 MB that were consumed node %d uses %d bytes, more than %d", n.id, got, limit)
			}
		}
	})
}

// A mirror that was killed continues from where it was.
func TestFollowerComesBack(t *testing.T) {
	long.SkipIfShort(t)
	inDeep(t, func(d *deep) {
		d.pauseConsumers()
		d.put(2000)
		d.nodes[1].stop(false)
		d.put(100)
		before := d.arrived[2].Load()
		d.nodes[1].start()
		d.until("the node is in sync again", func() bool { return d.inSync(2) })
		if n := d.arrived[2].Load() - before; n > 2<<20 {
			t.Errorf("%d bytes came to a mirror that lacked 400 KB", n)
		}
		d.compare(1)
		d.resumeConsumers()
	})
}

// A mirror whose disk is full delays the queue only for a moment, and comes back by itself when there is room.
func TestFollowerIsFull(t *testing.T) {
	inDeep(t, func(d *deep) {
		d.pauseConsumers()
		d.put(100)
		d.nodes[1].disk.Limit(1)
		d.put(2000)
		if d.inSync(2) {
			t.Error("a mirror with a full disk is in sync")
		}
		if lacks := d.nodes[0].run.r.Lacking(1); lacks[2] < 1000 {
			t.Errorf("a mirror that took none of 2000 messages lacks %v", lacks)
		}
		d.nodes[1].disk.Limit(0)
		copied := 0
		d.until("the node is in sync again", func() bool {
			if n, ok := d.nodes[0].run.r.Copied(1); ok {
				if n < copied {
					t.Errorf("the mirror had %d messages, and has %d", copied, n)
				}
				copied = n
			}
			return d.inSync(2)
		})
		if _, copies := d.nodes[0].run.r.Copied(1); copied < 100 || copies {
			t.Errorf("of the copy %d messages were seen, and it goes on: %v", copied, copies)
		}
		if lacks := d.nodes[0].run.r.Lacking(1); lacks[2] != 0 || len(lacks) != 2 {
			t.Errorf("a mirror that is in sync lacks %v", lacks)
		}
		d.compare(1)
		d.resumeConsumers()
	})
}

// A queue that is deleted while it is copied does not keep others from being copied.
func TestDeletedWhileCopied(t *testing.T) {
	inDeep(t, func(d *deep) {
		d.pauseConsumers()
		d.nodes[1].stop(false)
		d.put(1000)
		d.nodes[1].start()
		lead := d.nodes[0].run.r
		d.syncRate.Store(32 << 20)
		turns := func() (busy, waiting int) {
			lead.reads.mu.Lock()
			defer lead.reads.mu.Unlock()
			return lead.reads.busy, len(lead.reads.nodes)
		}
		d.until("the next part of the queue waits for its turn",
			func() bool { _, waiting := turns(); return waiting > 0 })
		d.apply(nil, func(t *mirror.Table) []mirror.Change { return t.Delete(1) })
		time.Sleep(time.Second)
		if busy, waiting := turns(); busy != 0 || waiting != 0 {
			t.Errorf("%d turns are taken by nobody, %d wait", busy, waiting)
		}
	})
}
