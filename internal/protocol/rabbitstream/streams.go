package rabbitstream

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/stream"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// find returns the stream with a name; nil if there is none, or if the queue has another type.
func (c *conn) find(name string) *broker.Queue {
	if t, ok := c.Access().VHost.Table().Resolve(name); ok && broker.QueueOf(t).IsStream() {
		return broker.QueueOf(t)
	}
	return nil
}

// findFor is find for a command that needs a permission, which may checks. The stream is nil unless the code is OK.
func (c *conn) findFor(may func(broker.Access, auth.Kind, string) error, name string) (*broker.Queue, wire.Code) {
	if may(c.Access(), auth.Queue, name) != nil {
		return nil, wire.AccessRefused
	}
	if q := c.find(name); q != nil {
		return q, wire.OK
	}
	return nil, c.missing()
}

// missing returns the code for a stream that this node does not have in its definitions. A node that is cut off cannot
// tell whether the stream exists, and clients give up a stream that does not.
func (c *conn) missing() wire.Code {
	if c.CutOff() {
		return wire.StreamNotAvailable
	}
	return wire.StreamDoesNotExist
}

// validName returns the name of a new stream without CR and LF, as RabbitMQ does. ok is false if it is not allowed.
func validName(name string) (_ string, ok bool) {
	name = amqp.StripName(name)
	return name, name != "" && len(name) <= math.MaxUint8 && !amqp.IsReservedName(name)
}

// createArguments are the arguments of Create, which are queue arguments without "x-", and whether each is a number.
var createArguments = map[string]bool{
	"max-length-bytes": true, "max-age": false, "stream-max-segment-size-bytes": true, "initial-cluster-size": true,
	"queue-leader-locator": false, "stream-filter-size-bytes": true,
}

// queueArguments returns the queue arguments for those of Create, and ignores unknown ones. ok is false if a number is
// malformed.
func queueArguments(ps wire.Properties) (args amqp.Table, ok bool) {
	args = amqp.Table{{Name: "x-queue-type", Value: queue.Stream.String()}}
	for _, name := range slices.Sorted(maps.Keys(createArguments)) {
		text, given := ps.Lookup(name)
		if !given {
			continue
		}
		field := amqp.Field{Name: "x-" + name, Value: text}
		if createArguments[name] {
			var err error
			field.Value, err = strconv.ParseInt(text, 10, 64)
			if err != nil {
				return nil, false
			}
		}
		args = append(args, field)
	}
	return args, true
}

func (c *conn) create(cmd *wire.Command) {
	name, ok := validName(cmd.Stream)
	args, readable := queueArguments(cmd.Properties)
	if !ok || !readable {
		c.respond(cmd, wire.PreconditionFailed)
		return
	}
	_, existed := c.Access().VHost.Table().Resolve(name)
	_, _, err := c.Access().DeclareQueue(broker.QueueSpec{Name: name, Durable: true, Args: args})
	code := c.explain("stream not created", err)
	if existed && (code == wire.OK || code == wire.StreamNotAvailable) {
		code = wire.StreamAlreadyExists
	}
	c.respond(cmd, code)
}

// explain is codeOf, and also logs an error, because the protocol has no place for its text.
func (c *conn) explain(msg string, err error) wire.Code {
	if err != nil && c.ShouldLog(err.Error()) {
		c.Log(slog.LevelWarn, msg, "error", err.Error())
	}
	return c.codeOf(err)
}

func (c *conn) delete(cmd *wire.Command) {
	q, code := c.findFor(broker.Access.MayConfigure, cmd.Stream)
	if q != nil {
		_, _, err := c.Access().DeleteQueue(q.Name(), false, false)
		code = c.explain("stream not deleted", err)
	}
	c.respond(cmd, code)
	c.evictDeleted()
}

// noLeader is the reference to a node that stands for none in the response to Metadata.
const noLeader = math.MaxUint16

func (c *conn) metadata(cmd *wire.Command) {
	type place struct {
		code     wire.Code
		leader   uint16
		replicas []uint16
	}
	var nodes []protocol.Address
	reference := func(a protocol.Address) uint16 {
		if !slices.Contains(nodes, a) {
			nodes = append(nodes, a)
		}
		return uint16(slices.Index(nodes, a))
	}
	names := slices.Compact(slices.Sorted(slices.Values(cmd.Streams)))
	places := make([]place, len(names))
	for i, name := range names {
		p := &places[i]
		p.leader = noLeader
		q := c.find(name)
		if q == nil {
			p.code = c.missing()
			continue
		}
		leader, ok, replicas := c.locate(q)
		p.code = wire.StreamNotAvailable
		if !ok {
			continue
		}
		p.code, p.leader = wire.OK, reference(leader)
		for _, a := range replicas {
			p.replicas = append(p.replicas, reference(a))
		}
	}
	f := wire.Begin(nil, wire.Metadata|wire.Response).U32(cmd.Correlation).Count(len(nodes))
	for i, a := range nodes {
		f = f.U16(uint16(i)).Text(a.Host).U32(uint32(a.Port))
	}
	f = f.Count(len(names))
	for i, p := range places {
		f = f.Text(names[i]).Code(p.code).U16(p.leader).Count(len(p.replicas))
		for _, r := range p.replicas {
			f = f.U16(r)
		}
	}
	c.send(f)
}

func (c *conn) streamStats(cmd *wire.Command) {
	q, code := c.findFor(broker.Access.MayRead, cmd.Stream)
	if q == nil {
		c.send(c.response(cmd, code).Count(0))
		return
	}
	st, ok, err := q.Touch()
	if !ok || err != nil {
		c.send(c.response(cmd, wire.StreamNotAvailable).Count(0))
		return
	}
	first, last := st.Stream.First, st.Stream.Tail
	if first == st.Stream.Next {
		first, last = math.MaxUint64, math.MaxUint64 // -1
	}
	c.send(c.response(cmd, wire.OK).Count(3).
		Text("committed_chunk_id").U64(last).Text("first_chunk_id").U64(first).Text("last_chunk_id").U64(last))
}

// storeOffset has no response, so the client learns of no fault.
func (c *conn) storeOffset(cmd *wire.Command) {
	q, _ := c.findFor(broker.Access.MayRead, cmd.Stream)
	if q == nil || len(cmd.Reference) > wire.ReferenceMax {
		return
	}
	admitted, err := c.Admit(admission.StoreOffset, admission.Cost{})
	if u := c.useForOffset(q); u != nil && err == nil {
		admitted.Add(q, c.encoder.StoreOffset(c.In.Buffer(), u.tracker(), cmd.Reference, cmd.Offset.Value))
	}
}

func (c *conn) queryOffset(cmd *wire.Command) { c.query(cmd, chunk.Offset, wire.NoOffset) }

func (c *conn) querySequence(cmd *wire.Command) { c.query(cmd, chunk.Sequence, wire.OK) }

// queryTimeout is how long a query waits for a stream without a leader. Clients wait for ten seconds.
const queryTimeout = 8 * time.Second

// query responds with a tracking record of a stream, or with the code missing if there is none.
func (c *conn) query(cmd *wire.Command, kind chunk.Kind, missing wire.Code) {
	q, code := c.findFor(broker.Access.MayRead, cmd.Stream)
	var value uint64
	if q != nil {
		if kind == chunk.Offset {
			c.useForOffset(q)
		}
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		defer cancel()
		var ok bool
		var err error
		key := chunk.Key{Kind: kind, Reference: cmd.Reference, Owner: stream.TrackingOwner(c.User())}
		value, ok, err = q.AsStream().QueryTracking(ctx, key)
		code = c.codeOf(err)
		if code == wire.OK && !ok {
			code = missing
		}
	}
	c.send(c.response(cmd, code).U64(value))
}
