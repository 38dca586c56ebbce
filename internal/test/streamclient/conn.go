// Package streamclient is the client of the stream protocol for tests of other things: the cluster, crashes, the
// management API, the metrics, mqctl and the web pages. It builds its frames with the broker's own package wire, so it
// cannot test the protocol itself: internal/test/streamwire does that with an independent codec.
package streamclient

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A Conn is a connection for one goroutine. It reads only when it is told to. The fields of a frame are valid until the
// next frame is read.
type Conn struct {
	// Handle, if not nil, gets the frames that are not responses.
	Handle func(key wire.Key, fields []byte) error

	conn    net.Conn
	in      *bufio.Reader
	out     chan []byte // sending must not wait for a broker that waits for the client to read
	frame   []byte
	closing sync.Once
}

// New returns a Conn that owns nc, and has not logged in. The caller must close the Conn.
func New(nc net.Conn) *Conn {
	c := &Conn{conn: nc, in: bufio.NewReader(nc), out: make(chan []byte, 1<<14)}
	go func() { // ends with Close
		for b := range c.out {
			nc.Write(b) // after an error reading fails too
		}
	}()
	return c
}

// Dial connects and logs in. more is as for Login. The caller must close the Conn.
func Dial(t testing.TB, addr string, more ...wire.Property) (*Conn, error) {
	nc, err := bubble.Dial(t, addr)
	if err != nil {
		return nil, err
	}
	c := New(nc)
	if _, err := c.Login("", more...); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close cuts the connection. It may be called repeatedly.
func (c *Conn) Close() {
	c.conn.Close()
	c.closing.Do(func() { close(c.out) })
}

// Login logs in as guest and opens the vhost "/". name becomes the connection_name, unless it is "". more are further
// peer properties. Login returns the fields of the response to Open.
func (c *Conn) Login(name string, more ...wire.Property) (fields []byte, err error) {
	properties := wire.Properties(more)
	if name != "" {
		properties = append(properties, wire.Property{Name: "connection_name", Value: name})
	}
	for _, f := range []wire.Frame{
		Request(wire.PeerProperties).Properties(properties),
		Request(wire.SaslHandshake),
		withBytes(Request(wire.SaslAuthenticate).Text("PLAIN"), "\x00guest\x00guest"),
		Request(wire.Open).Text("/"),
	} {
		fields, err = c.Call(f)
		if err != nil {
			return nil, err
		}
	}
	return fields, nil
}

// Request begins a frame that has a response.
func Request(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

// Subscribe begins a request for a subscription. Its properties have to follow.
func Subscribe(id uint8, stream string, at wire.Offset, credit int) wire.Frame {
	f := Request(wire.Subscribe).U8(id).Text(stream).U16(uint16(at.Type))
	if at.Type >= wire.AtOffset {
		f = f.U64(at.Value)
	}
	return f.U16(uint16(credit))
}

// withBytes appends a short string with a length of four bytes.
func withBytes(f wire.Frame, s string) wire.Frame { return f.U16(0).Text(s) }

// Send sends a copy of a frame, without waiting.
func (c *Conn) Send(f wire.Frame) { c.out <- bytes.Clone(f.End()) }

// dataSection begins an AMQP 1.0 message that has only a body. The body's length follows, in four bytes.
const dataSection = 0x005375b0

// Publish sends bodies with consecutive ids in one frame.
func (c *Conn) Publish(publisher uint8, first uint64, bodies ...[]byte) {
	b := wire.Begin(nil, wire.Publish).U8(publisher).Count(len(bodies)).End()
	for i, body := range bodies {
		b = binary.BigEndian.AppendUint64(b, first+uint64(i))
		for _, n := range []int{8 + len(body), dataSection, len(body)} {
			b = binary.BigEndian.AppendUint32(b, uint32(n))
		}
		b = append(b, body...)
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-wire.SizeBytes))
	c.out <- b
}

// Read reads a frame, and passes it to Handle unless it is a response. A Close from the broker is an error.
func (c *Conn) Read() (key wire.Key, fields []byte, err error) {
	c.conn.SetReadDeadline(time.Now().Add(wait.Limit))
	var size uint32
	if err := binary.Read(c.in, binary.BigEndian, &size); err != nil {
		return 0, nil, err
	}
	c.frame = append(c.frame[:0], make([]byte, size)...)
	if _, err := io.ReadFull(c.in, c.frame); err != nil {
		return 0, nil, err
	}
	key, fields = wire.Key(binary.BigEndian.Uint16(c.frame)), c.frame[4:]
	switch {
	case key == wire.Close:
		err = fmt.Errorf("the broker closes the connection: %q", fields)
	case key&wire.Response == 0 && c.Handle != nil:
		err = c.Handle(key, fields)
	}
	return key, fields, err
}

// ReadUntil reads frames until done reports true.
func (c *Conn) ReadUntil(done func() bool) (err error) {
	for err == nil && !done() {
		_, _, err = c.Read()
	}
	return err
}

// Await reads up to the next frame with the given key, and returns its fields. An error ends the test.
func (c *Conn) Await(t testing.TB, key wire.Key) []byte {
	t.Helper()
	for {
		got, fields, err := c.Read()
		if err != nil {
			t.Fatal(err)
		}
		if got == key {
			return fields
		}
	}
}

// Ask sends a request, and returns the code of its response and the fields after the code.
func (c *Conn) Ask(f wire.Frame) (wire.Code, []byte, error) {
	c.Send(f)
	for {
		key, fields, err := c.Read()
		if err != nil {
			return 0, nil, err
		}
		if key&wire.Response != 0 && key != wire.Credit|wire.Response {
			return wire.Code(binary.BigEndian.Uint16(fields[4:])), fields[6:], nil
		}
	}
}

// Call is Ask for a request that has to succeed.
func (c *Conn) Call(f wire.Frame) ([]byte, error) {
	code, fields, err := c.Ask(f)
	if err == nil && code != wire.OK {
		err = fmt.Errorf("code %d for %q", code, f.End())
	}
	return fields, err
}

// Expect is Ask for a test, which ends unless the response has the wanted code.
func (c *Conn) Expect(t testing.TB, f wire.Frame, want wire.Code) []byte {
	t.Helper()
	code, fields, err := c.Ask(f)
	if err != nil || code != want {
		t.Fatalf("request %q: code %d, want %d; error: %v", f.End(), code, want, err)
	}
	return fields
}

// Query returns a publisher's highest id or a stored offset, depending on key; 0 if there is none.
func (c *Conn) Query(key wire.Key, reference, stream string) (uint64, wire.Code, error) {
	code, fields, err := c.Ask(Request(key).Text(reference).Text(stream))
	if err != nil {
		return 0, 0, err
	}
	return binary.BigEndian.Uint64(fields), code, nil
}
