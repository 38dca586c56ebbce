package replica

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/selector"
)

// A stream, five kinds of subscriptions and a queue that keeps acknowledged messages run on clusters that fail as in
// TestSim, with clients on all nodes (simsubclient_test.go). Each group gets each confirmed message that it selects, in
// order per key, and at most once without the mark; messages that retention removes first are counted, and there are
// none while the stream is held back. Rewinds are in simrewind_test.go. TestSubscriptionRules shows that these checks
// can fail.
func TestSimSubscriptions(t *testing.T) {
	first, last := seeds(1)
	var total subCounts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) { simulateSubscriptions(t, seed, &total) })
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); (n >= 3 || last == 1) && !testing.Short() && !t.Failed() &&
		min(total.confirmed/20, total.delivered/100, total.rewound/10, total.rewinds, total.elections/3) < 3*n {
		t.Error("the simulation has hardly seen anything")
	}
}

type subCounts struct{ confirmed, delivered, skipped, rewinds, rewound, elections int }

// subStream is the stream. The groups have the following numbers, in an order that depends on the seed, because most
// faults aim at the first two queues.
const subStream mirror.GroupID = 1

// A subSim is the messages of a simulation as its clients have seen them.
type subSim struct {
	c      *crowd
	set    queue.Settings // of the stream
	groups []*subGroup

	// guarded by the crowd's mu
	messages []*subMessage
	at       map[uint64]*subMessage // by offset
	clock    int                    // orders events across goroutines
	gaps     bool                   // offsets of the stream may be unused, see simStream.allowGaps
	counts   *subCounts
}

// A subGroup is a subscription, or the queue that keeps acknowledged messages.
type subGroup struct {
	name      string
	id        mirror.GroupID
	set       queue.Settings
	top       uint8    // its highest priority
	selectors []string // of its consumers; together they select all
	rewound   bool     // it is rewound during the faults too

	histories map[*subMessage]*subHistory // guarded by the crowd's mu
}

type subMessage struct {
	number    int
	kept      bool // it is published to the queue instead of the stream
	sent      time.Time
	confirmed bool
	offset    uint64
	placed    bool // offset is known
}

func (m *subMessage) key() int    { return m.number % 7 }
func (m *subMessage) colour() int { return m.number % 3 }

// A subHistory is the history of a message in a group.
type subHistory struct {
	deliveries, unmarked int
	minDeliveries        int       // deliveries that it must reach, because of rewinds
	came, acked          int       // clock at the first delivery, and acknowledgement or dead letter; 0: never
	rejected             bool      // its dead letter may be under way, and a rewind leaves it alone then
	touched              time.Time // of the last delivery or settlement; may be in the future
}

func (g *subGroup) keeps() bool { return g.set.KeepAcked > 0 }

// wants reports whether m is meant for the group.
func (g *subGroup) wants(m *subMessage) bool {
	return m.kept == g.keeps() && (g.set.Selector == nil || m.colour() != 0)
}

// history returns the history of m. The crowd's mu is held.
func (g *subGroup) history(m *subMessage) *subHistory {
	if g.histories[m] == nil {
		g.histories[m] = new(subHistory)
	}
	return g.histories[m]
}

// briefly is a KeepAcked that ends during the faults. Rewinds promise nothing then.
const briefly = time.Second

func newSubSim(c *crowd, counts *subCounts) *subSim {
	s := &subSim{c: c, set: queue.NoSettings(), at: map[uint64]*subMessage{}, counts: counts}
	switch c.seed % 5 {
	case 0, 1:
		s.set.MaxBytes, s.set.HoldBytes = 20_000, 1<<30
	case 2:
		s.set.MaxBytes = 20_000
	}
	add := func(name string) *subGroup {
		s.groups = append(s.groups, &subGroup{name: name, set: queue.NoSettings(), selectors: []string{""},
			rewound: c.intn(2) == 0, histories: map[*subMessage]*subHistory{}})
		return s.groups[len(s.groups)-1]
	}
	retry := queue.Retry{Failed: true, Returned: true, First: 30 * time.Millisecond, Longest: 200 * time.Millisecond}
	add("plain")
	add("filtered").set.Selector, _ = selector.Parse("colour <> 0")
	add("retried").set.Retry = retry
	add("chosen").selectors = []string{"colour = 0", "colour > 0"}
	ordered, kept := add("ordered"), add("kept")
	ordered.set.Group = (queue.Grouping{Header: "key", InFlight: 1})
	if c.intn(2) == 0 {
		ordered.set.Retry = retry
	}
	kept.set.KeepAcked, kept.top = time.Hour, uint8(c.intn(2)*2)
	if c.intn(2) == 0 {
		kept.set.Retry = retry
	}
	if c.seed%4 == 3 {
		kept.set.KeepAcked = briefly
	}
	c.queues[subStream].stream = true
	for i, g := range s.groups {
		g.set.DeadLetter = g != ordered && c.intn(3) == 0
		if c.intn(3) == 0 {
			g.set.DeliveryLimit = 1 << 20 // each delivery is counted in the log
		}
		g.id = subStream + 1 + mirror.GroupID((i+int(c.seed/2))%len(s.groups))
		c.queues[g.id] = &simQueue{c: c, id: g.id, onDisk: true}
	}
	return s
}

func simulateSubscriptions(t testing.TB, seed uint64, counts *subCounts) {
	c := anyCrowd(t, seed)
	defer func() { trace = nil }()
	s := newSubSim(c, counts)
	c.host = func(n *node) Host { return &proxyHost{simHost: &simHost{c, n}, fill: s.fill} }
	c.begin()
	go c.relink()
	for id, q := range c.queues {
		p := c.policy(q)
		c.logf("queue %d has the policy %+v", id, p)
		c.create(id, p, mirror.NodeID(1+c.intn(3)))
	}
	go s.handOvers()
	c.trouble()
	time.Sleep(20 * time.Second)
	s.check()
	c.spread()
	time.Sleep(5 * time.Second)
	for _, step := range []func(){s.rewindQuietly, s.rewindAndCrash, s.check, s.checkIdle} {
		if !c.Failed() {
			step()
		}
	}
	c.end(true)
	time.Sleep(time.Minute) // until all reads have given up
	c.mu.Lock()
	defer c.mu.Unlock()
	counts.elections += c.counts.elections
}

// fill makes a process's queues, and starts its clients.
func (s *subSim) fill(f *proxyHost) {
	owner := &subOwner{repeatOwner{f.simHost, f}, s}
	cfg := queue.Config{Name: "stream", Durable: true, Type: queue.Stream}
	upstream := queue.NewProxyWithEngine(stream.Engine(owner), cfg, s.set, owner, queue.DefaultInboxMax)
	f.queues[subStream] = upstream
	for _, g := range s.groups {
		cfg := queue.Config{Name: g.name, Durable: true, MaxPriority: g.top}
		if !g.keeps() {
			cfg.Subscribed = &queue.Subscribed{Stream: "stream"}
		}
		f.queues[g.id] = queue.NewProxy(cfg, g.set, owner, queue.DefaultInboxMax)
		if !g.keeps() {
			f.queues[g.id].UseStream(upstream)
		}
	}
	s.c.mu.Lock()
	s.gaps = s.gaps || f.p.torn && s.c.queues[subStream].loose
	s.c.mu.Unlock()
	(&subClient{s, f}).start()
}

// A subOwner is the stream.Owner of a process's queues.
type subOwner struct {
	repeatOwner
	s *subSim
}

// DeadLetter takes a while, and sometimes fails. A dead letter that arrives counts as an acknowledgement.
func (o *subOwner) DeadLetter(q *queue.Queue, d *queue.Dropped) {
	s, c := o.s, o.s.c
	n, arrived := binary.BigEndian.Uint64(d.Message.AppendBody(nil)), d.Arrived
	g := s.groups[slices.IndexFunc(s.groups, func(g *subGroup) bool { return g.name == q.Config().Name })]
	time.AfterFunc(time.Duration(1+c.intn(300))*time.Millisecond, func() {
		c.mu.Lock()
		ok := !o.f.p.dead.Load() && (c.calm || c.intn(5) > 0)
		if f := g.history(s.messages[n]); ok && f.acked == 0 {
			s.clock++
			f.acked = s.clock
		}
		c.mu.Unlock()
		if arrived != nil {
			arrived(ok)
		}
	})
}

func (o *subOwner) Reused(_ *queue.Queue, from uint64) {
	o.s.c.mu.Lock()
	defer o.s.c.mu.Unlock()
	o.s.c.fail("a subscription takes the offsets from %d on for reused", from)
}

func (*subOwner) Skipped(*queue.Queue, uint64, uint64) {}
func (*subOwner) PartitionIndex(_, _ string) int       { return -1 }

func (o *subOwner) Subscriptions(*queue.Queue) (list []*queue.Queue) {
	for _, g := range o.s.groups {
		if !g.keeps() {
			list = append(list, o.f.queues[g.id])
		}
	}
	return list
}

// leader returns the process that leads a queue; nil if there is none.
func (s *subSim) leader(id mirror.GroupID) *process {
	w := s.c.world
	w.mu.Lock()
	defer w.mu.Unlock()
	if n := w.table.Decision(id).Leader.Node; n != 0 {
		return w.nodes[n-1].run
	}
	return nil
}

// handOvers moves the groups between the nodes, until all is calm.
func (s *subSim) handOvers() {
	for c := s.c; !c.isCalm(); time.Sleep(time.Duration(1+c.intn(1500)) * time.Millisecond) {
		g := s.groups[c.intn(len(s.groups))]
		if p := s.leader(g.id); p != nil {
			c.logf("node %d is to hand %s over", p.n.id, g.name)
			p.r.HandOver(g.id, mirror.NodeID(1+c.intn(3)))
		}
	}
}

// place checks that message m is at an offset of the stream. The crowd's mu is held.
func (s *subSim) place(m *subMessage, offset uint64) {
	switch other := s.at[offset]; {
	case s.c.Failed():
	case other != nil && other != m:
		s.c.fail("offset %d had message %d, and has %d", offset, other.number, m.number)
	case m.placed && m.offset != offset:
		s.c.fail("message %d is at offset %d and at %d", m.number, m.offset, offset)
	}
	s.at[offset], m.offset, m.placed = m, offset, true
}

// check checks the stream and all groups after a while without faults.
func (s *subSim) check() {
	c := s.c
	stats := map[mirror.GroupID]queue.Stats{}
	for id := range c.queues {
		p := s.leader(id)
		if p == nil {
			c.fail("queue %d has no leader", id)
			return
		}
		stats[id], _ = p.proxyHost.queues[id].Stats()
	}
	err := stream.Of(s.leader(subStream).proxyHost.queues[subStream]).Scan(context.Background(), queue.AtOffset(0),
		func(r *queue.Record) bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			s.place(s.messages[binary.BigEndian.Uint64(r.Message.Body)], r.Offset)
			return true
		})
	if err != nil {
		c.fail("the stream cannot be read: %v", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s.gaps = s.gaps || c.diskFailed && c.queues[subStream].loose
	e := stats[subStream].Stream
	for _, g := range s.groups {
		s.checkGroup(g, stats[g.id], e)
		if g.set.Group.InFlight > 0 {
			s.checkOrder(g, stats[g.id].Subscription.Skipped > 0)
		}
	}
	if !c.Failed() && s.set.MaxBytes >= 0 && e.Bytes > s.set.MaxBytes {
		c.fail("the stream is not cut: %+v", e)
	}
}

// checkGroup checks a group with the statistics st, at a stream with the extent e. The crowd's mu is held, as for the
// next.
func (s *subSim) checkGroup(g *subGroup, st queue.Stats, e queue.Extent) {
	c, sub := s.c, st.Subscription
	if st.Ready+st.Unacked > 0 || !g.keeps() && (sub.Next != e.Next || sub.Offset != e.Next || sub.Stored != e.Next) {
		c.fail("%s is stuck: %d ready, %d unacknowledged, %+v of %+v", g.name, st.Ready, st.Unacked, sub, e)
		return
	}
	if g.set.KeepAcked == briefly && st.Kept > 0 {
		c.fail("%s still keeps %d messages", g.name, st.Kept)
	}
	// A rewind may come too late for a cut that is under way.
	whole := s.set.MaxBytes < 0 || s.set.HoldBytes > 0 && !g.rewound
	if whole && sub.Skipped > 0 && !s.gaps {
		c.fail("%s has skipped %d messages, which the stream had to keep", g.name, sub.Skipped)
	}
	var missed uint64
	for _, m := range s.messages {
		f := g.history(m)
		cut := !m.kept && s.set.MaxBytes >= 0 && (!m.placed || m.offset < e.First)
		switch {
		case c.Failed():
		case m.placed && m.offset >= e.Next:
			c.fail("message %d was at offset %d, and the stream ends at %d", m.number, m.offset, e.Next)
		case !g.wants(m) || !m.confirmed && !m.placed:
		case f.acked == 0 && cut && s.set.HoldBytes == 0:
			missed++
		case f.acked == 0:
			c.fail("%s has lost message %s: %+v", g.name, m, *f)
		case f.deliveries < f.minDeliveries && !cut:
			c.fail("%s has forgotten a rewind for message %s: %+v", g.name, m, *f)
		}
	}
	s.counts.skipped += int(missed)
	if missed > sub.Skipped {
		c.fail("%s has missed %d messages, and counts %d", g.name, missed, sub.Skipped)
	}
}

func (m *subMessage) String() string { return fmt.Sprintf("%d (offset %d)", m.number, m.offset) }

// checkOrder checks that no message came before its key's previous one was acknowledged. That cannot be required if
// some were skipped: a client may have had the previous one then.
func (s *subSim) checkOrder(g *subGroup, skipped bool) {
	list := slices.DeleteFunc(slices.Clone(s.messages), func(m *subMessage) bool { return g.history(m).came == 0 })
	slices.SortFunc(list, func(a, b *subMessage) int { return int(a.offset) - int(b.offset) })
	before := map[int]*subMessage{}
	for _, m := range list {
		if b := before[m.key()]; b != nil && !skipped && g.history(m).came < g.history(b).acked && !s.c.Failed() {
			s.c.fail("%s gets message %s out of order, before %s is acknowledged", g.name, m, b)
		}
		before[m.key()] = m
	}
}

// checkIdle checks that the idle groups write nothing, and that the nodes have released all messages.
func (s *subSim) checkIdle() {
	c := s.c
	ends := func() (list []mirror.Index) {
		for _, g := range s.groups {
			p := s.leader(g.id).r.findOrCreate(g.id)
			p.call(func() { list = append(list, p.local.indexMap.Last()) })
		}
		return list
	}
	before := ends()
	time.Sleep(10 * time.Second)
	synctest.Wait()
	if after := ends(); !slices.Equal(before, after) {
		c.fail("the logs of idle groups grow from %v to %v", before, after)
	}
	c.checkReleased()
	for _, n := range c.nodes {
		if used := n.run.r.opt.Cache.Used(); used != 0 && n.role == mirror.Disk { // a RAM node's log is there
			c.fail("node %d is idle, and has %d bytes in its cache", n.id, used)
		}
	}
}
