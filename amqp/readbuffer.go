package amqp

// A ReadBuffer holds the bytes that have arrived on a connection and are not consumed yet. It knows no protocol. Its
// owner reads from the socket into Space, reports the number of bytes with Filled, and consumes them with Want and
// Skip, or with NextFrame. One goroutine uses a ReadBuffer.
//
// The memory is a pooled Buffer: a small one at low load, a large one under load, and none while the connection is
// idle.
type ReadBuffer struct {
	buf  *Buffer
	r, w int // buf.data[r:w] has been read from the socket but not yet consumed
	want int // size of the frame that has arrived in part, bytes; 0: not known

	size    int32 // of the next buffer, bytes
	largest int32 // size of the largest frame so far, up to pooledMax; bytes
}

// Space returns memory to read into; it is never empty. Frames and Messages that were consumed earlier remain valid
// only if their Buffer was retained.
func (r *ReadBuffer) Space() []byte {
	if r.buf == nil {
		r.size = max(r.size, bufferMin)
		r.buf = NewBuffer(int(r.size))
		r.r, r.w = 0, 0
	}
	data := r.buf.Bytes()
	switch {
	case r.r == r.w && r.buf.unshared():
		r.r, r.w = 0, 0
		r.buf.reset()
	case len(data)-r.w < minSpace || r.r > 0 && r.want > len(data)-r.r:
		r.move()
	}
	return r.buf.Bytes()[r.w:r.end()]
}

// end returns the offset up to which the buffer is to be filled. A read goes little beyond a large frame, because the
// next large frame would have to be moved.
func (r *ReadBuffer) end() int {
	if size := len(r.buf.Bytes()); size <= bufferMax {
		return size
	}
	return min(len(r.buf.Bytes()), max(r.r+r.want, r.w)+minSpace)
}

// minSpace is the least free space, in bytes, for which a read is worthwhile.
const minSpace = 512

// move copies the incomplete frame at the end of the buffer to a new buffer. For a frame beyond trusted the space grows
// by doubling as the data arrives. So each byte is moved only a few times, and a header that announces a huge frame
// allocates nothing by itself. The final buffer has minSpace to spare; without it the end of the frame would be moved
// once more.
func (r *ReadBuffer) move() {
	partial := r.buf.Bytes()[r.r:r.w]
	size := max(int(r.size), len(partial)+minSpace)
	if needs := r.want + minSpace; needs > size {
		size = min(needs, max(2*len(partial), r.trusted()))
	}
	next := NewBuffer(size)
	r.w = copy(next.Bytes(), partial)
	r.r = 0
	r.buf.Release(1)
	r.buf = next
}

// trusted returns the bytes that a frame's header alone may allocate. A client that has sent large frames before gets
// the whole buffer at once, so the frame is not moved.
func (r *ReadBuffer) trusted() int { return min(max(4*int(r.largest), bufferMax), pooledMax) }

// Filled reports that n bytes were read into Space.
func (r *ReadBuffer) Filled(n int) {
	room := len(r.buf.Bytes()) - r.w
	r.w += n
	switch {
	case n == room:
		r.Grow()
	case n < bufferMin/2 && r.size > bufferMin:
		r.size /= 2
	}
}

// Grow makes the next buffer larger, as Filled does when a read has filled Space. It is for a caller that has filled
// Space, but reports fewer bytes.
func (r *ReadBuffer) Grow() { r.size = min(4*r.size, bufferMax) }

// Buffer returns the buffer that contains the bytes that were consumed last.
func (r *ReadBuffer) Buffer() *Buffer { return r.buf }

// Len returns the number of bytes that were read but not yet consumed.
func (r *ReadBuffer) Len() int { return r.w - r.r }

// Peek returns the next n bytes, or nil if fewer have arrived.
func (r *ReadBuffer) Peek(n int) []byte {
	if r.w-r.r < n {
		return nil
	}
	return r.buf.Bytes()[r.r : r.r+n]
}

// Want is like Peek, for a frame of known size: if fewer than n bytes have arrived, Space makes room for the others.
func (r *ReadBuffer) Want(n int) []byte {
	r.want = n
	return r.Peek(n)
}

// Skip consumes n bytes that Peek or Want returned.
func (r *ReadBuffer) Skip(n int) {
	r.r += n
	if n > bufferMax {
		r.largest = max(r.largest, int32(min(n, pooledMax)))
	}
}

// Shrink returns the buffer to the pool if everything in it was consumed. Call it before waiting for the socket.
func (r *ReadBuffer) Shrink() {
	if r.buf != nil && r.r == r.w {
		r.buf.Release(1)
		r.buf = nil
	}
}

// Footprint returns the bytes of memory that the next read keeps allocated for an incomplete frame; 0 if there is none.
func (r *ReadBuffer) Footprint() int {
	if r.r == r.w {
		return 0
	}
	return max(len(r.buf.data), min(r.want, r.trusted()))
}

// NextSize returns the size of the buffer that Space uses if no frame is incomplete, in bytes.
func (r *ReadBuffer) NextSize() int {
	if r.buf != nil {
		return len(r.buf.data)
	}
	return int(max(r.size, bufferMin))
}

// UseSmallBuffers makes the next buffer as small as the frames allow, whatever the load.
func (r *ReadBuffer) UseSmallBuffers() {
	r.size, r.largest = bufferMin, 0
	r.Shrink()
}

// Close returns the buffer to the pool.
func (r *ReadBuffer) Close() {
	if r.buf != nil {
		r.buf.Release(1)
		r.buf = nil
	}
	r.r, r.w, r.want = 0, 0, 0
}

// PutBack inserts complete frames in front of the unconsumed data, so that they are consumed next. It copies them.
// Like Space, it may release the present Buffer.
func (r *ReadBuffer) PutBack(frames []byte) {
	next := NewBuffer(len(frames) + r.Len() + minSpace)
	n := copy(next.Bytes(), frames)
	if r.buf != nil {
		n += copy(next.Bytes()[n:], r.buf.Bytes()[r.r:r.w])
		r.buf.Release(1)
	}
	r.buf, r.r, r.w, r.want = next, 0, n, 0
}
