package rocketmq

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// sendBack copies a message at which a consumer has failed: with a delay to its group's topic for retries, or after the
// last retry to that for dead letters. The request has no body, and only its commit log offset says where the message
// is.
func (c *conn) sendBack(r *command) error {
	to, number := r.call, uint64(r.number("offset", required))
	level, retriesMax := r.number("delayLevel", 0), r.retriesMax("maxReconsumeTimes")
	if r.err != nil {
		return r.err
	}
	group, err := c.group(r.text("group"))
	if err != nil {
		return err
	}
	q, from := c.streamOf(number)
	if q == nil {
		return errNoMessage
	}
	if err := c.Access().MayRead(auth.Queue, q.Name()); err != nil {
		return err
	}
	var record recordbatch.Record
	c.askStream(func(ctx context.Context) error { return c.readOne(ctx, q, number, &record) }, func(err error) {
		c.producer.withheld += sizeOf(&record)
		if err == nil && c.phase == closing {
			err = errClosing
		}
		if err == nil {
			err = c.retry(to, group, &record, &place{topic: from, stream: q.Number(), offset: number, host: c.host},
				level, retriesMax)
		}
		if err != nil {
			c.refuse(to, err)
		}
	})
	return nil
}

// retriesMax returns the field with the number of retries that a consumer allows.
func (r *command) retriesMax(name string) int64 {
	const otherwise = 16
	if n := r.number(name, -1); n >= 0 {
		return n
	}
	return otherwise
}

var errNoMessage = refusef(systemError, "the message that a consumer has sent back is in no topic")

// streamOf returns the stream of a commit log offset, and the name of its topic; nil if there is none.
func (c *conn) streamOf(commitLogOffset uint64) (*broker.Queue, string) {
	matches := func(q *broker.Queue) bool { return q != nil && isStreamOf(q, commitLogOffset) }
	v := c.Access().VHost
	if c.topics.table == v.Table() {
		for _, t := range c.topics.byName {
			if i := slices.IndexFunc(t.Partitions, matches); i >= 0 {
				return t.Partitions[i], t.Name
			}
		}
	}
	for one := range v.Table().NonSessionQueues() {
		if q := broker.QueueOf(one); one.Stream && matches(q) {
			if p := topic.NewFinder(v).OfStream(q.Name(), q.Number()); p != nil && c.findTopic(p.Topic) != nil {
				return q, p.Topic
			}
		}
	}
	return nil, ""
}

// sizeOf returns the bytes that a record takes on its way to a queue.
func sizeOf(r *recordbatch.Record) int { return 2 * (len(r.Key) + len(r.Value) + len(r.Headers)) }

// readOne sets found to a copy of the record at a commit log offset, and withholds its sizeOf.
func (c *conn) readOne(ctx context.Context, q *broker.Queue, commitLogOffset uint64, found *recordbatch.Record) error {
	e, err := q.AsStream().Extent(ctx)
	if err != nil {
		return err
	}
	offset := offsetOf(commitLogOffset, e.Next)
	if offset < e.First || offset >= e.Next {
		return errNoMessage
	}
	f, err := q.AsStream().OpenFetcher(func() {})
	if err != nil {
		return err
	}
	defer f.Close()
	late := c.withRoom(ctx, func() int {
		err = copyRecord(ctx, q, f, offset, found)
		return sizeOf(found)
	})
	return cmp.Or(late, err)
}

func copyRecord(ctx context.Context, q *broker.Queue, f *stream.Fetcher, offset uint64, to *recordbatch.Record) error {
	batches := stream.Batches{End: offset}
	defer batches.Release()
	if err := f.Fetch(ctx, stream.FetchLimit{AtLeast: true}, &batches); err != nil {
		return err
	}
	missing := errNoMessage
	err := eachRecord(ctx, q, &batches, offset, func(at uint64, r *recordbatch.Record) bool {
		if at == offset {
			missing = nil
			*to = recordbatch.Record{
				Time: r.Time, Key: slices.Clone(r.Key), Value: slices.Clone(r.Value), Headers: slices.Clone(r.Headers),
			}
		}
		return false
	})
	return cmp.Or(err, missing)
}

// retry writes the copy of r, which is stored at a place. level is that of the delay; 0 lets the delay grow with the
// retries, and a negative level asks for a dead letter.
func (c *conn) retry(to call, group string, r *recordbatch.Record, from *place, level, retriesMax int64) error {
	const firstLevel = 3
	var m message
	m.fromRecord(r)
	if m.properties.get(retryTopicProperty) == "" || !belongsToGroup(from.topic) {
		setHeader(r, retryTopicProperty, from.topic)
	}
	if m.properties.get(originIDProperty) == "" {
		setHeader(r, originIDProperty, string(from.appendID(nil)))
	}
	setNumber(r, bornHeader, m.born)
	setNumber(r, retriesHeader, int64(m.retries)+1)
	if level == 0 {
		level = firstLevel + int64(m.retries)
	}
	name, due := deadLetterPrefix+group, int64(0)
	if level > 0 && int64(m.retries) < retriesMax {
		name, due = retryPrefix+group, clock.Millis()+delayOf(level)
	}
	w, err := c.newWrite(to, name, -1, 1)
	if err != nil {
		return err
	}
	w.setContent(r, due)
	c.write(w)
	return nil
}
