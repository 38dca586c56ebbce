package rabbitstream

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/socket"
	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
)

// A command is an entry in the table of the commands of an open connection.
type command struct {
	handle func(*conn, *wire.Command)
	// quick is set if the command only collects events. Any other runs after the earlier ones have been submitted.
	quick bool
	// versions is the highest version that ExchangeCommandVersions lists; 0 if the command is not listed.
	versions uint16
}

var commands map[wire.Key]command

func init() { // not an initializer, because exchangeVersions refers to the table
	commands = map[wire.Key]command{
		wire.DeclarePublisher:       {(*conn).declarePublisher, false, 1},
		wire.Publish:                {(*conn).publish, true, 2},
		wire.QueryPublisherSequence: {(*conn).querySequence, false, 1},
		wire.DeletePublisher:        {(*conn).deletePublisher, false, 1},
		wire.Subscribe:              {(*conn).subscribe, false, 1},
		wire.Credit:                 {(*conn).credit, true, 1},
		wire.StoreOffset:            {(*conn).storeOffset, true, 1},
		wire.QueryOffset:            {(*conn).queryOffset, false, 1},
		wire.Unsubscribe:            {(*conn).unsubscribe, false, 1},
		wire.Create:                 {(*conn).create, false, 1},
		wire.Delete:                 {(*conn).delete, false, 1},
		wire.Metadata:               {(*conn).metadata, false, 1},
		wire.Close:                  {(*conn).close, false, 1},
		wire.Heartbeat:              {func(*conn, *wire.Command) {}, true, 1},
		wire.StreamStats:            {(*conn).streamStats, false, 1},
		wire.Route:                  {(*conn).route, false, 1},
		wire.Partitions:             {(*conn).partitions, false, 1},
		wire.CreateSuperStream:      {(*conn).createSuperStream, false, 1},
		wire.DeleteSuperStream:      {(*conn).deleteSuperStream, false, 1},

		wire.SaslAuthenticate:               {(*conn).reauthenticate, false, 0},
		wire.ExchangeCommandVersions:        {(*conn).exchangeVersions, false, 0},
		wire.ConsumerUpdate | wire.Response: {(*conn).consumerUpdated, false, 0},
	}
}

// handle handles a frame, which is without its size.
func (c *conn) handle(frame []byte) {
	cmd := &c.command
	known := cmd.Parse(frame)
	switch entry := commands[cmd.Key]; {
	case c.phase == draining:
	case c.phase == closing:
		if known && cmd.Key == wire.Close|wire.Response {
			c.phase = closed
		}
	case known && c.phase < open:
		c.handshake(cmd)
	case !known || entry.handle == nil:
		c.unknownFrame(cmd)
	default:
		if !entry.quick {
			socket.WakeMonitor()
			c.Flush()
		}
		entry.handle(c, cmd)
	}
	*cmd = wire.Command{} // an idle connection must not retain the buffer
}

func (c *conn) unknownFrame(cmd *wire.Command) {
	c.fail(wire.UnknownFrame, "unknown frame", fmt.Sprintf("key %#x, version %d", uint16(cmd.Key), cmd.Version))
}

// respond sends a response that has only a code.
func (c *conn) respond(cmd *wire.Command, code wire.Code) { c.send(c.response(cmd, code)) }

// response begins a response.
func (c *conn) response(cmd *wire.Command, code wire.Code) wire.Frame {
	return wire.Respond(nil, cmd, c.counted(code))
}

// codeOf returns the response code for an error of the broker. NOT_FOUND becomes StreamNotAvailable, because it also
// means that a stream's nodes are down: the caller checks first whether the stream exists.
func (c *conn) codeOf(err error) wire.Code {
	var e *amqp.Error
	switch {
	case err == nil:
		return wire.OK
	case !errors.As(err, &e) || e.Code == amqp.NotFound || c.Transient(err):
		return wire.StreamNotAvailable
	case e.Code == amqp.AccessRefused:
		return wire.AccessRefused
	case e.Code == amqp.PreconditionFailed || e.Code == amqp.ResourceLocked:
		return wire.PreconditionFailed
	}
	return wire.InternalError
}

func (c *conn) close(cmd *wire.Command) {
	c.WithOverdraft(c.RetryHeld)
	c.release() // before the response, after which the client may expect another consumer to be active
	c.respond(cmd, wire.OK)
	c.hangUp(nil)
}

func (c *conn) exchangeVersions(cmd *wire.Command) {
	for _, v := range cmd.Versions {
		if v.Key == wire.Deliver {
			c.Out.Lock()
			c.deliverVersion = max(1, min(v.Max, 2))
			c.Out.Unlock()
		}
	}
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(k wire.Key) bool {
		return commands[k].versions == 0
	})
	f := c.response(cmd, wire.OK).Count(len(keys))
	for _, k := range keys {
		f = f.U16(uint16(k)).U16(1).U16(commands[k].versions)
	}
	c.send(f)
}
