package perf

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

const (
	streamHead     = wire.SizeBytes + 4 // bytes of a frame's size, key and version
	streamFrameMax = 1 << 20            // proposed to the broker, in bytes
)

// A streamConn is a client connection of the stream protocol. One goroutine may read while another one writes.
type streamConn struct {
	*conn
	in   *bufio.Reader
	left int // bytes of the current frame that are not consumed
}

// connectStream opens a socket, which is closed when ctx ends.
func connectStream(ctx context.Context, e Endpoint, i int) (*streamConn, error) {
	c, err := connect(ctx, e, i)
	if err != nil {
		return nil, err
	}
	return &streamConn{conn: c, in: bufio.NewReaderSize(c.nc, readBuffer)}, nil
}

// dialStream opens a connection and logs in, without heartbeats. The connection is closed when ctx ends.
func dialStream(ctx context.Context, e Endpoint, i int) (*streamConn, error) {
	e = e.withDefaults()
	c, err := connectStream(ctx, e, i)
	if err != nil {
		return nil, err
	}
	if err := c.logIn(e); err != nil {
		return nil, fmt.Errorf("log in at %s: %w", e.Addrs[i%len(e.Addrs)], err)
	}
	return c, nil
}

func (c *streamConn) logIn(e Endpoint) error {
	product := wire.Properties{{Name: "product", Value: "Warren perf"}}
	if err := c.call(request(wire.PeerProperties).Properties(product).End()); err != nil {
		return err
	}
	if err := c.call(request(wire.SaslHandshake).End()); err != nil {
		return err
	}
	// The secret's length has four bytes; Text appends the lower two.
	secret := "\x00" + e.User + "\x00" + e.Password
	if err := c.call(request(wire.SaslAuthenticate).Text("PLAIN").U16(0).Text(secret).End()); err != nil {
		return err
	}
	if _, err := c.expect(wire.Tune, 0); err != nil {
		return err
	}
	if _, err := c.nc.Write(wire.Begin(nil, wire.Tune).U32(streamFrameMax).U32(0).End()); err != nil {
		return err
	}
	return c.call(request(wire.Open).Text(e.Vhost).End())
}

// request begins a request. Only one request is open at a time, so all requests have the same correlation id.
func request(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

// frameKey returns the key of the frame that begins b.
func frameKey(b []byte) wire.Key { return wire.Key(binary.BigEndian.Uint16(b[wire.SizeBytes:])) }

// call sends a request and waits for its response. Any code but OK is an error.
func (c *streamConn) call(frame []byte) error {
	if _, err := c.nc.Write(frame); err != nil {
		return err
	}
	const correlation = 4 // bytes
	key := frameKey(frame)
	b, err := c.expect(key|wire.Response, correlation+2)
	if err != nil {
		return err
	}
	if code := wire.Code(binary.BigEndian.Uint16(b[correlation:])); code != wire.OK {
		return fmt.Errorf("stream command %d: response code %d", key, code)
	}
	return nil
}

// expect skips the rest of the current frame, and returns the first n bytes of the next frame's fields, valid until the
// next read. It fails if that frame has another key, or does not come in time.
func (c *streamConn) expect(key wire.Key, n int) ([]byte, error) {
	if err := c.skip(); err != nil {
		return nil, err
	}
	b, err := c.in.Peek(streamHead)
	if err != nil {
		return nil, err
	}
	c.left = wire.SizeBytes + int(binary.BigEndian.Uint32(b))
	if got := frameKey(b); got != key || c.left < streamHead+n {
		return nil, fmt.Errorf("a frame of %d bytes with key %#x instead of %#x", c.left, got, key)
	}
	b, err = c.in.Peek(streamHead + n)
	if err != nil {
		return nil, err
	}
	return b[streamHead:], nil
}

// skip reads the rest of the current frame without looking at it, and renews the deadline for reading.
func (c *streamConn) skip() error {
	c.nc.SetReadDeadline(time.Now().Add(callTimeout))
	_, err := c.in.Discard(c.left)
	c.left = 0
	return err
}
