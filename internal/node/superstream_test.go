package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/internal/test/wait"
)

// dialStream opens a connection of the stream protocol, which ends with the test.
func dialStream(t *testing.T, n *Node) *streamclient.Conn {
	nc, err := bubble.Dial(t, n.cfg.StreamPorts.Listeners[0].Addr)
	must(t, err)
	c := streamclient.New(nc)
	t.Cleanup(c.Close)
	_, err = c.Login("")
	must(t, err)
	return c
}

// wantStreams sends a request whose response is a list of streams.
func wantStreams(t *testing.T, c *streamclient.Conn, f wire.Frame, want ...string) {
	t.Helper()
	if got := c.Expect(t, f, wire.OK); !bytes.Equal(got, wire.Begin(nil, 0).Texts(want).End()[8:]) {
		t.Errorf("got %q, want %v", got, want)
	}
}

// A stream client creates a super stream on one node, and clients of both protocols use it on the other.
func TestSuperStreamInCluster(t *testing.T) { bubble.Run(t, testSuperStreamInCluster) }

func testSuperStreamInCluster(t *testing.T) {
	nodes := two(t, func(c *config.Config) {
		c.StreamPorts.Listeners = []config.Listener{{Name: "test", Addr: freeport.Addr()}}
	})
	a, b, ch := dialStream(t, nodes[0]), dialStream(t, nodes[1]), dial(t, nodes[1])
	streams := []string{"s-d", "s-c", "s-b", "s-a"}
	create := streamclient.Request(wire.CreateSuperStream).Text("s").Texts(streams).Texts([]string{"0", "1", "2", "3"}).
		Properties(wire.Properties{{Name: "super-stream-routing", Value: "hash"}})
	a.Expect(t, create, wire.OK)
	b.Expect(t, create, wire.StreamAlreadyExists)
	wantStreams(t, b, streamclient.Request(wire.Partitions).Text("s"), streams...)

	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	wait.Until(t, "each node leads two partitions", func() bool {
		led := 0
		for _, name := range streams {
			if q, err := v.Queue(name, nil); err == nil && !q.StatsSnapshot().Proxied {
				led++
			}
		}
		return led == 2
	})

	must(t, ch.Qos(10, 0, false))
	for i, key := range []string{"ab", "abc", "1", "order.2024.eu.123456"} { // their hashes modulo 4 are 0 to 3
		wantStreams(t, b, streamclient.Request(wire.Route).Text(key).Text("s"), streams[i])
		must(t, ch.Publish("s", key, false, false, client.Publishing{}))
		got, err := ch.Consume(streams[i], "", false, false, false, false, client.Table{"x-stream-offset": "first"})
		must(t, err)
		if (<-got).RoutingKey != key {
			t.Errorf("the first message of %s is not the one with the key %s", streams[i], key)
		}
	}

	// Partition 1 is for the second member of a group.
	subscribe := streamclient.Subscribe(7, streams[1], wire.Offset{Type: wire.First}, 1).Properties(
		wire.Properties{
			{Name: "single-active-consumer", Value: "true"}, {Name: "name", Value: "g"},
			{Name: "super-stream", Value: "s"},
		})
	update := func(c *streamclient.Conn) string {
		fields := c.Await(t, wire.ConsumerUpdate)
		answer := wire.Begin(nil, wire.ConsumerUpdate|wire.Response).U32(binary.BigEndian.Uint32(fields))
		c.Send(answer.Code(wire.OK).U16(uint16(wire.None)))
		return fmt.Sprint(fields[5] == 1, " ")
	}
	a.Expect(t, subscribe, wire.OK)
	active := update(a)
	b.Expect(t, subscribe, wire.OK)
	active += update(a) + update(b)
	if active != "true false true " {
		t.Errorf("the first, the first again and the second member are active: %s", active)
	}
	b.Await(t, wire.Deliver)

	a.Expect(t, streamclient.Request(wire.DeleteSuperStream).Text("s"), wire.OK)
	b.Await(t, wire.MetadataUpdate)
	b.Expect(t, streamclient.Request(wire.Partitions).Text("s"), wire.StreamDoesNotExist)
	b.Expect(t, streamclient.Request(wire.DeleteSuperStream).Text("s"), wire.StreamDoesNotExist)
}
