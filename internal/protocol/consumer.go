package protocol

import (
	"fmt"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/queue"
)

// ConsumeOptions describe a new consumer.
type ConsumeOptions struct {
	Tag       string     // unique in the channel; "": one is generated
	NoAck     bool       // deliveries are settled when they are sent
	Exclusive bool       // the queue may have no other consumer
	Args      amqp.Table // those of basic.consume, such as x-priority and x-stream-offset

	// Supersedes is for the queues of a session whose client id this connection has claimed, but not for a shared
	// queue. The earlier connection may be on a node that has failed: see queue.Consumer.
	Supersedes bool

	// Credit, unless it is nil, limits the deliveries in place of the prefetch. The channel's handler must then be
	// Windowed, and the consumer must end with EndCredited or with its channel.
	Credit *Credit
	Data   any // see Consumer

	// Partitions, unless it is nil, chooses the partitions of a partitioned queue. The reader calls it: see
	// Consumer.UpdatePartitions.
	Partitions func(*broker.Queue) bool
}

// A Consumer is a client's subscription to a queue, or to direct replies.
type Consumer struct {
	// Prefix is for the protocol: the encoded part that all the consumer's deliveries share. Set it when the consumer
	// has started.
	Prefix []byte

	// Data is for the protocol too: it comes from the ConsumeOptions.
	Data any

	pacer Pacer // guarded by Out

	// immutable
	credit      *Credit              // nil if the prefetch applies
	partitioned *partitionedConsumer // nil unless the queue is partitioned; inQueue is only a pattern then

	inQueue   queue.Consumer
	queue     *broker.Queue // nil for direct replies
	replyName string        // see reply.Registry.Open
	stream    bool          // queue is a stream
	timeout   uint16        // for acknowledgements: 1 + an index into Deliveries.timeouts; 0: the queue's timeout
	// number marks the consumer's deliveries in a byte that unackedDelivery has to spare. The numbers of a channel
	// repeat after 255 consumers. Two consumers of one queue with the same number show the sum of their deliveries.
	number uint8
}

// Tag returns the consumer's tag. Any goroutine may call it.
func (c *Consumer) Tag() string { return c.inQueue.Tag }

// NoAck reports whether the consumer's deliveries are settled when they are sent. Any goroutine may call it.
func (c *Consumer) NoAck() bool { return c.inQueue.NoAck }

// Channel returns the consumer's channel. Any goroutine may call it.
func (c *Consumer) Channel() *Channel { return c.inQueue.Session.(*queueSession).ch }

// footprint returns the approximate memory of the consumer, in bytes.
func (c *Consumer) footprint() int64 {
	args := c.inQueue.Args
	bytes := int64(consumerOverhead + 2*len(c.Tag()) + args.Footprint() + exchange.SelectorFootprint(args))
	if c.partitioned != nil {
		bytes *= int64(1 + len(c.partitioned.joins))
	}
	return bytes
}

// Consume starts a consumer of the queue called name, if the user may read from it. It calls started before the first
// delivery, possibly on the queue's runner, so started must not block; anything that it sends precedes the deliveries.
//
// The error is for the client, and means that no consumer is left. It may follow started, if the permission was lost
// meanwhile.
func (d *Deliveries) Consume(name string, o ConsumeOptions, started func(*Consumer)) (err error) {
	s := d.ch.session
	o.Tag, err = d.newTag(o.Tag)
	if err != nil {
		return err
	}
	s.Flush()
	err = s.Access().Consume(name, func(q *broker.Queue) error { return d.start(q, o, started) })
	if err != nil {
		d.cancel(o.Tag, nil)
	}
	return err
}

// start adds a consumer to q.
func (d *Deliveries) start(q *broker.Queue, o ConsumeOptions, started func(*Consumer)) error {
	s := d.ch.session
	priority, err := consumerPriority(q, o.Args)
	if err != nil {
		return err
	}
	c := &Consumer{Data: o.Data, queue: q, stream: q.IsStream(), credit: o.Credit}
	if c.credit != nil {
		c.number, err = d.ownNumber()
	} else {
		c.number, err = d.nextNumber(q)
	}
	if err != nil {
		return err
	}
	c.inQueue = queue.Consumer{
		Session: (*queueSession)(d), Data: c,
		Tag: o.Tag, NoAck: o.NoAck, Exclusive: o.Exclusive, Priority: priority, Args: o.Args,
		Credited: c.credit != nil, Supersedes: o.Supersedes,
	}
	if c.stream {
		c.inQueue.Tracker = func() queue.Tracker { return s.Access().Tracker(q) }
	}
	if !o.NoAck || c.stream { // a stream refuses no-ack, but a missing prefetch comes first
		c.inQueue.Prefetch, c.timeout = int(d.prefetch), d.timeoutIndex(o.Args)
	}
	if c.stream && c.credit != nil {
		c.inQueue.Prefetch = streamUnsettledMax
	}
	if parts := q.Partitions(); parts != nil {
		c.partitioned = &partitionedConsumer{wanted: o.Partitions, joins: make([]*queue.Consumer, len(parts))}
	}
	// The consumer is charged while it is in d.consumers. Until then this reservation stands in for it.
	bytes := c.footprint()
	if err := s.reserve(bytes, amqp.PreconditionFailed, "consumer"); err != nil {
		return err
	}
	defer s.ChargeMemory(-bytes)
	d.countCopies()
	d.join(q)
	add := func() {
		s.Out.Lock()
		s.memory.Resize(s.memory.Bytes() + bytes)
		d.register(c)
		s.Out.Unlock()
		c.emitCreated()
		started(c)
	}
	if q.IsPartitioned() {
		err = d.joinPartitions(c, add)
	} else {
		err = q.Consume(&c.inQueue, add)
	}
	if err != nil { // a queue on another node has asked for room already
		s.Out.Lock()
		c.pacer.Close()
		s.Out.Unlock()
	}
	return err
}

// register makes c the channel's consumer with its tag. Out is locked.
func (d *Deliveries) register(c *Consumer) {
	if d.consumers.get(c.Tag()) == nil { // else c takes over from a queue that has become a stream
		d.count(c, 1)
	}
	d.consumers.set(c.Tag(), c)
	if c.credit != nil {
		c.credit.consumer, d.credits.numbers[c.number] = c, true
	}
}

// newTag returns the tag for a new consumer: the requested one, or a generated one if tag is "".
func (d *Deliveries) newTag(tag string) (string, error) {
	if tag == "" {
		tag = amqp.GeneratedName("amq.ctag-")
	}
	s := d.ch.session
	s.Out.Lock()
	inUse, count := d.consumers.get(tag) != nil, d.consumers.len()
	s.Out.Unlock()
	if d.reply != nil {
		inUse = inUse || d.reply.Tag() == tag
		count++
	}
	if inUse {
		return "", amqp.Errorf(amqp.NotAllowed, "attempt to reuse consumer tag '%s'", tag)
	}
	if most := s.service.Limits().Consumers; most > 0 && count >= most {
		return "", amqp.Errorf(amqp.NotAllowed, "reached maximum (%d) of consumers per channel", most)
	}
	return tag, nil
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

// Cancel ends a consumer at the client's request; no delivery to it follows. Its unacknowledged deliveries stay with
// the channel. An auto-delete queue is deleted with its last consumer. An unknown tag is no error.
func (d *Deliveries) Cancel(tag string) {
	s := d.ch.session
	s.Flush()
	if d.reply != nil && d.reply.Tag() == tag {
		d.cancelReplies()
	}
	d.cancel(tag, s.handler)
}

// cancel ends the consumer of a queue, if there is one with the tag. by is as for emitDeleted.
func (d *Deliveries) cancel(tag string, by connection.Client) {
	s := d.ch.session
	s.Out.Lock()
	c := d.consumers.get(tag)
	if c != nil {
		d.remove(c)
	}
	s.Out.Unlock()
	if c == nil {
		return
	}
	last := c.leaveQueue()
	c.emitDeleted(by)
	if last {
		s.vhost.Unused(c.queue)
	}
}

// remove removes c from d.consumers. Out is locked.
func (d *Deliveries) remove(c *Consumer) {
	d.consumers.delete(c.Tag())
	d.unregister(c)
	if c.partitioned != nil {
		d.forgetIfEnded(c)
	}
}

// unregister releases what c has as one of the channel's consumers. Out is locked.
func (d *Deliveries) unregister(c *Consumer) {
	d.count(c, -1)
	c.pacer.Close()
	d.ch.session.memory.Shrink(c.footprint())
	if p := c.partitioned; p != nil {
		p.removed = true
		if p.unwatch != nil {
			p.unwatch()
		}
	}
}

// Revoke ends the consumer against the client's will, with the handler's AppendCancel. The consumer's unacknowledged
// deliveries stay with the channel.
func (c *Consumer) Revoke() {
	ch := c.Channel()
	ch.session.Flush()
	last := c.leaveQueue() // first, so that no delivery follows the notification
	c.notifyCancelled()
	if last {
		ch.session.vhost.Unused(c.queue)
	}
}

// Cancelled implements queue.Session: the queue has ended the consumer.
func (d *queueSession) Cancelled(qc *queue.Consumer) {
	c := qc.Data.(*Consumer)
	stream, offset, resumes := c.queue.Successor()
	switch {
	case c.partitioned != nil:
		c.partitionCancelled()
	case resumes:
		d.ch.session.Interrupt(func() { c.resumeOn(stream, offset) })
	default:
		c.notifyCancelled()
	}
}

// resumeOn replaces a consumer of a converted queue by a consumer of its stream, without telling the client. If the
// stream refuses the consumer, the client gets a cancellation. The caller is the reader.
func (c *Consumer) resumeOn(stream *broker.Queue, offset uint64) {
	ch, old := c.Channel(), &c.inQueue
	d, s := &ch.Deliveries, ch.session
	s.Out.Lock()
	current := !ch.ended && d.consumers.get(c.Tag()) == c
	s.Out.Unlock()
	if !current {
		return
	}
	next := &Consumer{
		Prefix: c.Prefix, Data: c.Data, credit: c.credit,
		queue: stream, stream: true, number: c.number, timeout: c.timeout,
	}
	next.inQueue = queue.Consumer{
		Session: old.Session, Data: next, Tag: old.Tag, NoAck: old.NoAck, Prefetch: old.Prefetch,
		Args: append(slices.Clip(old.Args), amqp.Field{Name: queue.OffsetHeader, Value: int64(offset)}),
	}
	if c.credit != nil {
		next.inQueue.Credited, next.inQueue.Prefetch = true, streamUnsettledMax
	}
	d.join(stream)
	err := s.Access().MayRead(auth.Queue, stream.Name())
	if err == nil {
		err = stream.Consume(&next.inQueue, func() {
			s.Out.Lock()
			s.memory.Resize(s.memory.Bytes() + next.footprint() - c.footprint())
			d.register(next)
			c.pacer.Close()
			s.Out.Unlock()
		})
	}
	if err != nil {
		c.notifyCancelled()
	}
}

// notifyCancelled removes a consumer that gets no more deliveries, and tells its client. Any goroutine may call it.
func (c *Consumer) notifyCancelled() {
	ch := c.Channel()
	d, out := &ch.Deliveries, &ch.session.Out
	out.Lock()
	// The client may have cancelled the consumer meanwhile, and may have reused the tag.
	current := !ch.ended && !out.Dead() && d.consumers.get(c.Tag()) == c
	if current {
		d.remove(c)
		out.Prepare()
		ch.handler.AppendCancel(c)
		out.Wake()
	}
	out.Unlock()
	if current {
		c.emitDeleted(nil)
	}
}

// emitCreated publishes the event for a new consumer.
func (c *Consumer) emitCreated() {
	if s := c.Channel().session; s.service.Broker.HasEventBindings() {
		s.service.Broker.Events.ConsumerCreated(s.handler, c.eventInfo())
	}
}

// emitDeleted publishes the event for the end of a consumer. by is the client if it has cancelled the consumer, and
// else nil.
func (c *Consumer) emitDeleted(by connection.Client) {
	if b := c.Channel().session.service.Broker; b.HasEventBindings() {
		b.Events.ConsumerDeleted(by, c.eventInfo())
	}
}

func (c *Consumer) eventInfo() *connection.ConsumerInfo {
	s := c.Channel().session
	peer := s.PeerInfo()
	s.Out.Lock() // the caller may be a queue's runner
	defer s.Out.Unlock()
	info := c.info(peer)
	return &info
}
