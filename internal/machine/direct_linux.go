package machine

import (
	"errors"
	"io"
	"strconv"
	"sync"
	"syscall"
	"unsafe"
)

// directBlock is the size of the largest direct read, in bytes.
const directBlock = 256 << 10

// directBuffers holds *[]byte of directBlock bytes, at addresses that are aligned as O_DIRECT requires.
var directBuffers = sync.Pool{New: func() any {
	b := make([]byte, directBlock+blockSize)
	skip := -uintptr(unsafe.Pointer(&b[0])) % blockSize
	b = b[skip:][:directBlock]
	return &b
}}

// ReadDirect implements DirectReader. It opens the file again by its descriptor, which works for a deleted file too.
// Setting O_DIRECT on the descriptor itself would affect the other readers and the writers.
func (f OSFile) ReadDirect(p []byte, off int64) (n int, err error) {
	fd := -1
	err = f.control("open", func(own int) (err error) {
		const flags = syscall.O_RDONLY | syscall.O_DIRECT | syscall.O_CLOEXEC
		fd, err = syscall.Open("/proc/self/fd/"+strconv.Itoa(own), flags, 0)
		return err
	})
	if err != nil { // no O_DIRECT in this file system, or no /proc
		return f.ReadAt(p, off)
	}
	defer syscall.Close(fd)
	buf := directBuffers.Get().(*[]byte)
	defer directBuffers.Put(buf)
	for n < len(p) {
		at := off + int64(n)
		skip := int(at % blockSize)
		size := min(directBlock, (skip+len(p)-n+blockSize-1)&^(blockSize-1))
		switch got, err := syscall.Pread(fd, (*buf)[:size], at-int64(skip)); {
		case errors.Is(err, syscall.EINTR):
		case errors.Is(err, syscall.EINVAL): // the disk has larger blocks
			return f.ReadAt(p, off)
		case err != nil:
			return n, err
		case got <= skip:
			return n, io.EOF
		default:
			n += copy(p[n:], (*buf)[skip:got])
		}
	}
	return n, nil
}
