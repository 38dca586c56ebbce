package store

import (
	"hash/crc32"
	"sync"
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

	crcBefore, crcAfter uint32 // the record's checksum without the content, and with it
}

// verifyBuffers holds buffers that are small enough to stay in a CPU's cache.
var verifyBuffers = sync.Pool{New: func() any { return new([128 << 10]byte) }}

// Verify reads the content, and reports whether the whole record is intact. After false, Read reports the fault. Verify
// waits for the disk. Verify and sendfile together copy the content once, whereas Read and a write copy it twice.
func (l *FileRegion) Verify() bool {
	buf := verifyBuffers.Get().(*[128 << 10]byte)
	defer verifyBuffers.Put(buf)
	crc := l.crcBefore
	for at := 0; at < l.Size; at += len(buf) {
		part := buf[:min(len(buf), l.Size-at)]
		if n, _ := l.file.f.ReadAt(part, l.Offset+int64(at)); n < len(part) {
			return false
		}
		crc = crc32.Update(crc, castagnoli, part)
	}
	return crc == l.crcAfter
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
// A record has one checksum for its whole body. So no part of a message with a region is checked before
// FileRegion.Verify, and accept sees unchecked parts. A reader goroutine calls accept.
func (q *Queue) ReadRegions(
	from, to uint64, maxBytes int, accept func(*Message) bool, done func([]Message, error),
) {
	q.read(regionsRequest(from, to, maxBytes, accept, done))
}

func regionsRequest(
	from, to uint64, maxBytes int, accept func(*Message) bool, done func([]Message, error),
) *readRequest {
	return &readRequest{
		wanted: []Range{{From: from, To: to}}, max: max(maxBytes, regionsMax), copyMax: maxBytes, acceptRegion: accept,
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
	before, after := crc32.Checksum(rec[recordHeader:], castagnoli), h.bodyCRC
	if h.isReference() {
		if before != after {
			return out, false // a damaged reference could point to the data of another queue
		}
		ref, _ := parseReference(rec)
		start, before, after = ref.start(), 0, ref.crc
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
	l.crcBefore, l.crcAfter = before, after
	l.refs.Store(1)
	p.file.pins.Add(1)
	p.file.exposed.Store(true)
	m.Memory = l
	return out, true
}
