package amqp

import (
	"sync"
	"sync/atomic"
)

// bufferSizes are the sizes of pooled buffers, in bytes. The first size is for an Arena. From bufferMin to bufferMax
// each size is twice the previous size, so at most half of a buffer is unused. The sizes above are for single large
// frames, and are closer together.
var bufferSizes = [...]int{
	arenaTiny, bufferMin / 2, bufferMin, 8 << 10, 16 << 10, 32 << 10, 64 << 10, 128 << 10, bufferMax,
	320 << 10, 400 << 10, 520 << 10, 640 << 10, 800 << 10, 1040 << 10, 1280 << 10, 1600 << 10,
	2080 << 10, 2560 << 10, 3200 << 10, 4160 << 10, 5120 << 10, 6400 << 10, pooledMax,
}

// Sizes of buffers, in bytes.
const (
	bufferMin = 4 << 10 // of the smallest buffer from NewBuffer

	// bufferMax is the size of the largest buffer for many frames. It holds two frames of RabbitMQ's default frame_max,
	// so that consecutive frames of a large body need not be moved.
	bufferMax = 256 << 10
	pooledMax = 8320 << 10
)

var bufferPools [len(bufferSizes)]sync.Pool

// A Buffer is a reference-counted block of memory, together with the Messages that are slices of the block. The
// buffer's creator fills it once. The bytes do not change while anybody else holds a reference. At zero references the
// buffer returns to a pool. A negative count is a bug in a holder, and panics.
type Buffer struct {
	data  []byte
	refs  atomic.Int32
	class int8 // index of bufferSizes, -1 if not pooled

	budget atomic.Pointer[Budget] // charged for this buffer; nil: none

	// Owned by the creator.
	first          Message // allocated with the buffer, since many buffers have only one
	pages          [][]Message
	used           int          // number of Messages handed out
	refersToOthers bool         // some Messages refer to other buffers
	attached       *attachments // nil before the first Attach
}

// messagePage is the number of Messages allocated at a time, after the first.
const messagePage = 16

// NewBuffer returns a buffer of at least size bytes with one reference, the caller's.
func NewBuffer(size int) *Buffer { return newBuffer(max(size, bufferMin)) }

func newBuffer(size int) *Buffer {
	class := int8(-1)
	for i, s := range bufferSizes {
		if size <= s {
			class = int8(i)
			break
		}
	}
	if class >= 0 {
		if b, _ := bufferPools[class].Get().(*Buffer); b != nil {
			b.refs.Store(1)
			b.used = 0
			return b
		}
		size = bufferSizes[class]
	}
	b := &Buffer{data: make([]byte, size), class: class}
	b.refs.Store(1)
	return b
}

// TightBuffer is like NewBuffer, for bytes that may be kept for long: size fills at least half of the buffer. So a
// small buffer does not come from a pool.
func TightBuffer(size int) *Buffer {
	if 2*size >= bufferMin/2 {
		return newBuffer(size)
	}
	b := &Buffer{data: make([]byte, max(size, 1)), class: -1}
	b.refs.Store(1)
	return b
}

// Bytes returns the buffer's memory.
func (b *Buffer) Bytes() []byte { return b.data }

// Retain adds n references.
func (b *Buffer) Retain(n int32) {
	if b.refs.Add(n) <= n {
		panic("amqp: a buffer was retained after its release")
	}
}

// Release drops n references.
func (b *Buffer) Release(n int32) {
	left := b.refs.Add(-n)
	if left > 0 {
		return
	}
	if left < 0 {
		panic("amqp: a buffer was released more often than retained")
	}
	b.shrink()
	if checked {
		b.poison()
	}
	if b.class >= 0 {
		bufferPools[b.class].Put(b)
	}
}

// poison overwrites released memory, so that a late reader fails visibly: the bytes become a pattern, and the methods
// of the Messages panic.
func (b *Buffer) poison() {
	b.data[0] = 0xDD
	for n := 1; n < len(b.data); n *= 2 { // doubling, since a loop over bytes is slow under the race detector
		copy(b.data[n:], b.data[:n])
	}
	b.first = Message{Size: poisonedSize}
	for _, page := range b.pages {
		for i := range page {
			page[i] = b.first
		}
	}
}

// unshared reports whether the caller's reference is the only one.
func (b *Buffer) unshared() bool { return b.refs.Load() == 1 }

// reset empties b, so that its only holder can fill it again.
func (b *Buffer) reset() {
	b.shrink()
	b.used = 0
}

// shrink drops everything but the memory itself. The caller must hold the last reference, and no Message of b may be in
// use.
func (b *Buffer) shrink() {
	b.uncharge()
	if b.attached != nil {
		b.attached.release()
	}
	if b.refersToOthers {
		b.refersToOthers, b.first = false, Message{}
		for _, page := range b.pages {
			clear(page)
		}
	}
}

// charge counts b's memory against a budget until the last reference is released. Only the first call for a buffer has
// an effect.
func (b *Buffer) charge(to *Budget) {
	if to != nil && b.budget.Load() == nil && b.budget.CompareAndSwap(nil, to) {
		to.Add(int64(len(b.data)))
		if b.attached != nil {
			b.attached.charge(to)
		}
	}
}

// uncharge undoes charge.
func (b *Buffer) uncharge() {
	if from := b.budget.Load(); from != nil {
		b.budget.Store(nil)
		from.Add(-int64(len(b.data)))
	}
}

// newMessage returns a Message that is valid as long as b. Only b's creator may call it.
func (b *Buffer) newMessage() *Message {
	m := &b.first
	if b.used > 0 {
		page, i := (b.used-1)/messagePage, (b.used-1)%messagePage
		if page == len(b.pages) {
			b.pages = append(b.pages, make([]Message, messagePage))
		}
		m = &b.pages[page][i]
	}
	b.used++
	*m = Message{Expiration: -1, buf: b}
	return m
}
