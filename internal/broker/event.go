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

// builtinExchange returns the declaration of the exchange called name, if that is EventExchange or LogExchange.
func builtinExchange(name string) (s exchange.Spec, ok bool) {
	s = exchange.Spec{Name: name, Type: "topic", Durable: true, Internal: true}
	return s, name == EventExchange || name == LogExchange
}

// builtinExchanges returns the built-in exchanges that this node's settings require in a vhost.
func (b *Broker) builtinExchanges(vhost string) (out []exchange.Spec) {
	for _, name := range []string{EventExchange, LogExchange} {
		if s, _ := builtinExchange(name); vhost == b.opt.EventVHost && (name == EventExchange || b.opt.LogExchange) {
			out = append(out, s)
		}
	}
	return out
}

// declareBuiltinExchanges declares the exchanges that this node's settings require.
func (b *Broker) declareBuiltinExchanges() {
	v, err := b.VHost(b.opt.EventVHost)
	if err != nil {
		return // they are declared with the vhost
	}
	for _, s := range b.builtinExchanges(v.Name) {
		if _, ok := v.Table().Exchange(s.Name); !ok {
			if _, err := propose(b, &newExchange{v: v, spec: s}, nil); err != nil && err != errExists {
				b.opt.Log.Error("exchange not created", "exchange", s.Name, "error", err)
			}
		}
	}
}

// dropBuiltinExchanges deletes the built-in exchanges that the settings no longer require, unless they have bindings. A
// cluster keeps these exchanges, because the settings of another node may differ.
func (b *Broker) dropBuiltinExchanges() {
	for _, v := range b.VHosts() {
		for _, name := range []string{EventExchange, LogExchange} {
			named := func(s exchange.Spec) bool { return s.Name == name }
			wanted := slices.ContainsFunc(b.builtinExchanges(v.Name), named)
			if x, ok := v.Table().Exchange(name); ok && !wanted && !x.Used() {
				v.DeleteExchange(name, true, remoteOwner{}) // after an error the next start tries again
			}
		}
	}
}

// HasEventBindings reports whether EventExchange has any bindings.
func (b *Broker) HasEventBindings() bool { return b.boundVHost(EventExchange) != nil }

// boundVHost returns the vhost of a built-in exchange if the exchange has any bindings, else nil.
func (b *Broker) boundVHost(name string) *VHost {
	v := b.events.Load()
	if v == nil {
		return nil
	}
	if x, ok := v.Table().Exchange(name); !ok || !x.Used() {
		return nil
	}
	return v
}

// PublishLog publishes an entry of the node's log, if LogExchange has any bindings. The routing key is the level.
// PublishLog must not be called from within a logging call, whose caller may hold locks.
func (b *Broker) PublishLog(level, contentType string, at time.Time, text []byte) {
	if v := b.boundVHost(LogExchange); v != nil {
		v.publishInternal(LogExchange, level, &amqp.Properties{
			Flags:       amqp.FlagContentType | amqp.FlagHeaders | amqp.FlagTimestamp,
			ContentType: contentType,
			Headers:     amqp.Table{{Name: "node", Value: b.opt.Node}},
			Timestamp:   amqp.Timestamp(at.Unix()),
		}, text)
	}
}

func (v *VHost) publishInternal(exchange, key string, p *amqp.Properties, body []byte) {
	m := amqp.Compose(exchange, key, p, body)
	v.post(exchange, m, key, nil, nil, nil)
	m.Release(1)
}

func (b *Broker) publishEvent(key string, p *amqp.Properties) {
	if v := b.events.Load(); v != nil {
		v.publishInternal(EventExchange, key, p, nil)
	}
}
