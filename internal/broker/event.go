package broker

import (
	"slices"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
)

// EventExchange is the name of the topic exchange for events, in the vhost Options.EventVHost.
const EventExchange = "amq.rabbitmq.event"

// LogExchange is the name of the exchange for the node's log, in the same vhost. It exists if Options.LogExchange is
// set.
const LogExchange = "amq.rabbitmq.log"

// ownExchange returns the declaration of the exchange called name, if it is one of the two.
func ownExchange(name string) (s exchange.Spec, ok bool) {
	s = exchange.Spec{Name: name, Type: "topic", Durable: true, Internal: true}
	return s, name == EventExchange || name == LogExchange
}

// ownExchanges returns those of the two that this node's settings require in a vhost.
func (b *Broker) ownExchanges(vhost string) (out []exchange.Spec) {
	for _, name := range []string{EventExchange, LogExchange} {
		if s, _ := ownExchange(name); vhost == b.opt.EventVHost && (name == EventExchange || b.opt.LogExchange) {
			out = append(out, s)
		}
	}
	return out
}

// declareOwnExchanges declares the exchanges that this node's settings require.
func (b *Broker) declareOwnExchanges() {
	v, err := b.VHost(b.opt.EventVHost)
	if err != nil {
		return // they are declared with the vhost
	}
	for _, s := range b.ownExchanges(v.Name) {
		if _, ok := v.Table().Exchange(s.Name); !ok {
			if _, err := agree(b, &newExchange{v: v, spec: s}, nil); err != nil && err != errTaken {
				b.opt.Log.Error("exchange not created", "exchange", s.Name, "error", err)
			}
		}
	}
}

// dropOwnExchanges deletes those of the two that the settings no longer require, unless they have bindings. A cluster
// keeps them, because the settings of another node may differ.
func (b *Broker) dropOwnExchanges() {
	for _, v := range b.VHosts() {
		for _, name := range []string{EventExchange, LogExchange} {
			wanted := slices.ContainsFunc(b.ownExchanges(v.Name), func(s exchange.Spec) bool { return s.Name == name })
			if x, ok := v.Table().Exchange(name); ok && !wanted && !x.Used() {
				v.DeleteExchange(name, true, elsewhere{}) // after an error the next start tries again
			}
		}
	}
}

// HasEventBindings reports whether EventExchange has any bindings.
func (b *Broker) HasEventBindings() bool { return b.heard(EventExchange) != nil }

// heard returns the vhost of one of the two exchanges if the exchange has any bindings, else nil.
func (b *Broker) heard(name string) *VHost {
	v := b.events.Load()
	if v == nil {
		return nil
	}
	if x, ok := v.Table().Exchange(name); !ok || !x.Used() {
		return nil
	}
	return v
}

// Event publishes an event, if EventExchange has any bindings. name is the routing key. fields returns the headers, and
// is called only if necessary. Event does not block. It may be called while a change is applied, so that events are in
// the order of the changes.
func (b *Broker) Event(name string, fields func() amqp.Table) {
	v := b.heard(EventExchange)
	if v == nil {
		return
	}
	now := time.Now()
	v.say(EventExchange, name, &amqp.Properties{
		Flags:        amqp.FlagHeaders | amqp.FlagDeliveryMode | amqp.FlagTimestamp,
		Headers:      append(fields(), amqp.Field{Name: "timestamp_in_ms", Value: now.UnixMilli()}),
		DeliveryMode: 2,
		Timestamp:    amqp.Timestamp(now.Unix()),
	}, nil)
}

// PublishLog publishes an entry of the node's log, if LogExchange has any bindings. The routing key is the level. It
// must not be called from within a logging call, whose caller may hold locks.
func (b *Broker) PublishLog(level, contentType string, at time.Time, text []byte) {
	if v := b.heard(LogExchange); v != nil {
		v.say(LogExchange, level, &amqp.Properties{
			Flags:       amqp.FlagContentType | amqp.FlagHeaders | amqp.FlagTimestamp,
			ContentType: contentType,
			Headers:     amqp.Table{{Name: "node", Value: b.opt.Node}},
			Timestamp:   amqp.Timestamp(at.Unix()),
		}, text)
	}
}

func (v *VHost) say(exchange, key string, p *amqp.Properties, body []byte) {
	m := amqp.Compose(exchange, key, p, body)
	v.post(exchange, m, key, nil, nil, nil)
	m.Release(1)
}
