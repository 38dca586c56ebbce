package migrate

import (
	"context"
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
)

var errStuck = errors.New("its messages do not come: another consumer is its only active one. " +
	"They can be moved when that is gone")

// An interruptedBatch error says that the connection to the source has ended during the delivery of a batch.
type interruptedBatch struct {
	size  int // messages that were asked for
	ready int // messages that were ready before
	err   error

	inspected bool // the job has an inspector
}

func (b *interruptedBatch) Error() string {
	if b.size == 1 && link.Unreadable(b.err) {
		return fmt.Sprintf("a message cannot be read over AMQP 0-9-1 (%s); %d messages stay. Remove that message with "+
			"the protocol of its publisher: each run returns it, which counts for a delivery limit",
			link.Reason(b.err), b.ready)
	}
	return link.Reason(b.err)
}

// moveBatches moves the job's messages in batches that fit into the destination. The first job.singles messages go one
// by one. So does a message after one that was often requeued, because each interrupted batch requeues its messages
// once more.
//
// No message is published while deliveries are under way. A message that cannot be read ends the connection, and
// acknowledgements that were in transit at that moment would be lost: the next run would copy those messages again.
func (j *job) moveBatches(l *limits) error {
	if err := j.forward(nil); err != nil {
		return err
	}
	if err := j.forward10(nil); err != nil {
		return err
	}
	for j.moved.Load() < j.total {
		ready, err := j.ready(j.queue.Name)
		if err != nil || ready == 0 {
			return unlessDeleted(err)
		}
		room, err := j.awaitRoom(l)
		if err != nil {
			return err
		}
		most := min(ready, room, j.batchSize(), int(j.total-j.moved.Load()))
		size := most
		if j.moved.Load() < j.singles || j.returned {
			size = 1
		}
		var more bool
		if j.inspector != nil {
			more, err = j.moveInspected(size, most, ready)
		} else {
			more, err = j.moveBatch(size, ready)
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// moveBatch moves up to size of the ready messages over AMQP 0-9-1. more is false if no message has come.
func (j *job) moveBatch(size, ready int) (more bool, err error) {
	batch, err := j.receive(size)
	if err != nil || len(batch) == 0 {
		return false, j.interruption(err, size, ready)
	}
	all := make([]amqp.Delivery, 0, len(batch))
	for d := range batch {
		j.planned(&d)
		all = append(all, d)
	}
	return true, j.forward(batchOf(all...))
}

// interruption returns an interruptedBatch if err means that the connection to the source has ended, and otherwise err.
func (j *job) interruption(err error, size, ready int) error {
	if err == nil || !j.src.IsClosed() {
		return err
	}
	<-j.ctx.Done() // for the broker's reason
	return &interruptedBatch{size, ready, context.Cause(j.ctx), j.inspector != nil}
}

// batchSize returns how many messages the job may hold at a time. The result is an estimate: a broker reveals the size
// of a message only by delivering the message.
func (j *job) batchSize() int {
	size := max(int64(j.largest), j.queue.average(), 1)
	return int(max(1, min(prefetch, batchBytes/size)))
}

// receive returns a closed channel with up to n deliveries. The channel has fewer if other consumers have emptied the
// queue, or if the other messages wait for their keys.
func (j *job) receive(n int) (<-chan amqp.Delivery, error) {
	batch := make(chan amqp.Delivery, n)
	defer close(batch)
	// Cancelling a consumer would delete an auto-delete queue, with any new messages. And a consumer cannot tell that
	// the remaining messages wait for their keys, which its own batch holds.
	if j.queue.AutoDelete || j.queue.hasKeys() {
		return batch, j.get(batch)
	}
	if err := j.source.Qos(n, 0, false); err != nil {
		return nil, err
	}
	j.batches++
	tag := fmt.Sprint(tempUser, "-", j.batches)
	in, err := j.source.Consume(j.queue.Name, tag, false, false, false, false, nil)
	if err != nil {
		return nil, err
	}
	waited := j.fill(batch, in)
	if err := j.source.Cancel(tag, false); err != nil {
		return nil, err
	}
	for d := range in { // the prefetch keeps their number within the capacity of batch
		batch <- d
	}
	if j.source.IsClosed() { // the library has dropped the deliveries that it had
		return nil, amqp.ErrClosed
	}
	if waited == errStuck && len(batch) > 0 {
		return batch, nil
	}
	return batch, waited
}

// get fills batch by basic.get, until the queue gives no message.
func (j *job) get(batch chan<- amqp.Delivery) error {
	for len(batch) < cap(batch) && j.ctx.Err() == nil {
		d, ok, err := j.source.Get(j.queue.Name, false)
		if err != nil || !ok {
			return err
		}
		batch <- d
	}
	return context.Cause(j.ctx)
}

// fill fills batch from in, until the queue is empty or no message arrives any more.
func (j *job) fill(batch chan<- amqp.Delivery, in <-chan amqp.Delivery) error {
	look := time.NewTicker(pollMax)
	defer look.Stop()
	since := time.Now()
	for len(batch) < cap(batch) {
		select {
		case d, ok := <-in:
			if !ok {
				return nil
			}
			batch <- d
			since = time.Now()
		case <-look.C:
			if left, err := j.ready(j.queue.Name); err != nil || left == 0 {
				return unlessDeleted(err)
			}
			if time.Since(since) > stuckAfter {
				return errStuck
			}
		case <-j.ctx.Done():
			return context.Cause(j.ctx)
		}
	}
	return nil
}
