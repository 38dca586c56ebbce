package migrate

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/link"
)

// RabbitMQ 4 gives a message whole only over the protocol of its publisher. Over AMQP 0-9-1 a message of AMQP 1.0 lacks
// several properties and types. Over AMQP 1.0 a message of AMQP 0-9-1 lacks its arrays and tables. Only a reader of
// AMQP 1.0 can tell that a message is *native*, that is of the first kind (amqp10.Message.Native).
//
// So a job first inspects each batch over AMQP 1.0. It moves the native messages at the head, and returns the others by
// a detach, which keeps their order. The plan then says over which protocol each of those is read again.
//
// A quorum queue needs more care. It counts each return against its delivery limit, and AMQP 1.0 does not show the
// count. And it puts a returned message behind all earlier returned messages, which precede the other messages. So the
// order stays only if all returned messages are taken, and returned together. The job therefore first reads those over
// AMQP 0-9-1 (checkReturned). It never returns a message of a quorum queue that is redelivered and was not checked.

// An inspector has the part of a job that uses AMQP 1.0.
type inspector struct {
	limit int64  // the queue's delivery limit; -1: none
	plan  []step // for the messages at the head of the queue
	fresh bool   // no message that is not in the plan has been delivered before
	// The head cannot be read over AMQP 0-9-1, so the head goes over AMQP 1.0, whatever it is.
	unreadable bool
	failures   int // times that the source could not convert a message to AMQP 1.0

	conn     *link.Conn10   // to the source; nil until it is needed
	receiver *link.Receiver // nil between batches, unless pump keeps messages
	reading  context.Context
	stop     context.CancelCauseFunc // ends reading
	pump     link.Pump
	to       link.Destination // its Sender is nil until it is needed
}

// A step is what an inspection has found out about a message.
type step struct {
	native      bool
	sum         uint32 // of the body; 0 if unknown
	redelivered bool   // before the migration has touched the message
	returns     int64  // by this job
	unseen      bool   // the inspection has failed
}

// fits reports whether d may be the message of s. RabbitMQ encodes a body of encodedType anew.
func (s *step) fits(d *amqp.Delivery) bool {
	return s.sum == 0 || s.sum == crc32.ChecksumIEEE(d.Body) || d.Type == encodedType
}

const (
	defaultDeliveryLimit = 20 // of a quorum queue in RabbitMQ 4
	inspectionReturns    = 2  // by checkReturned and by the inspection
	// Each message that the source cannot convert costs a connection, and a long entry in its log. After this many the
	// rest of the queue is read over AMQP 0-9-1.
	failuresMax = 20
)

// newInspector returns the inspector for a queue with the given number of consumers. The result is nil if all messages
// are read over AMQP 0-9-1, and why says so if that may cost something.
func (t *transfer) newInspector(q *queue, consumers int) (_ *inspector, why string) {
	in := &inspector{limit: q.deliveryLimit()}
	switch {
	case !t.inspects:
		return nil, ""
	case q.AutoDelete:
		return nil, "a receiver of AMQP 1.0 would delete the queue"
	case !in.mayReturn(0):
		return nil, "the delivery limit is too low"
	case q.quorum() && consumers > 0: // they may return a message after checkReturned
		return nil, "the quorum queue has consumers"
	}
	return in, ""
}

// deliveryLimit returns the number of returns after which RabbitMQ 4 drops a message of q, -1 for no limit.
func (q *queue) deliveryLimit() int64 {
	if !q.quorum() {
		return -1
	}
	if argument, policy := q.settings("delivery-limit"); argument == nil && policy == nil {
		return defaultDeliveryLimit
	}
	return q.limit("delivery-limit")
}

// mayReturn reports whether a message with the given count may be inspected. Half of the limit is left for failures.
func (in *inspector) mayReturn(count int64) bool {
	return in.limit < 0 || count+inspectionReturns <= in.limit/2
}

// worn reports whether d was returned too often for an inspection.
func (in *inspector) worn(d amqp.Delivery) bool {
	count, _ := d.Headers[link.DeliveryCountKey].(int64)
	return d.Redelivered && !in.mayReturn(count)
}

// moveInspected is moveBatch for a job with an inspector. most is the size without the limit for single messages.
func (j *job) moveInspected(size, most, ready int) (more bool, err error) {
	in := j.inspector
	switch {
	case len(in.plan) > 0:
	case in.unreadable:
		return j.inspect(1, ready)
	case in.fresh || !j.queue.quorum():
		return j.inspect(size, ready)
	default:
		if j.again {
			most = size
		}
		if more, err := j.checkReturned(most, ready); !in.fresh {
			return more, err
		}
		return j.inspect(max(size, len(in.plan)), ready)
	}
	run := 1
	for run < min(size, len(in.plan)) && in.plan[run].native == in.plan[0].native {
		run++
	}
	if in.plan[0].native {
		return j.inspect(run, ready)
	}
	return j.moveBatch(run, ready)
}

// checkReturned reads the returned messages of a quorum queue over AMQP 0-9-1, within size messages. If they may be
// inspected, checkReturned returns them, plans them, and sets fresh. Otherwise it moves them, and its results are those
// of moveBatch.
//
// The messages of one consumer go back in order when its channel closes, but each basic.get counts as a consumer. The
// message of a basic.nack goes to the end of a queue that has no delivery limit.
func (j *job) checkReturned(size, ready int) (more bool, err error) {
	in := j.inspector
	var all []amqp.Delivery
	if in.limit >= 0 { // usually the head is enough, which spares the other messages a return
		head, ok, err := j.source.Get(j.queue.Name, false)
		if err != nil || !ok {
			return false, j.interruption(err, 1, ready)
		}
		all = append(all, head)
	}
	if len(all) < size && (all == nil || all[0].Redelivered) {
		batch, err := j.receive(size - len(all))
		if err != nil {
			return false, j.interruption(err, size, ready)
		}
		for d := range batch {
			all = append(all, d)
		}
	}
	switch {
	case all == nil:
		return false, nil
	case slices.ContainsFunc(all, in.worn):
		return j.moveStripped(all, "they were returned too often")
	case all[len(all)-1].Redelivered && len(all) < ready:
		return j.moveStripped(all, "too many were delivered before")
	case in.limit >= 0:
		if err := all[0].Nack(false, true); err != nil {
			return false, err
		}
	}
	if err := j.reopen(); err != nil {
		return false, err
	}
	j.awaitReady(j.ctx, j.queue.Name, ready)
	for _, d := range all {
		in.plan = append(in.plan, step{redelivered: d.Redelivered, returns: 1})
	}
	in.fresh = true
	return true, nil
}

// moveStripped moves deliveries of AMQP 0-9-1 that were not inspected, and records why.
func (j *job) moveStripped(all []amqp.Delivery, why string) (more bool, err error) {
	j.stripped, j.whyStripped = j.stripped+uint64(len(all)), why
	return true, j.forward(batchOf(all...))
}

// batchOf returns a closed channel with the deliveries.
func batchOf(all ...amqp.Delivery) <-chan amqp.Delivery {
	batch := make(chan amqp.Delivery, len(all))
	for _, d := range all {
		batch <- d
	}
	close(batch)
	return batch
}

// inspect reads up to size messages over AMQP 1.0, moves the native ones at the head, and plans the others.
func (j *job) inspect(size, ready int) (more bool, err error) {
	in := j.inspector
	all, err := j.receive10(size)
	if link.Unreadable(err) {
		j.inspectionFailed(size, ready)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	known, head := len(in.plan), 0 // head is the number of messages to move now
	for i := range all {
		var m amqp10.Message
		m.ParseTransfer(all[i].Body) // the receiver has checked the message
		if i >= known {              // a dead letter is never marked as first-acquirer, so it tells nothing
			in.plan = append(in.plan, step{redelivered: all[i].Redelivered && m.Annotation(deathsAnnotation).IsNull()})
		}
		s := &in.plan[i]
		s.native, s.sum, all[i].Redelivered = m.Native(), crc32.ChecksumIEEE(m.AppendBody(nil)), s.redelivered
		j.largest = max(j.largest, len(all[i].Body))
		mustMove := in.unreadable || j.queue.quorum() && (i >= known && s.redelivered || len(all) < known)
		if s.native && head == i || mustMove {
			head = i + 1
		}
		s.returns++
	}
	for _, s := range in.plan[:head] {
		if !s.native {
			j.flattened++
		}
	}
	in.plan, in.unreadable = in.plan[head:], false
	if len(all) < size { // messages may still come, which the detach returns unseen
		in.fresh = false
	}
	if head > 0 {
		if err := j.startPump10(); err != nil {
			return false, err
		}
	}
	return len(all) > 0, j.forward10(all[:head])
}

// inspectionFailed handles a message that the source cannot convert to AMQP 1.0, in a batch of the given size. The
// messages of the batch go one by one, and that message over AMQP 0-9-1. In a quorum queue single returns would change
// the order, so there the whole batch goes over AMQP 0-9-1.
func (j *job) inspectionFailed(size, ready int) {
	in := j.inspector
	in.closeSource()
	j.awaitReady(j.ctx, j.queue.Name, ready)
	j.whyStripped = j.from.Name + " cannot convert some messages to AMQP 1.0"
	in.fresh, in.unreadable = false, false
	in.failures++
	switch {
	case in.failures == failuresMax:
		in.close()
		j.inspector = nil
	case size > 1 && !j.queue.quorum():
		j.singles, in.plan = j.moved.Load()+uint64(size), nil
	default:
		in.plan = append(in.plan, make([]step, max(0, size-len(in.plan)))...)
		for i := range size {
			in.plan[i].native, in.plan[i].unseen = false, size > 1
			in.plan[i].returns++
		}
	}
}

// attach attaches the receiver to the queue, and connects first if necessary.
func (j *job) attach(options link.ReceiverOptions) (err error) {
	in := j.inspector
	if in.conn == nil {
		in.conn, err = j.from.open10(j.ctx, j.queue.VHost)
		if err != nil {
			return err
		}
	}
	address := link.Address("", j.queue.Name)
	in.receiver, err = in.conn.Receiver(j.ctx, address, options)
	if err != nil {
		return link.At(j.from.Name, err)
	}
	in.reading, in.stop = in.conn.Until(j.ctx, j.from.Name)
	return nil
}

// receive10 attaches the receiver, and returns up to size deliveries as receive does.
func (j *job) receive10(size int) (all []amqp.Delivery, err error) {
	in := j.inspector
	if err := j.attach(link.ReceiverOptions{}); err != nil {
		return nil, err
	}
	in.receiver.Qos(size, 0, false)
	batch := make(chan amqp.Delivery, size)
	err = j.fill(batch, in.receiver.Consume(in.reading, int64(size)))
	close(batch)
	if in.conn.IsClosed() {
		<-in.reading.Done() // for the broker's reason
		return nil, context.Cause(in.reading)
	}
	for d := range batch {
		all = append(all, d)
	}
	if err == errStuck && len(all) > 0 {
		err = nil
	}
	return all, err
}

// startPump10 prepares the pump for the messages of the receiver.
func (j *job) startPump10() error {
	in := j.inspector
	if in.to.Sender == nil {
		c, err := j.to.open10(j.ctx, j.queue.VHost)
		if err != nil {
			return err
		}
		in.to.End = j.to.Name
		in.to.Sender, _ = c.Sender(j.ctx, "", link.OnConfirm) // without an address it attaches nothing
	}
	in.pump = link.Pump{From: in.receiver, To: &in.to, Ack: link.OnConfirm, Transform: j.address10, Moved: &j.moved}
	return in.pump.Start(in.reading, 1)
}

// forward10 moves the messages that the pump of AMQP 1.0 keeps, and then those of batch. Then it detaches the receiver,
// which returns the receiver's other messages.
func (j *job) forward10(batch []amqp.Delivery) error {
	in := j.inspector
	if in == nil || in.receiver == nil {
		return nil
	}
	if len(batch)+in.pump.Unsettled() > 0 {
		in.pump.Timeout = j.pump.Timeout
		if err := in.pump.Run(in.reading, batchOf(batch...)); !errors.Is(err, link.ErrNoConsumer) {
			return err
		}
	}
	in.stop(nil)
	err := in.receiver.Close()
	in.receiver = nil
	return link.At(j.from.Name, err)
}

// planned is called for each delivery of AMQP 0-9-1. It takes the message's step from the plan, and removes the traces
// of the job's own returns from the message.
func (j *job) planned(d *amqp.Delivery) {
	in := j.inspector
	if in == nil {
		j.stripped++
		return
	}
	if len(in.plan) == 0 || !in.plan[0].fits(d) {
		j.whyStripped = "messages have expired or were consumed meanwhile"
		j.stripped++
		in.plan, in.fresh = nil, false
		return
	}
	s := in.plan[0]
	if s.unseen {
		j.stripped++
	}
	in.plan, d.Redelivered = in.plan[1:], s.redelivered
	if count, ok := d.Headers[link.DeliveryCountKey].(int64); ok && j.queue.quorum() {
		d.Headers[link.DeliveryCountKey] = count - s.returns
		if count <= s.returns {
			delete(d.Headers, link.DeliveryCountKey)
		}
	}
}

// closeSource closes the connection to the source, which returns the receiver's messages.
func (in *inspector) closeSource() {
	if in.receiver != nil {
		in.stop(nil)
	}
	if in.conn != nil {
		in.conn.Close()
	}
	in.conn, in.receiver = nil, nil
}

// close closes both connections. in may be nil.
func (in *inspector) close() {
	if in == nil {
		return
	}
	in.closeSource()
	if in.to.Sender != nil {
		in.to.Close()
		in.to.Sender = nil
	}
}
