package broker

import (
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/event"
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

// trace publishes the firehose's copy of m. If keys is nil, the routing keys are taken from m.
func (v *VHost) trace(key string, who connection.Tap, m *amqp.Message, keys []string, more amqp.Field) {
	c, err := event.Traced{Node: v.broker.opt.Node, VHost: v.Name, Tap: who, Keys: keys, More: more}.
		Copy(m, amqp.AppendAddress(nil, TraceExchange, key))
	if err != nil {
		v.broker.opt.Log.Error("message not traced", "vhost", v.Name, "error", err)
		return
	}
	v.post(TraceExchange, c, key, nil, nil, nil)
	c.Release(1)
}

// offer shows a routed message to the taps, unless only system queues get it: these route it again.
func (v *VHost) offer(m *amqp.Message, to []*exchange.Queue) {
	if len(to) == 0 || slices.ContainsFunc(to, func(q *exchange.Queue) bool { return !QueueOf(q).IsSystem() }) {
		v.Taps.Offer(m, to)
	}
}
