package amqp1

import (
	"bytes"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/jms"
)

// openIncoming is link.open for a client that sends.
func (l *link) openIncoming(p, answer *amqp10.Attach) error {
	c := l.session.conn
	count := p.InitialDeliveryCount.Or(0)
	l.in = &incoming{count: count, limit: count, settleMode: p.SndSettleMode}
	l.in.showCredit()
	answer.Source, answer.MaxMessageSize = p.Source, uint64(c.srv.service.MaxMessageSize)
	if p.Target.Type() == amqp10.TypeCoordinator {
		l.in.node, answer.Target = coordinatorNode, amqp10.Encode(&coordinator)
		return nil
	}
	var target amqp10.Target
	if p.Target != nil {
		if _, err := target.Decode(p.Target); err != nil {
			return faultf(invalidField, "%v", err)
		}
	}
	d := destinationOf(target.Capabilities)
	if target.Dynamic {
		var err error
		target.Address, err = l.createDynamic(d)
		if err != nil {
			return err
		}
	}
	l.address, answer.Target = target.Address, amqp10.Encode(&target)
	if target.Address == managementAddress {
		l.in.node, answer.Properties = managementNode, paired
		return nil
	}
	// Otherwise a client that errCutOff has turned away would take its return for a success, and would not back off.
	if err := c.srv.service.Broker.AwaitRoutes(); err != nil {
		return err
	}
	if target.Address == "" {
		l.in.node = relayNode
		return nil
	}
	a, err := parseAddress(nil, []byte(target.Address), d)
	l.in.address = a
	if err != nil || target.Dynamic { // JMS creates a temporary destination by a link on which it never sends
		return err
	}
	return c.checkTarget(&a)
}

// checkTarget returns an error unless the user may publish to an address, and its queue or exchange exists.
func (c *conn) checkTarget(a *address) error {
	access := c.Access()
	name, key := a.split()
	if err := access.MayWrite(auth.Exchange, string(name)); err != nil {
		return err
	}
	x, err := access.VHost.Exchange(string(name))
	switch {
	case err != nil:
		return err
	case a.form == amqp.PathExchange:
		return access.MayPublishTo(x)
	}
	if err := access.MayPublish(x, key); err != nil {
		return err
	}
	if a.form == amqp.PathQueue && !c.HasQueue(key) && !broker.IsDecision(a.encoded) &&
		!c.srv.service.Broker.Replies.HasReplier(string(key)) {
		return faultf(notFound, "no queue '%s' in vhost '%s'", key, c.VHost())
	}
	return c.prepareTarget(a)
}

// reviewTargets detaches the links whose exchange the user may no longer write to. Their next messages would be
// refused anyway, but RabbitMQ's clients expect to learn of that when they renew a token. JMS never sends on the link
// of a temporary destination.
func (c *conn) reviewTargets() {
	for _, s := range c.sessions {
		for _, l := range s.links {
			if l.in == nil || l.in.node != addressedNode || l.temporary != "" {
				continue
			}
			name, _ := l.in.address.split()
			if err := c.Access().MayWrite(auth.Exchange, string(name)); err != nil {
				l.fail(err)
			}
		}
	}
}

// prepareTarget is the part of checkTarget that is repeated for each message. It declares a queue that is declared on
// use, and fails for a temporary topic that is gone.
func (c *conn) prepareTarget(a *address) error {
	if a.form == amqp.PathAnyQueue {
		if _, name := a.split(); !c.HasQueue(name) && !protocol.IsReply(name) && !broker.IsDecision(a.encoded) {
			if err := c.Access().MayWrite(auth.Exchange, ""); err != nil {
				return err
			}
			return c.declareOnUse(string(name), a.jms)
		}
	} else if a.jms && a.form == amqp.PathKey {
		return c.checkTemporaryTopic(a)
	}
	return nil
}

// checkTemporaryTopic returns an error if a is a temporary topic that does not exist any more.
func (c *conn) checkTemporaryTopic(a *address) error {
	if _, key := a.split(); bytes.HasPrefix(key, []byte(amqp.TemporaryPrefix)) && !c.HasQueue(key) {
		return faultf(notFound, "no temporary topic '%s' in vhost '%s'", key, c.VHost())
	}
	return nil
}

// declareOnUse declares a durable queue that a client uses and has not found.
func (c *conn) declareOnUse(name string, ofJMS bool) error {
	spec := broker.QueueSpec{Name: name, Durable: true}
	if ofJMS {
		spec.Supplied = jms.QueueArguments
	}
	return c.DeclareMissing(spec)
}

// createDynamic creates the node of a dynamic terminus, which lives as long as the link, and returns its address. A
// temporary topic is a routing key, and an exclusive queue of that name tells all nodes that the topic exists.
func (l *link) createDynamic(d amqp10.JMSDestination) (address string, err error) {
	name := amqp.GeneratedName(amqp.TemporaryPrefix)
	spec := broker.QueueSpec{Name: name, Exclusive: true, Generated: true}
	address = queueAddress(name)
	if d.IsTopic() {
		spec, address = broker.ClaimSpec(name), string(amqp.AppendPath(nil, amqp.TopicExchange, name))
	}
	return address, l.declareTemporary(spec)
}

// declareTemporary declares an exclusive queue that is deleted with the link.
func (l *link) declareTemporary(spec broker.QueueSpec) error {
	_, _, err := l.session.conn.DeclareQueue(spec)
	if err == nil {
		l.temporary = spec.Name
	}
	return err
}

// deleteTemporary deletes the queue of a link. If that fails, the queue is deleted with the connection.
func (c *conn) deleteTemporary(name string) { c.DeleteQueue(name, false, false) }
