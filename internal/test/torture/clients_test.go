package torture

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/rabbitmq/amqp091-go"
)

const (
	window     = 100                    // maximum of unconfirmed messages of a publisher
	reconnects = 100 * time.Millisecond // time between a client's attempts to connect
	ackMany    = 20                     // messages that a consumer acknowledges at once
	ackLater   = 50 * time.Millisecond  // time after which it acknowledges fewer
	giveBack   = 50                     // one message of this many is requeued
	keptQueue  = "q3"                   // has no consumer until all publishers have stopped
)

// A crowd is the clients of all nodes. Each client always uses the same node, and reconnects to it when it can.
type crowd struct {
	record *record
	pace   time.Duration // time between two messages of a publisher

	resting chan struct{} // closed when publishers shall stop publishing
	leaving chan struct{} // closed when all clients shall end
	tasks   sync.WaitGroup

	mu    sync.Mutex // guards conns and gone
	conns map[*client.Connection]bool
	gone  bool

	publishers []*publisher
	declarers  []*declarer
	readers    []*reader
}

func newCrowd(pace time.Duration) *crowd {
	return &crowd{
		record:  newRecord(),
		pace:    pace,
		resting: make(chan struct{}),
		leaving: make(chan struct{}),
		conns:   map[*client.Connection]bool{},
	}
}

// join starts a node's clients: a publisher and a consumer for each queue and each stream, and a declarer.
func (c *crowd) join(n *node, number int, queues []string) {
	for _, st := range streams {
		p := &publisher{crowd: c, node: number, queue: st.name, ahead: window}
		c.publishers = append(c.publishers, p)
		c.stayConnected(n, "publisher of "+st.name, func(ch *client.Channel) bool { p.publish(ch); return true })
		r := c.newReader(st.name, n.name)
		c.stayConnected(n, "reader of "+st.name, func(ch *client.Channel) bool {
			return r.read(ch, number, nil) || st.copies == everywhere // a node without a copy may refuse it
		})
	}
	for _, q := range queues {
		p := &publisher{crowd: c, node: number, queue: q, ahead: window}
		c.publishers = append(c.publishers, p)
		c.stay(n, p.publish)
		c.stay(n, func(ch *client.Channel) { c.consume(ch, number, q) })
	}
	d := &declarer{crowd: c, node: number, queue: queues[0], there: map[string]bool{}, idle: make(chan struct{})}
	c.declarers = append(c.declarers, d)
	c.stay(n, d.declare)
}

// stay starts a client that works on a channel, and on a new one whenever that is closed.
func (c *crowd) stay(n *node, work func(*client.Channel)) { c.repeat(func() { c.visit(n, work) }) }

// stayConnected is like stay, for a client that its node must not end. work returns false if its end is no fault.
func (c *crowd) stayConnected(n *node, who string, work func(*client.Channel) bool) {
	c.repeat(func() {
		life := n.life.Load()
		c.visit(n, func(ch *client.Channel) {
			closed := ch.NotifyClose(make(chan *client.Error, 1))
			if !work(ch) || life%2 == 0 || n.life.Load() != life || c.left() {
				return
			}
			ch.Close()
			c.record.accuse(disconnected, "%s at %s: %v", who, n.name, <-closed)
		})
	})
}

// visit calls work with a channel of a new connection, unless the node accepts none.
func (c *crowd) visit(n *node, work func(*client.Channel)) {
	conn, err := n.dial()
	if err != nil || !c.enter(conn) {
		return
	}
	if ch, err := conn.Channel(); err == nil {
		work(ch)
	}
	conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.conns, conn)
}

// repeat starts a client that calls f again and again.
func (c *crowd) repeat(f func()) {
	c.tasks.Go(func() { // ends when leaving is closed
		for {
			f()
			select {
			case <-c.leaving:
				return
			case <-time.After(reconnects):
			}
		}
	})
}

// enter records a connection, so that leave can close it. It returns false if leave was called already.
func (c *crowd) enter(conn *client.Connection) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.gone {
		conn.Close()
		return false
	}
	c.conns[conn] = true
	return true
}

func (c *crowd) rest() { close(c.resting) }

// left reports whether leave was called.
func (c *crowd) left() bool {
	select {
	case <-c.leaving:
		return true
	default:
		return false
	}
}

// leave ends all clients. Each node must answer or have ended.
func (c *crowd) leave() {
	close(c.leaving)
	c.mu.Lock()
	c.gone = true
	for conn := range c.conns {
		go conn.Close() // ends the calls that use the connection
	}
	c.mu.Unlock()
	c.tasks.Wait()
}

// A publisher is a client that publishes to one queue.
type publisher struct {
	crowd     *crowd
	node      int
	queue     string
	ahead     int // maximum of unconfirmed messages
	confirmed atomic.Int64
	last      time.Time // time of the newest confirm; used only by the goroutine that reads the confirms
}

func (p *publisher) publish(ch *client.Channel) { p.publishEvery(ch, p.crowd.pace) }

func (p *publisher) publishEvery(ch *client.Channel, pace time.Duration) {
	r := p.crowd.record
	if ch.Confirm(false) != nil {
		return
	}
	answers := ch.NotifyPublish(make(chan client.Confirmation, p.ahead))
	returns := ch.NotifyReturn(make(chan client.Return))
	go func() { // ends with the channel
		for range returns {
			r.accuse(returned, "%s, at node %d", p.queue, p.node+1)
		}
	}()
	slots := make(chan struct{}, p.ahead)
	heard := make(chan struct{})
	s := r.begin(p.node, p.queue)
	if p.last.IsZero() {
		p.last = time.Now()
	}
	go func() { // ends with the channel
		defer close(heard)
		for a := range answers {
			r.answer(s, int(a.DeliveryTag-1), a.Ack, p.last)
			if a.Ack {
				p.confirmed.Add(1)
				p.last = time.Now()
			}
			<-slots
		}
	}()
	defer func() { <-heard }()
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-p.crowd.resting:
			<-heard // ends after all confirms, when the client is closed
			return
		case <-heard:
			return
		}
		select {
		case slots <- struct{}{}:
		case <-heard:
			return
		}
		m := client.Publishing{DeliveryMode: client.Persistent, Body: r.next(s)}
		if ch.Publish("", p.queue, true, false, m) != nil {
			return
		}
	}
}

// consume requeues some messages and acknowledges the others, many at once.
func (c *crowd) consume(ch *client.Channel, node int, queue string) {
	if queue == keptQueue {
		select {
		case <-c.resting:
		case <-ch.NotifyClose(make(chan *client.Error, 1)):
			return
		}
	}
	if ch.Qos(50, 0, false) != nil {
		return
	}
	messages, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return
	}
	newest := map[int]int{}
	tick := time.NewTicker(ackLater)
	defer tick.Stop()
	var last uint64 // delivery tag of the newest message to acknowledge
	for open := 0; ; {
		select {
		case d, ok := <-messages:
			if !ok {
				return
			}
			c.record.arrived(node, queue, &d, newest)
			if d.DeliveryTag%giveBack == 0 {
				d.Reject(true)
				continue
			}
			last = d.DeliveryTag
			open++
			if open < ackMany {
				continue
			}
		case <-tick.C:
			if open == 0 {
				continue
			}
		}
		open = 0
		if ch.Ack(last, true) != nil {
			return
		}
	}
}

// A declarer declares exchanges with a binding each, and deletes some of them. It records the operations that were
// answered.
type declarer struct {
	crowd *crowd
	node  int
	queue string
	next  int

	rested sync.Once
	idle   chan struct{} // closed after the last declaration

	mu    sync.Mutex      // guards there
	there map[string]bool // false: deleted
}

const declareEvery = 200 * time.Millisecond

func (d *declarer) declare(ch *client.Channel) {
	tick := time.NewTicker(declareEvery)
	defer tick.Stop()
	for {
		select {
		case <-d.crowd.resting:
			d.rested.Do(func() { close(d.idle) })
			<-d.crowd.leaving
			return
		case <-tick.C:
		}
		d.next++
		name := fmt.Sprintf("x-%d-%d", d.node+1, d.next)
		if ch.ExchangeDeclare(name, "direct", true, false, false, false, nil) != nil ||
			ch.QueueBind(d.queue, "k", name, false, nil) != nil {
			return
		}
		d.note(name, true)
		if d.next%3 == 0 {
			old := fmt.Sprintf("x-%d-%d", d.node+1, d.next-2)
			d.mu.Lock()
			delete(d.there, old) // until the answer, the exchange may exist or not
			d.mu.Unlock()
			if ch.ExchangeDelete(old, false, false) != nil {
				return
			}
			d.note(old, false)
		}
	}
}

func (d *declarer) note(name string, there bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.there[name] = there
}
