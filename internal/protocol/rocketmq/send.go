package rocketmq

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"math"
	mathrand "math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/reply"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
	"github.com/warrenmq/warren/queue/system"
)

// This file turns the requests of producers into writes.

// sendFields has the names of a send's fields.
type sendFields struct {
	topic, defaultQueues, queue, sysFlag, born, flag, properties, retries, retriesMax, batch string
}

var (
	shortNames = sendFields{"b", "d", "e", "f", "g", "h", "i", "j", "l", "m"}
	longNames  = sendFields{
		"topic", "defaultTopicQueueNums", "queueId", "sysFlag", "bornTimestamp", "flag", "properties", "reconsumeTimes",
		"maxReconsumeTimes", "batch",
	}
)

// batchCountMax is the most messages in a batch. The answer has an id for each.
const batchCountMax = 1 << 16

// A sending is a parsed send. It borrows from its command.
type sending struct {
	message
	topic         string
	index, queues int64 // the queue, or -1 for any; the number of queues for a new topic
	retriesMax    int64
	isBatch       bool
	unpacker      *unpacker // nil unless the body lies there
}

func (s *sending) release() {
	if s.unpacker != nil {
		s.unpacker.release()
	}
}

// parseSend sets s, which the caller must release.
func (c *conn) parseSend(r *command, s *sending) error {
	names := &shortNames
	if r.code == sendRequest || r.code == replyRequest {
		names = &longNames
	}
	s.topic, s.properties, s.body = r.text(names.topic), r.bytes(names.properties), r.body
	s.index, s.queues = r.number(names.queue, -1), r.number(names.defaultQueues, defaultQueues/2)
	s.born, s.flag = r.number(names.born, 0), int32(r.number(names.flag, 0))
	s.retries = int32(min(max(r.number(names.retries, 0), 0), math.MaxInt32))
	s.retriesMax = r.retriesMax(names.retriesMax)
	s.isBatch = r.code == batchRequest || r.text(names.batch) == "true" || r.text(names.batch) == "1"
	sysFlag, err := r.number(names.sysFlag, 0), r.err
	if err == nil && sysFlag&compressedFlag != 0 {
		err = c.unpack(s, sysFlag)
	}
	if err == nil && len(s.body) > c.srv.BodyMax {
		err = refusef(illegalMessage, "the body has more than %d bytes: see the setting rocketmq.max_message_size",
			c.srv.BodyMax)
	}
	return err
}

func (c *conn) send(r *command) error {
	var s sending
	defer s.release()
	if err := c.parseSend(r, &s); err != nil {
		return err
	}
	due, prepared, err := s.timing(clock.Millis())
	if err != nil {
		return err
	}
	// A consumer that cannot send a message back, or that consumes in order, sends it to its topic for retries. Before
	// version 5 it does not count the last attempt.
	if group, ok := strings.CutPrefix(s.topic, retryPrefix); ok {
		if n := int64(s.retries); n > s.retriesMax || n == s.retriesMax && n > 0 && r.version < version5 {
			s.topic, s.index, due = deadLetterPrefix+group, -1, 0
		}
	}
	w, err := c.newWrite(r.call, s.topic, s.index, s.queues)
	switch {
	case err != nil:
	case s.isBatch:
		err = c.setBatch(w, &s)
	default:
		err = c.setRecord(w, &s.message)
	}
	switch record := &c.producer.record; {
	case err != nil:
		return err
	case s.isBatch:
	case prepared:
		err = c.prepare(w, record, s.properties)
	default:
		w.setContent(record, due)
	}
	if err == nil {
		c.write(w)
	}
	return err
}

// delayLevels are the delays that the property DELAY chooses from, beginning with 1. Source: RocketMQ's default of
// messageDelayLevel.
var delayLevels = [...]time.Duration{
	time.Second, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 2 * time.Minute, 3 * time.Minute, 4 * time.Minute, 5 * time.Minute, 6 * time.Minute, 7 * time.Minute,
	8 * time.Minute, 9 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour,
}

// delayOf returns the delay of a positive level, in milliseconds.
func delayOf(level int64) int64 {
	return delayLevels[min(level, int64(len(delayLevels)))-1].Milliseconds()
}

// timing returns when the message is to be delivered, in Unix milliseconds; 0 for now. prepared says that it waits for
// a decision instead.
func (s *sending) timing(now int64) (due int64, prepared bool, err error) {
	var level int64
	for name, value := range s.properties.all {
		switch string(name) {
		case preparedProperty:
			prepared = string(value) == "true"
			continue
		case delayLevelProperty, delaySecProperty, delayMillisProperty, deliverAtProperty:
		default:
			continue
		}
		n, err := strconv.ParseInt(amqp.StringView(value), 10, 64)
		if err != nil {
			return 0, false, refusef(illegalMessage, "the property %s must be a whole number", name)
		}
		n = min(max(n, 0), now+amqp.MaxExpiration+1)
		switch string(name) {
		case delayLevelProperty:
			level = n
		case delaySecProperty:
			due = now + 1000*n
		case delayMillisProperty:
			due = now + n
		default:
			due = n
		}
	}
	if level > 0 { // a retry keeps the timer with which it was first sent
		due = now + delayOf(level)
	}
	switch {
	case due <= now:
		due = 0
	case due-now > amqp.MaxExpiration:
		err = refusef(illegalMessage, "the delay is longer than ten years")
	case prepared:
		err = refusef(illegalMessage, "a transactional message cannot have a delay")
	}
	if s.isBatch && (prepared || due > 0) {
		err = errDeferredBatch
	}
	return due, prepared, err
}

var errDeferredBatch = refusef(illegalMessage, "the messages of a batch can be neither delayed nor transactional")

// newWrite returns a write to a queue of a topic, which is still without content. index is negative for any queue.
// queues is for a new topic.
func (c *conn) newWrite(to call, name string, index, queues int64) (*write, error) {
	t, err := c.topicForSend(name, queues)
	if err != nil {
		return nil, err
	}
	if index < 0 || belongsToGroup(name) && index >= int64(len(t.Partitions)) {
		index = mathrand.Int64N(int64(len(t.Partitions)))
	}
	q, err := c.partition(t, index)
	if err == nil {
		err = c.Access().MayWrite(auth.Queue, q.Name())
	}
	if err != nil {
		return nil, err
	}
	return &write{c: c, call: to, stream: q, place: place{topic: t.Name, index: int32(index), host: c.host}}, nil
}

// setRecord sets the producer's record to m, for w.
func (c *conn) setRecord(w *write, m *message) error {
	r := &c.producer.record
	err := m.toRecord(r, func(client []byte) []byte {
		// A request that is passed on, or retried, has its address already.
		if belongsToGroup(w.topic) || bytes.HasPrefix(client, []byte(reply.Prefix)) {
			return client
		}
		return []byte(c.replyAddress())
	})
	if err == nil && r.Key == nil && c.topics.isCompacted(w.stream) {
		err = refusef(illegalMessage, "topic '%s' is compacted, so a message needs a key", w.topic)
	}
	return err
}

// setBatch makes the messages of a batch the content of w.
func (c *conn) setBatch(w *write, s *sending) (err error) {
	r, now := &c.producer.record, clock.Millis()
	batch := recordbatch.Begin(make([]byte, 0, 2*len(s.body)), 0)
	for rest := s.body; len(rest) > 0 || w.count == 0; w.count++ {
		if w.count == batchCountMax {
			return refusef(illegalMessage, "the batch has more than %d messages", batchCountMax)
		}
		rest, err = s.cutBatched(rest)
		if err == nil {
			_, _, err = s.timing(now)
		}
		if err == nil {
			err = c.setRecord(w, &s.message)
		}
		if err != nil {
			return err
		}
		r.Delta, r.Time = w.count, now
		batch.Add(r)
	}
	data := batch.End(uint64(w.count))
	w.buffer = amqp.NewBuffer(len(data))
	w.batch = append(w.buffer.Bytes()[:0], data...)
	return nil
}

// setContent makes one record the content of w. due is as from timing.
func (w *write) setContent(r *recordbatch.Record, due int64) {
	w.count = 1
	if due > 0 {
		setNumber(r, amqp.DeliveryTimeHeader, due)
		w.message, w.via = system.Tight(composeFor(w.stream.Name(), *r)), broker.ScheduledMessages
		return
	}
	const lengths = 64 // bytes, at most
	r.Delta, r.Time = 0, clock.Millis()
	w.buffer = amqp.NewBuffer(recordbatch.HeaderSize + lengths + len(r.Key) + len(r.Value) + len(r.Headers))
	batch := recordbatch.Begin(w.buffer.Bytes()[:0], 0)
	batch.Add(r)
	w.batch = batch.End(1)
}

// prepare makes a transactional message the content of w. Its id is that of the transaction.
func (c *conn) prepare(w *write, r *recordbatch.Record, p properties) error {
	const checkAfter, checkAfterMax = 6, 24 * 3600 // seconds; the first is RocketMQ's
	group := p.get(groups.ProducerGroupHeader)
	if !isName(group, producerGroupMax) {
		return refusef(illegalMessage, "a transactional message needs the name of its producer group in %s",
			groups.ProducerGroupHeader)
	}
	w.transaction = strings.Clone(p.get(idProperty))
	if w.transaction == "" {
		w.transaction = rand.Text()
		setHeader(r, idProperty, w.transaction)
	}
	seconds := cmp.Or(max(numberIn([]byte(p.get(checkAfterProperty))), 0), checkAfter)
	setHeader(r, realTopicProperty, w.topic)
	setNumber(r, realQueueProperty, int64(w.index))
	setHeader(r, amqp.TransactionHeader, w.transaction)
	setHeader(r, system.PhaseHeader, "prepare")
	setHeader(r, system.ReleasedHeader, "") // it may be that of a message which the application passes on
	setNumber(r, system.CheckAfterHeader, 1000*min(seconds, checkAfterMax))
	m := composeFor(w.stream.Name(), *r)
	defer m.Release(1)
	if _, err := system.IsPrepared(amqp.Headers(m.Header)); err != nil {
		return err
	}
	if _, err := c.Access().VHost.OpenSystemQueue(groups.SystemQueue); err != nil { // the checks go there
		return err
	}
	m.SetAnnotations(m.Annotations().With(amqp.AnnotationCheckQueue, groups.SystemQueue.Name))
	w.count, w.message, w.via = 1, system.NewPrepared(m, c.Access().OwnerName()), broker.TransactionsQueue
	c.noteProducer(group)
	return nil
}

// endTransaction commits or rolls back a transaction of the user.
func (c *conn) endTransaction(r *command) error {
	const unknown, commit, rollBack, idMax = 0, 8, 12, 128
	id, decision := r.text("transactionId"), r.number("commitOrRollback", required)
	switch {
	case r.err != nil:
		return r.err
	case decision == unknown: // the checks go on
		c.finish(r.call, nil)
		return nil
	case decision != commit && decision != rollBack:
		return refusef(invalidParameter, "commitOrRollback must be %d, %d or %d", unknown, commit, rollBack)
	case id == "" || len(id) > idMax:
		return refusef(invalidParameter, "transactionId must have 1 to %d bytes", idMax)
	}
	name := system.TransactionName{Owner: c.Access().OwnerName(), ID: strings.Clone(id)}
	c.write(&write{
		c: c, call: r.call, transaction: name.ID, via: broker.TransactionsQueue,
		message: system.NewDecision(system.Decision{TransactionName: name, Commit: decision == commit}),
	})
	return nil
}
