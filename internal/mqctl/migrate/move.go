package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
)

const (
	prefetch   = 1000
	batchBytes = 64 << 20              // of the messages in memory, by the sizes known so far
	pollMin    = 10 * time.Millisecond // first interval for asking about a queue's length
	pollMax    = 500 * time.Millisecond
	stuckAfter = 10 * time.Second // maximum time without a message while some are ready
	countTime  = 5 * time.Second  // maximum wait until a broker's count shows confirmed or requeued messages

	// encodedType is the type that RabbitMQ gives a message of AMQP 1.0 whose body is not plain bytes.
	encodedType = "amqp-1.0"
	// releasedHeader tells Warren that the transaction of a message is committed.
	releasedHeader = "x-transaction-released"
)

// A job is the migration of one queue.
type job struct {
	*transfer
	*session
	queue *queue

	run    context.Context // of the migration
	source *amqp.Channel
	pump   link.Pump
	ctx    context.Context // ends when source is closed, or with the migration
	cancel context.CancelCauseFunc

	inspector   *inspector // nil: all messages are read over AMQP 0-9-1
	whyStripped string     // why messages were not inspected; "": they need no inspection

	// The numbers of the present pass:
	total       uint64        // messages that were ready or kept at the start
	arrived     atomic.Uint64 // messages passed to the pump
	moved       atomic.Uint64 // messages confirmed by the destination
	bytes       int64         // of the bodies that have arrived
	redelivered uint64        // messages with the redelivered flag
	encoded     uint64        // messages of encodedType
	singles     uint64        // messages that go one by one at first
	again       bool          // as in retry
	native      uint64        // messages that were moved over AMQP 1.0
	flattened   uint64        // part of native that may have been published over AMQP 0-9-1
	stripped    uint64        // messages that were read over AMQP 0-9-1 without an inspection

	largest  int  // size in bytes of the largest body that has arrived
	returned bool // the latest message was link.OftenReturned

	batches int // number of consumers so far
}

// move moves the messages that are ready in a queue when it is called, in order, and returns their number.
func (t *transfer) move(ctx context.Context, q *queue) (moved uint64, err error) {
	// The first batch has a single message. If the destination refuses that message, or it is unreadable, no other
	// message is requeued with it.
	next := retry{singles: 1}
	for {
		n, err := t.attempt(ctx, q, next)
		moved += n
		var broken *interruptedBatch
		if !errors.As(err, &broken) || ctx.Err() != nil {
			return moved, err
		}
		switch unreadable := link.Unreadable(broken.err); {
		case broken.size > 1 && (!next.again || unreadable):
			// Nothing of that batch was published. Its messages go one by one, up to the message that cannot be read.
			next = retry{again: true, singles: broken.size}
		case broken.size == 1 && unreadable && broken.inspected && (n > 0 || !next.unreadable):
			// A quorum queue has put that message behind its other returned messages, which may be readable.
			next = retry{again: true, singles: max(1, next.singles-int(n)), unreadable: n == 0}
		default:
			return moved, err
		}
		s, err := t.sessionFor(ctx, q.VHost)
		if err != nil {
			return moved, err
		}
		s.awaitReady(ctx, q.Name, broken.ready)
	}
}

// A retry says how an attempt begins.
type retry struct {
	again      bool // an earlier attempt was interrupted
	singles    int  // number of messages that go one by one at first
	unreadable bool // the first message cannot be read over AMQP 0-9-1
}

// attempt does the work of move, until the first error.
func (t *transfer) attempt(ctx context.Context, q *queue, how retry) (moved uint64, err error) {
	s, err := t.sessionFor(ctx, q.VHost)
	if err != nil {
		return 0, err
	}
	j, resumed := t.blocked[q.queueID]
	if !resumed {
		j = &job{transfer: t, session: s}
	}
	j.queue = q
	source, err := s.query(q.Name)
	if !resumed {
		j.inspector, j.whyStripped = t.newInspector(q, source.Consumers)
	}
	n := source.Messages + j.pump.Unsettled()
	if j.inspector != nil {
		j.inspector.unreadable = how.unreadable
		n += j.inspector.pump.Unsettled()
	}
	if err != nil || n == 0 {
		t.release(q.queueID)
		return 0, unlessDeleted(err)
	}
	before, err := j.destination(n)
	if err != nil || t.restoringOrder && before.Messages == 0 {
		return 0, err
	}
	limits, err := j.limits(ctx)
	if err != nil {
		return 0, err
	}
	if t.restoringOrder {
		t.Say("%s: went the other way last time. What is left there comes first, so that the order stays", q)
	}
	j.total, j.bytes, j.redelivered, j.encoded = uint64(n), 0, 0, 0
	j.singles, j.native, j.flattened, j.stripped = uint64(how.singles), 0, 0, 0
	j.again = how.again
	j.arrived.Store(0)
	j.moved.Store(0)
	j.pump.Timeout = t.timeout(before.Consumers)
	if !resumed {
		if err := j.open(ctx, j.address); err != nil {
			return 0, err
		}
	}
	err = j.withBinding(func() error { return j.moveBatches(limits) })
	moved = j.moved.Load()
	delete(t.blocked, q.queueID)
	switch {
	case errors.Is(err, link.ErrRefused):
		t.blocked[q.queueID] = j // closing its channel would requeue the messages that the job holds
		err = blocked(t.to.Name + " refuses a message, because the queue there is full or unavailable")
	case err == nil, errors.As(err, new(blocked)), err == errStuck:
		j.close()
	default:
		j.close()
		err = &requeuedError{err}
	}
	if moved == 0 {
		return 0, err
	}
	if uncounted := j.verify(before); err == nil {
		err = uncounted
	}
	return moved, err
}

// A blocked error says why the destination takes no more messages for now.
type blocked string

func (b blocked) Error() string {
	return "blocked: " + string(b) + "; the messages stay until there is room"
}

// A requeuedError has ended a job that may have had deliveries. The deliveries are requeued, which may count against
// a delivery limit.
type requeuedError struct{ error }

func (r *requeuedError) Unwrap() error { return r.error }

// timeout returns how long a job waits for room in a queue with the given number of consumers. Meanwhile all other
// queues wait too.
func (t *transfer) timeout(consumers int) time.Duration {
	switch {
	case consumers == 0:
		return pollMin // nobody makes room
	case t.Follow:
		return pollMax // the next pass comes soon
	}
	return stuckAfter
}

// unlessDeleted returns the error of a query at the source, or nil if the queue was deleted since the list was read.
func unlessDeleted(err error) error {
	// NOT_FOUND is also the error for a queue whose node is down.
	if link.Code(err) == amqp.NotFound && strings.Contains(err.Error(), "no queue") {
		return nil
	}
	return err
}

// destination returns the numbers of the queue at the destination, before n messages go there.
func (j *job) destination(n int) (amqp.Queue, error) {
	there, err := j.count(j.queue.Name)
	if link.Code(err) == amqp.NotFound {
		err = fmt.Errorf("it is not at %s; its %d messages stay", j.to.Name, n)
	}
	return there, err
}

// open opens the job's channels. prepare is link.Pump.Transform.
func (j *job) open(ctx context.Context, prepare func(*amqp.Delivery, *link.Message) bool) error {
	from, err := j.src.Channel()
	if err != nil {
		return err
	}
	j.source = from
	to, err := j.dst.Channel()
	if err != nil {
		j.source.Close()
		return err
	}
	j.run = ctx
	j.ctx, j.cancel = link.Until(ctx, j.from.Name, j.source)
	p := &j.pump
	p.From, p.To = j.source, &link.Destination{End: j.to.Name, Conn: j.dst, Channel: to}
	p.Ack, p.Transform, p.Moved = link.OnConfirm, prepare, &j.moved
	err = p.Start(j.ctx, j.batchSize())
	if err != nil {
		j.close()
	}
	return err
}

// reopen closes the job, which requeues its deliveries, and opens the job again.
func (j *job) reopen() error {
	j.close()
	return j.open(j.run, j.pump.Transform)
}

// close closes the job's channels, which requeues the messages that were not moved.
func (j *job) close() {
	j.cancel(nil)
	j.inspector.close()
	j.source.Close()
	j.pump.To.DropReturns()
	j.pump.To.Channel.Close()
}

// withBinding calls publish while the queue at the destination is bound to tempExchange.
func (j *job) withBinding(publish func() error) error {
	err := j.dst.On(func(ch *amqp.Channel) error { return ch.QueueBind(j.queue.Name, "", tempExchange, false, nil) })
	if err != nil {
		return err
	}
	err = publish()
	if j.dst.On(func(ch *amqp.Channel) error { return ch.QueueUnbind(j.queue.Name, "", tempExchange, nil) }) != nil {
		j.dst.Close() // forces a new exchange; else this queue would get the next queue's messages
	}
	return err
}

// forward moves the messages that the pump keeps, and then those from in until it is closed.
func (j *job) forward(in <-chan amqp.Delivery) error {
	if err := j.pump.Run(j.ctx, in); err != link.ErrNoConsumer {
		return err
	}
	return nil
}

// address directs a message to the queue with the same name, preserving the routing key. A message that was published
// through the default exchange is published in the same way, unless it has a CC header, which would route it to other
// queues too.
func (j *job) address(d *amqp.Delivery, m *link.Message) bool {
	j.arrived.Add(1)
	if d.Redelivered {
		j.redelivered++
	}
	if d.Type == encodedType {
		j.encoded++
	}
	j.bytes += int64(len(d.Body))
	j.largest, j.returned = max(j.largest, len(d.Body)), link.OftenReturned(d)
	m.Exchange, m.Key, m.Mandatory = tempExchange, d.RoutingKey, true
	if _, cc := d.Headers["CC"]; d.Exchange == "" && d.RoutingKey == j.queue.Name && !cc {
		m.Exchange = ""
	}
	if id, ok := d.Headers["x-transaction-id"]; ok && d.Headers["x-transaction"] != nil && j.to == j.New {
		m.Headers[releasedHeader] = id // or Warren might wait for a commit
	}
	if j.from == j.New && (d.Headers["x-deduplication-header"] != nil || d.Headers["x-producer-sequence"] != nil) {
		m.Headers["x-deduplication-skip"] = true // the queue knows the id, and would drop the message if it returned
	}
	j.Progress(j.queue.String(), j.moved.Load(), j.total)
	return true
}

// verify compares the number of messages at the destination with the number that was moved, and reports both.
func (j *job) verify(before amqp.Queue) error {
	moved := int(j.moved.Load())
	var now amqp.Queue
	consumed := before.Consumers > 0
	for end := time.Now().Add(countTime); ; time.Sleep(pollMin) {
		var err error
		now, err = j.count(j.queue.Name)
		if err != nil {
			return fmt.Errorf("%d messages were moved, but cannot be counted at %s: %s",
				moved, j.to.Name, link.Reason(err))
		}
		consumed = consumed || now.Consumers > 0
		if now.Messages >= before.Messages+moved || consumed || time.Now().After(end) {
			break
		}
	}
	text := fmt.Sprintf("%s: %d messages moved to %s, which has %d now", j.queue, moved, j.to.Name, now.Messages)
	if j.redelivered > 0 {
		text += fmt.Sprintf("; %d were delivered before, and may be there twice if an earlier run was broken off",
			j.redelivered)
	}
	if j.encoded > 0 {
		text += fmt.Sprintf("; %d have a body in the encoding of AMQP 1.0", j.encoded)
	}
	if j.native > 0 {
		text += fmt.Sprintf("; %d went over AMQP 1.0", j.native)
	}
	if j.flattened > 0 {
		text += fmt.Sprintf(", of which %d may have lost arrays and tables in their headers", j.flattened)
	}
	if j.stripped > 0 && j.whyStripped != "" {
		text += fmt.Sprintf("; %d were read only over AMQP 0-9-1, because %s", j.stripped, j.whyStripped)
	}
	missing := min(before.Messages+moved-now.Messages, moved)
	switch {
	case missing > 0 && !consumed:
		j.missing += uint64(missing)
		j.Say("%s; %d are missing: they have expired, were duplicates or too many for the queue's limit, "+
			"or a client took them", text, missing)
	case j.Follow && j.touched[j.queue.queueID]: // avoids a line every second
		j.Progress(j.queue.String(), j.moved.Load(), j.total)
	case missing > 0:
		j.Say("%s; its consumers have taken the others", text)
	default:
		j.Say("%s", text)
	}
	return nil
}
