package amqp091

import (
	"cmp"
	"slices"
	"sync"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// tx holds the publishes and settlements of a transactional channel since the last commit or rollback. It has a
// reference to each of its messages.
type tx struct {
	arena     amqp.Arena // memory of the messages
	publishes []broker.Publishing
	settles   []txSettle
	reserved  int64 // bytes of conn.memory for publishes
}

type txSettle struct {
	id      amqp.MethodID
	requeue bool
	unackedDelivery
}

func (ch *channel) confirmSelect(m *amqp.ConfirmSelect) error {
	if ch.mode == transactional {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot switch from tx to confirm mode")
	}
	ch.become(confirming)
	ch.answer(m.NoWait, &amqp.ConfirmSelectOk{})
	return nil
}

func (ch *channel) txSelect() error {
	if ch.mode == confirming {
		return amqp.Errorf(amqp.PreconditionFailed, "cannot switch from confirm to tx mode")
	}
	ch.become(transactional)
	if ch.tx == nil {
		ch.tx = new(tx)
	}
	ch.send(&amqp.TxSelectOk{})
	return nil
}

// publish keeps a routed message for the commit. The message is borrowed, so it is copied.
func (t *tx) publish(p broker.Publishing) {
	buf, room := t.arena.Take(p.Message.Footprint(), nil)
	p.Message, p.Queues = p.Message.CopyTo(buf, room), slices.Clone(p.Queues)
	t.publishes = append(t.publishes, p)
}

// settle keeps an acknowledgement for the commit. The deliveries leave the channel's table, so that a tag cannot be
// used twice; a rollback puts them back.
func (t *tx) settle(ch *channel, id amqp.MethodID, tag uint64, multiple, requeue bool) error {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	u := &ch.unacked
	ok := u.take(amqp.DeliveryTag(tag), multiple, func(d *unackedDelivery) {
		t.settles = append(t.settles, txSettle{id, requeue, *d})
	})
	if !ok {
		return &amqp.Error{
			Code: amqp.PreconditionFailed, Text: amqp.Errorf(0, "unknown delivery tag %d", tag).Text, Method: id,
		}
	}
	ch.held.settles = len(t.settles)
	return nil
}

// transacted updates the transaction's counters, which other goroutines read.
func (ch *channel) transacted() {
	ch.conn.Out.Lock()
	ch.held.publishes, ch.held.settles = len(ch.tx.publishes), len(ch.tx.settles)
	ch.conn.Out.Unlock()
}

// dropTx releases the messages and empties the transaction.
func (ch *channel) dropTx() {
	t := ch.tx
	ch.conn.unreserve(t.reserved)
	for _, p := range t.publishes {
		p.Message.Release(1)
	}
	t.arena.Shrink()
	*t = tx{}
}

func (ch *channel) txRollback() error {
	if ch.mode != transactional {
		return amqp.Errorf(amqp.PreconditionFailed, "channel is not transactional")
	}
	out := &ch.conn.Out
	out.Lock()
	slices.SortFunc(ch.tx.settles, func(a, b txSettle) int { return cmp.Compare(a.tag, b.tag) })
	ch.unacked.putBack(ch.tx.settles)
	out.Unlock()
	ch.endTx()
	ch.send(&amqp.TxRollbackOk{})
	return nil
}

// txCommit applies the transaction: first returns, then publishes and settlements. The answer is sent once the queues
// have accepted the publishes. If no publish goes to a queue, it is sent ahead of the deliveries that the settlements
// make room for.
func (ch *channel) txCommit() error {
	if ch.mode != transactional {
		return amqp.Errorf(amqp.PreconditionFailed, "channel is not transactional")
	}
	c := ch.conn
	t := ch.tx
	if slices.ContainsFunc(t.publishes, func(p broker.Publishing) bool { return len(p.Queues) == 0 }) {
		// No queue checks the lease for this message.
		if err := c.srv.opt.Broker.AwaitRoutes(); err != nil {
			return err
		}
	}
	w := &txWaiter{}
	stop := c.Stopped() // the connection was cut
	for i := range t.publishes {
		p := &t.publishes[i]
		if c.ownSender().Unbounded(p) {
			stop = c.ShuttingDown()
		}
		p.From = w
		w.left += len(p.Queues)
		ch.routed(p, c.ownSender().Send(p))
	}
	if w.left == 0 {
		ch.answerAhead(&amqp.TxCommitOk{}, func() {
			ch.commitSettles()
			ch.endTx()
		})
		return nil
	}
	ch.commitSettles()
	w.done = make(chan struct{})
	c.flush()
	select {
	case <-w.done:
	case <-stop:
		return shutdown()
	}
	ch.endTx()
	if w.refused {
		return amqp.Errorf(amqp.PreconditionFailed, "partial tx completion")
	}
	ch.send(&amqp.TxCommitOk{})
	return nil
}

// commitSettles collects the transaction's settlements for their queues.
func (ch *channel) commitSettles() {
	c := ch.conn
	c.Out.Lock()
	defer c.Out.Unlock()
	for i := range ch.tx.settles {
		s := &ch.tx.settles[i]
		ch.release(&s.unackedDelivery)
		if s.id == amqp.IDBasicAck {
			ch.counts.ack++
		}
		c.add(s.queue, event(s.id, s.handle, s.requeue))
	}
}

// endTx begins the next transaction.
func (ch *channel) endTx() {
	ch.dropTx()
	ch.transacted()
}

// A txWaiter waits for the queues of a commit.
type txWaiter struct {
	done chan struct{}

	mu      sync.Mutex // guards the fields below
	left    int
	refused bool
}

// Confirmed implements queue.Publisher.
func (w *txWaiter) Confirmed(seqs []uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.left -= len(seqs)
	w.refused = w.refused || !ok
	if w.left == 0 {
		close(w.done)
	}
}
