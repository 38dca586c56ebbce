package mqtt

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/queue"
)

// A storeWrite makes one write to the MQTT store.
type storeWrite func(state.Writer) error

func (c *conn) submission(write storeWrite) protocol.Submission {
	return func(s *broker.Sender, from queue.Publisher, number uint64) error {
		return write(state.Writer{Sender: s, From: from, Number: number, Epoch: c.epoch})
	}
}

// await waits for the outcome of a write.
func (c *conn) await(write storeWrite) (protocol.Outcome, error) { return c.Await(c.submission(write)) }

// submit makes a wait for a write to the store.
func (c *conn) submit(a *answer, write storeWrite) error {
	err := c.channel.Publisher.Submit(c.submission(write))
	if err == nil {
		a.confirms++
	}
	return err
}

// writeStore waits for a write to the MQTT store.
func (c *conn) writeStore(write storeWrite) error {
	outcome, err := c.await(write)
	return cmp.Or(err, storeError(outcome))
}

// storeError returns the error for the outcome of a write to the MQTT store; nil for Accepted.
func storeError(o protocol.Outcome) error {
	switch o {
	case protocol.Rejected:
		return packet.Errorf(packet.QuotaExceeded, "the store of sessions and wills is full")
	case protocol.Failed:
		return amqp.TransientErrorf(amqp.ResourceError, "the store of sessions and wills is not available")
	}
	return nil
}

// publishOnce publishes a message with QoS 2. The confirm's Outcome tells what to do:
//
//	Accepted   the message is safe: send PUBREC
//	Rejected   no queue has the message, and the id is free; a queue, the vhost or the user's memory is full
//	Failed     the outcome is unknown: close the connection without a PUBREC, so that the client repeats the message
//
// The cluster remembers the id of a persistent session until release. After an error an earlier connection may have
// left the id in use. So call release before a negative PUBREC, or close the connection.
func (c *conn) publishOnce(m *amqp.Message, id uint16) (protocol.Routing, error) {
	if c.persistent == nil { // the connection remembers the ids itself
		return c.channel.Publisher.TransferOnce(m)
	}
	relay := func(s *broker.Sender, p *broker.Publishing, from queue.RefusalHandler) (int, bool, error) {
		return c.qos2().Publish(s, p, id, from)
	}
	return c.channel.Publisher.TransferVia(m, relay)
}

// release makes the cluster forget a packet id of a persistent session. The client may use the id again after Accepted,
// and after Rejected, which says that the id was unknown. After Failed the connection must end.
func (c *conn) release(id uint16) {
	c.channel.Publisher.Request(func(s *broker.Sender, from queue.Publisher, number uint64) error {
		return c.qos2().Release(s, id, from, number)
	})
}

func (c *conn) qos2() *state.QoS2Sender {
	in := c.publisher()
	if in.qos2 == nil {
		in.qos2 = state.NewQoS2Sender(c.Access(), c.persistent, c.Since, c.version < packet.V5)
	}
	return in.qos2
}
