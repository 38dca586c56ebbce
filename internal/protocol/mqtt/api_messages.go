package mqtt

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/protocol/mqtt/packet"
	"github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// This file lets operators watch and publish by MQTT's topics, with the permissions that a client would need.

// messageAPI has the calls that show messages.
type messageAPI struct{ *messages.API }

func exchangeOf(r *rest.Request) string { return settings.Of(r.Broker().Settings()).Exchange }

// tail shows the messages whose topics match the parameter topic, which is a filter. It needs no auth.Screen, because
// the filter is checked as a binding of AMQP is.
func (api messageAPI) tail(r *rest.Request) error {
	filter, x, a := cmp.Or(r.URL.Query().Get("topic"), "#"), exchangeOf(r), r.Access()
	if err := checkQueryFilter(filter); err != nil {
		return err
	}
	if len(filter) > topicMax {
		return rest.BadRequest("a filter has at most %d bytes", topicMax)
	}
	return api.Tail(r, messages.Watch{
		Parameters: []string{"topic"},
		May: func() error {
			return cmp.Or(a.MayReceive(x, mqttsession.BindingKey(filter)),
				a.User.CheckLevels(auth.Read, a.VHost.Name, x, filter))
		},
		Wants: func(m *amqp.Message, _ []*exchange.Queue) bool {
			if string(m.Exchange()) != x {
				return false
			}
			var scratch [topicMax]byte
			topic, _, how := topicOf(scratch[:0], m)
			if how == byKey {
				topic = m.RoutingKey()
			}
			return match(filter, topic, how)
		},
		Shows: func(m *amqp.Message) (map[string]any, bool) {
			topic, flags, _ := topicOf(nil, m)
			return map[string]any{"topic": string(topic), "retain": flags&flagRetain != 0}, true
		},
	})
}

// topicOf appends the topic of m. how is byKey for a message from another protocol.
func topicOf(b []byte, m *amqp.Message) (topic []byte, flags annotationFlags, how comparison) {
	var a annotation
	if !a.parse(m.Annotations().Get(amqp.AnnotationMQTT)) {
		how = byKey
	}
	if own := ownTopic(&a, m.RoutingKey()); own != nil {
		return append(b, own...), a.flags, how
	}
	return appendTopic(b, m.RoutingKey()), a.flags, how
}

// publishCall publishes a message with QoS 0 or 1, and may retain it.
func publishCall(r *rest.Request) error {
	b := r.ReadLargeJSON()
	b.Only("topic", "payload", "payload_encoding", "qos", "retain")
	b.Require("topic", "payload", "payload_encoding")
	topic, qos, x, a := b.String("topic", ""), b.Int("qos", 1), exchangeOf(r), r.Access()
	p := &packet.Publish{
		Topic: []byte(topic), Payload: messages.PayloadMember(b), QoS: uint8(qos), Retain: b.Bool("retain", false),
	}
	if !packet.IsTopic(p.Topic) || len(topic) > topicMax {
		b.Fail("a topic has 1 to %d bytes, and no wildcard", topicMax)
	}
	if qos != 0 && qos != 1 {
		b.Fail("qos is 0 or 1")
	}
	if err := cmp.Or(b.Err, r.Broker().Gate().Require(versions.MQTT)); err != nil {
		return err
	}
	properties := &amqp.Properties{Flags: amqp.FlagDeliveryMode, DeliveryMode: deliveryModes[qos][0]}
	m := amqp.Compose(x, string(appendKey(nil, p.Topic)), properties, p.Payload)
	defer m.Release(1)
	m.SetAnnotations(new(annotationFor(p)).encode())
	if err := cmp.Or(a.User.CheckLevels(auth.Write, a.VHost.Name, x, topic), a.MayPublishMessage(m)); err != nil {
		return err
	}
	if p.Retain { // first, so that no new subscriber misses it
		ctx, done := r.UntilStopped()
		defer done()
		if err := state.RetainNow(ctx, a, topic, m); err != nil {
			return err
		}
	}
	return messages.Publish(r, m)
}
