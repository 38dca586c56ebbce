package amqp091

import "github.com/warrenmq/warren/amqp"

// confirms tracks the unconfirmed publishes of a channel in confirm mode. They are confirmed in publish order, so that
// one basic.ack with multiple set covers many.
type confirms struct {
	first uint64 // number of the last publish before the window
	// window has for each publish the number of queues that have yet to answer, plus the bit refused if one has
	// refused. It is a ring whose length is a power of two.
	window []uint32
	head   int
	n      int
	sent   uint64 // number of the last publish whose ack or nack was sent
	nacks  []uint64
	listed bool // the channel is in conn.dirty
}

const refused = 1 << 31

// register adds the next publish, which went to n queues. n is refused for a publish that was not routed.
func (c *confirms) register(n uint32) {
	if c.n == len(c.window) {
		ring := make([]uint32, max(16, 2*len(c.window)))
		for i := range c.n {
			ring[i] = c.window[(c.head+i)&(len(c.window)-1)]
		}
		c.window, c.head = ring, 0
	}
	c.window[(c.head+c.n)&(len(c.window)-1)] = n
	c.n++
	if n&^refused == 0 {
		c.advance()
	}
}

// settle records a queue's answer for the publish numbered seq.
func (c *confirms) settle(seq uint64, ok bool) {
	i := seq - c.first - 1
	if seq <= c.first || i >= uint64(c.n) {
		return
	}
	p := &c.window[(c.head+int(i))&(len(c.window)-1)]
	if !ok {
		*p |= refused
	}
	*p--
	if i == 0 {
		c.advance()
	}
}

// advance removes publishes from the start of the window as long as all their queues have answered.
func (c *confirms) advance() {
	for c.n > 0 {
		left := c.window[c.head]
		if left&^refused != 0 {
			return
		}
		c.first++
		if left&refused != 0 {
			c.nacks = append(c.nacks, c.first)
		}
		c.head = (c.head + 1) & (len(c.window) - 1)
		c.n--
	}
	if len(c.window) > 1<<12 {
		c.window, c.head = nil, 0
	}
}

func (c *confirms) due() bool { return c.first > c.sent }

// append encodes all confirms that are due: one ack for each run of accepted publishes, and nacks between them.
func (c *confirms) append(b []byte, ch amqp.ChannelID) []byte {
	for _, tag := range c.nacks {
		if tag-1 > c.sent {
			b = amqp.AppendAck(b, ch, tag-1, tag-1-c.sent > 1)
		}
		b = amqp.AppendNack(b, ch, tag, false)
		c.sent = tag
	}
	c.nacks = c.nacks[:0]
	if c.first > c.sent {
		b = amqp.AppendAck(b, ch, c.first, c.first-c.sent > 1)
		c.sent = c.first
	}
	return b
}
