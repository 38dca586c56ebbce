package kafka

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// producer is the reader's state for Produce.
type producer struct {
	encoder stream.CommandEncoder
	parts   []producePart // scratch, of the request being handled
	refused refusals
	held    protocol.Held[struct{}] // the request that waits. Nothing overtakes it

	pipeline pipeline
	buffers  []*amqp.Buffer // of the requests in pipeline, with a reference each: events only borrow their messages
	timer    *time.Timer    // wakes the reader at the deadline of pipeline; nil before the first wait
}

// A produceRequest is a Produce. Its slices and strings refer to the frame.
type produceRequest struct {
	transactionalID string
	acks            int16
	timeout         time.Duration
	parts           []producePart

	admitted broker.Admission
	refusal  error // instead of admitted

	transaction     *groups.Transaction // nil without a valid transactionalID
	transactionCode groups.Code         // of the question about it
}

// A producePart is the records for one partition.
type producePart struct {
	topic     topicRef
	partition int32
	records   []byte

	queue *broker.Queue // nil unless the part is accepted
	batch stream.RecordBatch
}

// The versions in which Produce has changed.
const (
	produceBatches = 3 // earlier versions have older formats of records
	produceByID    = 13
)

// parse decodes a Produce. Unlike kmsg, parse allocates nothing for the elements that a request merely declares. The
// frame of a Produce may have many megabytes.
func (p *produceRequest) parse(r *requestReader, version int16) error {
	p.transactionalID = amqp.StringView(r.text())
	p.acks, p.timeout = r.int16(), time.Duration(r.int32())*time.Millisecond
	for topics := r.length(); topics > 0 && !r.Bad; topics-- {
		var topic topicRef
		if version >= produceByID {
			copy(topic.id[:], r.take(len(topic.id)))
		} else if name := r.text(); len(name) > 0 {
			topic.name = amqp.StringView(name)
		}
		if len(topic.name) > nameMax { // each refused partition would get a copy
			return fmt.Errorf("a topic's name has %d bytes", len(topic.name))
		}
		for n := r.length(); n > 0 && !r.Bad; n-- {
			if len(p.parts) == itemsMax {
				return fmt.Errorf("it has more than %d partitions", itemsMax)
			}
			p.parts = append(p.parts, producePart{topic: topic, partition: r.int32(), records: r.take(r.length())})
			r.skipTags()
		}
		r.skipTags()
	}
	if r.Bad {
		return errors.New("it ends too early")
	}
	return nil
}

func (c *conn) produce(r *requestReader) {
	if c.header.version < produceBatches {
		c.fail(errors.New("the client uses a record format from before Kafka 0.11"))
		return
	}
	for again := true; again; {
		req, rest := produceRequest{parts: c.producer.parts[:0]}, *r
		if err := req.parse(&rest, c.header.version); err != nil {
			c.fail(fmt.Errorf("malformed Produce request: %w", err))
			return
		}
		many := len(req.parts) > fewParts
		if many && c.Out.Overdrawn() { // the parts take more memory than their frame, so they do not wait
			clear(c.producer.parts[:cap(c.producer.parts)])
			again = c.awaitBudget()
			continue
		}
		if many {
			c.addCharge(len(req.parts) * partMemory)
		}
		if c.awaitAdmission(&req, len(r.Rest)) && c.findTransaction(&req) {
			c.submit(&req, len(r.Rest))
		}
		c.releaseCharge()
		clear(req.parts)
		if many {
			req.parts = nil
		}
		c.producer.parts, again = req.parts, false
	}
}

// awaitAdmission waits until the earlier requests allow req, which has size bytes, and req is admitted or refused.
// Nothing is read meanwhile. The result is false if the connection is closing.
func (c *conn) awaitAdmission(req *produceRequest, size int) bool {
	records := 0
	for _, p := range req.parts {
		if b, _, ok := recordbatch.Cut(p.records); ok {
			records += min(max(b.Count(), 0), chunk.MaxCount)
		}
	}
	decided := func() bool {
		if !c.answered(unansweredMax) {
			return false
		}
		req.admitted, req.refusal = c.Admit(admission.Append, admission.Cost{Messages: records, Bytes: size, Copies: 1})
		return req.refusal != protocol.ErrHold
	}
	if decided() {
		return true
	}
	held := &c.producer.held
	held.Add(&c.Session, struct{}{}, size)
	defer held.Drop(&c.Session, nil)
	// A client that waits for an answer repeats the request elsewhere. Any other client has sent it for good.
	return c.awaitOrLeave(time.Time{}, req.acks != 0, decided) && held.TakeAll(&c.Session) != nil
}

// submit checks the batches of req, which has size bytes, and collects the valid batches for their streams. If the
// connection begins to close during the checks, it collects none.
func (c *conn) submit(req *produceRequest, size int) {
	reply := c.newReply(req)
	for i := range req.parts {
		part, result := &req.parts[i], &reply.parts[i]
		switch q, batch, err := c.accept(req, part, result); {
		case c.phase == closing:
			return
		case err != nil:
			c.refuseBatch(part, result, err)
		default:
			batch.Strict = c.producer.refused.overtakes(part)
			part.queue, part.batch = q, batch
		}
	}
	published := 0
	for i := range req.parts {
		part, result := &req.parts[i], &reply.parts[i]
		if part.queue == nil {
			continue
		}
		ev := c.producer.encoder.Produce(c.In.Buffer(), &part.batch, reply, uint64(i))
		if err := req.admitted.Add(part.queue, ev); err != nil {
			c.refuseBatch(part, result, err)
			continue
		}
		result.waits, result.records = true, part.batch.Batch.Count()
		reply.waiting++
		published += result.records
	}
	unanswered := c.expect(reply, published)
	c.producer.pipeline.add(size, unanswered)
}

// accept returns the stream and the command for a part of req, and sets the part's topic and time in result.
func (c *conn) accept(
	req *produceRequest, part *producePart, result *produceResult,
) (*broker.Queue, stream.RecordBatch, error) {
	b := stream.RecordBatch{User: stream.TrackingOwner(c.User())}
	t, q, err := c.partition(part.topic, part.partition, broker.Access.MayWrite)
	switch {
	case req.acks < -1 || req.acks > 1:
		err = refuse(invalidAcks, "acks must be 0, 1 or all")
	case err != nil:
	case req.refusal != nil:
		err = refuse(storageError, "vhost '%s' has reached its limit max-bytes", c.VHost())
	case c.srv.opt.Directory.LacksReplicas(q): // the stream would keep each of the client's attempts, and store all
		err = refuse(notEnoughReplicas, "stream '%s' has too few replicas in sync", q.Name())
	default:
		result.topic.name = t.Name
		rules := t.recordRules()
		if batch, _, ok := recordbatch.Cut(part.records); ok && batch.KeepsOffsets() {
			rules, err = &rulesForCopies, c.Access().MayConfigure(auth.Queue, q.Name())
		}
		if err == nil {
			result.appendTime, err = c.checkBatch(req, part.records, rules, &b)
		}
	}
	if err == nil {
		b.Transaction, err = req.transactionOf(b.Batch, q)
	}
	return q, b, err
}

// rulesForCopies let a migration keep all that the old broker has accepted.
var rulesForCopies = recordRules{batchMax: math.MaxInt64, before: math.MaxInt64, after: math.MaxInt64}

// smallBatch is the size in bytes up to which the records of a batch are not large, see queue.Account.Unpacking.
const smallBatch = 2 << 20

// checkBatch sets the batch of b if data is valid. It returns the time that the broker has given to the records; -1 if
// they keep their own times.
func (c *conn) checkBatch(
	req *produceRequest, data []byte, rules *recordRules, b *stream.RecordBatch,
) (appendTime int64, err error) {
	if limit := min(rules.batchMax, c.srv.service.MaxMessageSize); int64(len(data)) > limit {
		return -1, refuse(messageTooLarge, "the batch has %d bytes, and the limit is %d", len(data), limit)
	}
	batch, s, err := c.unpackBatch(req, data, smallBatch)
	if err == recordbatch.ErrTooLarge {
		batch, s, err = c.unpackBatch(req, data, c.srv.unpackedMax())
	}
	now := clock.Millis()
	switch {
	case err == recordbatch.ErrCorrupt:
		return -1, refuse(corruptMessage, "%v", err)
	case err == recordbatch.ErrTooLarge:
		return -1, refuse(messageTooLarge, "%v: the limit is %d bytes", err, c.srv.unpackedMax())
	case err != nil:
		return -1, refuse(invalidRecord, "%v", err)
	case batch.Count() > chunk.MaxCount:
		return -1, refuse(messageTooLarge, "the batch has more than %d records", chunk.MaxCount)
	case int64(s.Largest) > c.srv.service.MaxMessageSize:
		return -1, refuse(messageTooLarge, "a record has %d bytes, which exceeds max_message_size", s.Largest)
	case s.Keyless && rules.needsKey:
		return -1, refuse(invalidRecord, "a compacted topic cannot accept a record without a key")
	}
	b.Batch, b.Unpacked = batch, s.Unpacked
	if rules.appendTime {
		batch.SetAppendTime(now)
		return now, nil
	}
	if s.MaxTime-now > rules.after || s.MinTime < now-rules.before && rules.before != math.MaxInt64 {
		return -1, refuse(invalidTimestamp, "a record's time is too far from the broker's time, which is %d", now)
	}
	batch.SetCreateTime(s.MaxTime)
	return -1, nil
}

// unpackBatch is recordbatch.Check, for which a compressed batch takes a turn.
func (c *conn) unpackBatch(
	req *produceRequest, data []byte, limit int,
) (b recordbatch.Batch, s recordbatch.Summary, err error) {
	if b, _, ok := recordbatch.Cut(data); ok && b.IsCompressed() {
		grace := 0
		if req.acks == 0 { // such a client may hang up as soon as it has sent its last batch
			grace = 1 << 30
		}
		turns, limits := c.Access().VHost.Options().Account.Unpacking(limit > smallBatch)
		turn := turns.Join(c.Access().Tenant(), limits)
		defer func() {
			c.unprobed += s.Unpacked
			if c.hungUp {
				c.afterHangUp += s.Unpacked
			}
			turn.Done(len(data) + s.Unpacked)
		}()
		if !c.awaitTurn(turn, grace) {
			return nil, s, errAbandoned
		}
	}
	return recordbatch.Check(data, limit, c.Pace)
}

// unpackedMax returns the most bytes of a new batch without compression. The limit follows max_message_size, which the
// operator of a node with little memory lowers.
func (s *Server) unpackedMax() int {
	const factor, least = 4, 16 << 20
	return int(min(max(factor*s.service.MaxMessageSize, least), recordbatch.UnpackedMax))
}

// refuseBatch sets the result of a part that the node does not pass on.
func (c *conn) refuseBatch(part *producePart, result *produceResult, err error) {
	result.code, result.message = codeOf(err, notLeader), messageOf(err)
	if result.topic.name == "" {
		result.topic.name = strings.Clone(part.topic.name)
	}
	switch result.code {
	case unknownTopic, leaderNotAvailable, notLeader, storageError, messageTooLarge, notEnoughReplicas:
		c.producer.refused.add(part)
	case corruptMessage, unknownTopicID: // the retry may have another header, or another topic id
		c.producer.refused = refusals{untracked: true}
	}
	c.Warn("Kafka batch refused", err.Error(), "topic", result.topic.name)
	if !slices.Contains([]int16{leaderNotAvailable, notLeader, storageError, notEnoughReplicas}, result.code) {
		c.RecordRefused("a batch for topic '"+result.topic.name+"' is refused", err)
	}
}
