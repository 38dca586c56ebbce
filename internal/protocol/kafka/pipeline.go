package kafka

import (
	"slices"
	"time"
)

// Java's producer sends batches of 16 KiB, and at most five at a time. If each request went to its stream at once, the
// five would split into two groups that wait for each other's syncs. So the reader collects the requests of a busy
// producer, and one sync covers all five. docs/decisions/0043-kafka.md has the measurements.
const (
	// pipelineDepth is the most unanswered requests of an idempotent producer: max.in.flight.requests.per.connection.
	pipelineDepth = 5
	// pipelineBytes is the size in bytes from which requests are worth a sync of their own.
	pipelineBytes = 128 << 10
	// pipelineDelay is the longest wait for further requests.
	pipelineDelay = 2 * time.Millisecond
	// pipelineTimeouts is the number of vain waits in a row after which a producer no longer counts as busy.
	pipelineTimeouts = 2
)

// A pipeline decides when the reader submits the Produce requests that it has collected. A producer counts as busy only
// after it has had pipelineDepth unanswered requests. So a producer that waits for each answer is never delayed.
type pipeline struct {
	requests, bytes int       // collected
	deadline        time.Time // of the collected requests; zero unless they wait
	timeoutsLeft    int       // 0 unless the producer is busy
}

// add counts a request of size bytes. unanswered includes that request.
func (p *pipeline) add(size, unanswered int) {
	p.requests++
	p.bytes += size
	if unanswered >= pipelineDepth {
		p.timeoutsLeft = pipelineTimeouts
	}
}

// waits reports whether the collected requests wait for more, until p.deadline. Otherwise the caller must submit them.
func (p *pipeline) waits(now time.Time) bool {
	switch {
	case p.timeoutsLeft == 0 || p.requests == 0 || p.requests >= pipelineDepth || p.bytes >= pipelineBytes:
	case p.deadline.IsZero():
		p.deadline = now.Add(pipelineDelay)
		return true
	case now.Before(p.deadline):
		return true
	default:
		p.timeoutsLeft--
	}
	*p = pipeline{timeoutsLeft: p.timeoutsLeft}
	return false
}

// flushSoon submits the collected batches, now or within pipelineDelay. Any other Flush submits them sooner. The reader
// calls flushSoon before each read, which may replace the read buffer.
func (c *conn) flushSoon() {
	p := &c.producer
	if !p.pipeline.waits(time.Now()) {
		c.flushNow()
		return
	}
	if p.timer == nil {
		p.timer = time.AfterFunc(pipelineDelay, c.wake)
	} else if len(p.buffers) == 0 {
		p.timer.Reset(pipelineDelay)
	}
	if buf := c.In.Buffer(); buf != nil && !slices.Contains(p.buffers, buf) {
		buf.Retain(1)
		p.buffers = append(p.buffers, buf)
	}
}

// flushNow submits the collected batches, and ends the wait of flushSoon.
func (c *conn) flushNow() {
	p := &c.producer
	if len(p.buffers) > 0 {
		p.timer.Stop()
	}
	c.Flush()
	for _, buf := range p.buffers {
		buf.Release(1)
	}
	p.buffers = slices.Delete(p.buffers, 0, len(p.buffers))
}
