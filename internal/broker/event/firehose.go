package event

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// Traced describes a publish or a delivery for RabbitMQ's firehose.
type Traced struct {
	Node, VHost string
	Tap         connection.Tap
	Keys        []string   // routing keys; nil: those of the message
	More        amqp.Field // the header that only this kind of event has
}

// Copy returns the message for the firehose, with one reference. It has the body of m, and its properties in a header.
func (t Traced) Copy(m *amqp.Message, address []byte) (*amqp.Message, error) {
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return nil, err
	}
	if t.Keys == nil {
		t.Keys = append([]string{string(m.RoutingKey())}, p.Headers.Strings("CC")...)
		t.Keys = append(t.Keys, m.Annotations().BCC()...)
	}
	copied := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{
		{Name: "exchange_name", Value: string(m.Exchange())},
		{Name: "routing_keys", Value: amqp.StringArray(t.Keys)},
		{Name: "properties", Value: p.Table()},
		{Name: "node", Value: t.Node},
		{Name: "vhost", Value: t.VHost},
		{Name: "connection", Value: t.Tap.Connection},
		{Name: "channel", Value: int32(t.Tap.Channel)},
		{Name: "user", Value: t.Tap.User},
		t.More,
	}}
	return m.Derive(address, amqp.AppendHeader(nil, &copied, uint64(m.Size)))
}
