package amqp091

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
)

func (ch *channel) exchangeDeclare(m *amqp.ExchangeDeclare) error {
	v := ch.conn.Access().VHost
	name := amqp.StripName(m.Exchange)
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
	return ch.answerUnless(ch.conn.Access().DeclareExchange(exchangeSpec(m)), m.NoWait, &amqp.ExchangeDeclareOk{})
}

func exchangeSpec(m *amqp.ExchangeDeclare) exchange.Spec {
	return exchange.Spec{
		Name: amqp.StripName(m.Exchange), Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete,
		Internal: m.Internal, Args: m.Arguments,
	}
}

func (ch *channel) exchangeDelete(m *amqp.ExchangeDelete) error {
	err := ch.conn.Access().DeleteExchange(amqp.StripName(m.Exchange), m.IfUnused)
	return ch.answerUnless(err, m.NoWait, &amqp.ExchangeDeleteOk{})
}

func (ch *channel) exchangeBind(m *amqp.ExchangeBind) error {
	b := exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments)
	return ch.answerUnless(ch.conn.Access().Bind(b), m.NoWait, &amqp.ExchangeBindOk{})
}

func (ch *channel) exchangeUnbind(m *amqp.ExchangeUnbind) error {
	b := exchangeBinding(m.Destination, m.Source, m.RoutingKey, m.Arguments)
	return ch.answerUnless(ch.conn.Access().Unbind(b), m.NoWait, &amqp.ExchangeUnbindOk{})
}

func exchangeBinding(destination, source, key string, args amqp.Table) exchange.Binding {
	return exchange.Binding{
		Source: amqp.StripName(source), Destination: amqp.StripName(destination), ToExchange: true, Key: key,
		Args: args,
	}
}
