package rocketmq

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
	"github.com/warrenmq/warren/queue/stream"
)

// The bits of a pull's sysFlag.
const (
	pullCommits = 1
	pullWaits   = 2
	pullFilters = 4 // otherwise the filter is that of a heartbeat
)

const (
	// waitMax is the longest wait for messages.
	waitMax = time.Minute
	// pollEvery is how often a pull looks for a topic or a subscription that is missing.
	pollEvery = time.Second
	// paceEvery is how often a pull asks again that a rate holds back.
	paceEvery = 20 * time.Millisecond
)

// pulls has the cursors of a connection. A cursor is idle, or belongs to one pull.
type pulls struct {
	idle      map[cursorKey]*cursor
	active    map[*pull]struct{}
	deletions int // see protocol.Compacted
}

// A pull is a request for messages that has no answer yet. The reader owns it. It goes from step to step, and in
// between it waits for its cursor's wake, or for a job.
type pull struct {
	call
	*cursor
	offset             uint64
	countMax, bytesMax int64
	deadline           time.Time

	wanted    groups.Subscription // as far as the request tells
	hasFilter bool                // the cursor has the pull's filter
	asked     bool                // the coordinator for that filter, since the last wait
	hasWaited bool
}

func (c *conn) pull(r *command) error {
	flags, offset := r.number("sysFlag", 0), r.number("queueOffset", required)
	key := cursorKey{r.text("consumerGroup"), r.text("topic"), r.number("queueId", required)}
	wait := time.Duration(min(r.number("suspendTimeoutMillis", 0), waitMax.Milliseconds())) * time.Millisecond
	p := &pull{
		call: r.call, offset: uint64(max(offset, 0)), deadline: time.Now(),
		countMax: r.number("maxMsgNums", 32), bytesMax: r.number("maxMsgBytes", fetchBytes),
	}
	p.wanted.Version = r.number("subVersion", 0)
	committed := r.number("commitOffset", -1)
	filter, err := filterOf(r.text("expressionType"), r.text("subscription"))
	if r.err != nil {
		return r.err
	}
	if err != nil {
		return err
	}
	if flags&pullWaits != 0 && wait > 0 {
		p.deadline = p.deadline.Add(wait)
	}
	if err := c.begin(p, key); err != nil {
		return err
	}
	p.wanted.Topic, p.wanted.SQL = p.key.topic, filter.SQL
	p.hasFilter = flags&pullFilters != 0
	if p.hasFilter && filter != p.source {
		filter.Expression = strings.Clone(filter.Expression)
		err = p.setFilter(filter)
	}
	if err == nil {
		err = p.check()
	}
	if err != nil {
		p.fail(err)
		return nil
	}
	if flags&pullCommits != 0 && committed >= 0 && committed != p.committed && p.stream != nil {
		p.committed = committed
		c.collectCommit(p.key.group, p.stream, committed, true)
	}
	p.step()
	return nil
}

// begin gives p a cursor. key is borrowed.
func (c *conn) begin(p *pull, key cursorKey) error {
	ps := &c.pulls
	p.cursor = ps.idle[key]
	delete(ps.idle, key)
	if p.cursor == nil {
		if len(key.topic) > topicNameMax {
			return errName("topic", topicNameMax)
		}
		group, err := c.group(key.group)
		if err != nil {
			return err
		}
		if !c.HasMemory(cursorOverhead, "the user's RocketMQ consumers get no further queues") {
			return errNoMemory
		}
		cur := &cursor{c: c, key: cursorKey{group, strings.Clone(key.topic), key.index}, committed: -1}
		woken := func() {
			if p := cur.waiting; p != nil {
				cur.waiting = nil
				p.resume()
			}
		}
		cur.wake = func() { c.Interrupt(woken) }
		p.cursor = cur
		c.srv.Counters.Consumers.Add(1)
	}
	container.Put(&ps.active, p, struct{}{})
	return nil
}

// check finds the stream of p, and checks that the client may still read it.
func (p *pull) check() error {
	c := p.c
	if c.phase == closing {
		return errClosing
	}
	if err := c.checkKey(); err != nil {
		return err
	}
	if err := c.mayUse(p.key.group); err != nil {
		return err
	}
	q, err := c.readable(p.key.topic, p.key.index)
	if err == nil && q != p.stream {
		p.setStream(q)
	}
	return err
}

// resume continues p after a wait.
func (p *pull) resume() {
	p.fetched, p.asked, p.hasWaited = false, false, true
	p.proceed(nil)
}

// proceed continues p after a job or a wait, which may have failed.
func (p *pull) proceed(err error) {
	if err == nil {
		err = p.check()
	}
	if err != nil {
		p.fail(err)
	} else {
		p.step()
	}
}

// step answers p, or has it wait for what it lacks.
func (p *pull) step() {
	c := p.c
	if p.stream == nil {
		p.wait(pollEvery)
		return
	}
	if !p.hasFilter && !p.findFilter() {
		return
	}
	if p.offset != p.from {
		p.moveTo(p.offset)
	}
	c.Out.Lock()
	allowance := c.Allowance(&p.pacer, p.stream, p.stream.Queue)
	c.Out.Unlock()
	switch {
	case allowance == 0:
		p.wait(paceEvery)
	case len(p.ahead) > 0:
		p.deliver(int64(allowance))
	case p.to > p.offset && (!p.hasWaited || p.to < p.end): // each answer bounds the work of a filter
		p.offset = p.to
		p.answer(nothingMatches, nil)
	case time.Now().Before(p.notBefore) && p.notBefore.Before(p.deadline):
		p.wait(time.Until(p.notBefore))
	case p.fetched || p.atEnd():
		p.offset = p.to
		p.moveTo(p.to)
		p.fetcher.Await()
		p.wait(waitMax)
	default:
		p.startFetch()
	}
}

// findFilter gives the cursor the filter of the consumer's last heartbeat. If that fails, it sees to the next step.
func (p *pull) findFilter() bool {
	c := p.c
	s, known := c.subscription(p.key.group, p.key.topic)
	switch current := known && s.Version >= p.wanted.Version; {
	case !current && !p.asked: // heartbeats may go to another node
		p.asked = true
		c.lookUpSubscription(p.call, p.key.group, p.wanted, p.proceed)
		return false
	case current:
	case !p.wanted.SQL && p.wanted.Version > 0:
		s.Filter = groups.Filter{} // the clients that name a version filter by tags themselves
	case p.hasWaited || time.Now().Before(p.deadline): // an earlier filter could skip what the consumer wants now
		p.wait(pollEvery)
		return false
	default:
		p.fail(refusef(noSubscription, "no heartbeat has told what group '%s' wants of topic '%s'",
			p.key.group, p.key.topic))
		return false
	}
	if err := p.setFilter(s.Filter); err != nil {
		p.fail(err)
		return false
	}
	return true
}

func (p *pull) startFetch() {
	p.c.askStream(p.fetch, func(err error) {
		if !errors.Is(err, stream.ErrOutOfRange) {
			p.proceed(err)
			return
		}
		p.offset = min(max(p.offset, p.first), p.end)
		p.answer(offsetMoved, nil)
	})
}

// wait has p resumed after d at the latest, or answers p if its time is over.
func (p *pull) wait(d time.Duration) {
	left := time.Until(p.deadline)
	d = min(d, left)
	switch {
	case left <= 0:
		p.answer(nothingNew, nil)
		return
	case p.timer == nil:
		p.timer = time.AfterFunc(d, p.wake)
	default:
		p.timer.Reset(d)
	}
	p.waiting = p
	p.c.charge(p.cursor)
}

// deliver answers with messages. allowance is in bytes.
func (p *pull) deliver(allowance int64) {
	c := p.c
	messages, count, next := p.peek(p.countMax, min(p.bytesMax, allowance, frameMax/2))
	c.Out.Lock()
	p.pacer.CountChunk(p.stream.Queue, count, len(messages))
	c.Sent += int64(count)
	c.Out.Unlock()
	if len(messages) > frameMax-1<<10 {
		err := fmt.Errorf("the message at offset %d of stream '%s' has %d bytes, and the Java client reads at most %d "+
			"unless its property com.rocketmq.remoting.frameMaxLength is higher",
			be.Uint64(messages[queueOffsetAt:]), p.stream.Name(), len(messages), frameMax)
		c.Warn("RocketMQ consumer may be stuck at a large message", err.Error())
		c.RecordRefused("a consumer may be stuck", err)
	}
	if count > 1 && int64(count) < p.countMax && next >= p.end && len(messages) < sendBytes {
		p.notBefore = time.Now().Add(pullDelay)
	}
	p.offset = next
	p.answer(success, messages)
}

// answer ends p. messages are from peek.
func (p *pull) answer(code int32, messages []byte) {
	out := &p.c.Out
	out.Lock()
	p.c.PrepareAnswer()
	if !p.oneWay && !out.Dead() {
		out.Buf = header{code: code, opaque: p.opaque, flag: flagAnswer}.appendHead(out.Buf, len(messages),
			number("nextBeginOffset", int64(p.offset)), number("minOffset", int64(p.first)),
			number("maxOffset", int64(max(p.end, p.offset))), number("suggestWhichBrokerId", 0))
		if len(messages) > fetchBytes { // a small part would keep the whole buffer, and be charged only itself
			out.AppendShared(messages, p.buffer)
		} else {
			out.Buf = append(out.Buf, messages...)
		}
	}
	out.Unlock()
	if messages != nil {
		p.pass(messages, p.offset)
	}
	p.release()
}

// fail ends p with an error.
func (p *pull) fail(err error) {
	p.c.refuse(p.call, err)
	p.release()
}

// release leaves the cursor of p to the next pull.
func (p *pull) release() {
	c, ps := p.c, &p.c.pulls
	delete(ps.active, p)
	if other := ps.idle[p.key]; other != nil {
		c.closeCursor(other)
	}
	if p.timer != nil {
		p.timer.Stop()
	}
	p.idleForTick, p.fetched = false, false
	container.Put(&ps.idle, p.key, p.cursor)
	c.charge(p.cursor)
	c.tickSoon()
}

// charge charges the user for the present memory of cur.
func (c *conn) charge(cur *cursor) {
	if more := cur.memory() - cur.charged; more != 0 {
		c.ChargeMemory(int64(more))
		cur.charged += more
	}
}

func (c *conn) closeCursor(cur *cursor) {
	cur.setStream(nil)
	c.Out.Lock()
	cur.pacer.Close()
	c.ChargeMemoryLocked(int64(-cur.charged))
	c.Out.Unlock()
	c.srv.Counters.Consumers.Add(-1)
}

// sweepCursors closes the cursors that no pull has used since the last sweep. A client does not say when it has given
// up a queue.
func (c *conn) sweepCursors() {
	ps := &c.pulls
	for key, cur := range ps.idle {
		if cur.idleForTick {
			c.closeCursor(cur)
			delete(ps.idle, key)
		}
		cur.idleForTick = true
	}
	ps.idle, ps.active = protocol.Compacted(ps.idle, &ps.deletions), protocol.Compacted(ps.active, &ps.deletions)
}

// endPulls answers the pulls that wait; the others end with their jobs. The Go client would not notice the close, and
// wait for half a minute.
func (c *conn) endPulls() {
	for p := range c.pulls.active {
		if p.waiting == p {
			p.waiting = nil
			p.answer(nothingNew, nil)
		}
	}
}

func (c *conn) closeCursors() {
	for _, cur := range c.pulls.idle {
		c.closeCursor(cur)
	}
	c.pulls = pulls{}
}
