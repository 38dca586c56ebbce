package rocketmq

import "time"

// RocketMQ's producers do not batch. Their threads share one connection, and each waits for the answer to one message.
// If each send went to its stream at once, nearly each would have a sync, a write and a pull of its own. So a busy
// connection collects its sends, and a busy queue its messages. A client with one message at a time is never delayed.
// docs/decisions/0058-rocketmq.md has the measurements.
const (
	// sendDelay is the longest wait for further sends.
	sendDelay = 2 * time.Millisecond
	// sendBytes is the size in bytes from which sends are worth a sync of their own.
	sendBytes = 128 << 10
	// pullDelay is the time between two answers for a queue that gets messages faster than its consumer pulls.
	pullDelay = 5 * time.Millisecond
)

// A pipeline decides when the reader submits the sends that it has collected: when they are half of those that the
// client has at a time. The client prepares the other half during the sync.
type pipeline struct {
	depth    int       // the most unanswered sends since the last wait in vain
	deadline time.Time // of the collected sends; zero unless they wait
	timer    *time.Timer
}

// flushSoon is flush, but the sends of a busy producer may wait for sendDelay. Any other flush submits them sooner.
func (c *conn) flushSoon() {
	p, sends := &c.producer.pipeline, len(c.producer.collected)
	switch {
	case sends == 0 || sends >= p.depth/2 || c.producer.bytes >= sendBytes || c.commits.due:
	case p.deadline.IsZero():
		p.deadline = time.Now().Add(sendDelay)
		if p.timer == nil {
			p.timer = time.AfterFunc(sendDelay, func() { c.Interrupt(func() {}) })
		} else {
			p.timer.Reset(sendDelay)
		}
		fallthrough
	case time.Now().Before(p.deadline):
		c.Out.Flush()
		return
	default:
		p.depth = 0
	}
	c.flush()
}

// flushed ends the wait of flushSoon.
func (p *pipeline) flushed() {
	if !p.deadline.IsZero() {
		p.deadline = time.Time{}
		p.timer.Stop()
	}
}
