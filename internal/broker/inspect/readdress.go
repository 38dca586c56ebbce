package inspect

import (
	"cmp"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue/deadletter"
)

// An address says where a moved message goes.
type address struct {
	queue    string // the only destination; "": the exchange routes the message
	exchange string
	key      string
	bcc      []string
}

// newAddress returns the new address of m, and updates the CC header in props, the properties of m, to match. ok is
// false if m is to return to its origin but is not a dead letter.
func (d *Destination) newAddress(m *amqp.Message, props *amqp.Properties) (l address, ok bool) {
	l = address{queue: d.Queue, exchange: string(m.Exchange()), key: string(m.RoutingKey()), bcc: m.Annotations().BCC()}
	if d.Back != 0 {
		death, ok := deadletter.LastDeath(props.Headers)
		if !ok {
			return l, false
		}
		l.exchange, l.key = death.Exchange, death.Keys[0]
		if _, has := props.Headers.Lookup("CC"); !has && len(death.Keys) > 1 {
			props.Headers = props.Headers.With("CC", amqp.StringArray(death.Keys[1:]))
		}
		if d.Back == ToQueue {
			l.queue = death.Queue
		}
	} else if d.Exchange != nil {
		l.exchange = *d.Exchange
	}
	if d.Key != nil {
		l.key, l.bcc, props.Headers = *d.Key, nil, props.Headers.Without("CC")
	}
	return l, true
}

// address determines the destinations of a message, and creates the message to publish.
func (s *moveBatch) address(p *moveItem) error {
	t, old := s.t, p.found.Message
	if t.To.Queue != "" && t.To.Key == nil && !t.ResetDeaths && t.Edit == nil { // the message stays as it is
		old.Retain(1)
		p.m, p.to = old, s.direct(t.To.Queue)
		return nil
	}
	props, err := amqp.ParseProperties(old.Header)
	if err != nil {
		return err
	}
	l, ok := t.To.newAddress(old, &props)
	if !ok {
		return nil
	}
	var msg *exchange.Msg
	if t.Edit != nil {
		p.m, msg, err = s.rewrite(l.exchange, l.key)
	} else {
		p.m, msg, err = s.readdress(old, &props, l)
	}
	if err == nil {
		err = p.m.CheckHeader()
	}
	if err != nil {
		return err
	}
	p.m.SetTrace(old.Trace())
	if l.queue != "" {
		p.to = s.direct(l.queue)
		return nil
	}
	p.to, err = s.Route(l.exchange, msg, cmp.Or(t.Client, "HTTP"), t.DryRun)
	return err
}

// direct returns the queue called name as the only destination; none if it does not exist, or is exclusive to another
// connection.
func (s *moveBatch) direct(name string) []*broker.Queue {
	q, err := s.VHost.Queue(name, s.Owner)
	if err != nil {
		return nil
	}
	return []*broker.Queue{q}
}

// readdress creates a message with the body of old, and with a new address and properties.
func (s *moveBatch) readdress(
	old *amqp.Message, props *amqp.Properties, l address,
) (*amqp.Message, *exchange.Msg, error) {
	if s.t.ResetDeaths {
		props.Headers = deadletter.WithoutDeaths(props.Headers)
	}
	if len(props.Headers) == 0 {
		props.Flags &^= amqp.FlagHeaders
	}
	m, err := old.Derive(amqp.AppendAddress(nil, l.exchange, l.key), amqp.AppendHeader(nil, props, uint64(old.Size)))
	if err != nil {
		return nil, nil, err
	}
	// The message is published anew, so no queue may mistake it for a duplicate.
	kept := old.Annotations().Without(amqp.AnnotationUser, amqp.AnnotationIdempotencyKey, amqp.AnnotationSessionKey)
	m.SetAnnotations(kept.WithBCC(l.bcc))
	f, err := amqp.ParseRawProperties(m.Header)
	return m, exchange.NewMsg(m, f, l.key, append(props.Headers.Strings("CC"), l.bcc...)), err
}

// rewrite creates the replacement for an edited message, as published by the user.
func (s *moveBatch) rewrite(x, key string) (*amqp.Message, *exchange.Msg, error) {
	props := *s.t.Edit.Properties
	if s.t.ResetDeaths {
		props.Headers = deadletter.WithoutDeaths(props.Headers)
	}
	return s.Compose(x, key, &props, s.t.Edit.Body)
}
