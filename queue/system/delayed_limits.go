package system

import "github.com/warrenmq/warren/internal/container"

// A DelayLimit is the most that may wait for one queue. The zero value means no limit.
type DelayLimit struct {
	Queue           string // "" for the messages without a queue
	Messages, Bytes int64
	Queues          int // in the vhost
}

// delayedCounts has what waits for each queue with a DelayLimit. The log does not know the destinations, so the counts
// begin anew with each leader.
type delayedCounts struct {
	byQueue   map[string]*delayedCount
	byMessage map[uint64]countedMessage
}

type delayedCount struct {
	queue           string
	messages, bytes int64
}

type countedMessage struct {
	in    *delayedCount
	bytes int64
}

// countedTimers is the memory of a countedMessage in its map, in timers.
const countedTimers = 6

// spareCounts is the number of counts for queues that are deleted. Further queues share a count, or a client could get
// new room by declaring queue after queue.
const spareCounts = 16

// roomFor returns the count to which a message would be added; nil if the message exceeds l.
func (c *delayedCounts) roomFor(l DelayLimit, bytes int64) *delayedCount {
	if c.byQueue[l.Queue] == nil && len(c.byQueue) >= l.Queues+spareCounts {
		l.Queue = ""
	}
	n := c.byQueue[l.Queue]
	if n == nil {
		n = &delayedCount{queue: l.Queue}
	}
	if n.messages >= l.Messages || n.bytes+bytes > l.Bytes {
		return nil
	}
	return n
}

// add counts message seq in n, which may be nil.
func (c *delayedCounts) add(n *delayedCount, seq uint64, bytes int64) {
	if n != nil {
		n.messages, n.bytes = n.messages+1, n.bytes+bytes
		container.Put(&c.byQueue, n.queue, n)
		container.Put(&c.byMessage, seq, countedMessage{n, bytes})
	}
}

// remove reverts add, if message seq was counted.
func (c *delayedCounts) remove(seq uint64) {
	m, counted := c.byMessage[seq]
	if !counted {
		return
	}
	delete(c.byMessage, seq)
	m.in.messages, m.in.bytes = m.in.messages-1, m.in.bytes-m.bytes
	if m.in.messages == 0 {
		delete(c.byQueue, m.in.queue)
	}
	if len(c.byMessage) == 0 {
		*c = delayedCounts{}
	}
}
