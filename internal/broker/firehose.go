package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// TraceExchange is the exchange for the firehose. While a vhost is traced, this exchange gets a copy of every message.
const TraceExchange = "amq.rabbitmq.trace"

// Tracing reports whether the firehose is on.
//
// The flag is stored in the vhost's table too. So cached routes become invalid when the flag changes, and publishers in
// other vhosts need no additional check.
func (v *VHost) Tracing() bool { return v.Table().Traced() }

// TraceIn sends a copy of a published message to the firehose. found are its destinations.
func (v *VHost) TraceIn(who connection.Tap, m *amqp.Message, msg *exchange.Msg, found []*exchange.Queue) {
	queues := amqp.Array{}
	for _, q := range found {
		if QueueOf(q).system == nil {
			queues = append(queues, q.Name)
		}
	}
	keys := append([]string{msg.Key}, msg.ExtraKeys...)
	v.trace("publish."+string(m.Exchange()), who, m, keys, amqp.Field{Name: "routed_queues", Value: queues})
}

// TraceOut sends a copy of a message delivered from the queue called name to the firehose. Messages from the firehose
// itself are not copied again.
func (v *VHost) TraceOut(who connection.Tap, name string, m *amqp.Message, redelivered bool) {
	if string(m.Exchange()) == TraceExchange {
		return
	}
	flag := int32(0)
	if redelivered {
		flag = 1
	}
	v.trace("deliver."+name, who, m, nil, amqp.Field{Name: "redelivered", Value: flag})
}

// trace publishes a copy of m, with its properties in the headers. If keys is nil, the routing keys are taken from m.
func (v *VHost) trace(key string, who connection.Tap, m *amqp.Message, keys []string, more amqp.Field) {
	p, err := amqp.ParseProperties(m.Header)
	if err != nil {
		return // cannot happen: it was valid when it was published
	}
	if keys == nil {
		keys = append([]string{string(m.RoutingKey())}, p.Headers.Strings("CC")...)
		keys = append(keys, m.Annotations().BCC()...)
	}
	copied := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{
		{Name: "exchange_name", Value: string(m.Exchange())},
		{Name: "routing_keys", Value: amqp.StringArray(keys)},
		{Name: "properties", Value: p.Table()},
		{Name: "node", Value: v.broker.opt.Node},
		{Name: "vhost", Value: v.Name},
		{Name: "connection", Value: who.Connection},
		{Name: "channel", Value: int32(who.Channel)},
		{Name: "user", Value: who.User},
		more,
	}}
	c, err := m.Derive(amqp.AppendAddress(nil, TraceExchange, key), amqp.AppendHeader(nil, &copied, uint64(m.Size)))
	if err != nil {
		v.broker.opt.Log.Error("message not traced", "vhost", v.Name, "error", err)
		return
	}
	v.post(TraceExchange, c, key, nil, nil, nil)
	c.Release(1)
}
