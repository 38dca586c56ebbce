package greedy

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// A tenant is the greedy user. It writes frames by hand, since no library pipelines so much, or stops halfway. It never
// gives up: after a refusal it keeps what it has, and tries again until the context ends.
type tenant struct {
	context.Context
	*node
	serial atomic.Int64
}

// retryPause is the tenant's pause after a refusal. Without it a case would measure a flood of refused logins.
const retryPause = 20 * time.Millisecond

// name returns a new name.
func (t *tenant) name() string { return "n" + strconv.FormatInt(t.serial.Add(1), 36) }

func (t *tenant) names(n int) (list []string) {
	for range n {
		list = append(list, t.name())
	}
	return list
}

// repeat calls step until the context ends. step reports whether it has succeeded.
func (t *tenant) repeat(step func() bool) {
	for t.Err() == nil {
		if !step() {
			time.Sleep(retryPause)
		}
	}
}

// A socket is a connection of the tenant. After a failure its methods do nothing.
type socket struct {
	net.Conn
	in     *bufio.Reader
	out    []byte
	failed bool
}

// dial returns a socket that stays open until it fails or the context ends.
func (t *tenant) dial(addr string) *socket {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		return &socket{failed: true}
	}
	context.AfterFunc(t, func() { nc.Close() })
	return &socket{Conn: nc, in: bufio.NewReaderSize(nc, 1<<10)}
}

func (s *socket) check(err error) (ok bool) {
	if err != nil && !s.failed {
		s.failed = true
		s.Close()
	}
	return !s.failed
}

// flush writes the collected output.
func (s *socket) flush() (ok bool) {
	out := s.out
	s.out = out[:0]
	if cap(out) > 1<<20 || s.failed {
		s.out = nil
	}
	if s.failed {
		return false
	}
	_, err := s.Write(out)
	return s.check(err)
}

// write sends a frame that many connections may share.
func (s *socket) write(frame []byte) (ok bool) {
	if !s.failed {
		_, err := s.Write(frame)
		s.check(err)
	}
	return !s.failed
}

// read returns the next n bytes. They are zeros after a failure.
func (s *socket) read(n uint32) []byte {
	b := make([]byte, n)
	if !s.failed {
		_, err := io.ReadFull(s.in, b)
		s.check(err)
	}
	return b
}

// discard drops all further input in the background.
func (s *socket) discard() {
	if !s.failed {
		go io.Copy(io.Discard, s.Conn) // ends when the socket is closed
	}
}

// deaf keeps the kernel from hiding that the tenant does not read.
func (s *socket) deaf() {
	if !s.failed {
		s.Conn.(*net.TCPConn).SetReadBuffer(4 << 10)
	}
}

// post sends a request with the beginning of a body of the given length, and does not read the answer.
func (t *tenant) post(path string, length int, body string) *socket {
	s := t.dial(t.http)
	s.deaf()
	s.out = fmt.Appendf(nil, "POST /api/%s HTTP/1.1\r\nHost: x\r\nAuthorization: Basic %s\r\n"+
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n",
		path, base64.StdEncoding.EncodeToString([]byte("tenant:tenant")), length)
	if s.flush() {
		_, err := io.WriteString(s, body)
		s.check(err)
	}
	return s
}

// A connection speaks AMQP 0-9-1, and has the channel 1 open.
type connection struct{ *socket }

const frameMax = 128 << 10

func (t *tenant) connect() connection {
	c := connection{t.dial(t.amqp)}
	c.out = append(c.out, "AMQP\x00\x00\x09\x01"...)
	c.send(0, &amqp.ConnectionStartOk{Mechanism: "PLAIN", Response: "\x00tenant\x00tenant", Locale: "en_US"})
	c.send(0, &amqp.ConnectionTuneOk{ChannelMax: 2047, FrameMax: frameMax})
	c.send(0, &amqp.ConnectionOpen{VirtualHost: "tenant"})
	c.open(1)
	return c
}

func (c connection) send(ch amqp.ChannelID, m amqp.Method) { c.out = amqp.AppendMethod(c.out, ch, m) }

func (c connection) open(ch amqp.ChannelID) (ok bool) {
	c.send(ch, &amqp.ChannelOpen{})
	return c.await(amqp.IDChannelOpenOk)
}

// await flushes, and reads up to a method. It returns false after a refusal. A refusal of the connection closes it.
func (c connection) await(id amqp.MethodID) (ok bool) {
	for c.flush(); !c.failed; {
		head := c.read(7)
		payload := c.read(binary.BigEndian.Uint32(head[3:]) + 1)
		if head[0] != amqp.FrameMethod {
			continue
		}
		switch amqp.PeekMethod(payload) {
		case id:
			return true
		case amqp.IDChannelClose:
			return false
		case amqp.IDConnectionClose:
			c.check(io.EOF)
		}
	}
	return false
}

// sync waits until the node has handled the earlier frames of a channel.
func (c connection) sync(ch amqp.ChannelID) (ok bool) {
	c.send(ch, &amqp.BasicQos{})
	return c.await(amqp.IDBasicQosOk)
}

func (c connection) declare(queue string, args amqp.Table) {
	c.send(1, &amqp.QueueDeclare{Queue: queue, Durable: true, NoWait: true, Arguments: args})
}

var zeros = make([]byte, frameMax-amqp.FrameOverhead)

// begin collects the first two frames of a persistent message with a body of the given size.
func (c connection) begin(ch amqp.ChannelID, exchange, key string, headers amqp.Table, size int) {
	c.send(ch, &amqp.BasicPublish{Exchange: exchange, RoutingKey: key})
	p := amqp.Properties{Flags: amqp.FlagDeliveryMode | amqp.FlagHeaders, DeliveryMode: 2, Headers: headers}
	c.out = amqp.AppendFrame(c.out, amqp.FrameHeader, ch, amqp.AppendHeader(nil, &p, uint64(size)))
}

// body collects body frames.
func (c connection) body(ch amqp.ChannelID, size int) {
	for ; size > 0; size -= len(zeros) {
		c.out = amqp.AppendFrame(c.out, amqp.FrameBody, ch, zeros[:min(size, len(zeros))])
	}
}

func (c connection) publish(exchange, key string, headers amqp.Table, size int) {
	c.begin(1, exchange, key, headers, size)
	c.body(1, size)
}

// flood pipelines the frames that add collects, in rounds of about 64 KiB. After a refusal it takes a new connection.
func (t *tenant) flood(add func(connection)) {
	c := t.connect()
	t.repeat(func() bool {
		for len(c.out) < 64<<10 {
			add(c)
		}
		ok := c.sync(1)
		if !ok {
			c.check(io.EOF)
			c = t.connect()
		}
		return ok
	})
}

// A streamConnection speaks the stream protocol.
type streamConnection struct{ *socket }

func request(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

// connectStream logs in, and creates the stream s unless it exists.
func (t *tenant) connectStream() streamConnection {
	c := streamConnection{t.dial(t.stream)}
	c.call(request(wire.PeerProperties).Properties(nil))
	c.call(request(wire.SaslHandshake))
	c.call(request(wire.SaslAuthenticate).Text("PLAIN").U16(0).Text("\x00tenant\x00tenant"))
	c.call(request(wire.Open).Text("tenant"))
	c.call(request(wire.Create).Text("s").Properties(nil))
	return c
}

func (c streamConnection) send(f wire.Frame) { c.out = append(c.out, f.End()...) }

// call sends a request, and reports whether the response is OK.
func (c streamConnection) call(f wire.Frame) (ok bool) {
	response := binary.BigEndian.Uint16(f.End()[wire.SizeBytes:]) | uint16(wire.Response)
	c.send(f)
	for c.flush() {
		frame := c.read(binary.BigEndian.Uint32(c.read(wire.SizeBytes)))
		if len(frame) >= 10 && binary.BigEndian.Uint16(frame) == response {
			return wire.Code(binary.BigEndian.Uint16(frame[8:])) == wire.OK
		}
	}
	return false
}
