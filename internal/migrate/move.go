package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
)

const (
	prefetch   = 1000
	askFirst   = 10 * time.Millisecond // first interval for checking whether the queue is empty
	askAtMost  = 500 * time.Millisecond
	stuckAfter = 10 * time.Second // maximum time without a message while some are ready
	countTime  = 5 * time.Second  // maximum wait until the destination shows the confirmed messages
)

// A job is the migration of one queue.
type job struct {
	*trip
	queue   *queue
	total   uint64 // messages that were ready at the start
	source  *amqp.Channel
	tasks   sync.WaitGroup // goroutines that use source and look
	arrived atomic.Uint64  // messages received from source
	moved   atomic.Uint64  // messages confirmed by the destination
	again   uint64         // messages with the redelivered flag
	stuck   atomic.Bool

	position *link.Position // in a stream; nil for other queues
}

// move moves the messages that are ready in a queue when it is called, in order, and some that arrive meanwhile. It
// returns their number.
func (t *trip) move(ctx context.Context, q *queue) (moved uint64, err error) {
	n, err := t.ready(q.Name)
	if err != nil || n == 0 {
		return 0, unlessDeleted(err)
	}
	before, err := t.destination(q, n)
	if err != nil || t.turning && before.Messages == 0 {
		return 0, err
	}
	if t.turning {
		t.Say("%s: went the other way last time. What is left there comes first, so that the order stays", q)
	}
	j := job{trip: t, queue: q, total: uint64(n)}
	err = j.run(ctx, j.take, j.address)
	if moved = j.moved.Load(); moved == 0 || ctx.Err() != nil && t.dst.IsClosed() {
		return moved, err
	}
	return moved, errors.Join(err, j.verify(before.Messages))
}

// unlessDeleted returns the error of a query at the source, or nil if the queue was deleted since the list was read.
func unlessDeleted(err error) error {
	// NOT_FOUND is also the error for a queue whose node is down.
	if link.Code(err) == amqp.NotFound && strings.Contains(err.Error(), "no queue") {
		return nil
	}
	return err
}

// destination returns the numbers of q at the destination, before n messages go there.
func (t *trip) destination(q *queue, n int) (amqp.Queue, error) {
	there, err := t.count(q.Name)
	if link.Code(err) == amqp.NotFound {
		err = fmt.Errorf("it is not at %s; its %d messages stay", t.to.Name, n)
	}
	return there, err
}

// run moves the messages from the channel that take returns, until it is closed. prepare is link.Pump.Make.
func (j *job) run(ctx context.Context, take func(context.Context) (<-chan amqp.Delivery, error),
	prepare func(*amqp.Delivery, *link.Message) bool) error {
	from, err := j.src.Channel()
	if err != nil {
		return err
	}
	defer from.Close() // requeues the messages that were not moved
	to, err := j.dst.Channel()
	if err != nil {
		return err
	}
	defer to.Close()
	if err := to.QueueBind(j.queue.Name, "", throughUs, false, nil); err != nil {
		return err
	}
	defer j.dst.On(func(ch *amqp.Channel) error { return ch.QueueUnbind(j.queue.Name, "", throughUs, nil) })
	defer j.tasks.Wait()
	ctx, cancel := link.Until(ctx, j.from.Name, from)
	defer cancel(nil)
	ctx, cancelTo := link.Until(ctx, j.to.Name, to)
	defer cancelTo(nil)
	j.source = from
	p := link.Pump{
		From: from, To: to, Ack: link.OnConfirm, Ordered: true, Make: prepare, Moved: &j.moved, Position: j.position,
	}
	if err := p.Start(prefetch); err != nil {
		return err
	}
	in, err := take(ctx)
	if err != nil {
		return err
	}
	err = p.Run(ctx, in)
	if err == link.ErrNoConsumer { // the source has no more messages, and all are confirmed
		err = nil
	}
	if err == nil && j.stuck.Load() {
		err = errStuck
	}
	return err
}

// address directs a message to the queue with the same name, preserving the routing key. A message that was published
// through the default exchange is published in the same way, unless it has a CC header, which would route it to other
// queues too.
func (j *job) address(d *amqp.Delivery, m *link.Message) bool {
	j.arrived.Add(1)
	if d.Redelivered {
		j.again++
	}
	m.Exchange, m.Key, m.Mandatory = throughUs, d.RoutingKey, true
	if _, cc := d.Headers["CC"]; d.Exchange == "" && d.RoutingKey == j.queue.Name && !cc {
		m.Exchange = ""
	}
	if id, ok := d.Headers["x-transaction-id"]; ok && j.to == j.New { // or Warren would wait for a commit
		m.Headers["x-transaction-released"] = id
	}
	if j.from == j.New && (d.Headers["x-deduplication-header"] != nil || d.Headers["x-producer-sequence"] != nil) {
		m.Headers["x-deduplication-skip"] = true // the queue knows the id, and would drop the message if it returned
	}
	j.Progress(j.queue.String(), j.moved.Load(), j.total)
	return true
}

// take returns a channel of messages, which is closed when the queue is empty, or when as many have arrived as
// were ready at the start.
func (j *job) take(ctx context.Context) (<-chan amqp.Delivery, error) {
	if j.queue.AutoDelete { // consuming would delete it afterwards, including messages that have just arrived
		out := make(chan amqp.Delivery)
		j.tasks.Go(func() { j.get(ctx, out) }) // ends when the queue is empty, or with ctx
		return out, nil
	}
	in, err := j.source.Consume(j.queue.Name, ourUser, false, false, false, false, nil)
	if err == nil {
		j.tasks.Go(func() { j.watch(ctx) }) // ends when the queue is empty, or with ctx
	}
	return in, err
}

func (j *job) get(ctx context.Context, out chan<- amqp.Delivery) {
	defer close(out)
	for range j.total {
		d, ok, err := j.source.Get(j.queue.Name, false)
		if err != nil || !ok {
			return
		}
		select {
		case out <- d:
		case <-ctx.Done():
			return
		}
	}
}

// watch cancels the consumer when all messages have arrived, or none arrives any more.
func (j *job) watch(ctx context.Context) {
	defer j.source.Cancel(ourUser, false)
	var last uint64
	since := time.Now()
	for wait := askFirst; ; wait = min(2*wait, askAtMost) {
		left, err := j.ready(j.queue.Name)
		arrived := j.arrived.Load()
		if err != nil || left == 0 || arrived >= j.total {
			return
		}
		if arrived != last || arrived != j.moved.Load() {
			last, since = arrived, time.Now()
		} else if time.Since(since) > stuckAfter {
			j.stuck.Store(true)
			return
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// count returns the numbers of a queue at the destination.
func (t *trip) count(name string) (q amqp.Queue, err error) {
	err = t.dst.On(func(ch *amqp.Channel) error {
		q, err = ch.QueueDeclarePassive(name, false, false, false, false, nil)
		return err
	})
	return q, err
}

// verify reports the number of messages moved, and whether the destination has them.
func (j *job) verify(before int) error {
	moved := int(j.moved.Load())
	var now amqp.Queue
	for end := time.Now().Add(countTime); ; time.Sleep(askFirst) {
		var err error
		if now, err = j.count(j.queue.Name); err != nil {
			return err
		}
		if now.Messages >= before+moved || now.Consumers > 0 || time.Now().After(end) {
			break
		}
	}
	text := fmt.Sprintf("%s: %d messages moved to %s, which has %d now", j.queue, moved, j.to.Name, now.Messages)
	if j.again > 0 {
		text += fmt.Sprintf("; %d were delivered before, and may be there twice if an earlier run was broken off",
			j.again)
	}
	if missing := before + moved - now.Messages; missing > 0 && now.Consumers > 0 {
		text += "; its consumers have taken the others"
	} else if missing > 0 {
		text += fmt.Sprintf(
			"; %d are not: they have expired, were too many for the queue's limit, or a client took them", missing)
	}
	if j.Follow && j.touched[j.queue.place] { // avoids a line every second
		j.Progress(j.queue.String(), j.moved.Load(), j.total)
	} else {
		j.Say("%s", text)
	}
	return nil
}
