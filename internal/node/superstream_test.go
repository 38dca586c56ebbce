package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/freeport"
)

// A superClient speaks as much of the stream protocol as the test of super streams needs.
type superClient struct {
	t *testing.T
	net.Conn
}

func streamRequest(key wire.Key) wire.Frame { return wire.Begin(nil, key).U32(1) }

func dialSuper(t *testing.T, n *Node) superClient {
	nc, err := net.Dial("tcp", n.cfg.StreamPorts.Listeners[0].Addr)
	must(t, err)
	t.Cleanup(func() { nc.Close() })
	must(t, nc.SetDeadline(time.Now().Add(2*time.Minute)))
	c := superClient{t, nc}
	c.ask(streamRequest(wire.PeerProperties).Count(0), wire.OK)
	c.ask(streamRequest(wire.SaslHandshake), wire.OK)
	c.ask(streamRequest(wire.SaslAuthenticate).Text("PLAIN").U16(0).Text("\x00guest\x00guest"), wire.OK)
	c.ask(streamRequest(wire.Open).Text("/"), wire.OK)
	return c
}

// await returns the fields of the next frame with a key, and skips the frames before it.
func (c superClient) await(key wire.Key) []byte {
	c.t.Helper()
	for {
		var size uint32
		must(c.t, binary.Read(c, binary.BigEndian, &size))
		frame := make([]byte, size)
		_, err := io.ReadFull(c, frame)
		must(c.t, err)
		if wire.Key(binary.BigEndian.Uint16(frame)) == key {
			return frame[4:]
		}
	}
}

// ask sends a request, checks the code of its response, and returns the fields after it.
func (c superClient) ask(f wire.Frame, want wire.Code) []byte {
	c.t.Helper()
	_, err := c.Write(f.End())
	must(c.t, err)
	key := wire.Key(binary.BigEndian.Uint16(f.End()[4:]))
	fields := c.await(key | wire.Response)
	if got := wire.Code(binary.BigEndian.Uint16(fields[4:])); got != want {
		c.t.Fatalf("command %d: code %d, want %d", key, got, want)
	}
	return fields[6:]
}

// wantStreams sends a request whose response is a list of streams.
func (c superClient) wantStreams(f wire.Frame, want ...string) {
	c.t.Helper()
	if got := c.ask(f, wire.OK); !bytes.Equal(got, wire.Begin(nil, 0).Texts(want).End()[8:]) {
		c.t.Errorf("got %q, want %v", got, want)
	}
}

// A stream client creates a super stream on one node, and clients of both protocols use it on the other.
func TestSuperStreamInCluster(t *testing.T) {
	t.Parallel()
	nodes := two(t, func(c *config.Config) {
		c.StreamPorts.Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	})
	a, b, ch := dialSuper(t, nodes[0]), dialSuper(t, nodes[1]), dial(t, nodes[1])
	streams := []string{"s-d", "s-c", "s-b", "s-a"}
	create := streamRequest(wire.CreateSuperStream).Text("s").Texts(streams).Texts([]string{"0", "1", "2", "3"}).
		Properties(wire.Properties{{Name: "super-stream-routing", Value: "hash"}})
	a.ask(create, wire.OK)
	b.ask(create, wire.StreamAlreadyExists)
	b.wantStreams(streamRequest(wire.Partitions).Text("s"), streams...)

	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	eventually(t, "each node leads two partitions", func() bool {
		led := 0
		for _, name := range streams {
			if q, err := v.Queue(name, nil); err == nil && !q.Look().Away {
				led++
			}
		}
		return led == 2
	})

	must(t, ch.Qos(10, 0, false))
	for i, key := range []string{"ab", "abc", "1", "order.2024.eu.123456"} { // their hashes modulo 4 are 0 to 3
		b.wantStreams(streamRequest(wire.Route).Text(key).Text("s"), streams[i])
		must(t, ch.Publish("s", key, false, false, client.Publishing{}))
		got, err := ch.Consume(streams[i], "", false, false, false, false, client.Table{"x-stream-offset": "first"})
		must(t, err)
		if (<-got).RoutingKey != key {
			t.Errorf("the first message of %s is not the one with the key %s", streams[i], key)
		}
	}

	// Partition 1 is for the second member of a group.
	subscribe := streamRequest(wire.Subscribe).U8(7).Text(streams[1]).U16(uint16(wire.First)).U16(1).Properties(
		wire.Properties{
			{Name: "single-active-consumer", Value: "true"}, {Name: "name", Value: "g"},
			{Name: "super-stream", Value: "s"},
		})
	update := func(c superClient) string {
		fields := c.await(wire.ConsumerUpdate)
		answer := wire.Begin(nil, wire.ConsumerUpdate|wire.Response).U32(binary.BigEndian.Uint32(fields))
		_, err := c.Write(answer.Code(wire.OK).U16(uint16(wire.None)).End())
		must(t, err)
		return fmt.Sprint(fields[5] == 1, " ")
	}
	a.ask(subscribe, wire.OK)
	active := update(a)
	b.ask(subscribe, wire.OK)
	active += update(a) + update(b)
	if active != "true false true " {
		t.Errorf("the first, the first again and the second member are active: %s", active)
	}
	b.await(wire.Deliver)

	a.ask(streamRequest(wire.DeleteSuperStream).Text("s"), wire.OK)
	b.await(wire.MetadataUpdate)
	b.ask(streamRequest(wire.Partitions).Text("s"), wire.StreamDoesNotExist)
	b.ask(streamRequest(wire.DeleteSuperStream).Text("s"), wire.StreamDoesNotExist)
}
