package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/warrenmq/warren/exchange"
)

// These texts list what a migration cannot carry.
const (
	lostOfAMQP10 = "messages that were published over AMQP 1.0 lose subject, to, group-sequence, reply-to-group-id, " +
		"absolute-expiry-time, the footer, the milliseconds of times, and the types ulong and symbol. " +
		"group-id becomes app_id, and a body that is not plain bytes stays encoded"
	lostOfMQTT = "the retained messages of MQTT, because RabbitMQ cannot list them: publish them again. " +
		"Wills that wait for their delay stay too. Sessions come along, with their subscriptions and messages"
	lostOfMappings = "the global parameters mqtt_port_to_vhost_mapping and mqtt_default_vhosts, if they are set, " +
		"come only with a migration of all vhosts"
	lostOfPayloadFormat  = "messages of MQTT lose the payload format"
	lostOfStreams        = "the offsets and publishing ids that clients have stored in streams stay"
	lostOfStreamMessages = ". Messages of the stream protocol keep only the properties of AMQP 0-9-1"
)

// sayLosses reports what cannot be carried over from the protocols that the old broker speaks. A delivery does not show
// by which protocol its message was published, so the report is about the broker and not about single messages.
func (m *Migration) sayLosses(ctx context.Context) error {
	version, err := m.Old.majorVersion(ctx)
	if err != nil {
		return err
	}
	m.reads10 = version >= 4 && !m.Only091
	var overview struct{ Listeners []struct{ Protocol string } }
	if err := m.Old.API.Get(ctx, "/overview?columns=listeners", &overview); err != nil {
		return fmt.Errorf("%s: %w", m.Old.Name, err)
	}
	var nodes []struct {
		Plugins []string `json:"enabled_plugins"`
	}
	// This call fails while a node has no statistics. That is no reason to stop: the plugin is then assumed to be
	// enabled.
	unknown := m.Old.API.Get(ctx, "/nodes?columns=enabled_plugins", &nodes) != nil
	queues, err := m.queues(ctx, m.Old)
	if err != nil {
		return err
	}
	amqp10 := unknown || version >= 4 // RabbitMQ 4 needs no plugin for it
	for _, n := range nodes {
		amqp10 = amqp10 || slices.Contains(n.Plugins, "rabbitmq_amqp1_0")
	}
	mqtt := slices.ContainsFunc(queues, func(q queue) bool {
		return strings.HasPrefix(q.Name, exchange.SessionQueuePrefix)
	})
	for _, l := range overview.Listeners {
		mqtt = mqtt || strings.Contains(l.Protocol, "mqtt")
	}
	if amqp10 && !m.reads10 {
		m.Say("not carried over: %s", lostOfAMQP10)
	}
	if mqtt {
		m.Say("not carried over: %s", lostOfMQTT)
	}
	if mqtt && m.VHost != "" {
		m.Say("not carried over: %s", lostOfMappings)
	}
	if mqtt && !m.reads10 {
		m.Say("not carried over: %s", lostOfPayloadFormat)
	}
	if slices.ContainsFunc(queues, func(q queue) bool { return q.stream() }) {
		lost := lostOfStreams
		if !m.reads10 {
			lost += lostOfStreamMessages
		}
		m.Say("not carried over: %s", lost)
	}
	return nil
}
