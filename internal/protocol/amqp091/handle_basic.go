package amqp091

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue"
)

// queueName resolves the queue name in a method: an empty name means the last queue declared on the channel.
func (ch *channel) queueName(name string) (string, error) {
	name = broker.StripName(name)
	if name != "" {
		return name, nil
	}
	if ch.lastQueue == "" {
		return "", amqp.Errorf(amqp.NotFound, "no previously declared queue")
	}
	return ch.lastQueue, nil
}

// readable returns the queue that a method names, if the user may read from it.
func (ch *channel) readable(name string) (*broker.Queue, error) {
	name, err := ch.queueName(name)
	if err != nil {
		return nil, err
	}
	if err := ch.conn.access().MayRead(auth.Queue, name); err != nil {
		return nil, err
	}
	return ch.conn.vhost.Queue(name, ch.conn)
}

// basicQos limits unacknowledged deliveries: with global for the whole channel, otherwise for each future consumer. The
// second form also lifts the channel's limit. That is a quirk of RabbitMQ; without it a client that switches to the
// second form would wait for messages in vain.
func (ch *channel) basicQos(m *amqp.BasicQos) error {
	if m.PrefetchSize != 0 {
		return amqp.Errorf(amqp.NotImplemented, "prefetch_size!=0 (%d)", m.PrefetchSize)
	}
	out := &ch.conn.Out
	out.Lock()
	s := &ch.shared
	if m.Global {
		s.limit = int(m.PrefetchCount)
	} else {
		ch.prefetch, s.limit = int(m.PrefetchCount), 0
	}
	ch.freed()
	out.Unlock()
	ch.send(&amqp.BasicQosOk{})
	return nil
}

func (ch *channel) basicConsume(m *amqp.BasicConsume) error {
	if m.Queue == broker.ReplyQueue {
		return ch.consumeReplies(m)
	}
	name, err := ch.queueName(m.Queue)
	if err != nil {
		return err
	}
	tag, err := ch.newTag(m.ConsumerTag)
	if err != nil {
		return err
	}
	if err := ch.conn.access().MayRead(auth.Queue, name); err != nil {
		return err
	}
	q, err := ch.conn.vhost.Queue(name, ch.conn)
	if err != nil {
		return err
	}
	priority, err := consumerPriority(q, m.Arguments)
	if err != nil {
		return err
	}
	cons := &consumer{queue: q, head: amqp.NewDeliverHead(ch.id, tag), Consumer: queue.Consumer{
		Session: ch, Tag: tag, NoAck: m.NoAck, Exclusive: m.Exclusive, Priority: priority, Args: m.Arguments,
	}}
	cons.Data, cons.stream = cons, q.IsStream()
	if cons.stream {
		cons.Tracker = func() queue.Tracker { return ch.conn.access().Tracker(q) }
	}
	if !m.NoAck || cons.stream { // a stream refuses no-ack, but a missing prefetch comes first
		cons.Prefetch, cons.timeout = ch.prefetch, ch.timeoutIndex(m.Arguments)
	}
	// The consumer is charged while it is in ch.consumers. Until then this reservation stands in for it.
	bytes := cons.footprint()
	if err := ch.conn.reserve(bytes, amqp.PreconditionFailed, "consumer"); err != nil {
		return err
	}
	defer ch.conn.unreserve(bytes)
	ch.countCopies()
	ch.join(q)
	err = q.Consume(&cons.Consumer, func() {
		out := &ch.conn.Out
		out.Lock()
		ch.conn.memory.Resize(ch.conn.memory.Bytes() + bytes)
		if ch.consumers == nil {
			ch.consumers = make(map[string]*consumer)
		}
		ch.consumers[tag] = cons
		out.Unlock()
		ch.tellConsumer(cons)
		ch.answer(m.NoWait, &amqp.BasicConsumeOk{ConsumerTag: tag})
	})
	if err != nil {
		return err
	}
	return ch.conn.access().MayRead(auth.Queue, name) // again: a review of rights meanwhile has not seen the consumer
}

// newTag returns the tag for a new consumer: the requested one, or a generated one if tag is "".
func (ch *channel) newTag(tag string) (string, error) {
	if tag == "" {
		tag = broker.GeneratedName("amq.ctag-")
	}
	if ch.hasConsumer(tag) {
		return "", amqp.Errorf(amqp.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	if most := ch.conn.srv.Limits().Consumers; most > 0 && ch.consumerCount() >= most {
		return "", amqp.Errorf(amqp.NotAllowed, "reached maximum (%d) of consumers per channel", most)
	}
	return tag, nil
}

// hasConsumer reports whether tag is in use on the channel.
func (ch *channel) hasConsumer(tag string) bool {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	return ch.consumers[tag] != nil || ch.reply != nil && ch.reply.Tag == tag
}

// consumerCount returns the number of the channel's consumers, including the one for direct replies.
func (ch *channel) consumerCount() int {
	out := &ch.conn.Out
	out.Lock()
	defer out.Unlock()
	n := len(ch.consumers)
	if ch.reply != nil {
		n++
	}
	return n
}

func consumerPriority(q *broker.Queue, args amqp.Table) (int32, error) {
	invalid := func(name, reason string) error {
		return amqp.Errorf(amqp.PreconditionFailed, "invalid arg '%s' for %s: %s", name, q.Config(), reason)
	}
	if v, ok := args.Lookup("x-cancel-on-ha-failover"); ok {
		if _, ok := v.(bool); !ok {
			return 0, invalid("x-cancel-on-ha-failover", fmt.Sprintf("{unacceptable_type,%s}", amqp.TypeName(v)))
		}
	}
	v, ok := args.Lookup("x-priority")
	if !ok {
		return 0, nil
	}
	n, ok := amqp.Int(v)
	if !ok {
		return 0, invalid("x-priority", fmt.Sprintf(`"expected integer, got %s"`, amqp.TypeName(v)))
	}
	return int32(max(min(n, 1<<31-1), -1<<31)), nil
}

func (ch *channel) basicCancel(m *amqp.BasicCancel) error {
	out := &ch.conn.Out
	out.Lock()
	cons := ch.consumers[m.ConsumerTag]
	if cons != nil {
		delete(ch.consumers, m.ConsumerTag)
		ch.conn.memory.Shrink(cons.footprint())
	}
	reply := ch.reply
	if reply != nil && reply.Tag == m.ConsumerTag {
		ch.reply = nil
	} else {
		reply = nil
	}
	out.Unlock()
	if reply != nil {
		ch.conn.srv.opt.Broker.CloseReply(reply.name)
	}
	if cons != nil {
		last := cons.queue.Cancel(&cons.Consumer)
		ch.tellConsumerGone(cons, true)
		if last {
			ch.conn.vhost.Unused(cons.queue)
		}
	}
	ch.answer(m.NoWait, &amqp.BasicCancelOk{ConsumerTag: m.ConsumerTag})
	return nil
}

func (ch *channel) basicGet(m *amqp.BasicGet) error {
	q, err := ch.readable(m.Queue)
	if err != nil {
		return err
	}
	if !m.NoAck {
		ch.join(q)
	}
	ch.conn.AwaitOutputBudget()
	got, err := q.Get(ch, m.NoAck)
	if err == nil && !got {
		ch.conn.Out.Lock()
		ch.counts.empty++
		ch.conn.Out.Unlock()
		ch.send(&amqp.BasicGetEmpty{})
	}
	// The answer can be much larger than the request, and one read can contain many thousands of requests.
	ch.conn.Out.WaitRoom()
	return err
}

// recover requeues all unacknowledged deliveries of the channel, except those settled in the open transaction.
func (ch *channel) recover(requeue, answer bool) error {
	if !requeue {
		return amqp.Errorf(amqp.NotImplemented, "requeue=false")
	}
	if answer {
		ch.answerAhead(&amqp.BasicRecoverOk{}, ch.giveBack)
	} else {
		ch.giveBack()
	}
	return nil
}

// giveBack requeues all unacknowledged deliveries.
func (ch *channel) giveBack() {
	out := &ch.conn.Out
	out.Lock()
	ch.unacked.take(0, true, func(d *unackedDelivery) {
		ch.release(d)
		if ch.mode == transactional {
			ch.conn.add(d.queue, queue.Return(d.handle))
		}
	})
	grouped := map[*broker.Queue]bool{} // Recover must void their handles, or the groups take a Return for progress
	for _, cons := range ch.consumers {
		if cons.InGroup() {
			grouped[cons.queue] = true
		}
	}
	out.Unlock()
	for q := range ch.joined.queues {
		if ch.mode != transactional || grouped[q] {
			q.Recover(ch)
		}
	}
}
