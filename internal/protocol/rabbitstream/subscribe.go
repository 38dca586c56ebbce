package rabbitstream

import (
	"errors"
	"math"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
)

// A subscription reads one stream.
type subscription struct {
	// immutable
	c          *conn
	use        *use
	id         uint8
	since      time.Time
	offset     wire.Offset
	properties wire.Properties
	member     *stream.Member // nil unless it is a single active consumer

	// owned by the reader
	elected bool // the last ConsumerUpdate has made it active

	// Guarded by c.Out. Only the reader changes reading, so it may read it without the lock.
	reading   *stream.ChunkSubscription // nil while a single active consumer waits
	credit    int64                     // chunks
	delivered int64                     // messages
	pacer     protocol.Pacer
}

// The queue finds this interface by a type assertion.
var _ queue.Buffered = (*subscription)(nil)

func (c *conn) subscribe(cmd *wire.Command) {
	var code wire.Code // 0 unless the queue is a stream that the user may read
	var stream *broker.Queue
	err := c.Access().Consume(cmd.Stream, func(q *broker.Queue) error {
		if q.IsStream() {
			stream, code = q, c.addSubscription(q, cmd)
		}
		return nil
	})
	e, _ := errors.AsType[*amqp.Error](err)
	switch {
	case code == wire.OK && err != nil: // the permission was lost meanwhile
		c.ApplyRevocation(connection.Revocation{Read: map[string]error{stream.Name(): err}})
	case code == wire.OK: // addSubscription has responded
	case code != 0:
		c.respond(cmd, code)
	case err == nil || e != nil && (e.Code == amqp.NotFound || e.Code == amqp.ResourceLocked):
		c.respond(cmd, c.missing())
	default:
		c.respond(cmd, wire.AccessRefused)
	}
}

// propertiesMax is the size limit of a subscription's properties, which stay in memory. They are also headers of the
// event consumer.created, which have to fit a frame of AMQP. It is enough for a thousand filter values.
const propertiesMax = 64 << 10

// addSubscription adds a subscription. If that succeeds it responds, before the first delivery.
func (c *conn) addSubscription(q *broker.Queue, cmd *wire.Command) wire.Code {
	single, _ := cmd.Properties.Lookup("single-active-consumer")
	group, named := cmd.Properties.Lookup("name")
	switch {
	case c.subscriptions[cmd.ID] != nil:
		return wire.SubscriptionIDAlreadyExists
	case cmd.Properties.Size() > propertiesMax, single == "true" && (!named || len(group) > wire.ReferenceMax):
		return wire.PreconditionFailed
	}
	if !c.hasRoomFor(subscriptionFootprint(cmd.Properties)) {
		return wire.PreconditionFailed
	}
	s := &subscription{
		c: c, use: c.use(q), id: cmd.ID, offset: cmd.Offset, properties: cmd.Properties, credit: int64(cmd.Credit),
		since: time.Now(),
	}
	if s.use == nil {
		return wire.StreamNotAvailable
	}
	response := c.response(cmd, wire.OK)
	if single == "true" {
		s.member = &stream.Member{Group: group, Partition: -1, Elected: s.onElected}
		if super, ok := cmd.Properties.Lookup("super-stream"); ok {
			s.member.Partition = c.Access().VHost.PartitionIndex(super, cmd.Stream)
		}
		// Join first, so that a client that subscribes after the response is behind s in the group.
		q.AsStream().Join(s.member)
		c.send(response)
	} else if err := s.start(s.offset, response.End()); err != nil {
		return c.codeOf(err)
	}
	s.emitEvent(true)
	c.ChargeMemory(subscriptionFootprint(s.properties))
	c.Out.Lock()
	defer c.Out.Unlock()
	container.Put(&c.subscriptions, s.id, s)
	return wire.OK
}

// start begins to read at an offset. If that succeeds, it sends the frame first before any delivery.
func (s *subscription) start(at wire.Offset, first []byte) error {
	c := s.c
	reading := &stream.ChunkSubscription{
		Subscriber: s, Start: startOf(at), TakesRegions: c.takesUnverified(),
		Credit: int(min(s.credit, math.MaxInt32)), // no runner changes it now
	}
	for _, p := range s.properties {
		if strings.HasPrefix(p.Name, "filter.") {
			reading.Filters = append(reading.Filters, p.Value)
		}
	}
	unfiltered, _ := s.properties.Lookup("match-unfiltered")
	reading.Unfiltered = unfiltered == "true"
	return s.use.q.AsStream().Subscribe(reading, func() {
		c.Out.Lock()
		defer c.Out.Unlock()
		s.reading = reading
		c.Out.Prepare()
		c.Out.Buf = append(c.Out.Buf, first...)
		c.Out.Wake()
	})
}

func startOf(o wire.Offset) queue.Start {
	switch o.Type {
	case wire.First:
		return queue.AtFirst()
	case wire.Last:
		return queue.AtLast()
	case wire.AtOffset:
		return queue.AtOffset(o.Value)
	case wire.AtTimestamp:
		return queue.AtTime(time.UnixMilli(int64(o.Value)))
	}
	return queue.Start{}
}

// stop stops reading, if s does. It keeps its credit.
func (s *subscription) stop() {
	if s.reading == nil {
		return
	}
	s.c.Flush()
	s.reading.Unsubscribe()
	s.c.Out.Lock()
	defer s.c.Out.Unlock()
	s.reading = nil
}

func (c *conn) unsubscribe(cmd *wire.Command) {
	s := c.subscriptions[cmd.ID]
	if s == nil {
		c.respond(cmd, wire.SubscriptionIDDoesNotExist)
		return
	}
	c.removeSubscription(s)
	s.use.dropIfIdle()
	c.respond(cmd, wire.OK)
}

func (c *conn) removeSubscription(s *subscription) {
	s.stop()
	if s.member != nil {
		s.use.q.AsStream().Quit(s.member)
	}
	s.emitEvent(false)
	c.ChargeMemory(-subscriptionFootprint(s.properties))
	c.Out.Lock()
	defer c.Out.Unlock()
	delete(c.subscriptions, s.id)
	s.pacer.Close()
}

// credit has a response only after a fault, and that has no correlation id.
func (c *conn) credit(cmd *wire.Command) {
	s, code := c.subscriptions[cmd.ID], wire.SubscriptionIDDoesNotExist
	if s != nil {
		c.Out.Lock()
		s.credit += int64(cmd.Credit)
		c.Out.Unlock()
		code = wire.PreconditionFailed // a quirk of RabbitMQ: the credit of a waiting consumer counts all the same
	}
	switch {
	case s == nil || s.reading == nil:
		c.send(wire.Begin(nil, wire.Credit|wire.Response).Code(c.counted(code)).U8(cmd.ID))
	case cmd.Credit > 0:
		c.AddEvent(s.use.q.Queue, s.reading.Grant(int(cmd.Credit)))
	}
}

// Outbox implements queue.Buffered.
func (s *subscription) Outbox() queue.Outbox { return &s.c.Out }

// Room implements stream.Subscriber.
func (s *subscription) Room() int {
	o := &s.c.Out
	o.Lock()
	defer o.Unlock()
	q := s.use.q
	allowance := s.c.Allowance(&s.pacer, q, q.Queue)
	if allowance == 0 {
		return 0
	}
	return min(allowance, s.c.Room(q.Queue))
}

// Deliver implements stream.Subscriber.
func (s *subscription) Deliver(ch *stream.Chunk) {
	c, o := s.c, &s.c.Out
	o.Lock()
	defer o.Unlock()
	if o.Dead() {
		return
	}
	s.credit--
	s.delivered += int64(ch.Count)
	s.pacer.CountChunk(s.use.q.Queue, int(ch.Count), int(ch.Size))
	s.c.Sent += int64(ch.Count)
	o.Prepare()
	o.Buf = wire.AppendDeliver(o.Buf, c.deliverVersion, s.id, ch.Committed, &ch.Header, ch.Len())
	if len(ch.Regions) == 0 {
		o.AppendShared(ch.Data, ch.Buffer)
	}
	for _, region := range ch.Regions {
		o.AppendFile(region)
	}
	o.Wake()
}
