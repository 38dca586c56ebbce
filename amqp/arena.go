package amqp

import (
	"sync/atomic"
	"unsafe"
)

// An Arena holds copies of messages that outlive the read buffers they arrived in. A connection reads up to 256 KiB at
// a time, and a waiting message of a few bytes would otherwise keep the whole read buffer allocated. Consecutive copies
// share a buffer. The zero Arena is ready for use, by one goroutine at a time.
type Arena struct {
	buf  *Buffer // holds one reference while it is being filled
	used int     // bytes of buf
}

const (
	arenaTiny  = 512      // bytes, if the first copy fits: very many queues may each hold one small message
	arenaFirst = 4 << 10  // bytes
	arenaMax   = 16 << 10 // bytes: one message that nobody settles can keep this much allocated
	// adoptMax is the size of the largest message that is always copied, in bytes.
	adoptMax = 32 << 10

	messageSize = int(unsafe.Sizeof(Message{}))
)

// A Budget counts the memory that several holders of buffers use together. A Budget does not enforce its limit: holders
// check Full and then take less. A nil Budget counts nothing and is never full.
type Budget struct {
	Limit int64 // bytes
	used  atomic.Int64

	// Holders counts the holders that keep some memory even while the budget is full. They maintain the count.
	Holders atomic.Int64
}

// Add counts n more bytes; n is negative when memory is released.
func (b *Budget) Add(n int64) {
	if b != nil {
		b.used.Add(n)
	}
}

// Used returns the number of bytes in use.
func (b *Budget) Used() int64 { return b.used.Load() }

// Full reports whether the limit has been reached.
func (b *Budget) Full() bool { return b != nil && b.used.Load() >= b.Limit }

// Adopt returns m or a copy of m, with one reference that the caller must release, and charges the memory to the
// budget. A message from Share is never copied, and any other small message always is. A large message keeps its
// buffers, unless the budget is full and the message is not Dense.
func (a *Arena) Adopt(m *Message, budget *Budget) *Message {
	n := m.Footprint()
	if m.shared || n > adoptMax && (m.Dense() || !budget.Full()) {
		m.Retain(1)
		m.Charge(budget)
		return m
	}
	b, dst := a.Take(n, budget)
	return m.CopyTo(b, dst)
}

// Take returns n bytes and the buffer that contains them, with one reference that the caller must release.
func (a *Arena) Take(n int, budget *Budget) (*Buffer, []byte) {
	if n > arenaMax/4 {
		b := NewBuffer(n)
		b.charge(budget)
		return b, b.data[:n]
	}
	if a.buf == nil || len(a.buf.data)-a.used < n {
		size := arenaFirst
		if a.buf != nil {
			size = min(max(2*len(a.buf.data), arenaFirst), arenaMax)
		} else if n <= arenaTiny {
			size = arenaTiny
		}
		a.Shrink()
		a.buf = newBuffer(size)
		a.buf.charge(budget)
	}
	at := a.used
	a.used += n
	a.buf.Retain(1)
	return a.buf, a.buf.data[at:a.used:a.used]
}

// Shrink releases the buffer that is being filled. Call it when nothing taken from the arena is in use any more, or
// when no message is expected for a while.
func (a *Arena) Shrink() {
	if a.buf != nil {
		a.buf.Release(1)
		*a = Arena{}
	}
}

// Footprint returns the approximate memory of the buffer that is being filled, in bytes. The buffer keeps the Message
// structs of all its copies, including the released copies.
func (a *Arena) Footprint() int {
	if a.buf == nil {
		return 0
	}
	return len(a.buf.data) + a.buf.used*messageSize
}

// Empty reports whether a holds no memory.
func (a *Arena) Empty() bool { return a.buf == nil }
