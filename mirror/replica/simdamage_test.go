package replica

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

// damagedSeeds is the first of the seeds in which a disk loses stored data. Bits flip and ranges are zeroed at any
// time. While the node is down its files are also deleted, shortened and put back to earlier states.
const damagedSeeds = 1_000_000

// A running mirror's active segment is damaged, and then the mirror leads. The new leader still tells the records of
// ids from the messages, and knows the priority of each message.
func TestLeaderWithDamagedActiveSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		simulateRepeats(t, damagedSeeds, func(c *crowd) {
			handOver := func(to mirror.NodeID) {
				for _, n := range c.nodes {
					n.run.r.HandOver(firstQueue, to)
					n.run.r.HandOver(secondQueue, to)
				}
			}
			time.Sleep(time.Second)
			handOver(c.faulty.id%3 + 1)
			time.Sleep(2 * time.Second)
			for seed := range uint64(20) {
				c.noteDamage(c.faulty.disk.Rot(seed))
			}
			handOver(c.faulty.id)
			c.heal()
		})
	})
}

// All nodes crash. The former leader starts first, and its last chunks are damaged while it waits for the others.
// A chunk that no mirror has got leaves a gap, but its publishers had no confirm.
func TestLeaderWithDamagedLastChunk(t *testing.T) {
	long.SkipIfShort(t)
	first, last := seeds(2)
	gaps := 0
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			c := anyCrowd(t, damagedSeeds+seed%damagedSeeds)
			gaps += c.runStreams(queue.NoSettings(), (*crowd).damageLastChunks).lostEnds
		})
	}
	t.Logf("%d gaps", gaps)
	if last-first >= 20 && gaps == 0 {
		t.Error("the simulation has hardly seen anything")
	}
}

func (c *crowd) damageLastChunks() {
	f, streams := c.faulty, []mirror.GroupID{1, 2}
	time.Sleep(500 * time.Millisecond)
	for _, n := range c.nodes {
		for _, id := range streams {
			n.run.r.HandOver(id, f.id)
		}
	}
	time.Sleep(time.Second)
	for _, n := range c.nodes {
		if n != f.node {
			n.stop(false)
			time.Sleep(time.Duration(c.intn(200)) * time.Millisecond)
		}
	}
	headers := make([][]byte, len(streams))
	for i, id := range streams {
		f.run.r.findOrCreate(id).each(func(m *store.Message) { headers[i] = slices.Clone(m.Address) })
	}
	f.stop(false)
	f.startAgain()
	time.Sleep(100 * time.Millisecond)
	for _, header := range headers {
		f.disk.FlipIn(header)
	}
	c.heal()
}

// A faultyDisk is the node whose disk loses stored data.
type faultyDisk struct {
	*node
	past []*storetest.Disk // guarded by the crowd's mu
}

// breakDisk chooses the faulty disk, and has it damaged before most starts of its node.
func (c *crowd) breakDisk() {
	f := &faultyDisk{node: c.nodes[c.intn(3)]}
	c.faulty = f
	c.starting = func(n *node, disk *storetest.Disk) {
		c.mu.Lock()
		past := f.past
		c.mu.Unlock()
		for n == f.node && len(past) > 0 && c.intn(3) > 0 {
			c.noteDamage(disk.Damage(uint64(c.intn(1<<30)), past[c.intn(len(past))]))
		}
	}
	c.report = func(p *process, i Incident) {
		c.logf("node %v reports %+v", p.self, i)
		if i.Kind == Lost && p.r.findOrCreate(i.Queue).log.reported > 0 { // by reportHoles, on the runner: see mayLose
			c.holes.Store(i.Queue, true)
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		switch i.Kind {
		case Repaired:
			c.counts.repaired += i.Messages
		case Lost, Diverged:
			c.fail("node %v reports %+v, and two disks are intact", p.self, i)
		}
	}
}

// mayLose reports whether a node may give up unreadable messages. The faulty disk can be alone with a message that was
// never confirmed, or that the other nodes have settled. The checks of confirmed messages find any other loss.
func (c *crowd) mayLose(n mirror.NodeID) bool { return c.faulty != nil && c.faulty.id == n }

func (c *crowd) noteDamage(what string) {
	c.logf("on node %d, %s", c.faulty.id, what)
	c.mu.Lock()
	c.counts.damaged++
	c.mu.Unlock()
}

// injectDiskFault takes a snapshot of the faulty disk, and may damage the disk while it is in use, or cut the power.
func (c *crowd) injectDiskFault(restartAfter time.Duration) {
	f := c.faulty
	c.world.mu.Lock()
	disk := f.disk
	c.world.mu.Unlock()
	snapshot := disk.Crash(uint64(c.intn(1 << 30)))
	c.mu.Lock()
	f.past = append(f.past, snapshot)
	c.mu.Unlock()
	switch what := c.intn(8); what {
	case 0, 1:
		c.noteDamage(disk.Rot(uint64(c.intn(1 << 30))))
	case 2, 3, 4:
		for _, n := range c.nodes {
			if n == f.node || what > 2 {
				c.logf("node %d crashes", n.id)
				n.stop(false)
				time.AfterFunc(restartAfter*time.Duration(1+c.intn(4))/4, n.startAgain)
			}
		}
	}
}

// scrub repairs the unreadable entries of the faulty disk, if there is one, as the scrubber of a node does.
func (c *crowd) scrub(id mirror.GroupID) {
	if c.faulty == nil {
		return
	}
	r := c.faulty.run.r
	var bad []mirror.Index
	r.findOrCreate(id).each(func(m *store.Message) {
		if m.Err != nil {
			bad = append(bad, mirror.Index(m.Seq))
		}
	})
	repair := func() (pending int) {
		done := make(chan int, 1)
		r.Repair(id, bad, func(pending int) { done <- pending })
		return <-done
	}
	if repair() > 0 { // a record that refers to a shared body can be rewritten only when its segment is sealed
		c.faulty.run.store.CheckFiles(context.Background(), func(read func()) error {
			read()
			return nil
		})
		repair()
	}
}
