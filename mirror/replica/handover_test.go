package replica

import (
	"encoding/binary"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/internal/store/storetest"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/system"
)

// Clients publish, and consume without acknowledgements, while the leaders of all queues move again and again. Nothing
// fails, but decisions often overtake the frames between nodes. Each message must arrive exactly once.
func TestSimHandOver(t *testing.T) {
	first, last := seeds(2)
	for seed := first; seed <= last && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) { simulateHandOvers(t, seed) })
	}
}

// The queues of a handOverSim. All but the subscription have publishers.
const (
	movedClassic      mirror.GroupID = iota + 1 // has consumers
	movedDelayed                                // releases its messages to movedClassic
	movedDeadLetters                            // dead-letters its messages to movedClassic
	movedStream                                 //
	movedSubscription                           // reads movedStream, and has consumers
)

// A handOverSim is the messages of TestSimHandOver.
type handOverSim struct {
	c        *crowd
	messages []movedMessage // by number; guarded by the crowd's mu
}

type movedMessage struct {
	publishedTo mirror.GroupID
	confirmed   bool
	deliveries  int
}

func simulateHandOvers(t *testing.T, seed uint64) {
	c := newCrowd(t, seed, mirror.Disk, mirror.Disk, mirror.Disk)
	s := &handOverSim{c: c}
	c.host = func(n *node) Host { return &proxyHost{simHost: &simHost{c, n}, fill: s.fill} }
	c.begin()
	for id := movedClassic; id <= movedSubscription; id++ {
		c.create(id, &mirror.Policy{Mode: mirror.All, Stream: id == movedStream}, 1)
	}
	time.Sleep(time.Second)
	for i, n := range c.nodes {
		n.disk.Hook(s.delaySync)
		if i == 0 || seed%2 == 0 { // the wait for a node's clients would hide a missing wait for its mirror
			(&handOverClient{s: s, f: n.run.proxyHost}).start()
		}
	}
	const moves = 60
	for range moves {
		go s.delayFrames()
		s.move()
		time.Sleep(time.Duration(1+c.intn(300)) * time.Millisecond)
	}
	c.mu.Lock()
	c.calm = true
	c.mu.Unlock()
	time.Sleep(10 * time.Second)
	c.end(true)
	time.Sleep(time.Minute) // until all timers have fired
	c.mu.Lock()
	defer c.mu.Unlock()
	for n, m := range s.messages {
		if !c.Failed() && (!m.confirmed || m.deliveries != 1) {
			c.fail("message %d: %+v", n, m)
		}
	}
	if c.counts.elections < moves/2 {
		c.fail("only %d leaders have served the queues", c.counts.elections)
	}
}

// delaySync is the hook of the disks.
func (s *handOverSim) delaySync(op storetest.Op) error {
	if op.Kind == "sync" {
		time.Sleep(time.Duration(1+s.c.intn(20)) * time.Millisecond)
	}
	return nil
}

// delayFrames holds the frames from one node to another for a while, which is far shorter than any timeout.
func (s *handOverSim) delayFrames() {
	c := s.c
	from := c.intn(3)
	to := (from + 1 + c.intn(2)) % 3
	w := c.wires[[2]mirror.NodeID{c.nodes[from].id, c.nodes[to].id}]
	time.Sleep(time.Duration(1+c.intn(5000)) * time.Microsecond)
	w.hold(true)
	time.Sleep(time.Duration(1+c.intn(50)) * time.Millisecond)
	w.hold(false)
}

// move asks the leader of any queue to hand it over.
func (s *handOverSim) move() {
	c := s.c
	id := movedClassic + mirror.GroupID(c.intn(int(movedSubscription)))
	c.world.mu.Lock()
	leader := c.nodes[c.table.Decision(id).Leader.Node-1].run
	c.world.mu.Unlock()
	c.logf("node %d is to hand queue %d over", leader.n.id, id)
	leader.r.HandOver(id, mirror.NodeID(1+c.intn(3)))
}

// fill makes a process's queues.
func (s *handOverSim) fill(f *proxyHost) {
	owner := &handOverOwner{subOwner{repeatOwner: repeatOwner{f.simHost, f}}}
	add := func(id mirror.GroupID, cfg queue.Config, set queue.Settings) {
		cfg.Name, cfg.Durable = fmt.Sprint(id), true
		var engine queue.EngineFactory
		if cfg.Type == queue.Stream {
			engine = stream.Engine(owner)
		}
		f.queues[id] = queue.NewProxyWithEngine(engine, cfg, set, owner, queue.DefaultInboxMax)
	}
	full := queue.NoSettings()
	full.MaxLength, full.DeadLetter = 0, true
	add(movedClassic, queue.Config{}, queue.NoSettings())
	add(movedDeadLetters, queue.Config{}, full)
	add(movedStream, queue.Config{Type: queue.Stream}, queue.NoSettings())
	add(movedSubscription, queue.Config{Subscribed: &queue.Subscribed{Stream: fmt.Sprint(movedStream)}},
		queue.NoSettings())
	f.queues[movedSubscription].UseStream(f.queues[movedStream])
	f.queues[movedDelayed] = queue.NewProxyWithEngine(system.Delay(owner),
		queue.Config{Name: "delayed", Durable: true}, queue.NoSettings(), owner, queue.DefaultInboxMax)
}

// A handOverOwner is the owner of a process's queues. It passes dead letters and due messages on to movedClassic.
type handOverOwner struct{ subOwner }

func (o *handOverOwner) DeadLetter(_ *queue.Queue, d *queue.Dropped) { o.forward(d.Message, d.Arrived) }

func (o *handOverOwner) Due(m *amqp.Message, _ *store.Origin, _ *queue.Attempt, done func(ok bool)) {
	o.forward(m, done)
}

func (o *handOverOwner) forward(m *amqp.Message, done confirmFunc) {
	o.f.queues[movedClassic].Post(queue.Publish(m, &done, 0))
}

func (o *handOverOwner) Subscriptions(*queue.Queue) []*queue.Queue {
	return []*queue.Queue{o.f.queues[movedSubscription]}
}

// A confirmFunc is the queue.Publisher of one message.
type confirmFunc func(ok bool)

func (f *confirmFunc) Confirmed(_ []uint64, ok bool) { (*f)(ok) }

// A handOverClient is the clients of one process.
type handOverClient struct {
	taker // for the methods that do nothing
	s     *handOverSim
	f     *proxyHost
}

func (cl *handOverClient) start() {
	for _, id := range []mirror.GroupID{movedClassic, movedSubscription} {
		if err := cl.f.queues[id].Consume(&queue.Consumer{Session: cl, NoAck: true}, func() {}); err != nil {
			cl.s.c.fail("no consumer of queue %d: %v", id, err)
		}
	}
	go cl.publish() // ends when all is calm
}

func (cl *handOverClient) publish() {
	s, c := cl.s, cl.s.c
	for cl.f.p.pause(8) && !c.isCalm() {
		to := movedClassic + mirror.GroupID(c.intn(int(movedStream)))
		c.mu.Lock()
		n := uint64(len(s.messages))
		s.messages = append(s.messages, movedMessage{publishedTo: to})
		c.mu.Unlock()
		p := amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagHeaders, DeliveryMode: 2,
			Headers: amqp.Table{{Name: amqp.DelayHeader, Value: int32(1 + c.intn(100))}}}
		m := amqp.Compose("", "q", &p, binary.BigEndian.AppendUint64(nil, n))
		cl.f.queues[to].Submit([]queue.Event{queue.Publish(m, cl, n)})
		m.Release(1)
	}
}

// Confirmed implements queue.Publisher.
func (cl *handOverClient) Confirmed(numbers []uint64, ok bool) {
	cl.s.c.mu.Lock()
	defer cl.s.c.mu.Unlock()
	for _, n := range numbers {
		cl.s.messages[n].confirmed = ok
	}
}

// Deliver implements queue.Session.
func (cl *handOverClient) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	cl.s.c.mu.Lock()
	defer cl.s.c.mu.Unlock()
	for _, d := range batch {
		n := binary.BigEndian.Uint64(d.Message.AppendBody(nil))
		cl.s.c.logf("node %d gets message %d", cl.f.n.id, n)
		cl.s.messages[n].deliveries++
	}
}
