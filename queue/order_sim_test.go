package queue

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
)

var (
	orderSeeds = flag.Int("seeds", 16, "number of seeds for TestOrderSim and TestSelectionSim")
	orderSeed  = flag.Int("seed", -1, "the only seed for TestOrderSim, whose steps are then printed")
)

// TestOrderSim runs clients of a queue with order by key, on one node or three. Consumers fail, reads are late, links
// break, the leader changes, and so does the policy. The invariants, by the first word of their errors:
//
//	shared:  no two consumers have unsettled messages of one key, and none has more than the limit
//	order:   no message is delivered after a later one of its key and priority
//	marked:  a message that is delivered again is marked
//	lost:    each message is acknowledged, dead-lettered, moved or purged in the end
//	stuck:   no consumer has room while a message of a free key is ready
//	leaked:  the state of keys matches the deliveries, and all memory is released in the end
func TestOrderSim(t *testing.T) {
	tiny(t)
	for seed := range max(*orderSeeds, *orderSeed+1) {
		if *orderSeed >= 0 && seed != *orderSeed {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("replay with -seed %d", seed)
				}
			})
			s := newKeySim(t, uint64(seed))
			defer s.remove()
			for i := 0; i < 400 && !t.Failed(); i++ {
				s.step()
			}
			s.end()
		})
	}
}

type keySim struct {
	nobody
	t        *testing.T
	r        *rand.Rand
	cfg      Config
	keys     int
	changing bool // the policy changes
	log      *tardyLog
	cache    *Cache
	calls    sync.WaitGroup

	nodes  []*Queue
	lines  [3][3]*link // from a proxy to a peer
	leader int
	behind [3]bool // nodes that do not follow the leader yet
	mode   Mode
	paused atomic.Bool

	watermark, committedWatermark atomic.Uint64

	mu       sync.Mutex // guards the fields below, and those of clients and messages
	set      Settings
	clients  []*keyClient
	messages []*keyMessage
	held     []*keyDelivery // the unsettled deliveries and reservations, as the clients see them
	kept     memories
}

// A keyMessage is the model of a message, whose body is its index.
type keyMessage struct {
	key       string
	priority  uint8
	transient bool
	holder    *Consumer // of its last delivery
	seen      bool      // a client has had it
	ended     bool      // it need not be delivered any more
	overtaken bool      // it must not be delivered any more
	passed    bool      // it may be delivered only if it was requeued
	loose     bool      // it may be waiting for a retry without holding its key
}

type keyDelivery struct {
	*keyMessage
	handle   Handle
	node     int
	client   *keyClient // nil for a reservation
	consumer *Consumer  // nil for a get or a reservation
	lapsed   bool       // its node could not report it in time, so it does not hold its key
}

// A keyClient is a channel with at most one consumer.
type keyClient struct {
	s        *keySim
	node     int
	consumer *Consumer
	busy     bool // a call is in progress
	closed   bool
	full     bool
	shared   int // prefetch; 0: none
	placed   int
}

// A tardyLog passes on the results of reads only when it is told to, so they may be out of date.
type tardyLog struct {
	*fakeLog
	s       *keySim
	results []func()
}

func (l *tardyLog) late(done func([]store.Message, error)) func([]store.Message, error) {
	return func(list []store.Message, err error) {
		l.s.locked(func() {
			for i := range list {
				l.s.kept.see(&amqp.Message{Header: list[i].Props})
			}
		})
		l.results = append(l.results, func() { done(list, err) })
	}
}

func (l *tardyLog) Read(from, to uint64, maxBytes int, done func([]store.Message, error)) {
	l.fakeLog.Read(from, to, maxBytes, l.late(done))
}

func (l *tardyLog) ReadEach(seqs []uint64, maxBytes int, done func([]store.Message, error)) {
	l.fakeLog.ReadEach(seqs, maxBytes, l.late(done))
}

// deliverResults passes on the results, and reports whether there were any.
func (l *tardyLog) deliverResults() bool {
	results := l.results
	l.results = nil
	for _, f := range results {
		f()
	}
	synctest.Wait()
	return len(results) > 0
}

func newKeySim(t *testing.T, seed uint64) *keySim {
	s := &keySim{t: t, r: rand.New(rand.NewPCG(seed, 2)), set: NoSettings()}
	s.log = &tardyLog{fakeLog: newFakeLog(t), s: s}
	s.cache = &Cache{Limit: anyOf[int64](s, 1, 3000, 1<<20)}
	s.cfg = Config{VHost: "/", Name: "q", Durable: true, MaxPriority: anyOf[uint8](s, 0, 0, 2)}
	s.keys, s.changing = anyOf(s, 2, 4, 12), anyOf(s, false, true)
	hotMax = anyOf[int64](s, 2000, 8000, 1<<20)
	set := &s.set
	set.Group = s.grouping()
	set.DeadLetter, set.ExpireAnywhere = s.r.IntN(5) > 0, anyOf(s, false, true)
	set.MaxLength, set.DeliveryLimit = anyOf[int64](s, -1, -1, 25), anyOf[int64](s, -1, -1, 2)
	set.Retry = Retry{Failed: anyOf(s, false, true), Returned: anyOf(s, false, true), First: 400 * time.Millisecond}
	if seed%2 == 0 {
		s.nodes = []*Queue{New(s.cfg, s.set, s, 1<<20, s.storage())}
	} else {
		s.mode = anyOf(s, Direct, Committed, Committed)
		for range 3 {
			s.nodes = append(s.nodes, NewProxy(s.cfg, s.set, s, 1<<20))
		}
		for i := range 9 {
			s.lines[i/3][i%3] = connect(t, s.nodes[i/3], s.nodes[i%3])
			s.lines[i/3][i%3].Slow = true
		}
		s.lead()
	}
	s.say("%+v, %+v, mode %d", s.cfg, s.set, s.mode)
	for range 4 {
		s.clients = append(s.clients, s.newClient())
	}
	return s
}

func anyOf[T any](s *keySim, choices ...T) T { return choices[s.r.IntN(len(choices))] }

func (s *keySim) grouping() Grouping {
	return Grouping{Header: "key", InFlight: anyOf(s, 1, 1, 3), RetryPass: anyOf(s, false, false, true)}
}

func (s *keySim) newClient() *keyClient {
	return &keyClient{s: s, node: s.r.IntN(len(s.nodes)), shared: anyOf(s, 0, 0, 2)}
}

func (s *keySim) storage() Storage {
	st := Storage{Cache: s.cache, Recovered: true, Open: func() Log { return s.log }}
	if s.cluster() {
		st.Mode = func() Mode {
			if s.paused.Load() {
				return Paused
			}
			return s.mode
		}
		st.RaiseWatermark = func(upTo uint64) uint64 {
			s.watermark.Store(max(s.watermark.Load(), upTo))
			return s.committedWatermark.Load()
		}
	}
	return st
}

func (s *keySim) cluster() bool { return len(s.nodes) > 1 }

func (s *keySim) locked(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *keySim) say(format string, args ...any) {
	if *orderSeed >= 0 {
		fmt.Printf(format+"\n", args...)
	}
}

// call runs a function that may block.
func (s *keySim) call(f func()) {
	s.calls.Go(f)
	synctest.Wait()
}

func (s *keySim) step() {
	synctest.Wait()
	other := s.lines[s.r.IntN(3)][s.leader]
	switch k := s.r.IntN(200); {
	case k < 30:
		s.publish(1 + s.r.IntN(6))
	case k < 80:
		s.settleSome()
	case k < 100:
		s.use(s.r.IntN(len(s.clients)))
	case k < 115:
		s.log.Answer()
	case k < 130:
		s.log.deliverResults()
	case k < 138:
		s.commit()
	case k < 146:
		s.advance(anyOf(s, 100, 500, grace))
	case k < 150:
		s.audit()
	case k < 153:
		s.reserve()
	case k < 154:
		s.purge()
	case k < 156:
		s.lead()
	case k < 159 && s.changing:
		s.change()
	case !s.cluster():
	case k < 162:
		s.say("a link breaks")
		other.Sever(anyOf(s, false, false, true))
	case k < 164:
		s.pause(!s.paused.Load())
	case k < 172:
		s.mend(s.r.IntN(3))
	default:
		other.Move(s.r.IntN(2), 1+s.r.IntN(4))
	}
}

func (s *keySim) publish(n int) {
	s.pause(false)
	var events []Event
	for range n {
		m := &keyMessage{priority: uint8(s.r.IntN(int(s.cfg.MaxPriority) + 1)), transient: s.r.IntN(8) == 0}
		l := messageSpec{body: fmt.Sprintf("%04d", len(s.messages)), key: "q", size: anyOf(s, 10, 100, 600),
			priority: m.priority, persistent: !m.transient}
		if k := anyOf(s, 1, s.r.IntN(s.keys+1)); k > 0 { // one key has half of the messages
			m.key = "k" + strconv.Itoa(k)
			l.headers = amqp.Table{{Name: "key", Value: m.key}}
		}
		if s.r.IntN(8) == 0 {
			l.expiration = anyOf(s, "300", "2000")
		}
		// Without dead letters a drop cannot be observed.
		m.ended = !s.set.DeadLetter && (l.expiration != "" || s.set.MaxLength >= 0 || s.set.DeliveryLimit >= 0)
		s.say("publish %s %+v", l.body, *m)
		s.locked(func() { s.messages = append(s.messages, m) })
		events = append(events, Publish(l.message(), nil, 0))
	}
	s.nodes[s.leader].Submit(events)
	for _, ev := range events {
		ev.msg.Release(1)
	}
}

// browse returns up to n ready messages.
func (s *keySim) browse(from Place, n int) (list []Found) {
	s.pause(false)
	s.commit() // or calls would wait
	var done atomic.Bool
	s.call(func() {
		list, _ = s.nodes[s.leader].Browse(from, 1<<62, n, 1<<30)
		done.Store(true)
	})
	for !done.Load() {
		s.log.Answer()
		s.log.deliverResults()
	}
	return list
}

// reserve reserves some messages from anywhere in the queue.
func (s *keySim) reserve() {
	list := s.browse(Place{uint8(s.r.IntN(3)), s.r.Uint64N(s.log.Last() + 1)}, 3)
	defer ReleaseFound(list)
	reservations, _ := s.nodes[s.leader].Reserve(list)
	s.locked(func() {
		for i, l := range reservations {
			if n, m := s.model(list[i].Message); l.Handle != (Handle{}) {
				s.say("reserve %d", n)
				// Later messages of its key may be on their way to a consumer of another node.
				h := &keyDelivery{keyMessage: m, handle: l.Handle, node: s.leader, lapsed: s.cluster()}
				s.held = append(s.held, h)
			}
		}
	})
}

func (s *keySim) purge() {
	s.say("purge")
	s.pause(false)
	s.commit()
	s.locked(func() {
		for _, m := range s.messages {
			m.ended = true
		}
	})
	s.nodes[s.leader].Purge()
}

func (s *keySim) commit() {
	s.committedWatermark.Store(s.watermark.Load())
	s.log.Commit()
	synctest.Wait()
}

func (s *keySim) pause(paused bool) {
	if s.paused.Swap(paused) != paused {
		s.say("paused: %v", paused)
		s.nodes[s.leader].Wake()
		synctest.Wait()
	}
}

// mend connects a node with the leader.
func (s *keySim) mend(node int) {
	l := s.lines[node][s.leader]
	if l.Cut {
		l.Sever(false)
	}
	if s.behind[node] {
		s.say("node %d follows", node)
		s.behind[node] = false
		s.nodes[node].Follow(l.Ends[0])
	}
	synctest.Wait()
}

// flow delivers all frames, and reports whether there were any.
func (s *keySim) flow() (some bool) {
	for more := s.cluster(); more; some = some || more {
		more = false
		for i := range 18 {
			if s.lines[i/6][i/2%3].Move(i%2, 1000) > 0 {
				more = true
				synctest.Wait()
			}
		}
	}
	return some
}

// catchUp lets the connected nodes report their deliveries. Those of the others lapse.
func (s *keySim) catchUp() {
	s.pause(false)
	s.flow()
	s.locked(func() {
		for _, h := range s.held {
			h.lapsed = h.lapsed || h.node != s.leader && (s.behind[h.node] || s.lines[h.node][s.leader].Cut)
		}
	})
}

func (s *keySim) advance(ms int) {
	s.catchUp()
	s.say("advance %d ms", ms)
	time.Sleep(time.Duration(ms) * time.Millisecond)
	synctest.Wait()
}

// change changes the policy on all nodes.
func (s *keySim) change() {
	s.catchUp()
	s.commit()
	s.flow()
	s.locked(func() {
		old := s.set.Group
		s.set.Group = anyOf(s, s.grouping(), s.grouping(), Grouping{})
		s.say("policy %+v", s.set.Group)
		for _, m := range s.messages {
			m.loose = m.loose || old.InFlight == 0 || old.RetryPass
		}
		for _, h := range s.held { // other nodes know the keys of deliveries only if there was a policy at the time
			h.lapsed = h.lapsed || old.InFlight == 0 && s.cluster()
		}
	})
	for _, q := range s.nodes {
		q.SetSoon(s.set)
		synctest.Wait()
	}
}

// lead restarts a single node, or makes any of three the leader.
func (s *keySim) lead() {
	old := s.nodes[s.leader]
	if s.cluster() && old.proxy == nil || !s.cluster() {
		s.pause(false)
		s.commit()
		old.Follow(nil)
	}
	s.locked(func() {
		for _, m := range s.messages {
			m.ended = m.ended || m.transient
		}
	})
	if !s.cluster() {
		s.say("restart")
		for i := range s.clients {
			s.close(i)
		}
		s.held = nil
		old.Remove()
		synctest.Wait()
		s.nodes[0] = New(s.cfg, s.set, s, 1<<20, s.storage())
		s.nodes[0].Start()
		return
	}
	for i := range s.nodes {
		if anyOf(s, false, true) || s.set.Group.InFlight == 0 { // without the grace, old frames could be overtaken
			s.lines[i][s.leader].Sever(false)
		}
	}
	s.leader = s.r.IntN(3)
	s.say("node %d leads", s.leader)
	for i := range s.behind {
		s.behind[i] = i != s.leader
	}
	s.watermark.Store(0)
	s.committedWatermark.Store(0)
	s.nodes[s.leader].Lead(s.storage())
	synctest.Wait()
}

// rest completes all reads, commits and frames.
func (s *keySim) rest() {
	s.pause(false)
	for i, more := 0, true; more; i++ {
		if i == 10_000 {
			s.t.Fatal("stuck: the queue never comes to rest")
		}
		s.commit()
		more = s.flow()
		s.log.Answer()
		more = s.log.deliverResults() || more || s.committedWatermark.Load() < s.watermark.Load()
	}
}

// audit compares the state of the keys with the queue's deliveries and messages.
func (s *keySim) audit() {
	s.rest()
	ready := s.browse(Front, 1<<20)
	defer ReleaseFound(ready)
	q := s.nodes[s.leader]
	q.doAsLeader(func(int64) {
		st, o := &q.state, q.state.order
		if st.total() != len(ready) {
			s.t.Errorf("lost: %d messages are ready, and %d can be browsed", st.total(), len(ready))
		}
		if st.disk.loaded != nil && (o == nil || o.until == 0) {
			s.t.Error("stuck: a get waits for nothing")
		}
		if o == nil {
			return
		}
		unsettled, delayed, waiting := map[keyID]int{}, 0, o.keyless.waiting()
		for _, d := range st.unacked.all() {
			unsettled[d.key]++
		}
		for _, g := range st.peers {
			for id, n := range g.holds {
				unsettled[id] += n
			}
		}
		for _, a := range o.absences {
			for _, id := range a.keys {
				unsettled[id]++
			}
		}
		for id, k := range o.keys {
			if k.unsettled != unsettled[id] || k.unsettled+k.delayed+k.waiting() == 0 {
				s.t.Errorf("leaked: key %+v has %d unsettled messages", *k, unsettled[id])
			}
			delayed, waiting = delayed+k.delayed, waiting+k.waiting()
		}
		if delayed != len(o.retrying) || delayed > st.retries.len() || waiting != o.waiting {
			s.t.Errorf("leaked: keys have %d retries and %d in backlogs: %+v", delayed, waiting, *o)
		}
		for i, c := range o.owners {
			if slices.Contains(o.owners[:i], c) {
				s.t.Error("leaked: a consumer is listed twice")
			}
		}
		for _, f := range ready {
			k := o.keys[o.idOf(f.Message)]
			free := k == nil || k.unsettled+k.delayed == 0
			owned := !free && k.delayed == 0 && k.owner != nil && k.owner.ready && k.unsettled < o.InFlight
			if o.until == 0 && (owned || free && st.consumers.open(false)) {
				s.t.Errorf("stuck: a consumer has room for message %s", f.Message.Body[:4])
			}
		}
	})
}

// end repairs all faults, and acknowledges until the queue is empty.
func (s *keySim) end() {
	synctest.Wait()
	if s.t.Failed() {
		return
	}
	s.say("the end")
	for i := range s.nodes {
		if s.cluster() {
			s.mend(i)
		}
	}
	s.locked(func() {
		for _, c := range s.clients {
			c.full = false
		}
	})
	last := s.newClient()
	last.shared = 0
	s.consume(last, &Consumer{Session: last, Prefetch: 3})
	for quiet := 0; quiet < 3; quiet++ {
		s.advance(60_000)
		for s.rest(); ; s.rest() {
			had := len(s.held)
			for i := range s.nodes {
				s.settle(i, 1000, func() int { return 9 })
			}
			s.rest()
			if had+len(s.held) == 0 {
				break
			}
			quiet = 0
		}
	}
	s.audit()
	st, _ := s.nodes[s.leader].Stats()
	if st.Ready+st.Unacked > 0 || slices.ContainsFunc(s.clients, func(c *keyClient) bool { return c.busy }) {
		s.t.Errorf("stuck: %d messages are ready and %d unsettled in the end, or a call waits", st.Ready, st.Unacked)
	}
	if left := s.log.Bodies(); left != "" || st.Keys > 0 {
		s.t.Errorf("leaked: %d keys are left, and the log has %q", st.Keys, left)
	}
	for n, m := range s.messages {
		if !m.ended {
			s.t.Errorf("lost: message %d", n)
		}
	}
}

// remove ends the queue, and checks that its memory is released.
func (s *keySim) remove() {
	s.pause(false)
	for _, q := range s.nodes {
		q.Remove()
	}
	synctest.Wait()
	s.log.Answer()
	s.log.deliverResults()
	for i := 0; i < 9 && s.cluster(); i++ {
		s.lines[i/3][i%3].Sever(true)
	}
	s.calls.Wait()
	synctest.Wait()
	if n := s.kept.leaked(); n > 0 || s.cache.Used() != 0 {
		s.t.Errorf("leaked: %d messages and %d bytes of the cache", n, s.cache.Used())
	}
}
