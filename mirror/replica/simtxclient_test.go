package replica

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/budget"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A txProcess is the owner of the queues of one process, and their clients there.
type txProcess struct {
	*proxyHost
	s *txSim
}

// txRoutes are the queues by routing key.
var txRoutes = map[string][]mirror.GroupID{
	"left": {txLeft}, "right": {txRight}, "both": {txLeft, txRight}, "checks": {txChecks},
}

// open makes the queues of a process, and starts their clients. They end with the process.
func (s *txSim) open(f *proxyHost) {
	x := &txProcess{f, s}
	set := queue.NoSettings()
	set.DeadLetter = true
	for id := txLeft; id <= txChecks; id++ {
		f.queues[id] = queue.NewProxy(queue.Config{Name: fmt.Sprint(id), Durable: true}, set, x, queue.DefaultInboxMax)
	}
	memory := budget.NewPool("transactions", nil).NewAccount("node", "")
	engine := system.Transact(x, &system.TransactionLimits{Timeout: 86_400_000, Memory: memory})
	f.queues[txQueue] = queue.NewProxyWithEngine(engine, queue.Config{Durable: true}, queue.NoSettings(), x,
		queue.DefaultInboxMax)
	go x.publish()
	go x.attend()
}

// Route implements system.TransactionOwner, like the next four.
func (x *txProcess) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	for _, id := range txRoutes[string(m.RoutingKey())] {
		list = append(list, x.queues[id])
	}
	return list
}

func (x *txProcess) RouteAbandoned(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	return x.Route(m, list)
}

func (*txProcess) GaveUp(system.Transaction, int)   {}
func (*txProcess) NoMemory(system.Transaction, int) {}
func (*txProcess) Ownerless(int, int64)             {}

// CheckDelivered implements queue.CheckOwner.
func (x *txProcess) CheckDelivered(check *amqp.Message) {
	receipt := system.NewCheckReceipt(check)
	defer receipt.Release(1)
	x.queues[txQueue].Post(queue.Publish(receipt, nil, 0))
}

// DeadLetter implements queue.Owner, like Lost.
func (x *txProcess) DeadLetter(q *queue.Queue, d *queue.Dropped) {
	alive := !x.p.dead.Load()
	if alive {
		x.c.mu.Lock()
		x.s.preparedOf(d.Message).letters[groupOf(q)]++
		x.c.mu.Unlock()
	}
	d.Arrived(alive)
}

func (x *txProcess) Lost(q *queue.Queue, n int) {
	if !x.p.dead.Load() && !x.c.mayLose(x.p.self.Node) { // the disk of a process that was killed cannot be read
		x.c.fail("%v has lost %d messages of queue %q", x.p.self, n, q.Config().Name)
	}
}

func groupOf(q *queue.Queue) mirror.GroupID {
	id, _ := strconv.Atoi(q.Config().Name)
	return mirror.GroupID(id)
}

// preparedOf returns the record of a message. c.mu is held.
func (s *txSim) preparedOf(m *amqp.Message) *simPrepared {
	return s.prepared[binary.BigEndian.Uint64(m.Body)]
}

// publish begins transactions until all is calm.
func (x *txProcess) publish() {
	for x.p.pause([]int{5, 250}[x.c.intn(2)]) && !x.c.isCalm() {
		go x.transact() // ends when its publishes are answered, or with the process
	}
}

// transact publishes a few messages, and ends their transaction in one of the ways of well and badly written clients.
func (x *txProcess) transact() {
	c, s := x.c, x.s
	c.mu.Lock()
	tx := &simTx{id: fmt.Sprint(len(s.all)), limit: 1 + c.intn(3), checks: map[int64]bool{},
		answer: []decisionSet{commit, commit, commit, rollback, 0}[c.intn(5)]}
	s.all = append(s.all, tx)
	c.mu.Unlock()
	n, after := 1+c.intn(4), int64(20+c.intn(400))
	answers := make(chan bool, n)
	for range n {
		x.publishPrepared(tx, after, answers)
	}
	if tx.answer == 0 {
		return
	}
	decision := tx.answer
	if c.intn(4) > 0 { // otherwise it does not wait for the confirms
		for range n {
			select {
			case ok := <-answers:
				if !ok {
					decision = rollback
				}
			case <-x.p.done:
				return
			}
		}
	}
	other := (commit | rollback) &^ decision
	switch c.intn(8) {
	case 0: // it leaves the decision to the checks
	case 1:
		x.decide(tx, decision)
		x.decide(tx, other)
	case 2: // its next message is late
		x.decide(tx, decision)
		x.publishPrepared(tx, after, make(chan bool, 1))
	default:
		x.decide(tx, decision)
		if c.intn(3) == 0 && x.p.pause(1000) {
			x.decide(tx, []decisionSet{decision, other}[c.intn(2)])
		}
	}
}

func (x *txProcess) publishPrepared(tx *simTx, after int64, answers chan<- bool) {
	c, s := x.c, x.s
	key, body := []string{"left", "right", "both"}[c.intn(3)], make([]byte, 8+c.intn(300))
	if c.intn(30) == 0 {
		body = make([]byte, 30_000) // fills a small cache, so that messages are read back
	}
	c.mu.Lock()
	h := &simPrepared{of: tx, number: len(s.prepared), to: txRoutes[key],
		letters: map[mirror.GroupID]int{}, copies: map[mirror.GroupID]int{}}
	s.prepared, tx.prepared = append(s.prepared, h), append(tx.prepared, h)
	c.mu.Unlock()
	binary.BigEndian.PutUint64(body, uint64(h.number))
	m := amqp.Compose("", key, &amqp.Properties{
		Flags: amqp.FlagHeaders | amqp.FlagReplyTo, ReplyTo: "checks", Headers: amqp.Table{
			{Name: amqp.TransactionHeader, Value: tx.id},
			{Name: system.CheckAfterHeader, Value: after}, {Name: system.CheckLimitHeader, Value: int64(tx.limit)},
		}}, body)
	defer m.Release(1)
	x.send(tx, system.NewPrepared(m, tx.owner()), func(ok bool, _ queue.Refusal) {
		h.confirmed = ok
		answers <- ok
	})
}

// decide publishes a decision, and does not wait for the answer.
func (x *txProcess) decide(tx *simTx, v decisionSet) {
	s := x.s
	x.c.mu.Lock()
	s.clock++
	if v == commit && tx.sent&commit == 0 {
		tx.asked = s.clock
	}
	tx.sent |= v
	known := tx.prepared[0].confirmed
	x.c.mu.Unlock()
	d := system.Decision{TransactionName: system.TransactionName{Owner: tx.owner(), ID: tx.id}, Commit: v == commit}
	x.send(tx, system.NewDecision(d), func(ok bool, why queue.Refusal) {
		if why == queue.Unknown && known && time.Since(x.c.begun) < time.Minute {
			x.c.fail("not decided together: %v is unknown", tx)
		}
		if !ok {
			return
		}
		tx.told |= v
		s.clock++
		if v == commit && tx.confirmed == 0 {
			tx.confirmed = s.clock
		}
	})
}

// send publishes m to the queue of transactions and releases it. c.mu is held while answered runs.
func (x *txProcess) send(tx *simTx, m *amqp.Message, answered func(ok bool, why queue.Refusal)) {
	x.c.trackMemory(x.p, m)
	x.queues[txQueue].Submit([]queue.Event{queue.PublishNeeded(m, &txPublish{x, tx, answered}, 1)})
	m.Release(1)
}

// A txPublish is the queue.RefusalHandler for one publish.
type txPublish struct {
	x        *txProcess
	tx       *simTx
	answered func(ok bool, why queue.Refusal)
}

func (p *txPublish) Confirmed(_ []uint64, ok bool)       { p.answer(ok, 0) }
func (p *txPublish) Refused(_ uint64, why queue.Refusal) { p.answer(false, why) }

func (p *txPublish) answer(ok bool, why queue.Refusal) {
	if p.x.p.dead.Load() {
		return
	}
	p.x.c.mu.Lock()
	defer p.x.c.mu.Unlock()
	switch counts := p.x.s.counts; {
	case why >= queue.WasCommitted && why <= queue.WasGivenUp:
		p.tx.told |= commit << (why - queue.WasCommitted)
		counts.contradicted++
	case !ok && why == 0:
		counts.unanswered++
	}
	p.answered(ok, why)
}

// attend consumes checks for a while, again and again. When all is calm it stays.
func (x *txProcess) attend() {
	q := x.queues[txChecks]
	for x.p.pause(3000) {
		r := &txReader{x: x, id: txChecks}
		if q.Consume(&queue.Consumer{Session: r, Tag: "c", Prefetch: 50}, func() {}) != nil {
			continue
		}
		if !x.p.pause(1500) || x.c.isCalm() {
			return
		}
		q.Leave(r)
	}
}

// drain takes all messages from a queue.
func (s *txSim) drain(id mirror.GroupID) {
	x := &txProcess{s.c.nodes[0].run.proxyHost, s}
	consumer := &queue.Consumer{Session: &txReader{x: x, id: id}, Tag: "c", NoAck: true}
	if err := x.queues[id].Consume(consumer, func() {}); err != nil {
		s.c.fail("queue %d: %v", id, err)
		return
	}
	for left := 1; left > 0; time.Sleep(time.Second) {
		st, _ := x.queues[id].Stats()
		left = st.Ready
	}
}

// A txReader is the session of a consumer of checks, or of committed messages.
type txReader struct {
	taker // for the methods that do nothing
	x     *txProcess
	id    mirror.GroupID
}

// Deliver implements queue.Session.
func (r *txReader) Deliver(_ *queue.Consumer, batch []queue.Delivery) {
	x, s := r.x, r.x.s
	x.c.mu.Lock()
	defer x.c.mu.Unlock()
	for _, d := range batch {
		if r.id != txChecks {
			h := s.preparedOf(d.Message)
			h.copies[r.id]++
			s.arrived[r.id] = append(s.arrived[r.id], h)
			continue
		}
		headers := amqp.Headers(d.Message.Header)
		id, _ := headers.Count(amqp.TransactionHeader)
		count, _ := headers.Count(system.CheckCountHeader)
		tx := s.all[id]
		tx.checks[count] = true
		time.AfterFunc(time.Duration(1+x.c.intn(100))*time.Millisecond, func() {
			if tx.answer != 0 && x.c.intn(4) > 0 {
				x.decide(tx, tx.answer)
			}
			x.queues[txChecks].Submit([]queue.Event{queue.Ack(d.Handle)})
		})
	}
}
