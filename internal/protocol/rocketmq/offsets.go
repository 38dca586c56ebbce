package rocketmq

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// commitDelay is the time for which the offsets that come with pulls are collected.
const commitDelay = time.Second

// commits has the offsets that a connection has yet to pass to the coordinator. A commit that fails is not repeated,
// because clients commit all their offsets every few seconds.
type commits struct {
	byGroup map[string]map[*broker.Queue]groups.Offset
	timer   *time.Timer // nil unless it runs
	due     bool        // they go with the next flush
}

// collectCommit adds an offset to the next commit of its group. The offset of a pull may be older than one that the
// client has committed through another node, so it only moves forward.
func (c *conn) collectCommit(group string, q *broker.Queue, next int64, withPull bool) {
	cs := &c.commits
	offsets, o := cs.byGroup[group], groups.OffsetIn(q, next)
	earlier, has := offsets[q]
	if has && withPull && next < earlier.Next {
		return
	}
	o.OnlyForward = withPull && (!has || earlier.OnlyForward)
	container.Put(&offsets, q, o)
	container.Put(&cs.byGroup, group, offsets)
	cs.due = cs.due || !withPull
	if cs.timer == nil && withPull {
		cs.timer = time.AfterFunc(commitDelay, func() { c.Interrupt(c.flushCommits) })
	}
}

// flushCommits passes the collected offsets to the coordinator's lane.
func (c *conn) flushCommits() {
	all := c.commits
	c.commits = commits{}
	if all.timer != nil {
		all.timer.Stop()
	}
	for _, group := range slices.Sorted(maps.Keys(all.byGroup)) {
		c.commitOffsets(call{code: commitRequest, oneWay: true}, group, slices.Collect(maps.Values(all.byGroup[group])))
	}
}

func (c *conn) commitOffsets(to call, group string, offsets []groups.Offset) {
	r := &groups.Request{Operation: groups.Commit, Group: group, Client: c.members.client, Offsets: offsets}
	c.ask(to, r, func(response groups.Response) { c.finish(to, response.Code.Err()) })
}

// commit sets a group's offset, which may go back.
func (c *conn) commit(r *command) error {
	next := r.number("commitOffset", required)
	group, q, err := c.groupAndQueue(r)
	switch {
	case err != nil:
		return err
	case q == nil || next < 0: // the Go client commits -1 for a queue from which it has got nothing
		c.finish(r.call, nil)
	case r.oneWay:
		c.collectCommit(group, q, next, false)
	default:
		c.commitOffsets(r.call, group, []groups.Offset{groups.OffsetIn(q, next)})
	}
	return nil
}

// groupAndQueue returns the group and the queue that a request names: see group and readable.
func (c *conn) groupAndQueue(r *command) (string, *broker.Queue, error) {
	group, err := c.group(r.text("consumerGroup"))
	if err != nil {
		return "", nil, err
	}
	q, err := c.queueOf(r)
	return group, q, err
}

// queryOffset answers with a group's offset. If the group has none, the client begins where its settings say, by
// default at the end. But a consumer may hear of a new topic half a minute after its first messages. So a group begins
// at 0 in a young queue, as in RocketMQ.
func (c *conn) queryOffset(r *command) error {
	to, onlyCommitted, forRetries := r.call, r.text("setZeroIfNotFound") == "false", isRetryTopic(r.text("topic"))
	group, q, err := c.groupAndQueue(r)
	if err != nil {
		return err
	}
	if q == nil {
		c.answerOffset(to, 0, nil)
		return nil
	}
	question := &groups.Request{Operation: groups.FindOffset, Group: group}
	question.Offsets = []groups.Offset{{Number: q.Number()}}
	c.ask(to, question, func(response groups.Response) {
		switch {
		case response.Code != groups.NotFound:
			c.answerOffset(to, uint64(response.Next), response.Code.Err())
		case onlyCommitted:
			c.refuse(to, errNoOffset)
		default:
			c.answerFromStream(to, func(ctx context.Context) (uint64, error) { return firstOffset(ctx, q, forRetries) })
		}
	})
	return nil
}

var errNoOffset = refusef(noOffset, "the group has no offset in this queue")

// firstOffset returns the offset for a group that has none in q, or errNoOffset. A group needs all its retries.
func firstOffset(ctx context.Context, q *broker.Queue, forRetries bool) (uint64, error) {
	const young = 10 * time.Minute
	e, err := q.AsStream().Extent(ctx)
	if err != nil || forRetries || e.Next == 0 {
		return e.First, err
	}
	if e.First > 0 {
		return 0, errNoOffset
	}
	found, ok, err := q.AsStream().OffsetAt(ctx, clock.Millis()-young.Milliseconds())
	if err == nil && (!ok || found.Offset > 0) {
		err = errNoOffset
	}
	return 0, err
}

// findOffset answers with the beginning of a queue, its end, or the offset for a time.
func (c *conn) findOffset(r *command) error {
	to, at := r.call, int64(0)
	if r.code == searchRequest {
		at = r.number("timestamp", required)
	}
	q, err := c.queueOf(r)
	switch {
	case err != nil:
		return err
	case q == nil:
		c.answerOffset(to, 0, nil)
		return nil
	}
	c.answerFromStream(to, func(ctx context.Context) (uint64, error) {
		e, err := q.AsStream().Extent(ctx)
		end := max(e.First, e.Stable())
		switch {
		case err != nil || to.code == maxOffsetRequest || at > clock.Millis()+farFuture:
			return end, err
		case to.code == minOffsetRequest || at <= 0:
			return e.First, nil
		}
		found, ok, err := q.AsStream().OffsetAt(ctx, at)
		if ok {
			end = min(end, found.Offset)
		}
		return end, err
	})
	return nil
}

// farFuture is a distance from now beyond the time of any record, in milliseconds.
const farFuture = 1 << 50

func (c *conn) answerFromStream(to call, find func(context.Context) (uint64, error)) {
	var offset uint64
	c.askStream(func(ctx context.Context) (err error) {
		offset, err = find(ctx)
		return err
	}, func(err error) { c.answerOffset(to, offset, err) })
}

func (c *conn) answerOffset(to call, offset uint64, err error) {
	if err != nil {
		c.refuse(to, err)
	} else {
		c.answer(to, success, nil, number("offset", int64(offset)))
	}
}
