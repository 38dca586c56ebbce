package rabbitstream

import (
	"errors"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

func (c *conn) route(cmd *wire.Command) {
	streams, err := c.Access().VHost.RouteToStreams(cmd.Stream, cmd.Text)
	c.respondStreams(cmd, streams, err)
}

func (c *conn) partitions(cmd *wire.Command) {
	streams, err := c.Access().VHost.Partitions(cmd.Stream)
	c.respondStreams(cmd, streams, err)
}

// respondStreams responds with streams of a super stream. The only error is that its exchange does not exist. An
// empty list makes a client treat its message as unroutable, so only a node that knows the routes sends one.
func (c *conn) respondStreams(cmd *wire.Command, streams []string, err error) {
	code := wire.OK
	if err != nil || len(streams) == 0 && c.CutOff() {
		code = c.missing()
	}
	c.send(c.response(cmd, code).Texts(streams))
}

func (c *conn) createSuperStream(cmd *wire.Command) {
	args, readable := queueArguments(cmd.Properties)
	if !readable || len(cmd.Streams) != len(cmd.Keys) {
		c.respond(cmd, wire.PreconditionFailed)
		return
	}
	s := exchange.SuperStreamSpec{Name: amqp.StripName(cmd.Stream), Args: args}
	s.Routing, _ = cmd.Properties.Lookup("super-stream-routing") // Warren's own
	for i, name := range cmd.Streams {
		s.Partitions = append(s.Partitions, exchange.PartitionSpec{Stream: amqp.StripName(name), Key: cmd.Keys[i]})
	}
	if err := c.Access().CreateSuperStream(s); errors.As(err, new(broker.ExistsError)) {
		c.respond(cmd, wire.StreamAlreadyExists)
	} else {
		c.respond(cmd, c.explain("super stream not created", err))
	}
}

func (c *conn) deleteSuperStream(cmd *wire.Command) {
	err := c.Access().DeleteSuperStream(amqp.StripName(cmd.Stream))
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.NotFound && !c.Transient(err) {
		c.respond(cmd, wire.StreamDoesNotExist)
		return
	}
	c.respond(cmd, c.explain("super stream not deleted", err))
	c.evictDeleted()
}
