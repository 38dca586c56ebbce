package kafka

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// replies has a connection's Produce requests that are not answered yet. The connection's Out guards it.
type replies struct {
	list    []*reply // in order; requests without acknowledgement are left out
	parts   int      // of all these requests, and at least 1 for each
	awaited bool     // the reader waits for answers
	timer   *time.Timer
	timerAt time.Time // when the timer fires; zero if it is stopped

	response kmsg.ProduceResponse // scratch
}

// unansweredMax is the number of unanswered batches at which a connection is no longer read.
const unansweredMax = 4096

// A reply collects the answers of the streams to one Produce. After expect, the connection's Out guards it.
type reply struct {
	c           *conn
	correlation int32
	version     int16
	wanted      bool // acks is not 0
	deadline    time.Time
	waiting     int // parts without an answer
	parts       []produceResult
	single      [1]produceResult // the memory of parts in most requests
}

// A produceResult is the outcome for one partition.
type produceResult struct {
	topic      topicRef
	partition  int32
	waits      bool
	code       int16
	records    int
	offset     int64
	appendTime int64
	message    *string
}

// The queue finds these interfaces by type assertions.
var (
	_ queue.RefusalHandler = (*reply)(nil)
	_ queue.Buffered       = (*reply)(nil)
)

// timeoutMin is the least time for which a Produce waits for its streams.
const timeoutMin = time.Second

func (c *conn) newReply(req *produceRequest) *reply {
	r := &reply{
		c: c, correlation: c.header.correlation, version: c.header.version, wanted: req.acks != 0,
		deadline: time.Now().Add(max(req.timeout, timeoutMin)),
	}
	r.parts = r.single[:0]
	for _, p := range req.parts {
		r.parts = append(r.parts, produceResult{
			topic: topicRef{id: p.topic.id}, partition: p.partition, offset: -1, appendTime: -1,
		})
	}
	return r
}

// expect registers r before its batches are submitted, and counts their records. It returns the number of requests
// that wait for a response.
func (c *conn) expect(r *reply, records int) (unanswered int) {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.Counts.Published += int64(records)
	if !r.wanted {
		if i := slices.IndexFunc(r.parts, func(p produceResult) bool { return p.code != 0 }); i >= 0 {
			c.fail(errUnacknowledged(&r.parts[i]))
		}
		return len(c.replies.list)
	}
	c.Counts.Expecting += int64(records)
	rs := &c.replies
	rs.list, rs.parts = append(rs.list, r), rs.parts+max(len(r.parts), 1)
	c.sendReplies()
	c.watchDeadline()
	return len(rs.list)
}

// errUnacknowledged is the reason for closing the connection of a producer with acks=0. As in Kafka, the client learns
// of the refusal in no other way.
func errUnacknowledged(p *produceResult) error {
	text := textOf(p.message)
	if text == "" {
		text = fmt.Sprint("error ", p.code)
	}
	return errors.New("a batch with acks=0 is refused: " + text)
}

// answered reports whether at most some batches lack their responses. If not, the next response wakes the reader.
func (c *conn) answered(atMost int) bool {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.replies.awaited = c.replies.parts > atMost
	return !c.replies.awaited
}

// Outbox implements queue.Buffered.
func (r *reply) Outbox() queue.Outbox { return &r.c.Out }

// Result implements queue.ResultHandler.
func (r *reply) Result(part, offset uint64) {
	r.c.Out.Lock()
	defer r.c.Out.Unlock()
	r.parts[part].offset = int64(offset)
}

// Confirmed implements queue.Publisher.
func (r *reply) Confirmed(parts []uint64, ok bool) {
	if ok {
		r.resolve(parts, 0)
	} else {
		r.resolve(parts, notLeader) // the client refreshes its metadata, and tries again
	}
}

// Refused implements queue.RefusalHandler.
func (r *reply) Refused(part uint64, why queue.Refusal) {
	code := int16(outOfOrderSequence) // after which a producer aborts its transaction
	switch why {
	case stream.OldEpoch:
		code = invalidProducerEpoch
	case stream.NoRoomForTransaction:
		code = storageError
	}
	r.resolve([]uint64{part}, code)
}

func (r *reply) resolve(parts []uint64, code int16) {
	c := r.c
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, i := range parts {
		r.end(&r.parts[i], code)
	}
	if r.wanted {
		c.sendReplies()
	} else if code != 0 {
		err := errUnacknowledged(&r.parts[parts[0]])
		c.Interrupt(func() { c.fail(err) })
	}
}

// end sets the outcome of a part, unless the part has one. Out is locked.
func (r *reply) end(p *produceResult, code int16) {
	if !p.waits {
		return
	}
	p.waits, p.code = false, code
	r.waiting--
	if code != 0 {
		p.offset, p.appendTime = -1, -1
	} else if r.wanted {
		r.c.Counts.Confirmed += int64(p.records)
	}
}

// sendReplies sends the responses that are complete, up to the first that is not. Out is locked.
func (c *conn) sendReplies() {
	rs, n := &c.replies, 0
	for ; n < len(rs.list) && rs.list[n].waiting == 0; n++ {
		r := rs.list[n]
		rs.parts -= max(len(r.parts), 1)
		if !c.Out.Dead() {
			c.Out.Prepare()
			c.Out.Buf = appendResponse(c.Out.Buf, r.correlation, r.fill(&rs.response))
		}
	}
	if n == 0 {
		return
	}
	c.served.Store(true)
	if len(rs.list[n-1].parts) > 64 {
		rs.response.Topics = nil
	}
	rs.list = slices.Delete(rs.list, 0, n)
	c.Out.Wake()
	if rs.awaited {
		rs.awaited = false
		c.wake()
	}
}

// fill returns resp with the results, and reuses its memory.
func (r *reply) fill(resp *kmsg.ProduceResponse) *kmsg.ProduceResponse {
	resp.Version, resp.Topics = r.version, resp.Topics[:0]
	for i := range r.parts {
		p, n := &r.parts[i], len(resp.Topics)
		if i == 0 || p.topic.id != r.parts[i-1].topic.id || r.version < produceByID && p.topic != r.parts[i-1].topic {
			resp.Topics = slices.Grow(resp.Topics, 1)[:n+1]
			t := &resp.Topics[n]
			t.Topic, t.TopicID, t.Partitions = p.topic.name, p.topic.id, t.Partitions[:0]
		}
		t, one := &resp.Topics[len(resp.Topics)-1], kmsg.NewProduceResponseTopicPartition()
		one.Partition, one.ErrorCode, one.ErrorMessage = p.partition, p.code, p.message
		one.BaseOffset, one.LogAppendTime = p.offset, p.appendTime
		t.Partitions = append(t.Partitions, one)
	}
	return resp
}

// watchDeadline makes sure that expire is called by the deadline of the first reply. A stream waits for a leader
// without a limit, and would hold up the connection's other responses. Out is locked.
func (c *conn) watchDeadline() {
	rs := &c.replies
	if len(rs.list) == 0 || !rs.timerAt.IsZero() && !rs.timerAt.After(rs.list[0].deadline) {
		return
	}
	rs.timerAt = rs.list[0].deadline
	if rs.timer == nil {
		rs.timer = time.AfterFunc(time.Until(rs.timerAt), c.expire)
	} else {
		rs.timer.Reset(time.Until(rs.timerAt))
	}
}

// expire answers the requests whose time is over. Their batches may still be stored.
func (c *conn) expire() {
	c.Out.Lock()
	defer c.Out.Unlock()
	c.replies.timerAt = time.Time{}
	for _, r := range c.replies.list {
		for i := 0; i < len(r.parts) && !time.Now().Before(r.deadline); i++ {
			r.end(&r.parts[i], requestTimedOut)
		}
	}
	c.sendReplies()
	c.watchDeadline()
}

// dropReplies forgets the unanswered requests of a connection that ends. Their batches are still stored.
func (c *conn) dropReplies() {
	c.Out.Lock()
	defer c.Out.Unlock()
	if c.replies.timer != nil {
		c.replies.timer.Stop()
	}
	c.replies = replies{}
}
