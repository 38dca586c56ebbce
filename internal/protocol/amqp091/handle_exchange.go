package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
)

func (ch *channel) exchangeDeclare(m *amqp.ExchangeDeclare) error {
	v := ch.conn.vhost
	name := broker.StripName(m.Exchange)
	if m.Passive {
		if err := broker.NotDefault(name); err != nil {
			return err
		}
		if _, err := v.Exchange(name); err != nil {
			return err
		}
		ch.answer(m.NoWait, &amqp.ExchangeDeclareOk{})
		return nil
	}
	err := ch.conn.access().DeclareExchange(exchangeSpec(m))
	if err == nil {
		ch.answer(m.NoWait, &amqp.ExchangeDeclareOk{})
	}
	return err
}

func exchangeSpec(m *amqp.ExchangeDeclare) exchange.Spec {
	return exchange.Spec{
		Name: broker.StripName(m.Exchange), Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete,
		Internal: m.Internal, Args: m.Arguments,
	}
}

func (ch *channel) exchangeDelete(m *amqp.ExchangeDelete) error {
	if err := ch.conn.access().DeleteExchange(broker.StripName(m.Exchange), m.IfUnused); err != nil {
		return err
	}
	ch.answer(m.NoWait, &amqp.ExchangeDeleteOk{})
	return nil
}

func (ch *channel) exchangeBind(m *amqp.ExchangeBind) error {
	b := exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments)
	return ch.binding(b, m.NoWait, &amqp.ExchangeBindOk{}, ch.conn.access().Bind)
}

func (ch *channel) exchangeUnbind(m *amqp.ExchangeUnbind) error {
	b := exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments)
	return ch.binding(b, m.NoWait, &amqp.ExchangeUnbindOk{}, ch.conn.access().Unbind)
}

func exchangeBinding(destination, source, key string, args amqp.Table) exchange.Binding {
	return exchange.Binding{
		Source: broker.StripName(source), Destination: broker.StripName(destination), ToExchange: true, Key: key,
		Args: args,
	}
}

// binding is the common part of the four methods that bind or unbind.
func (ch *channel) binding(b exchange.Binding, noWait bool, ok amqp.Method, do func(exchange.Binding) error) error {
	if err := do(b); err != nil {
		return err
	}
	ch.answer(noWait, ok)
	return nil
}
