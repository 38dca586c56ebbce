package replica

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// Streams run on the clusters of TestSim, with publishers and readers on all nodes, also on those without a copy. An
// offset has one message on all nodes and for ever, and a message one offset. Confirmed messages are there, in their
// publisher's order and without gaps between offsets. Every publish is answered, and every reader reaches the end.
//
// Clients of the stream protocol take part: named publishers that repeat their unconfirmed ids on any node, stored
// offsets, queries for both (simbatch_test.go), subscriptions, and single active consumers (simgroup_test.go).
func TestSimStreams(t *testing.T) {
	first, last := seeds(3)
	var total counts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) { total.add(simulateStreams(t, seed)) })
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); n >= 8 && !t.Failed() &&
		(total.confirmed < 100*n || total.elections < 3*n || total.delivered < 3*total.confirmed ||
			total.queried < 50*n || total.activated < 10*n) {
		t.Error("the simulation has hardly seen anything")
	}
}

// A simStream is a stream as its clients have seen it.
type simStream struct {
	c   *crowd
	id  mirror.GroupID
	set queue.Settings

	// guarded by the crowd's mu
	messages []streamMessage   // by number; the first is none
	at       map[uint64]uint64 // numbers by offset
	skipped  []span            // offsets that a reader has passed without a message
	readers  []*simReader
	gaps     bool       // offsets may be unused
	lostEnd  span       // unused, because the faulty disk has lost uncommitted chunks
	largest  int        // bytes of the largest batch, which is never split into chunks
	users    []*process // that have the stream
	records  []*simTrackingRecord
	members  []*simMember // in order of joining
}

// A span is the offsets in [from, to).
type span struct{ from, to uint64 }

type streamMessage struct {
	by                       *process // that has sent it first
	publisher                any      // its messages are in order
	confirmed, refused, seen bool
	offset                   uint64    // if seen
	seenAt                   time.Time // of the last delivery
	key                      string    // "": none
	replaced                 bool      // see markReplaced
}

// allowGaps is called when the only complete copy has lost chunks that were not confirmed: a power cut has kept the
// end of a write without its beginning.
func (s *simStream) allowGaps() {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.gaps = true
}

// mayDouble reports whether m may be stored twice: its named publisher repeats the whole of such a write. c.mu is held.
func (s *simStream) mayDouble(m *streamMessage) bool {
	mark, ok := m.publisher.(*simTrackingRecord)
	return s.gaps && ok && mark.Kind == chunk.Sequence
}

// retained is the limit of the second stream, in bytes. The first has none.
const retained = 40_000

func simulateStreams(t testing.TB, seed uint64) counts {
	return anyCrowd(t, seed).runStreams(queue.NoSettings(), (*crowd).trouble)
}

// runStreams simulates two streams with the given settings. The second stream gets limits too.
func (c *crowd) runStreams(set queue.Settings, trouble func(*crowd)) counts {
	c.stream = true
	streams := map[mirror.GroupID]*simStream{}
	for id := range c.queues {
		streams[id] = &simStream{c: c, id: id, set: set, messages: make([]streamMessage, 1), at: map[uint64]uint64{}}
	}
	streams[2].set.MaxBytes = retained
	if c.seed%5 == 0 {
		streams[2].set.MaxAge = time.Second
	}
	c.host = func(n *node) Host { return &proxyHost{simHost: &simHost{c, n}, streams: streams} }
	if *simSeed != 0 {
		trace = c.show
		defer func() { trace = nil }()
	}
	for _, s := range streams {
		for range 2 {
			go s.publishNamed(s.newRecord(chunk.Sequence))
		}
	}
	c.begin()
	go c.relink()
	for id, q := range c.queues {
		c.create(id, c.policy(q), mirror.NodeID(1+c.intn(3)))
	}
	trouble(c)
	time.Sleep(30 * time.Second)
	for _, s := range streams {
		s.checkReaders()
		s.checkGroups()
	}
	c.spread()
	time.Sleep(15 * time.Second)
	for _, s := range streams {
		s.handOver()
		s.finish()
	}
	time.Sleep(time.Second)
	synctest.Wait()
	c.checkReleased()
	c.end(true)
	time.Sleep(time.Minute) // until all reads have given up
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}

// handOver moves the stream to the next node, which has to find the marks in the chunks that retention has left.
func (s *simStream) handOver() {
	c := s.c
	c.world.mu.Lock()
	leader := c.table.Decision(s.id).Leader.Node
	c.world.mu.Unlock()
	if leader != 0 {
		c.nodes[leader-1].run.r.HandOver(s.id, leader%3+1)
	}
}

// finish checks the stream after a while without faults. On each node a new reader reads all of it.
func (s *simStream) finish() {
	c, began := s.c, time.Now()
	for _, n := range c.nodes {
		if _, err := s.read(n.run, n.run.proxyHost.queues[s.id], 0); err != nil {
			c.fail("stream %d cannot be read on node %d: %v", s.id, n.id, err)
			return
		}
	}
	time.Sleep(30 * time.Second)
	s.checkReaders()
	s.checkGroups()
	s.checkMarks()
	c.world.mu.Lock()
	d := *c.table.Decision(s.id)
	c.world.mu.Unlock()
	if d.Leader.Node == 0 || len(d.InSync) != len(c.nodes) {
		c.fail("stream %d is not whole again: %+v", s.id, d)
		return
	}
	e := c.nodes[d.Leader.Node-1].run.proxyHost.queues[s.id].StatsSnapshot().Stream
	c.mu.Lock()
	readers := slices.Clone(s.readers)
	s.markReplaced(began)
	s.checkMessages(e)
	s.checkOffsets(e)
	c.mu.Unlock()
	for _, r := range readers {
		if !r.p.dead.Load() {
			r.cancel()
		}
	}
}

// checkMessages checks the outcome of each message in a stream with the extent e. c.mu is held, as for the next.
func (s *simStream) checkMessages(e queue.Extent) {
	c := s.c
	before := map[any]streamMessage{} // a publisher's last message that was seen
	for n, m := range s.messages {
		last := before[m.publisher]
		switch cut := s.set.MaxBytes >= 0 && (!last.seen || last.offset < e.First); {
		case n == 0:
			continue
		case !m.confirmed && !m.refused && !m.by.dead.Load():
			c.fail("message %d of stream %d from %v has no answer", n, s.id, m.by.self)
		case m.confirmed && !m.seen && !cut && !m.replaced:
			c.fail("message %d of stream %d from %v was confirmed and is lost", n, s.id, m.by.self)
		case m.seen && last.seen && m.offset < last.offset && !s.mayDouble(&m):
			c.fail("message %d of stream %d is at %d, an earlier one of %v at %d", n, s.id, m.offset, m.by.self,
				last.offset)
		case m.seen && m.offset >= e.Next:
			c.fail("message %d of stream %d was at %d, and the stream ends at %d", n, s.id, m.offset, e.Next)
		case m.seen:
			before[m.publisher] = m
			continue
		default:
			continue
		}
		return
	}
	limit := s.set.MaxBytes
	least := limit - limit/8 - int64(max(s.largest, 6000)+200) // a cut removes whole chunks
	if s.set.Compaction.On {
		least = 0
	}
	switch {
	case limit < 0 && e.First > 0 && !s.gaps, s.set.MaxAge == 0 && e.First > 0 && e.Bytes < least && !s.gaps:
		c.fail("stream %d is cut too far: %+v", s.id, e)
	case limit >= 0 && e.Bytes > limit, s.set.MaxAge > 0 && e.First < e.Next:
		c.fail("stream %d is not cut: %+v", s.id, e)
	}
}

// checkOffsets checks the deliveries from a stream with the extent e.
func (s *simStream) checkOffsets(e queue.Extent) {
	c := s.c
	offsets := slices.Sorted(maps.Keys(s.at))
	offsets = slices.DeleteFunc(offsets, func(offset uint64) bool { return s.messages[s.at[offset]].replaced })
	count := func(from, to uint64) int { // of the retained offsets that had a message at any time
		i, _ := slices.BinarySearch(offsets, max(from, e.First))
		j, _ := slices.BinarySearch(offsets, to)
		return max(j-i, 0)
	}
	if s.set.MaxBytes < 0 && len(offsets) > 0 && offsets[0] < e.First {
		c.fail("stream %d has no limit, and has lost its beginning: %+v", s.id, e)
	}
	all := count(0, e.Next)
	c.counts.compared += all
	unused := max(s.lostEnd.to, e.First) - max(s.lostEnd.from, e.First)
	if uint64(all)+unused != e.Next-e.First && !s.gaps && !s.set.Compaction.On {
		c.fail("stream %d has gaps: %d messages in %+v", s.id, all, e)
	}
	for _, x := range s.skipped {
		if count(x.from, x.to) > 0 {
			c.fail("a reader has skipped the offsets %+v of stream %d, which has %+v; the first had %+v", x, s.id, e,
				s.messages[s.at[x.from]])
			break
		}
	}
}

// checkReaders checks that no reader waits before the last message that any has seen, unless that may have expired.
func (s *simStream) checkReaders() {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	end := uint64(0)
	for offset := range s.at {
		end = max(end, offset+1)
	}
	for _, r := range s.readers {
		if !r.p.dead.Load() && r.next < end && s.set.MaxAge == 0 {
			c.fail("a reader on %v waits at offset %d of stream %d, which has %d", r.p.self, r.next, s.id, end)
		}
	}
}
