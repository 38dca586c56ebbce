package mqtt

import (
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// The MQTT store has each will from its CONNECT on, so a will is published also if the client's node dies.

// willOf returns the will of a CONNECT, whose message the caller must release. The result is nil if there is no will.
func (c *conn) willOf(request *packet.Connect) (*state.Will, error) {
	if !request.HasWill {
		return nil, nil
	}
	p := &request.Will
	if err := c.checkMessage(p); err != nil {
		return nil, err
	}
	a := annotationFor(p)
	if p.QoS == 2 {
		a.fields[fieldMessageID] = newMessageID()
	}
	address := c.appendAddress(nil, p.Topic)
	header := appendHeader(nil, p, c.srv.opt.Exchange, &a, int64(c.Seconds()))
	m := c.Build(address, header, len(p.Payload), func(b []byte) []byte { return append(b, p.Payload...) })
	m.SetAnnotations(a.encode())
	delay := 1000 * int64(p.Properties.Number(packet.WillDelay, 0))
	return &state.Will{Message: m.Clone(), Topic: string(p.Topic), Retain: p.Retain, Delay: delay}, nil
}

// registerWill settles the will of the client's earlier connection, and stores will, which may be nil.
func (c *conn) registerWill(will *state.Will, cleanStart bool) error {
	if will == nil && !state.Exists(c.Access().VHost) {
		return nil
	}
	owner := state.WillOwner{ClientID: c.ClaimedID(), Connection: c.srv.connectionIDs.Next()}
	if will != nil {
		will.Session = c.persistent // its end ends the delay, whatever interval the DISCONNECT sets. Spec: 3.1.3.2.2
		if c.expiry == 0 {
			will.Delay = 0
		}
	}
	outcome, err := c.await(func(w state.Writer) error {
		if will != nil {
			if err := c.mayUse(auth.Write, will.Topic); err != nil {
				return err
			}
		}
		return w.Connect(owner, cleanStart, will)
	})
	switch {
	case err != nil && will != nil && reasonOf(err).Code == packet.NotAuthorized:
		// RabbitMQ accepts such a client, so a refusal would lock out devices that have worked.
		c.warn("a will is ignored, because the user may not publish it", err)
		return c.registerWill(nil, cleanStart)
	case err != nil:
		return err
	case will != nil:
		c.willNumber, c.dropsWill = owner.Connection, outcome != protocol.Accepted
	}
	return storeError(outcome)
}

// endWill cancels or triggers the connection's will, and waits for the store.
func (c *conn) endWill() {
	if c.willNumber == 0 {
		return
	}
	owner, end := state.WillOwner{ClientID: c.ClaimedID(), Connection: c.willNumber}, state.Writer.TriggerWill
	if c.dropsWill {
		end = state.Writer.CancelWill
	}
	_, err := c.await(func(w state.Writer) error {
		return end(w, owner)
	})
	if err != nil {
		c.warn("a will stays in the store until its client connects again", err)
	}
}
