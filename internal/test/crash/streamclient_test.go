package crash

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"time"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// listenForStreams gives a broker that is not started yet a port for the stream protocol.
func (p *process) listenForStreams() {
	p.streamAddr = freeport.Addr()
	p.settings += "\nstream.listeners.tcp.1 = " + p.streamAddr + "\n"
}

// A streamClient is a connection of the stream protocol, for one goroutine. It reads only when it is told to.
type streamClient struct {
	conn net.Conn
	in   *bufio.Reader
	out  chan []byte // sending must not wait for a broker that waits for the client to read
	// handle gets the frames that are not responses. The fields are valid until the next frame is read.
	handle func(key wire.Key, fields []byte) error
	frame  []byte
}

// dialStream opens a connection of the stream protocol, which the caller must close.
func (p *process) dialStream() (*streamClient, error) {
	conn, err := net.DialTimeout("tcp", p.streamAddr, startTimeout)
	if err != nil {
		return nil, err
	}
	c := &streamClient{conn: conn, in: bufio.NewReader(conn), out: make(chan []byte, 1<<14)}
	c.handle = func(wire.Key, []byte) error { return nil }
	go func() { // ends with close
		for b := range c.out {
			conn.Write(b) // after an error reading fails too
		}
	}()
	const login = "\x00guest\x00guest"
	for _, f := range []wire.Frame{
		request(wire.PeerProperties).Properties(nil),
		request(wire.SaslHandshake),
		request(wire.SaslAuthenticate).Text("PLAIN").U16(0).Text(login), // its length has four bytes
		request(wire.Open).Text("/"),
	} {
		if _, err := c.demand(f); err != nil {
			c.close()
			return nil, err
		}
	}
	return c, nil
}

// close cuts the connection.
func (c *streamClient) close() {
	c.conn.Close()
	close(c.out)
}

// request begins a frame that has a response.
func request(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

func (c *streamClient) send(f wire.Frame) { c.out <- f.End() }

// read reads a frame, and passes it to handle unless it is a response.
func (c *streamClient) read() (key wire.Key, fields []byte, err error) {
	c.conn.SetReadDeadline(time.Now().Add(startTimeout))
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
	case key&wire.Response == 0:
		err = c.handle(key, fields)
	}
	return key, fields, err
}

// readUntil reads frames until done reports true.
func (c *streamClient) readUntil(done func() bool) (err error) {
	for err == nil && !done() {
		_, _, err = c.read()
	}
	return err
}

// ask sends a request, and returns the code of its response and the fields after it.
func (c *streamClient) ask(f wire.Frame) (wire.Code, []byte, error) {
	c.send(f)
	for {
		key, fields, err := c.read()
		if err != nil {
			return 0, nil, err
		}
		if key&wire.Response != 0 && key != wire.Credit|wire.Response {
			return wire.Code(binary.BigEndian.Uint16(fields[4:])), fields[6:], nil
		}
	}
}

// demand is ask for a request that has to succeed.
func (c *streamClient) demand(f wire.Frame) ([]byte, error) {
	sent := f.End() // End writes to the frame, which the sending goroutine reads from now on
	code, fields, err := c.ask(f)
	if err == nil && code != wire.OK {
		err = fmt.Errorf("code %d for %q", code, sent)
	}
	return fields, err
}

// query returns a publisher's highest id or a stored offset, depending on key; 0 if there is none.
func (c *streamClient) query(key wire.Key, reference, stream string) (uint64, wire.Code, error) {
	code, fields, err := c.ask(request(key).Text(reference).Text(stream))
	if err != nil {
		return 0, 0, err
	}
	return binary.BigEndian.Uint64(fields), code, nil
}

// dataSection begins an AMQP 1.0 message that has only a body. The body's length follows, in four bytes.
const dataSection = 0x005375b0

// publish sends bodies with consecutive ids in one frame.
func (c *streamClient) publish(publisher uint8, first uint64, bodies ...[]byte) {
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

// subscribeAt begins a Subscribe, without its properties.
func subscribeAt(id uint8, stream string, at wire.Offset, credit int) wire.Frame {
	f := request(wire.Subscribe).U8(id).Text(stream).U16(uint16(at.Type))
	if at.Type >= wire.AtOffset {
		f = f.U64(at.Value)
	}
	return f.U16(uint16(credit))
}

// A streamChunk is the content of a Deliver.
type streamChunk struct {
	subscription uint8
	offset       uint64
	entries      []byte
	intact       bool // the CRC is right
}

// take parses the fields of a Deliver, and gives its credit back.
func (c *streamClient) take(fields []byte) streamChunk {
	c.send(wire.Begin(nil, wire.Credit).U8(fields[0]).U16(1))
	head, entries := fields[1:49], fields[49:]
	intact := binary.BigEndian.Uint32(head[32:]) == crc32.ChecksumIEEE(entries)
	return streamChunk{fields[0], binary.BigEndian.Uint64(head[24:]), entries, intact}
}

// bodies returns the bodies of an intact chunk whose messages are from streamClient.publish.
func (ch streamChunk) bodies() (list [][]byte) {
	var e chunk.StreamEntry
	for rest, ok := e.Parse(ch.entries); ok; rest, ok = e.Parse(rest) {
		list = append(list, e.Data[8:])
	}
	return list
}
