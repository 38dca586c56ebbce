package protocol

// An Outcome is the answer to a publish.
type Outcome uint8

// The outcomes. If the queues of a publish answer differently, the later one in this list counts. The values combine
// in that way with a bitwise or.
const (
	Accepted Outcome = 0 // by all queues; also a publish that has no queue
	Failed   Outcome = 1 // a queue has no leader or cannot store, or the node has no majority
	Rejected Outcome = 3 // the vhost is full, or a queue has refused the message with a queue.Refusal
)

// Confirms puts the answers of queues into the order of the publishes, so that one frame can confirm many. Publishes
// are numbered from 1. The zero value is ready for use, and the outbox's mutex guards a Confirms.
//
// A Channel has its own Confirms. A protocol needs this type only to publish past the exchanges.
type Confirms struct {
	reported uint64 // number of the last publish that Report has passed on
	resolved uint64 // number of the last publish before the window
	// window has for each publish its Outcome so far in the two highest bits, and below them the number of queues that
	// have yet to answer. It is a ring whose length is a power of two.
	window   []uint32
	head, n  int
	refusals []refusal // of the publishes after reported and up to resolved, in order
}

// A refusal is a publish that was not accepted.
type refusal struct {
	number  uint64
	outcome Outcome
}

const (
	outcomeShift = 30
	queuesMask   = 1<<outcomeShift - 1

	// The entries of a publish that went to no queue.
	failedEntry   = uint32(Failed) << outcomeShift
	rejectedEntry = uint32(Rejected) << outcomeShift
)

// Add adds the next publish and returns its number. Call it before any of its queues can answer.
func (c *Confirms) Add(queues int) (number uint64) {
	c.add(uint32(queues))
	return c.last()
}

// last returns the number of the last publish that was added.
func (c *Confirms) last() uint64 { return c.resolved + uint64(c.n) }

// add appends an entry to the window.
func (c *Confirms) add(entry uint32) {
	if c.n == len(c.window) {
		ring := make([]uint32, max(16, 2*len(c.window)))
		for i := range c.n {
			ring[i] = c.window[(c.head+i)&(len(c.window)-1)]
		}
		c.window, c.head = ring, 0
	}
	c.window[(c.head+c.n)&(len(c.window)-1)] = entry
	c.n++
	if entry&queuesMask == 0 {
		c.advance()
	}
}

// Resolve records the answer of one queue. It ignores a number that is not in the window.
func (c *Confirms) Resolve(number uint64, o Outcome) {
	i := number - c.resolved - 1
	if number <= c.resolved || i >= uint64(c.n) {
		return
	}
	entry := &c.window[(c.head+int(i))&(len(c.window)-1)]
	*entry = (*entry - 1) | uint32(o)<<outcomeShift
	if i == 0 {
		c.advance()
	}
}

// advance removes publishes from the start of the window as long as all their queues have answered.
func (c *Confirms) advance() {
	for c.n > 0 {
		entry := c.window[c.head]
		if entry&queuesMask != 0 {
			return
		}
		c.resolved++
		if entry != 0 {
			c.refusals = append(c.refusals, refusal{c.resolved, Outcome(entry >> outcomeShift)})
		}
		c.head = (c.head + 1) & (len(c.window) - 1)
		c.n--
	}
	if len(c.window) > 1<<12 {
		c.window, c.head = nil, 0
	}
}

// due reports whether Report has anything to pass on.
func (c *Confirms) due() bool { return c.resolved > c.reported }

// Report calls f for each run of consecutive publishes with the same outcome, in order, up to the first publish that
// still waits for a queue. Each publish is reported once.
func (c *Confirms) Report(f func(first, last uint64, o Outcome)) {
	for rest := c.refusals; len(rest) > 0; {
		first := rest[0]
		if first.number-1 > c.reported {
			f(c.reported+1, first.number-1, Accepted)
		}
		n := 1
		for n < len(rest) && rest[n] == (refusal{first.number + uint64(n), first.outcome}) {
			n++
		}
		c.reported = rest[n-1].number
		f(first.number, c.reported, first.outcome)
		rest = rest[n:]
	}
	c.refusals = c.refusals[:0]
	if c.due() {
		f(c.reported+1, c.resolved, Accepted)
		c.reported = c.resolved
	}
}
