package crash

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

// A streamVisit is the work of one connection of the stream protocol. Any response code is fine, because streams are
// deleted meanwhile and ids may be in use; but each request has a response, and the broker keeps the connection.
type streamVisit struct {
	*streamclient.Conn
	s *soak
}

// soakIDs is the number of ids for publishers and subscriptions, and of the references in a stream.
const soakIDs = 8

func (s *soak) visitStreams() {
	c, err := streamclient.Dial(s.t, s.p.streamAddr)
	if err != nil {
		s.t.Errorf("a stream client cannot connect: %v", err)
		return
	}
	defer c.Close()
	v := streamVisit{c, s}
	c.Handle = v.react
	acts := []func() error{v.produce, v.produce, v.produce, v.subscribe, v.subscribe, v.track, v.leave, v.listen}
	for i := 1 + rand.IntN(40); i > 0 && err == nil; i-- {
		err = acts[rand.IntN(len(acts))]()
	}
	switch k := rand.IntN(4); {
	case err != nil:
	case k == 0:
		s.pause(time.Second) // it stops reading, and is cut
	case k > 1:
		_, err = c.Call(streamclient.Request(wire.Close).Code(wire.OK).Text("OK"))
	}
	if err != nil {
		s.t.Errorf("a stream client fails: %v", err)
	}
}

// react handles deliveries and elections.
func (v streamVisit) react(key wire.Key, fields []byte) error {
	switch key {
	case wire.Deliver:
		if ch := takeChunk(v.Conn, fields); !ch.intact {
			return fmt.Errorf("the chunk at offset %d has a wrong CRC", ch.offset)
		}
	case wire.ConsumerUpdate:
		v.Send(wire.Begin(nil, key|wire.Response).U32(binary.BigEndian.Uint32(fields)).Code(wire.OK).U16(0))
	}
	return nil
}

// stream returns the name of any stream. The large one is used most.
func (v streamVisit) stream() string {
	if rand.IntN(8) == 0 {
		return soakQueue(v.s.firstStream())
	}
	return v.s.anyStream()
}

func soakID() uint8         { return uint8(rand.IntN(soakIDs)) }
func soakReference() string { return fmt.Sprint("name", soakID()) }

// produce declares a publisher and publishes. One with a name repeats some ids that the stream has.
func (v streamVisit) produce() (err error) {
	id, stream, reference, next := soakID(), v.stream(), "", uint64(0)
	if rand.IntN(2) == 0 {
		reference = soakReference()
		next, _, err = v.Query(wire.QueryPublisherSequence, reference, stream)
		if err != nil {
			return err
		}
		next -= min(next, rand.Uint64N(5))
	}
	_, _, err = v.Ask(streamclient.Request(wire.DeclarePublisher).U8(id).Text(reference).Text(stream))
	if err != nil {
		return err
	}
	for range 1 + rand.IntN(10) {
		body := v.s.message().Body
		bodies := make([][]byte, 1+rand.IntN(min(100, 1+200_000/len(body))))
		for i := range bodies {
			bodies[i] = body
		}
		v.Publish(id, next, bodies...)
		next += uint64(len(bodies))
	}
	return nil
}

// subscribe subscribes at any kind of place. Some subscriptions are single active consumers, and some have a filter.
func (v streamVisit) subscribe() error {
	starts := []wire.Offset{
		{Type: wire.First}, {Type: wire.First}, {Type: wire.Last}, {Type: wire.Next},
		{Type: wire.AtOffset, Value: rand.Uint64N(10_000)},
		{Type: wire.AtTimestamp, Value: uint64(time.Now().UnixMilli() - 1000)},
	}
	properties := []wire.Properties{
		nil, nil, {{Name: "filter.0", Value: "none"}},
		{{Name: "single-active-consumer", Value: "true"}, {Name: "name", Value: fmt.Sprint("name", rand.IntN(2))}},
	}
	f := streamclient.Subscribe(soakID(), v.stream(), starts[rand.IntN(len(starts))], rand.IntN(300))
	_, _, err := v.Ask(f.Properties(properties[rand.IntN(len(properties))]))
	return err
}

// track stores some offsets, and queries one.
func (v streamVisit) track() error {
	stream := v.stream()
	for range rand.IntN(20) {
		v.Send(wire.Begin(nil, wire.StoreOffset).Text(soakReference()).Text(stream).U64(rand.Uint64N(10_000)))
	}
	_, _, err := v.Query(wire.QueryOffset, soakReference(), stream)
	return err
}

// leave ends a publisher or a subscription.
func (v streamVisit) leave() error {
	key := []wire.Key{wire.DeletePublisher, wire.Unsubscribe}[rand.IntN(2)]
	_, _, err := v.Ask(streamclient.Request(key).U8(soakID()))
	return err
}

// listen takes deliveries for up to a second, with short breaks.
func (v streamVisit) listen() (err error) {
	for i := rand.IntN(10); i > 0 && err == nil; i-- {
		v.s.pause(rand.N(100 * time.Millisecond))
		_, _, err = v.Ask(streamclient.Request(wire.StreamStats).Text(v.stream()))
	}
	return err
}
