package replica

import (
	"cmp"
	"encoding/binary"
	"flag"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
)

var (
	simSeeds = flag.Int("seeds", 0, "how many seeds the simulations run; 0: a few")
	simFrom  = flag.Uint64("from", 1, "first seed")
	simSeed  = flag.Uint64("seed", 0, "run this seed only, and say what happens")
)

// Queues with publishers and consumers run on clusters whose nodes, links and disks fail as a seed says. Time is
// virtual. No message that was confirmed is lost, none comes twice or out of order without being marked, and when all
// is well again the nodes have the same and no memory is held.
//
// Under `make sim` a seed replays exactly, see internal/test/replay. A plain `go test` orders the goroutines
// differently in each run.
func TestSim(t *testing.T) {
	first, last := seeds(8)
	var total counts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			total.add(simulate(t, seed))
		})
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); n >= 8 && !t.Failed() &&
		(total.confirmed < 100*n || total.elections < 3*n || total.compared < 100*n || total.refused == 0 ||
			total.again == 0) {
		t.Error("the simulation has hardly seen anything")
	}
}

// seeds returns the first and the last seed that the flags ask for. usual is their default number.
func seeds(usual int) (first, last uint64) {
	if *simSeed != 0 {
		return *simSeed, *simSeed
	}
	if testing.Short() {
		usual = 1
	}
	return *simFrom, *simFrom + uint64(cmp.Or(*simSeeds, usual)) - 1
}

type counts struct {
	published, confirmed, refused, delivered, again, elections, compared, purged, queried, activated int

	damaged, repaired, replaced, lostEnds int
}

func (c *counts) add(d counts) {
	c.published += d.published
	c.confirmed += d.confirmed
	c.refused += d.refused
	c.delivered += d.delivered
	c.again += d.again
	c.elections += d.elections
	c.compared += d.compared
	c.purged += d.purged
	c.queried += d.queried
	c.activated += d.activated
	c.damaged += d.damaged
	c.repaired += d.repaired
	c.replaced += d.replaced
	c.lostEnds += d.lostEnds
}

// A crowd is the queues of a simulated cluster and their users.
type crowd struct {
	*world
	seed   uint64
	begun  time.Time
	queues map[mirror.GroupID]*simQueue // immutable
	stream bool                         // the policies are those of streams
	faulty *faultyDisk                  // nil if no disk loses stored data
	absent atomic.Bool                  // queues that get a leader from now on have no consumers

	mu     sync.Mutex // guards the fields below
	calm   bool       // nothing is published any more
	frozen bool       // consumers settle nothing
	held   []func()   // calls that are due then
	seen   []trackedMemory
	counts counts

	diskFailed  bool      // a disk has returned an error, or is about to
	partedUntil time.Time // when the last partition has ended and the nodes have met again

	holes sync.Map // its keys are the queues that have lost the only copy of a message
}

// A trackedMemory is memory that a process was given, with a reference of the test's.
type trackedMemory struct {
	to *process
	retainer
}

type retainer interface {
	Retain(n int32)
	Release(n int32)
}

// trackMemory records some of the memory that processes are given, to see whether they give it back. A process that is
// ending may be nil.
func (c *crowd) trackMemory(to *process, r retainer) {
	if to != nil && c.intn(4) == 0 {
		r.Retain(1)
		c.mu.Lock()
		c.seen = append(c.seen, trackedMemory{to, r})
		c.mu.Unlock()
	}
}

// kept gives the test's reference back and reports whether there is another. No other goroutine may take a buffer
// meanwhile.
func (l trackedMemory) kept() (is bool) {
	l.Release(1)
	defer func() { is = recover() == nil }()
	l.Retain(1) // panics if that was the last
	return true
}

func (c *crowd) logf(format string, args ...any) {
	if *simSeed != 0 {
		fmt.Printf("%9.4f  %s\n", time.Since(c.begun).Seconds(), fmt.Sprintf(format, args...))
	}
}

func (c *crowd) fail(format string, args ...any) {
	c.Errorf("seed %d at %v: %s", c.seed, time.Since(c.begun), fmt.Sprintf(format, args...))
}

func newCrowd(t testing.TB, seed uint64, roles ...mirror.Role) *crowd {
	c := &crowd{world: newWorld(t, seed, roles...), seed: seed, begun: time.Now(),
		queues: map[mirror.GroupID]*simQueue{}}
	c.late = true
	c.host = func(n *node) Host { return &simHost{c, n} }
	for id := range mirror.GroupID(2) {
		c.queues[id+1] = &simQueue{c: c, id: id + 1, messages: make([]simMessage, 1),
			serving: map[*simHost]*queue.Queue{}}
	}
	return c
}

// troubled returns for how long faults are injected.
func troubled() time.Duration {
	if testing.Short() {
		return 2 * time.Second
	}
	return 8 * time.Second
}

// anyCrowd returns a crowd with the roles and limits that a seed says.
func anyCrowd(t testing.TB, seed uint64) *crowd {
	roles := []mirror.Role{mirror.Disk, mirror.Disk, mirror.Disk}
	damaged := seed >= damagedSeeds
	if seed%4 == 0 && !damaged {
		roles[2] = mirror.RAM
	}
	if seed%8 == 0 && !damaged {
		roles[1] = mirror.RAM
	}
	c := newCrowd(t, seed, roles...)
	if damaged {
		c.breakDisk()
	}
	c.received = func(to *process, b *amqp.Buffer) { c.trackMemory(to, b) }
	if seed%3 == 0 {
		c.cache = 50_000
	}
	if seed%2 == 0 {
		c.limit = 10_000 + c.intn(50_000)
	}
	if *simSeed != 0 {
		trace = c.show
	}
	c.opt = mirror.Options{Batch: 1 + c.intn(50), MaxInFlight: 2000 + c.intn(100_000), RefuseAfter: 3 * time.Second}
	return c
}

func simulate(t testing.TB, seed uint64) counts {
	c := anyCrowd(t, seed)
	c.begin()
	go c.relink()
	for id, q := range c.queues {
		q.strict = seed%3 == 1
		c.create(id, c.policy(q), mirror.NodeID(1+c.intn(3)))
		go q.publish()
	}
	c.trouble()
	c.spread()
	c.finish()
	c.end(true)
	time.Sleep(time.Second) // until all timers have fired
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}

// show prints an event of a replica, or its effects.
func (c *crowd) show(p *replica, what any) {
	s := fmt.Sprintf("%9.4f    %v queue %d", time.Since(c.begun).Seconds(), p.r.self, p.id)
	switch x := what.(type) {
	case *event:
		s += fmt.Sprintf(" event %d node=%v number=%d", x.kind, x.node, x.number)
		if x.kind == received {
			s += fmt.Sprintf(" from %v: %v %+v", x.from, x.m.Kind, x.m)
		}
	case *mirror.Effects:
		for _, e := range x.List {
			s += fmt.Sprintf(" %v(last=%d)", e.Do, e.Last)
			if e.Do == mirror.Send {
				s += fmt.Sprintf(" to %d: %v %+v", e.To, e.Message.Kind, e.Message)
			}
		}
	}
	fmt.Println(s)
}

// policy returns any policy for q.
func (c *crowd) policy(q *simQueue) *mirror.Policy {
	p := &mirror.Policy{Mode: mirror.All, RequireDisk: c.seed%8 != 0 || c.intn(4) == 0, Manual: c.intn(5) == 0}
	p.RequireDisk = p.RequireDisk || q.onDisk
	if c.stream || q.stream { // without a disk the offsets of lost messages are used again
		p.Stream, p.RequireDisk, p.Manual = true, true, false
	}
	defer q.note(p)
	if c.faulty != nil {
		return p
	}
	switch c.intn(7) {
	case 0, 1:
		p.Mode = mirror.Single
		if q.strict {
			p.Min = 2
		}
		c.mu.Lock()
		q.loose = true
		c.mu.Unlock()
	case 2, 3:
		p.Mode, p.Count = mirror.Exactly, 2
	}
	return p
}

// note is called before q gets the policy p.
func (q *simQueue) note(p *mirror.Policy) {
	if q.strict && p.Min < 2 {
		q.c.mu.Lock()
		defer q.c.mu.Unlock()
		q.allowed = true
	}
}

// finish checks the state after a while without faults: first while messages wait, then with all of them consumed.
func (c *crowd) finish() {
	time.Sleep(15 * time.Second)
	synctest.Wait()
	for id := range c.queues {
		c.compare(id)
	}
	c.resumeConsumers()
	time.Sleep(15 * time.Second)
	synctest.Wait()
	for id, q := range c.queues {
		c.mu.Lock()
		for n, m := range q.messages {
			if m.confirmed && !m.acked && !m.light {
				c.fail("message %d of queue %d is lost: %+v", n, id, m)
				break
			}
		}
		c.mu.Unlock()
		for _, n := range c.nodes {
			p := n.run.r.findOrCreate(id)
			var live []mirror.Range
			var at time.Duration
			var waits bool
			p.call(func() {
				live = p.local.live(p.local.indexMap.Last())
				at, waits = p.group.Deadline()
			})
			if len(live) > 0 || waits {
				c.fail("queue %d is empty and idle, and node %d has %v and waits: %v %v", id, n.id, live, waits, at)
			}
		}
	}
	c.checkReleased()
}

// checkReleased checks that the running processes have released all messages and frames.
func (c *crowd) checkReleased() {
	held := 0
	for _, l := range c.seen {
		if l.kept() && l.to == l.to.n.run {
			held++
		}
	}
	if held > 0 {
		c.fail("%d of %d messages and frames are held by nodes that need none", held, len(c.seen))
	}
}

// compare checks that all nodes have the same messages of a queue. A leader may have some more that were settled or
// never confirmed: it crashed, or was not told, before it led. Those come once more.
func (c *crowd) compare(id mirror.GroupID) {
	c.world.mu.Lock()
	d := *c.table.Decision(id)
	c.world.mu.Unlock()
	if d.Leader.Node == 0 || len(d.InSync) != len(c.nodes) {
		c.fail("queue %d is not whole again: %+v", id, d)
		return
	}
	c.scrub(id)
	want := c.nodes[d.Leader.Node-1].run.r.findOrCreate(id).contents()
	c.counts.compared += len(want)
	for _, n := range c.nodes {
		got := n.run.r.findOrCreate(id).contents()
		for i, m := range want {
			if other, ok := got[i]; ok && other != m {
				c.fail("queue %d: node %d, which leads, and node %d have different messages: %+v and %+v", id,
					d.Leader.Node, n.id, m, other)
			} else if is := c.queues[id].messages[m.number]; !ok && is.confirmed && !is.acked {
				c.fail("queue %d: node %d lacks message %d at %d, which was confirmed", id, n.id, m.number, i)
			}
			delete(got, i)
		}
		if len(got) > 0 {
			c.fail("queue %d: node %d has messages that node %d, which leads, does not have: %v", id, n.id,
				d.Leader.Node, got)
		}
	}
}

// A copied is a message as a node's log has it.
type copied struct {
	number   uint64 // of the publisher's
	sum      uint32
	priority uint8
	err      error
}

// contents returns a node's messages of a queue.
func (p *replica) contents() map[mirror.Index]copied {
	all := map[mirror.Index]copied{}
	p.each(func(m *store.Message) {
		c := copied{err: m.Err}
		if m.Err == nil {
			sum := crc32.ChecksumIEEE(slices.Concat(m.Address, m.Props, m.Body))
			c = copied{binary.BigEndian.Uint64(m.Body), sum, m.Priority, nil}
		}
		all[mirror.Index(m.Seq)] = c
	})
	return all
}

// each lends each live entry of the node's log to f.
func (p *replica) each(f func(*store.Message)) {
	for from := mirror.Index(1); ; {
		list, _ := p.readNow(mirror.Range{From: from, To: math.MaxUint64})
		if len(list) == 0 {
			return
		}
		for i := range list {
			f(&list[i])
			from = mirror.Index(list[i].Seq) + 1
		}
		release(list)
	}
}
