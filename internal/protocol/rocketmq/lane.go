package rocketmq

import (
	"context"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// A lane does the work that may wait, off the reader. Its jobs begin in their order, some at a time. The reader owns
// the lane.
type lane struct {
	width   int // the most jobs at a time
	running int
	waiting container.Deque[job]
}

// streamsAtOnce is the width of the lane for streams.
const streamsAtOnce = 16

type job struct {
	work  func() // on another goroutine; it must have a deadline
	then  func() // on the reader
	bytes int
}

// Bytes of memory.
const (
	jobOverhead = 1024
	backlogMax  = 2 << 20 // of the jobs of a connection that is still read
)

// start adds a job that keeps about the given bytes.
func (c *conn) start(l *lane, bytes int, work, then func()) {
	c.chargeBacklog(bytes + jobOverhead)
	l.waiting.PushBack(job{work, then, bytes + jobOverhead})
	c.advance(l)
}

func (c *conn) advance(l *lane) {
	for ; l.running < l.width && l.waiting.Len() > 0; l.running++ {
		j := l.waiting.PopFront()
		go func() { // ends by the deadline of the work
			j.work()
			c.Interrupt(func() {
				l.running--
				c.chargeBacklog(-j.bytes)
				c.advance(l)
				j.then()
			})
		}()
	}
}

func (c *conn) chargeBacklog(bytes int) {
	c.backlog += bytes
	c.ChargeMemory(int64(bytes))
}

// ReadPaused implements protocol.Handler. A user without memory gets a smaller backlog.
func (c *conn) ReadPaused() bool {
	return c.backlog > backlogMax || c.backlog > backlogMax/32 && c.OverBudget() || c.Session.ReadPaused()
}

// The longest time for a request, from its arrival. Clients give up after three seconds.
const (
	requestTimeout = 2500 * time.Millisecond
	// oneWayTimeout is for a request that nobody repeats. It outlasts a failover.
	oneWayTimeout = 8 * time.Second
)

// askStream runs work in the lane for streams, and then passes its error to then.
func (c *conn) askStream(work func(context.Context) error, then func(error)) {
	var err error
	c.start(&c.streams, 0, func() {
		ctx, cancel := context.WithTimeout(c.life, requestTimeout)
		defer cancel()
		err = ctx.Err()
		if err == nil {
			err = work(ctx)
		}
	}, func() { then(err) })
}

// A coordinate makes a request to the coordinator.
type coordinate func(*groups.Request) groups.Response

// converse runs work in the coordinator's lane, behind the commits that have been collected. to is the request that it
// serves, and bytes is the size of what it keeps. work is done even if the connection closes.
func (c *conn) converse(to call, bytes int, work func(coordinate), then func()) {
	c.flushCommits()
	timeout := requestTimeout
	if to.oneWay && c.phase != closing {
		timeout = oneWayTimeout
	}
	v, user, deadline := c.Access().VHost, c.User(), time.Now().Add(timeout)
	c.start(&c.coordinator, bytes, func() {
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		defer cancel()
		work(func(r *groups.Request) groups.Response {
			r.User = user
			return groups.Coordinate(ctx, v, r)
		})
	}, then)
}

// ask is converse for one request.
func (c *conn) ask(to call, r *groups.Request, then func(groups.Response)) {
	const itemBytes = 128
	var response groups.Response
	bytes := int(r.Member.Memory()) + itemBytes*(len(r.Offsets)+len(r.Queues))
	c.converse(to, bytes, func(do coordinate) { response = do(r) }, func() { then(response) })
}

// finish answers a request whose answer has no contents.
func (c *conn) finish(to call, err error) {
	if err != nil {
		c.refuse(to, err)
	} else {
		c.answer(to, success, nil)
	}
}

// ownCall stands for the request of a job that no client has asked for.
var ownCall = call{oneWay: true}
