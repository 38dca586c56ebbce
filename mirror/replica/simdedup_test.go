package replica

import (
	"encoding/binary"
	"fmt"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A leader's disk fails while its mirrors store the entries. The next leader may confirm the repeats of these messages,
// so all nodes must end up with them.
func TestRepeatsAfterLeadersDiskFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		simulateRepeats(t, 2, func(c *crowd) {
			c.spread()
			for i := range 4 {
				time.Sleep(time.Second)
				c.world.mu.Lock()
				leader := c.nodes[c.table.Decision(firstQueue).Leader.Node-1]
				disk := leader.disk
				c.world.mu.Unlock()
				if i%2 == 0 {
					c.failUnheard(leader, disk)
					continue
				}
				disk.Hook(func(storetest.Op) error { return storetest.ErrInjected })
				time.Sleep(300 * time.Millisecond)
				disk.Hook(nil)
			}
			c.heal()
		})
	})
}

// failUnheard fails the writes of entries that a leader has shipped, and has the leader replaced before it can tell
// anyone. In an orderly hand-over the mirrors would learn of a refusal, and all logs would agree even if it was wrong.
func (c *crowd) failUnheard(leader *node, disk *storetest.Disk) {
	deafen := func(on bool) {
		for _, n := range c.nodes {
			if n != leader {
				c.sever(n, leader, on)
			}
		}
	}
	// The leader still ships, but commits nothing and has no majority.
	deafen(true)
	failAt := time.Now().Add(650 * time.Millisecond) // after its publisher's longest pause, before the links break
	disk.Hook(func(storetest.Op) error {
		time.Sleep(time.Until(failAt))
		return storetest.ErrInjected
	})
	time.Sleep(time.Second)
	disk.Hook(nil)
	time.Sleep(mirror.LeaseGiven) // until the next leader has confirmed the repeats
	deafen(false)
}

// Publishers on all nodes repeat what was refused, what is not confirmed in time, and some of the rest, while nodes,
// links and disks fail as in TestSim. Half of the messages have sequence numbers and go to a queue; the others have ids
// and go through a deduplicating exchange to that queue and a second one. In the end each queue has had each message
// once.
func TestSimDeduplication(t *testing.T) {
	first, last := seeds(2)
	var total counts
	for seed := first; seed <= last && !t.Failed(); seed++ {
		if seed%8 != 0 { // there RAM nodes may lose confirmed messages
			synctest.Test(t, func(t *testing.T) { total.add(simulateRepeats(t, seed, (*crowd).trouble)) })
		}
	}
	t.Logf("%+v", total)
	if n := int(last - first + 1); n >= 2 && !t.Failed() &&
		(total.confirmed < 100*n || total.again < 50*n || total.elections < 3*n || total.delivered == 0) {
		t.Error("the simulation has hardly seen anything")
	}
}

const firstQueue, exchangeQueue, secondQueue mirror.GroupID = 1, 2, 3

// A repeatSim is the publishers' messages and their outcomes.
type repeatSim struct {
	c        *crowd
	consumed bool // the queues have consumers, so their changelogs outlive the messages

	// guarded by the crowd's mu
	messages []repeatMessage // by number; the odd ones go through the exchange
	open     int             // the messages before it are confirmed
	ended    bool
}

type repeatMessage struct {
	attempts  uint32
	due       time.Time // of the next attempt, unless it is confirmed
	confirmed bool
	came      [secondQueue + 1]uint32 // the attempt that a queue has delivered; 0: none
}

func simulateRepeats(t testing.TB, seed uint64, trouble func(*crowd)) counts {
	c := anyCrowd(t, seed)
	c.queues[secondQueue] = &simQueue{c: c, id: secondQueue}
	s := &repeatSim{c: c, consumed: seed%2 == 1}
	c.host = func(n *node) Host { return &proxyHost{simHost: &simHost{c, n}, fill: s.fill} }
	c.begin()
	go c.relink()
	for id := firstQueue; id <= secondQueue; id++ {
		p := c.policy(c.queues[id])
		c.logf("queue %d has the policy %+v", id, p)
		c.create(id, p, mirror.NodeID(1+c.intn(3)))
	}
	trouble(c)
	c.spread()
	time.Sleep(20 * time.Second)
	c.mu.Lock()
	s.ended = true
	c.mu.Unlock()
	time.Sleep(5 * time.Second)
	synctest.Wait()
	s.check(firstQueue)
	s.check(secondQueue)
	c.end(true)
	time.Sleep(time.Second) // until all timers have fired
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.counts
}

// fill makes a process's queues, and starts its clients.
func (s *repeatSim) fill(f *proxyHost) {
	owner, set := &repeatOwner{f.simHost, f}, queue.NoSettings()
	for _, id := range []mirror.GroupID{firstQueue, secondQueue} {
		cfg := queue.Config{Name: fmt.Sprint(id), Durable: true, MaxPriority: uint8(id - 1)}
		f.queues[id] = queue.NewProxy(cfg, set, owner, queue.DefaultInboxMax)
	}
	rule := func() queue.Deduplication { return queue.Deduplication{Size: 1 << 20} }
	f.queues[exchangeQueue] = queue.NewProxyWithEngine(system.Deduplicate(owner, rule, 1),
		queue.Config{Name: "x", Durable: true}, set, owner, queue.DefaultInboxMax)
	cl := &repeatClient{s: s, f: f}
	go cl.publish() // ends with the process, like the consumers
	if s.consumed {
		go cl.consume(firstQueue)
		go cl.consume(secondQueue)
	}
}

// A repeatOwner is the owner of a process's queues.
type repeatOwner struct {
	*simHost
	f *proxyHost
}

// Route implements system.Router.
func (o *repeatOwner) Route(_ *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return append(list, o.f.queues[firstQueue], o.f.queues[secondQueue])
}

func (o *repeatOwner) RouteFirstCopy(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return o.Route(m, list)
}

// Lost implements queue.Owner.
func (o *repeatOwner) Lost(q *queue.Queue, n int) {
	if !o.f.p.dead.Load() { // the disk of a process that was killed cannot be read
		o.simHost.Lost(q, n)
	}
}

// A repeatClient is the clients of one process.
type repeatClient struct {
	s *repeatSim
	f *proxyHost
}

// publish publishes new messages, and repeats those of all nodes.
func (cl *repeatClient) publish() {
	for cl.f.p.pause([]int{2, 600}[cl.s.c.intn(2)]) {
		messages, ended := cl.s.next()
		if ended {
			return
		}
		var events [2][]queue.Event
		for _, m := range messages {
			n, _ := attemptOf(m.Body)
			cl.s.c.logf("node %d publishes message %d", cl.f.n.id, n)
			events[n%2] = append(events[n%2], queue.Publish(m, cl, n))
		}
		cl.f.queues[firstQueue].Submit(events[0])
		cl.f.queues[exchangeQueue].Submit(events[1])
		for _, m := range messages {
			m.Release(1)
		}
	}
}

// next returns the messages for a publisher's next batch.
func (s *repeatSim) next() (list []*amqp.Message, ended bool) {
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.ended {
		return nil, true
	}
	for s.open < len(s.messages) && s.messages[s.open].confirmed {
		s.open++
	}
	if !c.calm {
		s.messages = append(s.messages, make([]repeatMessage, 1+c.intn(4))...)
		if n := len(s.messages) - 1 - c.intn(min(len(s.messages), 300)); s.messages[n].confirmed {
			list = append(list, s.attempt(n)) // as if its confirm was lost
		}
	}
	for n := s.open; n < len(s.messages) && len(list) < 30; n++ {
		if m := &s.messages[n]; !m.confirmed && !m.due.After(time.Now()) {
			list = append(list, s.attempt(n))
		}
	}
	return list, false
}

// attempt returns another copy of message n. The crowd's mu is held.
func (s *repeatSim) attempt(n int) *amqp.Message {
	c, m := s.c, &s.messages[n]
	m.attempts++
	if m.attempts == 1 {
		c.counts.published++
	} else {
		c.counts.again++
	}
	m.due = time.Now().Add(time.Duration(c.intn([]int{2, 3000, 3000}[c.intn(3)])) * time.Millisecond)
	p := amqp.Properties{Flags: amqp.FlagHeaders | amqp.FlagPriority, Priority: uint8(c.intn(3)),
		Headers: amqp.Table{{Name: amqp.DeduplicationHeader, Value: int64(n)}}}
	if n%2 == 0 {
		p.Headers = amqp.Table{{Name: amqp.ProducerHeader, Value: int64(n / 2 % 3)},
			{Name: amqp.SequenceHeader, Value: int64(n / 6)}}
	}
	body := make([]byte, 12+c.intn(1500))
	binary.BigEndian.PutUint64(body, uint64(n))
	binary.BigEndian.PutUint32(body[8:], m.attempts)
	msg := amqp.Compose("", "q", &p, body)
	if n%2 == 0 {
		msg.SetUser(amqp.NewUserID("ann"))
	}
	return msg
}

func attemptOf(body []byte) (n uint64, attempt uint32) {
	return binary.BigEndian.Uint64(body), binary.BigEndian.Uint32(body[8:])
}

// Confirmed implements queue.Publisher.
func (cl *repeatClient) Confirmed(numbers []uint64, ok bool) {
	c := cl.s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logf("node %d is told %v: %v", cl.f.n.id, ok, numbers)
	for _, n := range numbers {
		switch m := &cl.s.messages[n]; {
		case cl.f.p.dead.Load(): // its disk is a copy that no process will see again
		case !ok:
			c.counts.refused++
		case !m.confirmed:
			m.confirmed = true
			c.counts.confirmed++
		}
	}
}

// consume starts a consumer as soon as some node leads the queue.
func (cl *repeatClient) consume(id mirror.GroupID) {
	t := &repeatTaker{repeatClient: cl, id: id}
	for cl.f.p.pause(500) && cl.f.queues[id].Consume(&queue.Consumer{Session: t, Prefetch: 20}, func() {}) != nil {
	}
}

// A repeatTaker acknowledges all deliveries.
type repeatTaker struct {
	taker // for the methods that do nothing
	*repeatClient
	id mirror.GroupID
}

// Deliver implements queue.Session.
func (t *repeatTaker) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	c := t.s.c
	if t.f.p.dead.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var acks []queue.Event
	for _, d := range batch {
		n, attempt := attemptOf(d.Message.AppendBody(nil))
		came := &t.s.messages[n].came[t.id]
		// Without mirrors a message is delivered before it is stored, so its repeat may be the first copy in the log.
		if *came != 0 && *came != attempt && !c.queues[t.id].loose && !c.Failed() {
			c.fail("queue %d has message %d twice: the attempts %d and %d", t.id, n, *came, attempt)
		}
		*came = attempt
		c.counts.delivered++
		acks = append(acks, queue.Ack(d.Handle))
	}
	limit := time.Duration(1+c.intn(20)) * time.Millisecond // not 0: see CONTRIBUTING.md
	time.AfterFunc(limit, func() { t.f.queues[t.id].Submit(acks) })
}

// check checks that a queue has delivered each of its messages, or has it once in each log, and counts them correctly.
func (s *repeatSim) check(id mirror.GroupID) {
	c := s.c
	c.world.mu.Lock()
	leader := c.table.Decision(id).Leader.Node
	c.world.mu.Unlock()
	if leader == 0 {
		c.fail("queue %d has no leader", id)
		return
	}
	c.scrub(id)
	p := c.nodes[leader-1].run
	copies, total := p.r.findOrCreate(id).copiesByNumber(), 0
	for _, n := range copies {
		total += n
	}
	if ready := p.proxyHost.queues[id].StatsSnapshot().Ready; ready != total || s.consumed && total > 0 {
		c.fail("queue %d counts %d messages, and its log has %d", id, ready, total)
	}
	for _, n := range c.nodes {
		if has := n.run.r.findOrCreate(id).copiesByNumber(); !maps.Equal(has, copies) {
			c.fail("queue %d has %d messages on node %d, which leads, and %d on node %d", id, len(copies), leader,
				len(has), n.id)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.counts.compared += total
	for n, m := range s.messages {
		switch {
		case c.Failed() || n%2 == 0 && id != firstQueue:
		case !m.confirmed:
			c.fail("message %d is never confirmed: %+v", n, m)
		case copies[uint64(n)] > 1:
			c.fail("queue %d has message %d twice in its log: %+v", id, n, m)
		case copies[uint64(n)] == 0 && m.came[id] == 0:
			c.fail("queue %d has swallowed message %d: %+v", id, n, m)
		}
	}
}

// copiesByNumber returns how often a node's log has each of the publishers' messages.
func (p *replica) copiesByNumber() map[uint64]int {
	all := map[uint64]int{}
	for from := mirror.Index(1); ; {
		got := make(chan []store.Message, 1)
		p.call(func() {
			done := func(list []store.Message, _ error) { got <- list }
			p.local.read(mirror.Range{From: from, To: p.local.indexMap.Last()}, 1<<20, done)
		})
		list := <-got
		if len(list) == 0 {
			return all
		}
		for i := range list {
			if len(list[i].Props) > 0 { // others are the changelog's
				n, _ := attemptOf(list[i].Body)
				all[n]++
			}
		}
		from = mirror.Index(list[len(list)-1].Seq) + 1
		release(list)
	}
}
