package streamclient

import (
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/bubble"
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
	var all [3]*Conn
	for i := range all {
		all[i] = connect(t, addrs[i%len(addrs)])
	}
	if len(addrs) == 1 {
		slices.SortFunc(all[:], func(a, b *Conn) int { return strings.Compare(a.name(), b.name()) })
	}
	for i, role := range []string{"writer", "reader", "standby"} {
		if _, err := all[i].Login(role); err != nil {
			t.Fatal(err)
		}
		names[i] = all[i].name()
	}
	writer, reader, standby := all[0], all[1], all[2]
	writer.Expect(t, Request(wire.Create).Text("log").Properties(nil), wire.OK)
	writer.Expect(t, Request(wire.DeclarePublisher).U8(0).Text("orders").Text("log"), wire.OK)
	writer.Expect(t, Request(wire.DeclarePublisher).U8(1).Text("").Text("log"), wire.OK)
	writer.publishHello(t, 0, 1, 10, wire.PublishConfirm)
	writer.publishHello(t, 0, 11, 10, wire.PublishConfirm)
	writer.publishHello(t, 1, 1, 5, wire.PublishConfirm)
	writer.publishHello(t, 9, 1, 1, wire.PublishError)

	reader.Send(wire.Begin(nil, wire.StoreOffset).Text("audit").Text("log").U64(7))
	reader.Expect(t, subscribe(0, 1).Properties(nil), wire.OK)
	reader.Await(t, wire.Deliver)
	group := wire.Properties{{Name: "name", Value: "billing"}, {Name: "single-active-consumer", Value: "true"}}
	reader.Expect(t, subscribe(1, 10).Properties(group), wire.OK)
	correlation := binary.BigEndian.Uint32(reader.Await(t, wire.ConsumerUpdate))
	answer := wire.Begin(nil, wire.ConsumerUpdate|wire.Response).U32(correlation)
	reader.Send(answer.Code(wire.OK).U16(uint16(wire.First)))
	for range 3 {
		reader.Await(t, wire.Deliver)
	}
	standby.Expect(t, subscribe(2, 10).Properties(group), wire.OK)
	for _, c := range []*Conn{reader, standby} { // the response follows the effects of earlier commands
		c.Expect(t, Request(wire.QueryOffset).Text("audit").Text("log"), wire.OK)
	}
	return names
}

// Lookups connects as guest, and returns the codes of the responses to two requests about a name: for a publisher on
// the stream of that name, and for the route of a key through the exchange of that name.
func Lookups(t testing.TB, addr, name string) (publisher, route wire.Code) {
	c := connect(t, addr)
	_, loginErr := c.Login("lookups")
	publisher, _, publisherErr := c.Ask(Request(wire.DeclarePublisher).U8(0).Text("").Text(name))
	route, _, routeErr := c.Ask(Request(wire.Route).Text("k").Text(name))
	if err := errors.Join(loginErr, publisherErr, routeErr); err != nil {
		t.Fatal(err)
	}
	return publisher, route
}

// subscribe begins a request for a subscription to "log", from its beginning.
func subscribe(id uint8, credit int) wire.Frame {
	return Subscribe(id, "log", wire.Offset{Type: wire.First}, credit)
}

// connect returns a connection that has not logged in, and that ends with the test.
func connect(t testing.TB, addr string) *Conn {
	nc, err := bubble.Dial(t, addr)
	if err != nil {
		t.Fatal(err)
	}
	c := New(nc)
	t.Cleanup(c.Close)
	return c
}

// name returns the broker's name for the connection.
func (c *Conn) name() string {
	return c.conn.LocalAddr().String() + " -> " + c.conn.RemoteAddr().String()
}

// publishHello publishes n messages with ids from the given one on, and waits for the answer.
func (c *Conn) publishHello(t testing.TB, publisher uint8, id uint64, n int, answer wire.Key) {
	f := wire.Begin(nil, wire.Publish).U8(publisher).Count(n)
	for i := range uint64(n) {
		f = withBytes(f.U64(id+i), "\x00\x53\x75\xa0\x05hello") // one data section of AMQP 1.0
	}
	c.Send(f)
	c.Await(t, answer)
}
