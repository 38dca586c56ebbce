package queue

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/observability/trace"
	"github.com/warrenmq/warren/internal/store"
)

// TestFailover runs clients of one queue on three nodes while links break, frames are late, and the leader
// changes. It checks that no confirmed message is missing in the end; at most one delivery of a message is not marked
// as redelivered; unmarked deliveries are in publish order; no consumer exceeds its prefetch; and every request is
// answered.
func TestFailover(t *testing.T) {
	seeds := 60
	if testing.Short() {
		seeds = 15
	}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			f := newFailover(t, uint64(seed))
			for range 250 {
				f.step()
			}
			f.end()
		})
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
}

// A deletionCounter counts how often a queue was deleted by another node.
type deletionCounter struct {
	nobody
	deleted atomic.Int32
}

func (m *deletionCounter) Deleted(*Queue) { m.deleted.Add(1) }

// When a client of another node deletes a queue, the leader and the nodes that use the queue are notified.
func TestDeletedFromElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := new(deletionCounter)
		var nodes [3]*Queue
		for i := range nodes {
			nodes[i] = NewProxy(Config{VHost: "/", Name: "q"}, NoSettings(), m, 0)
			if i > 0 {
				nodes[i].Follow(connect(t, nodes[i], nodes[0]).Ends[0])
			}
		}
		nodes[0].Lead(Storage{})
		nodes[2].Stats() // uses it
		if _, err := nodes[1].Delete(false, false); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if n := m.deleted.Load(); n != 3 {
			t.Errorf("%d nodes hear that the queue is deleted, want 3", n)
		}
	})
}

// A consumer starts although its session had no room when it asked the leader, whenever the room comes back and
// whichever node answers.
func TestConsumerWithoutRoomStarts(t *testing.T) {
	for _, takesOver := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			here := NewProxy(Config{VHost: "/", Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax)
			there := NewProxy(Config{VHost: "/", Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax)
			l := connect(t, here, there)
			there.Lead(Storage{})
			here.Follow(l.Ends[0])
			here.Stats() // opens the RPC session
			l.Delay()
			w := newWorld(t)
			s := w.session("s")
			s.full = true
			go here.Consume(&Consumer{Session: s, Tag: "c", NoAck: true}, func() {}) // ends with the answer
			synctest.Wait()
			if takesOver {
				here.Lead(Storage{})
				synctest.Wait()
			}
			s.change(func(s *fakeSession) { s.full = false })
			here.Resume()
			submit(here, "m")
			for synctest.Wait(); l.Move(0, 100)+l.Move(1, 100) > 0; {
				synctest.Wait()
			}
			if len(w.log) != 1 {
				t.Errorf("its own node takes over: %v; the consumer got %q", takesOver, w.log)
			}
			here.Remove()
			there.Remove()
		})
	}
}

// An expirer counts how often a queue has asked for its deletion.
type expirer struct {
	nobody
	expired atomic.Int32
}

func (e *expirer) Expired(*Queue) { e.expired.Add(1) }

// An auto-delete queue outlasts the silence of its consumer's node, but not that node's end.
func TestAutoDeleteWaitsForSilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, owner := Config{VHost: "/", Name: "q", AutoDelete: true}, new(expirer)
		here, there := NewProxy(cfg, NoSettings(), nobody{}, 0), NewProxy(cfg, NoSettings(), owner, 0)
		l := connect(t, here, there)
		there.Lead(Storage{})
		here.Follow(l.Ends[0])
		if err := here.Consume(&Consumer{Session: newWorld(t).session("s"), Tag: "c"}, func() {}); err != nil {
			t.Fatal(err)
		}
		l.Sever(true)
		for want, happens := range []func(){l.peer.Interrupt, l.peer.End} {
			happens()
			synctest.Wait()
			if int(owner.expired.Load()) != want {
				t.Errorf("the queue has expired %d times, want %d", owner.expired.Load(), want)
			}
		}
	})
}

const failoverNodes = 3

type failover struct {
	t       *testing.T
	dice    sync.Mutex // guards r
	r       *rand.Rand
	log     *fakeLog
	nodes   [failoverNodes]*Queue
	lines   [failoverNodes][failoverNodes]*link // from a proxy to a peer
	leader  int                                 // the node that should lead the queue
	serves  bool
	mode    Mode                // Direct or Committed
	lease   *atomic.Bool        // of the current leader: without it the queue is paused
	follow  [failoverNodes]bool // nodes that do not follow the current leader yet
	calls   sync.WaitGroup
	returns bool // deliveries bounce off a shared prefetch, and may be overtaken

	clients    []*failoverClient
	publishers []*failoverPublisher

	mu       sync.Mutex // guards the fields below, and those of clients and publishers
	unmarked map[uint64]int
	seen     map[uint64]bool
}

// A failoverClient is a session with one consumer.
type failoverClient struct {
	f       *failover
	q       *Queue
	c       *Consumer
	have    []held
	held    map[*Consumer]int // how many of have; nil for one that recovered
	busy    bool
	last    map[uint32]uint32 // by publisher: the newest message that was not marked
	shared  int               // prefetch, 0: none
	placed  int
	starved bool
}

type held struct {
	Handle
	c *Consumer // nil if it was got
}

type failoverPublisher struct {
	f      *failover
	q      *Queue
	number uint32
	sent   uint32
	busy   bool // it waits for the queue to take what it has published
	ok     map[uint64]bool
}

func newFailover(t *testing.T, seed uint64) *failover {
	f := &failover{
		t: t, r: rand.New(rand.NewPCG(seed, 1)), log: newFakeLog(t),
		returns: seed%3 == 0, mode: Mode(seed % 2),
		unmarked: map[uint64]int{}, seen: map[uint64]bool{},
	}
	f.log.Prompt = true
	cfg := Config{VHost: "/", Name: "q", Durable: true}
	for i := range f.nodes {
		f.nodes[i] = NewProxy(cfg, NoSettings(), f, 3000)
	}
	for i := range f.nodes {
		for j := range f.nodes {
			f.lines[i][j] = connect(t, f.nodes[i], f.nodes[j])
			f.lines[i][j].Slow = true
		}
	}
	f.lead()
	for i := range f.nodes {
		p := &failoverPublisher{f: f, q: f.nodes[i], number: uint32(i + 1), ok: map[uint64]bool{}}
		f.publishers = append(f.publishers, p)
		c := &failoverClient{f: f, q: f.nodes[i], last: map[uint32]uint32{}, held: map[*Consumer]int{}}
		if seed%3 == 0 {
			c.shared = 1 + f.pick(5)
		}
		f.clients = append(f.clients, c)
		c.busy = true
		f.call(func() { f.consume(c) })
	}
	return f
}

func (f *failover) pick(n int) int {
	f.dice.Lock()
	defer f.dice.Unlock()
	return f.r.IntN(n)
}

// consume starts a consumer of c, and retries if no node led the queue for too long.
func (f *failover) consume(c *failoverClient) {
	f.mu.Lock()
	c.c = &Consumer{Session: c, Tag: "c", Prefetch: f.pick(6)}
	f.mu.Unlock()
	for c.q.Consume(c.c, func() {}) != nil {
		time.Sleep(time.Second)
	}
	f.mu.Lock()
	c.busy = false
	f.mu.Unlock()
}

// call runs a function that may block.
func (f *failover) call(do func()) { f.calls.Go(do) }

// lead makes another node lead the queue. Uncommitted messages are lost.
func (f *failover) lead() {
	if f.serves {
		f.nodes[f.leader].Follow(nil)
		f.log.Mu.Lock()
		f.log.Live = slices.DeleteFunc(f.log.Live, func(m store.Message) bool { return m.Seq > f.log.Safe })
		f.log.Newest = f.log.Safe
		f.log.Mu.Unlock()
	}
	f.leader, f.serves = f.pick(failoverNodes), false
	for i := range f.follow {
		f.follow[i] = i != f.leader
	}
}

// serve makes the leader lead the queue.
func (f *failover) serve() {
	lease, st := new(atomic.Bool), f.log.again()
	lease.Store(f.pick(3) > 0) // a leader may begin without a lease, or while it hands over
	st.Mode = func() Mode {
		if !lease.Load() {
			return Paused
		}
		return f.mode
	}
	f.serves, f.lease = true, lease
	f.nodes[f.leader].Lead(st)
}

func (f *failover) step() {
	synctest.Wait()
	switch k := f.pick(100); {
	case k < 30:
		p := f.publishers[f.pick(failoverNodes)]
		n := 1 + f.pick(4)
		f.call(func() { p.publish(n) })
	case k < 55:
		f.clients[f.pick(failoverNodes)].settle(1+f.pick(4), f.pick(8) == 0)
	case k < 85:
		f.lines[f.pick(failoverNodes)][f.leader].Move(f.pick(2), 1+f.pick(4))
	case k < 88:
		f.log.Mu.Lock()
		handler := f.log.Handler
		f.log.Mu.Unlock()
		if handler != nil {
			f.log.Commit()
		}
	case k < 90:
		l := f.lines[f.pick(failoverNodes)][f.leader]
		l.Sever(f.pick(2) == 0)
	case k < 92:
		f.lead()
	case k < 95 && !f.serves:
		f.serve()
	case k < 96 && f.serves:
		f.lease.Store(!f.lease.Load())
		f.nodes[f.leader].Wake()
	case k < 98:
		if i := f.pick(failoverNodes); f.follow[i] {
			f.follow[i] = false
			f.nodes[i].Follow(f.lines[i][f.leader].Ends[0])
		}
	case k < 99:
		time.Sleep(time.Duration(f.pick(6)) * time.Second) // the timeout may pass
	default:
		c := f.clients[f.pick(failoverNodes)]
		f.call(c.use)
	}
}

// end repairs all faults and waits until the queue is idle: the clients acknowledge all deliveries.
func (f *failover) end() {
	synctest.Wait()
	for i := range f.nodes {
		l := f.lines[i][f.leader]
		if l.Cut {
			l.Sever(false)
		}
		if f.follow[i] {
			f.nodes[i].Follow(l.Ends[0])
		}
	}
	if !f.serves {
		f.serve()
	}
	f.lease.Store(true)
	f.nodes[f.leader].Wake()
	for quiet := 0; quiet < 3; quiet++ {
		time.Sleep(time.Second) // failed consumers try again
		synctest.Wait()
		for i := range f.nodes {
			for way := range 2 {
				if f.lines[i][f.leader].Move(way, 1000) > 0 {
					quiet = 0
				}
			}
		}
		synctest.Wait()
		for _, c := range f.clients {
			if c.settle(1000, false) {
				quiet = 0
			}
		}
		f.log.Commit()
	}
	done := make(chan struct{})
	go func() { // ends when all calls have
		f.calls.Wait()
		close(done)
	}()
	synctest.Wait()
	select {
	case <-done:
	default:
		for i, q := range f.nodes {
			if a := q.proxy; a != nil {
				f.t.Logf("node %d: open=%v session=%d down=%v sent=%d/%dB first=%d calls=%d",
					i, a.open, a.rpcSession, a.down, a.sent.Last()-a.sent.Answered(), a.sent.Bytes(),
					a.sent.Answered(), len(a.calls))
			}
		}
		f.t.Errorf("a call waits for ever; node %d serves", f.leader)
		return
	}
	st, _ := f.nodes[f.leader].Stats()
	if st.Ready+st.Unacked > 0 {
		f.t.Errorf("%d messages are ready and %d unacknowledged in the end", st.Ready, st.Unacked)
	}
	f.mu.Lock()
	for _, p := range f.publishers {
		for n := range uint64(p.sent) {
			ok, answered := p.ok[n+1]
			if !answered {
				f.t.Errorf("publish %d of publisher %d is not answered", n+1, p.number)
			}
			if ok && !f.seen[uint64(p.number)<<32|(n+1)] {
				f.t.Errorf("message %d of publisher %d was confirmed, and is lost", n+1, p.number)
			}
		}
	}
	f.mu.Unlock()
	for _, q := range f.nodes {
		q.Remove()
	}
	synctest.Wait()
	for i := range f.lines {
		for j := range f.lines[i] {
			f.lines[i][j].Sever(true)
		}
	}
}

func (p *failoverPublisher) publish(n int) {
	var events []Event
	p.f.mu.Lock()
	if p.busy {
		p.f.mu.Unlock()
		return
	}
	p.busy = true
	for range n {
		p.sent++
		body := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, p.number), p.sent)
		m := messageSpec{body: string(body), key: "q", size: 100, persistent: true}.message()
		events = append(events, Publish(m, p, uint64(p.sent)))
	}
	q := p.q
	p.f.mu.Unlock()
	q.Submit(events)
	for _, ev := range events {
		ev.msg.Release(1)
	}
	p.f.mu.Lock()
	p.busy = false
	p.f.mu.Unlock()
}

func (p *failoverPublisher) Confirmed(seqs []uint64, ok bool) {
	p.f.mu.Lock()
	defer p.f.mu.Unlock()
	for _, seq := range seqs {
		if _, twice := p.ok[seq]; twice {
			p.f.t.Errorf("publish %d of publisher %d is answered twice", seq, p.number)
		}
		p.ok[seq] = ok
	}
}

// settle settles up to n deliveries, and reports whether there were any.
func (c *failoverClient) settle(n int, requeue bool) bool {
	c.f.mu.Lock()
	n = min(n, len(c.have))
	events := make([]Event, n)
	for i, h := range c.have[:n] {
		events[i] = Ack(h.Handle)
		if requeue {
			events[i] = Reject(h.Handle, true)
			if i%2 == 1 {
				events[i] = Modify(events[i], annotation("x-note", "n"))
			}
		}
		if h.c != nil {
			c.held[h.c]--
			c.placed--
		}
	}
	c.have = c.have[n:]
	if c.starved && n > 0 {
		c.starved = false
		events = append(events, Resumed(nil, 0))
	}
	c.f.mu.Unlock()
	c.q.Submit(events)
	return n > 0
}

// use makes calls, of which there is one at a time.
func (c *failoverClient) use() {
	f := c.f
	f.mu.Lock()
	busy, k := c.busy, f.pick(5)
	c.busy = true
	f.mu.Unlock()
	if busy {
		return
	}
	switch k {
	case 0:
		c.q.Stats()
	case 1:
		c.q.Get(c, false)
	case 2:
		c.forget()
		c.q.Recover(c)
		c.q.Resume()
	default:
		if k == 3 {
			c.q.Leave(c)
			c.forget()
		} else {
			c.q.Cancel(c.c)
		}
		f.consume(c)
		return
	}
	f.mu.Lock()
	c.busy = false
	f.mu.Unlock()
}

// forget drops all deliveries. More may arrive before the queue is notified.
func (c *failoverClient) forget() {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.have, c.placed = nil, 0
	c.held[c.c] = -1000
}

func (c *failoverClient) Deliver(qc *Consumer, batch []Delivery) {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	for i := range batch {
		c.got(&batch[i], qc)
	}
	c.held[qc] += len(batch)
	if qc.Prefetch > 0 && c.held[qc] > qc.Prefetch {
		c.f.t.Errorf("%d deliveries with a prefetch of %d", c.held[qc], qc.Prefetch)
	}
}

func (c *failoverClient) Got(d Delivery, _ bool, _ int) {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	c.got(&d, nil)
}

func (c *failoverClient) got(d *Delivery, qc *Consumer) {
	f := c.f
	body := d.Message.AppendBody(nil)
	from, n := binary.BigEndian.Uint32(body), binary.BigEndian.Uint32(body[4:])
	id := uint64(from)<<32 | uint64(n)
	f.seen[id] = true
	if !d.Redelivered {
		f.unmarked[id]++
		if f.unmarked[id] > 1 {
			f.t.Errorf("message %d of publisher %d is delivered twice and not marked", n, from)
		}
		if n <= c.last[from] && !f.returns {
			f.t.Errorf("message %d of publisher %d comes after %d", n, from, c.last[from])
		}
		c.last[from] = max(n, c.last[from])
	}
	c.have = append(c.have, held{d.Handle, qc})
}

func (c *failoverClient) Acquire(*Consumer) bool {
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	if c.shared > 0 && c.placed >= c.shared {
		c.starved = true
		return false
	}
	c.placed++
	return true
}

func (c *failoverClient) Release(_ *Consumer, slots int) {
	c.f.mu.Lock()
	c.placed -= slots
	starved := c.starved
	c.starved = false
	c.f.mu.Unlock()
	if starved {
		c.q.Post(Resumed(nil, 0))
	}
}

func (*failoverClient) Room(*Consumer) int    { return 1000 }
func (c *failoverClient) Cancelled(*Consumer) {}

func (f *failover) DeadLetter(*Queue, *Dropped) {
	f.t.Error("a message died")
}
func (f *failover) Expired(*Queue)                            { f.t.Error("the queue expired") }
func (f *failover) Lost(_ *Queue, n int, _ bool)              { f.t.Errorf("%d messages could not be read", n) }
func (*failover) Active(*Queue)                               {}
func (*failover) TraceStep(*Queue, *amqp.Message, trace.What) {}
func (*failover) Deleted(*Queue)                              {}

// A purge that is under way when another node begins to lead the queue goes on there, for clients of each node.
func TestPurgeGoesOnElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes [3]*Queue
		for i := range nodes {
			nodes[i] = NewProxy(Config{VHost: "/", Name: "q", Durable: true}, NoSettings(), nobody{}, 1<<20)
		}
		log := newFakeLog(t)
		log.Eager, log.Prompt = true, true
		var waits []func(error)
		st := log.storage()
		var over atomic.Bool
		st.Mode = func() Mode {
			if over.Load() {
				return Paused
			}
			return Committed
		}
		st.Sync = func(_ uint64, done func(error)) { waits = append(waits, done) }
		nodes[0].Lead(st)
		nodes[1].Follow(connect(t, nodes[1], nodes[0]).Ends[0])
		m := amqp.Compose("", "q", &amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: 2}, []byte("m"))
		nodes[0].Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
		purged := make(chan int, 2)
		for _, q := range nodes[:2] {
			go func() {
				n, err := q.Purge()
				if err != nil {
					t.Error(err)
				}
				purged <- n
			}()
			synctest.Wait()
		}
		if len(waits) != 2 || len(purged) > 0 {
			t.Fatalf("%d purges are under way, %d answered", len(waits), len(purged))
		}
		over.Store(true)
		for _, done := range waits {
			done(ErrNotLeader)
		}
		nodes[2].Lead(Storage{})
		for _, q := range nodes[:2] {
			q.Follow(connect(t, q, nodes[2]).Ends[0])
		}
		if n := <-purged + <-purged; n != 1 {
			t.Errorf("%d messages are purged, want 1", n)
		}
	})
}

func (*failover) Options() *OwnerOptions { return &NoOptions }
