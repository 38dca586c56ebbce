package store

import (
	"hash/crc32"
	"sync/atomic"
	"syscall"
)

// A FileRegion is the content of a message as a part of a file, for sendfile(2). It is the Memory of a message from
// ReadRegions. The file stays open and unchanged until the last reference is released, or the store is closed.
type FileRegion struct {
	File   syscall.Conn
	Offset int64 // of the content in File
	Size   int   // bytes

	s    *Store
	file *file
	refs atomic.Int32
}

// Retain adds n references.
func (l *FileRegion) Retain(n int32) { l.refs.Add(n) }

// Release drops n references.
func (l *FileRegion) Release(n int32) {
	if l.refs.Add(-n) == 0 {
		l.s.unpin(l.file)
	}
}

const (
	regionMin  = 16 << 10 // smallest content of a region, in bytes: reading several smaller messages at once costs less
	regionsMax = 4 << 20  // most bytes that one call of ReadRegions covers, unless its first message has more
)

// ReadRegions is like Read, but leaves the content of a large message in its file if accept returns true. The Body of
// such a message is nil, and its Memory is a *FileRegion. maxBytes limits only the other messages.
//
// A record has one checksum for its whole body. So no part of a message with a region is checked, and accept sees
// unchecked parts. A reader goroutine calls accept.
func (q *Queue) ReadRegions(
	from, to uint64, maxBytes int, accept func(*Message) bool, done func([]Message, error),
) {
	q.read(regionsRequest(from, to, maxBytes, accept, done))
}

func regionsRequest(
	from, to uint64, maxBytes int, accept func(*Message) bool, done func([]Message, error),
) *readRequest {
	return &readRequest{
		wanted: []Range{{from, to}}, max: max(maxBytes, regionsMax), copyMax: maxBytes, acceptRegion: accept,
		done: done,
	}
}

// appendRegion appends the message at p to out as a FileRegion, and reports whether it did.
func (r *readRequest) appendRegion(p location, out []Message) (_ []Message, ok bool) {
	size := p.layout.content(p.size)
	if r.acceptRegion == nil || size < regionMin {
		return out, false
	}
	conn, ok := p.file.f.(syscall.Conn)
	if !ok {
		return out, false
	}
	var h header
	rec := make([]byte, int64(p.size)-size+p.layout.shared()) // all but the content
	if n, _ := p.file.f.ReadAt(rec, int64(p.off)); n < len(rec) || !h.isAt(rec, r.q.id, p) {
		return out, false // fetch reports the fault
	}
	start := int64(p.off) + int64(len(rec))
	if h.isReference() {
		if crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC {
			return out, false // a damaged reference could point to the data of another queue
		}
		ref, _ := parseReference(rec)
		start = ref.start()
	}
	out = append(out, Message{})
	m := &out[len(out)-1]
	h.message(rec[recordHeader:], m)
	m.Body = nil
	if !r.acceptRegion(m) {
		*m = Message{}
		return out[:len(out)-1], false
	}
	l := &FileRegion{File: conn, Offset: start, Size: int(size), s: r.q.s, file: p.file}
	l.refs.Store(1)
	p.file.pins.Add(1)
	p.file.exposed.Store(true)
	m.Memory = l
	return out, true
}
