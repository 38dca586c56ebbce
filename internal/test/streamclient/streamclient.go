// Package streamclient connects a few clients of the stream protocol to a node, for the tests of the management API,
// the metrics, mqctl and the web pages. It is not for testing the protocol itself.
package streamclient

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// Listen adds a listener for the stream protocol, on a free port. It becomes the last of node.Node.Addrs.
func Listen(cfg *config.Config) {
	cfg.StreamPorts.Listeners = []config.Listener{{Name: "test", Addr: "127.0.0.1:0"}}
}

// Fill connects three clients as guest, which stay until the test ends, and returns the names of their connections.
// Each of them connects to the next of addrs, in a circle. With one address the names are in ascending order.
//
// The first creates the stream "log" and publishes three chunks: 10 and 10 messages by publisher 0, named "orders", and
// 5 by publisher 1. One more message is refused, because its publisher does not exist. The second stores offset 7 as
// "audit", and has two subscriptions: 0 gets the first chunk and has no more credit, and 1 is the active member of the
// group "billing", with all messages and a credit of 7. Subscription 2 of the third waits in that group with a credit
// of 10.
func Fill(t testing.TB, addrs ...string) (names [3]string) {
	t.Helper()
	var all [3]*client
	for i := range all {
		all[i] = dial(t, addrs[i%len(addrs)])
	}
	if len(addrs) == 1 {
		slices.SortFunc(all[:], func(a, b *client) int { return strings.Compare(a.name(), b.name()) })
	}
	for i, role := range []string{"writer", "reader", "standby"} {
		all[i].open(role)
		names[i] = all[i].name()
	}
	writer, reader, standby := all[0], all[1], all[2]
	writer.call(request(wire.Create).Text("log").Properties(nil))
	writer.call(request(wire.DeclarePublisher).U8(0).Text("orders").Text("log"))
	writer.call(request(wire.DeclarePublisher).U8(1).Text("").Text("log"))
	writer.publish(0, 1, 10, wire.PublishConfirm)
	writer.publish(0, 11, 10, wire.PublishConfirm)
	writer.publish(1, 1, 5, wire.PublishConfirm)
	writer.publish(9, 1, 1, wire.PublishError)

	reader.send(wire.Begin(nil, wire.StoreOffset).Text("audit").Text("log").U64(7))
	reader.call(subscribe(0, 1).Properties(nil))
	reader.await(wire.Deliver)
	group := wire.Properties{{Name: "name", Value: "billing"}, {Name: "single-active-consumer", Value: "true"}}
	reader.call(subscribe(1, 10).Properties(group))
	correlation := binary.BigEndian.Uint32(reader.await(wire.ConsumerUpdate))
	reader.send(wire.Begin(nil, wire.ConsumerUpdate|wire.Response).U32(correlation).Code(wire.OK).U16(first))
	for range 3 {
		reader.await(wire.Deliver)
	}
	standby.call(subscribe(2, 10).Properties(group))
	for _, c := range []*client{reader, standby} { // the response follows the effects of earlier commands
		c.call(request(wire.QueryOffset).Text("audit").Text("log"))
	}
	return names
}

// Lookups connects as guest, and returns the codes of the responses to two requests about a name: for a publisher on
// the stream of that name, and for the route of a key through the exchange of that name.
func Lookups(t testing.TB, addr, name string) (publisher, route wire.Code) {
	c := dial(t, addr)
	c.open("lookups")
	publisher = c.ask(request(wire.DeclarePublisher).U8(0).Text("").Text(name))
	return publisher, c.ask(request(wire.Route).Text("k").Text(name))
}

// first is the type of offset that means the beginning of a stream.
const first = uint16(wire.First)

func request(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

func subscribe(id uint8, credit uint16) wire.Frame {
	return request(wire.Subscribe).U8(id).Text("log").U16(first).U16(credit)
}

type client struct {
	net.Conn
	t testing.TB
}

func dial(t testing.TB, addr string) *client {
	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	nc.SetDeadline(time.Now().Add(2 * time.Minute))
	return &client{nc, t}
}

// name returns the broker's name for the connection.
func (c *client) name() string { return c.LocalAddr().String() + " -> " + c.RemoteAddr().String() }

// open performs the handshake. role becomes the connection_name.
func (c *client) open(role string) {
	c.call(request(wire.PeerProperties).Properties(wire.Properties{{Name: "connection_name", Value: role}}))
	c.call(request(wire.SaslHandshake))
	c.call(withBytes(request(wire.SaslAuthenticate).Text("PLAIN"), "\x00guest\x00guest"))
	c.call(request(wire.Open).Text("/"))
}

// withBytes appends a short string with a length of four bytes.
func withBytes(f wire.Frame, s string) wire.Frame { return f.U16(0).Text(s) }

// publish publishes n messages with ids from the given one on, and waits for the answer.
func (c *client) publish(publisher uint8, id uint64, n int, answer wire.Key) {
	f := wire.Begin(nil, wire.Publish).U8(publisher).Count(n)
	for i := range uint64(n) {
		f = withBytes(f.U64(id+i), "\x00\x53\x75\xa0\x05hello") // one data section of AMQP 1.0
	}
	c.send(f)
	c.await(answer)
}

// send sends a frame, and returns its key.
func (c *client) send(f wire.Frame) wire.Key {
	b := f.End()
	if _, err := c.Write(b); err != nil {
		c.t.Fatal(err)
	}
	return wire.Key(binary.BigEndian.Uint16(b[wire.SizeBytes:]))
}

// ask sends a request, and returns the code of its response.
func (c *client) ask(f wire.Frame) wire.Code {
	return wire.Code(binary.BigEndian.Uint16(c.await(c.send(f) | wire.Response)[4:]))
}

// call sends a request, whose response must be OK.
func (c *client) call(f wire.Frame) {
	if code := c.ask(f); code != wire.OK {
		c.t.Fatalf("request %q: code %d", f.End(), code)
	}
}

// await reads up to the next frame with the given key, and returns its fields.
func (c *client) await(key wire.Key) []byte {
	for {
		frame := c.read(binary.BigEndian.Uint32(c.read(wire.SizeBytes)))
		if wire.Key(binary.BigEndian.Uint16(frame)) == key {
			return frame[4:]
		}
	}
}

func (c *client) read(n uint32) []byte {
	b := make([]byte, n)
	if _, err := io.ReadFull(c, b); err != nil {
		c.t.Fatal(err)
	}
	return b
}
