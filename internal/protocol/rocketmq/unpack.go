package rocketmq

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"context"
	"io"
	"sync"

	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// Clients compress bodies from 4 KiB on. A body is stored without compression, because the clients of other protocols
// would not unpack it, and the Go client unpacks only zlib.

// The bits of a send's sysFlag.
const (
	compressedFlag = 0x001
	codecMask      = 0x700
	lz4Codec       = 0x100
	zstdCodec      = 0x200
	zlibCodec      = 0x300 // or none
)

// An unpacker has the decoders and the memory for one body.
type unpacker struct {
	in       bytes.Reader
	out      bytes.Buffer
	zlib     io.ReadCloser
	decoders recordbatch.Decoders
}

var unpackers = sync.Pool{New: func() any { return new(unpacker) }}

func (u *unpacker) release() {
	const keptMax = 1 << 20 // bytes
	u.in.Reset(nil)
	if u.out.Cap() > keptMax {
		u.out = bytes.Buffer{}
	}
	unpackers.Put(u)
}

// unpack decompresses the body of s. The memory is charged until the next flush.
func (c *conn) unpack(s *sending, sysFlag int64) (err error) {
	if c.Out.Overdrawn() {
		c.flush() // a connection that waits has no such charge
	}
	ctx, cancel := context.WithTimeout(c.life, requestTimeout)
	defer cancel()
	var late error
	noRoom := c.withRoom(ctx, func() (kept int) {
		s.unpacker = unpackers.Get().(*unpacker)
		late = c.Access().VHost.Options().Account.Unpack(ctx, false, func() int {
			packed := s.body
			s.body, err = s.unpacker.unpack(packed, sysFlag, c.srv.BodyMax)
			return len(packed) + s.unpacker.out.Len()
		})
		kept = 3 * len(s.body) // here, in the write, and in the stream
		c.producer.withheld += kept
		return kept
	})
	return cmp.Or(noRoom, late, err)
}

// unpack returns a compressed body without compression, in the memory of u. limit is its most bytes.
func (u *unpacker) unpack(body []byte, sysFlag int64, limit int) ([]byte, error) {
	u.in.Reset(body)
	u.out.Reset()
	r, err := u.reader(sysFlag & codecMask)
	if err == nil {
		_, err = u.out.ReadFrom(io.LimitReader(r, int64(limit)+1))
	}
	if err != nil {
		return nil, refusef(illegalMessage, "the body cannot be decompressed: %v", err)
	}
	return u.out.Bytes(), nil
}

func (u *unpacker) reader(codec int64) (_ io.Reader, err error) {
	const lz4Frame, zstdFrame = 3, 4 // in package recordbatch
	switch {
	case codec == lz4Codec:
		return u.decoders.Reader(lz4Frame, &u.in)
	case codec == zstdCodec:
		return u.decoders.Reader(zstdFrame, &u.in)
	case codec != zlibCodec && codec != 0:
		return nil, refusef(illegalMessage, "the codec %d is unknown", codec>>8)
	case u.zlib != nil:
		return u.zlib, u.zlib.(zlib.Resetter).Reset(&u.in, nil)
	}
	u.zlib, err = zlib.NewReader(&u.in)
	return u.zlib, err
}
