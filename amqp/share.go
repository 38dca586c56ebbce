package amqp

import (
	"math/rand/v2"
	"sync/atomic"
)

// A BodyID identifies a body that several messages share, such as the copies of a publish in the queues of a fanout.
// The log stores such a body once, and a link between nodes carries it once. Bodies with the same ID and the same size
// are equal, on all nodes and across restarts. Zero means that the body has no ID.
type BodyID uint64

// SharedBodyMin is the size of the smallest body that gets a BodyID, in bytes. For a smaller body a reference would
// save too little.
const SharedBodyMin = 1 << 10

// lastBodyID starts at a random number, so that processes need not agree on ranges. IDs are compared only among the
// bodies that a segment or a link has at one time. Two processes that have each given out n IDs have used the same
// number with a probability of 2n/2^64.
var lastBodyID atomic.Uint64

func init() { lastBodyID.Store(rand.Uint64()) }

// NewBodyID returns an ID that no other body has.
func NewBodyID() BodyID {
	for {
		if id := lastBodyID.Add(1); id != 0 {
			return BodyID(id)
		}
	}
}

// shareMemoryFrom is the memory of all queues' copies, in bytes, from which a small message is shared instead.
const shareMemoryFrom = 16 << 10

// Share prepares m for several queues. It returns an equal message with one reference for the caller, or nil if sharing
// would not pay. The queues keep that message instead of a copy each, and a body of SharedBodyMin or more has a BodyID.
func (m *Message) Share(queues int) *Message {
	size := m.Footprint()
	if queues < 2 || m.shared || m.Size < SharedBodyMin && queues*(size+messageSize) < shareMemoryFrom {
		return nil
	}
	var c *Message
	if size > adoptMax && m.Dense() {
		c = m.withSameBody(m.Address, m.Header)
		c.copyFields(m)
	} else {
		b := TightBuffer(size)
		c = m.CopyTo(b, b.data)
	}
	c.shared = true
	if c.BodyID == 0 && c.Size >= SharedBodyMin {
		c.BodyID = NewBodyID()
	}
	return c
}
