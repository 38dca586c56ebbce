package rocketmq

import (
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
	"github.com/warrenmq/warren/queue/system"
)

// A write is a request that stores something: messages for a stream, or the decision of a transaction. It is held
// until it is admitted, and answered when it is confirmed.
type write struct {
	// immutable after conn.write
	c *conn
	call
	stream      *broker.Queue // nil for a decision
	count       int           // messages
	transaction string        // "" unless it is prepared or decided
	deadline    time.Time

	// The content is a batch for the stream, or a message for a system queue. The reader owns it.
	batch   recordbatch.Batch
	buffer  *amqp.Buffer // of batch
	message *amqp.Message
	via     *broker.SystemQueueType

	// guarded by Out after conn.write
	place    // of the first message
	held     bool
	answered bool
}

// The queue finds these interfaces by type assertions.
var (
	_ queue.RefusalHandler = (*write)(nil)
	_ queue.Buffered       = (*write)(nil)
)

// sendTimeout is the time after which a write that is not confirmed fails. Clients wait for three seconds in all.
const sendTimeout = 2500 * time.Millisecond

// size returns the bytes of the content.
func (w *write) size() int {
	if w.message != nil {
		return len(w.message.Header) + w.message.Size
	}
	return len(w.batch)
}

func (w *write) release() {
	if w.message != nil {
		w.message.Release(1)
	} else {
		w.buffer.Release(1)
	}
	w.batch, w.buffer, w.message = nil, nil, nil
}

// producer is the reader's state for writes.
type producer struct {
	record   recordbatch.Record // scratch
	encoder  stream.CommandEncoder
	held     protocol.Held[*write]
	pipeline pipeline

	collected []*write // since the last flush: events only borrow their content
	bytes     int      // of that content
	withheld  int      // bytes that small requests have caused since then: see withRoom
}

// release follows a flush.
func (p *producer) release() {
	for _, w := range p.collected {
		w.release()
	}
	p.pipeline.flushed()
	clear(p.collected)
	p.collected, p.bytes, p.record.Key, p.record.Value = p.collected[:0], 0, nil, nil
}

// write stores and answers w, and takes over its content. A decision frees resources, so it overtakes the held writes.
func (c *conn) write(w *write) {
	const collectedMax = 1 << 20 // bytes. One read may unpack to far more
	p := &c.producer
	c.expect(w)
	if p.held.Len() > 0 && w.stream != nil || !c.submit(w) {
		c.hold(w)
	}
	if p.bytes > collectedMax {
		c.flush()
	}
}

func (c *conn) hold(w *write) {
	const bufferMin = 4 << 10
	c.Out.Lock()
	w.held = true
	c.Out.Unlock()
	c.producer.held.Add(&c.Session, w, max(w.size(), bufferMin))
}

// submit collects w for its queue, or refuses it. The result is false if w has to be held.
func (c *conn) submit(w *write) bool {
	effect, cost := admission.Append, admission.Cost{Messages: w.count, Bytes: w.size(), Copies: 1}
	if w.stream == nil {
		effect = admission.Record
	} else if w.via != nil {
		effect = admission.Defer
	}
	admitted, err := c.Admit(effect, cost)
	if err == protocol.ErrHold {
		return false
	}
	if err == nil {
		err = c.add(admitted, w)
	}
	if err != nil {
		w.end(err)
	}
	p := &c.producer
	p.collected, p.bytes = append(p.collected, w), p.bytes+cost.Bytes
	return true
}

func (c *conn) add(admitted broker.Admission, w *write) error {
	if w.via == nil {
		if c.srv.directory.LacksReplicas(w.stream) { // it would keep each of the client's attempts, and store all
			return refusef(notAvailable, "stream '%s' has too few replicas in sync", w.stream.Name())
		}
		batch := stream.RecordBatch{Batch: w.batch, Unpacked: len(w.batch) - recordbatch.HeaderSize}
		return admitted.Add(w.stream, c.producer.encoder.Produce(w.buffer, &batch, w, 0))
	}
	if w.stream != nil { // the permission may have gone while w was held
		if err := c.Access().MayWrite(auth.Queue, w.stream.Name()); err != nil {
			return err
		}
	}
	s, err := c.Access().VHost.OpenSystemQueue(w.via)
	if err != nil {
		return err
	}
	return admitted.Add(s.Queue, queue.PublishNeeded(w.message, w, 0))
}

// RetryHeld implements protocol.Handler. It also drops the held writes that have failed.
func (c *conn) RetryHeld() {
	held := &c.producer.held
	for _, w := range held.TakeAll(&c.Session) {
		c.Out.Lock()
		failed := w.answered
		w.held = false
		c.Out.Unlock()
		if failed {
			w.release()
		} else if held.Len() > 0 || !c.submit(w) {
			c.hold(w)
		}
	}
}

// dropHeld drops the writes that are still held when their connection ends.
func (c *conn) dropHeld() {
	c.WithOverdraft(c.RetryHeld)
	c.producer.held.Drop(&c.Session, func(w *write) bool {
		w.end(errClosing)
		w.release()
		return true
	})
}

// unanswered has the writes whose clients wait for an answer. The connection's Out guards it.
type unanswered struct {
	list    container.Deque[*write] // by deadline; the first has no answer
	timer   *time.Timer
	timing  bool // the timer runs
	awaited bool // the reader waits for the last answer
}

// expect counts w, and sees to it that w is answered in time.
func (c *conn) expect(w *write) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Counts.Published += int64(w.count)
	if w.oneWay {
		return
	}
	c.Counts.Expecting += int64(w.count)
	w.deadline = time.Now().Add(sendTimeout)
	c.unanswered.list.PushBack(w)
	c.producer.pipeline.depth = max(c.producer.pipeline.depth, c.unanswered.list.Len())
	c.watchDeadline()
}

// watchDeadline makes sure that expire is called by the first deadline. Out is locked.
func (c *conn) watchDeadline() {
	u := &c.unanswered
	if u.timing || u.list.Len() == 0 {
		return
	}
	u.timing = true
	if wait := time.Until((*u.list.Front()).deadline); u.timer == nil {
		u.timer = time.AfterFunc(wait, c.expire)
	} else {
		u.timer.Reset(wait)
	}
}

// expire fails the writes whose time is over. A stream waits for a leader without a limit.
func (c *conn) expire() {
	for {
		c.Out.Lock()
		u := &c.unanswered
		if u.list.Len() == 0 || time.Now().Before((*u.list.Front()).deadline) {
			u.timing = false
			c.watchDeadline()
			c.Out.Unlock()
			return
		}
		w := *u.list.Front()
		c.Out.Unlock()
		w.end(errUnconfirmed)
	}
}

var (
	errHeld = refusef(notAvailable,
		"the broker takes no messages now, because of an alarm or a quota: see mqctl doctor")
	errUnconfirmed = refusef(notAvailable, "the message is not confirmed in time, and may still be stored")
	errRefused     = refusef(notAvailable, "the message cannot be stored now")
)

// awaitsAnswers reports whether a write lacks its answer. If so, the last answer interrupts the reader.
func (c *conn) awaitsAnswers() bool {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.unanswered.awaited = c.unanswered.list.Len() > 0
	return c.unanswered.awaited
}

// forgetUnanswered is for a connection that ends. Its writes are still stored.
func (c *conn) forgetUnanswered() {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.unanswered.timer != nil {
		c.unanswered.timer.Stop()
	}
	c.unanswered.list = container.Deque[*write]{}
}

// Outbox implements queue.Buffered.
func (w *write) Outbox() queue.Outbox { return &w.c.Out }

// Result implements queue.ResultHandler.
func (w *write) Result(_, offset uint64) {
	w.c.Out.Lock()
	defer w.c.Out.Unlock()
	w.place.stream, w.offset = w.stream.Number(), offset
}

// Confirmed implements queue.Publisher.
func (w *write) Confirmed(_ []uint64, ok bool) {
	if ok {
		w.end(nil)
	} else {
		w.end(errRefused)
	}
}

// Refused implements queue.RefusalHandler.
func (w *write) Refused(_ uint64, why queue.Refusal) {
	switch {
	case w.transaction == "":
		w.end(errRefused)
	case why == queue.TooMany:
		w.end(refusef(notAvailable, "%s", system.RefusalError(why, w.transaction).Text))
	default:
		w.end(system.RefusalError(why, w.transaction))
	}
}

// end answers w, unless it has its answer. Any goroutine may call it.
func (w *write) end(err error) {
	c, u := w.c, &w.c.unanswered
	c.Out.Lock()
	first := !w.answered
	w.answered = true
	if err == errUnconfirmed && w.held {
		err = errHeld
	}
	if first && err == nil && !w.oneWay {
		c.Counts.Confirmed += int64(w.count)
		c.Out.Prepare()
		w.appendSuccess()
		c.Out.Wake()
	}
	for u.list.Len() > 0 && (*u.list.Front()).answered {
		u.list.PopFront()
	}
	wake := u.awaited && u.list.Len() == 0
	c.Out.Unlock()
	if first && err != nil {
		c.refuse(w.call, err)
	}
	if wake || err == errHeld {
		c.Interrupt(c.RetryHeld)
	}
}

// appendSuccess adds the answer to Out, which is locked and prepared.
func (w *write) appendSuccess() {
	if w.code == sendBackRequest || w.code == endTransactionRequest {
		w.c.appendAnswer(w.call, success, "", nil)
		return
	}
	ids, at := make([]byte, 0, 32), w.place
	for i := range w.count {
		if i > 0 {
			ids = append(ids, ',')
		}
		ids = at.appendID(ids)
		at.offset++
	}
	fields := [...]pair{
		text("msgId", amqp.StringView(ids)), number("queueId", int64(w.index)), number("queueOffset", int64(w.offset)),
		text("transactionId", w.transaction),
	}
	if w.transaction == "" {
		w.c.appendAnswer(w.call, success, "", nil, fields[:3]...)
	} else {
		w.c.appendAnswer(w.call, success, "", nil, fields[:]...)
	}
}
