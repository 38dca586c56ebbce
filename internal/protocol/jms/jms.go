// Package jms maps the destinations of JMS to queues and bindings, for any protocol that carries JMS. So a subscription
// is the same whichever protocol its client speaks. Spec: Jakarta Messaging 3.1.
//
// A topic is a routing key. A subscription is a queue that is bound to the topic's exchange. Its selector is that of
// the binding, so the queue gets only messages that will be read.
//
//	subscription   queue                                     ends
//	plain          amq.gen-…, exclusive                      with its consumer
//	shared         jms-subscription-CLIENT:NAME:volatile     with its last consumer
//	durable        jms-subscription-CLIENT:NAME              with Unsubscribe
//
// CLIENT is the client id, and may be empty.
package jms

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
)

// QueueArguments give a queue the priorities and the message groups of JMS. A consumer must be able to receive several
// messages of a group before it commits; qpid-jms prefetches 1,000.
var QueueArguments = amqp.Table{
	{Name: "x-message-group", Value: true}, {Name: "x-group-in-flight", Value: int32(1000)},
	{Name: "x-max-priority", Value: int32(9)},
}

// ClaimClientID makes s the only connection with a client id in its vhost. The error is RESOURCE_LOCKED if another
// connection has the id.
func ClaimClientID(s *protocol.Session, id string) error {
	return s.Claim(FitName(broker.ClientIDPrefix + escape(id)))
}

// BindingKey returns the binding key for the name of a topic. A last word ">" is the wildcard of ActiveMQ Classic.
func BindingKey(topic string) string {
	if topic == ">" || strings.HasSuffix(topic, ".>") {
		return strings.TrimSuffix(topic, ">") + "#"
	}
	return topic
}

// SubscriptionQueue returns the name of the queue of a durable or shared subscription.
func SubscriptionQueue(clientID, name string, durable bool) string {
	name = broker.JMSSubscriptionPrefix + escape(clientID) + ":" + escape(name)
	if !durable {
		name += ":volatile"
	}
	return FitName(name)
}

func escape(name string) string { return string(amqp.AppendEscaped(nil, name)) }

// FitName returns name, or a name of amqp.ShortMax bytes that stands for it.
func FitName(name string) string {
	if len(name) <= amqp.ShortMax {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return name[:amqp.ShortMax-2*len(sum)] + hex.EncodeToString(sum[:])
}

// FirstBinding returns a binding of the queue called name, other than that of the default exchange.
func FirstBinding(t *exchange.Table, name string) (_ exchange.Binding, ok bool) {
	for b := range t.BindingsToQueue(t.RealName(name)) {
		if b.Source != "" {
			return b, true
		}
	}
	return exchange.Binding{}, false
}

// Subscribe makes sure that the destination of b exists, and is bound by b. A subscription with another topic
// or selector begins anew, unless it is in use. Spec: Jakarta Messaging 3.1, 8.3.3.
func Subscribe(s *protocol.Session, b exchange.Binding, durable bool) error {
	name := b.Destination
	if err := s.Access().MayBind(b); err != nil { // before anything is deleted or created
		return err
	}
	t := s.Access().VHost.Table()
	if _, bound := FirstBinding(t, name); bound && !t.HasBinding(&b) {
		if err := Unsubscribe(s, name); err != nil {
			return err
		}
	}
	if !s.HasQueue([]byte(name)) {
		_, _, err := s.DeclareQueue(broker.QueueSpec{Name: name, Durable: durable, AutoDelete: !durable})
		if err != nil {
			return err
		}
	}
	return s.Access().Bind(b)
}

// Unsubscribe deletes the queue of a subscription, if it exists. The error is for the client, and is RESOURCE_LOCKED if
// the queue has consumers.
func Unsubscribe(s *protocol.Session, name string) error {
	_, err := s.DeleteQueue(name, true, false)
	if e, ok := errors.AsType[*amqp.Error](err); ok && e.Code == amqp.PreconditionFailed {
		return amqp.Errorf(amqp.ResourceLocked, "the subscription has consumers: %s", e.Text)
	}
	return err
}
