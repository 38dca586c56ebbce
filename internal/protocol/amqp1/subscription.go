package amqp1

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/jms"
	"github.com/warrenmq/warren/selector"
)

// A receiver of a topic, or of any exchange, has a subscription of package jms. The client id is the container id, and
// is empty for a global subscription. Closing a link ends its durable subscription. Spec: OASIS AMQP JMS Mapping, as
// qpid-jms implements it.

const (
	sharedCapability amqp10.Symbol = "shared"
	globalCapability amqp10.Symbol = "global"
	expiryNever      amqp10.Symbol = "never"
)

// generatedContainer matches the container ids that qpid-jms makes up for an application without a client id.
var generatedContainer = regexp.MustCompile(`^ID:[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}:\d+$`)

// claimContainer makes the connection the only one with its container id in the vhost. The error is for the client.
func (c *conn) claimContainer() error {
	if generatedContainer.MatchString(c.Container) { // it is unique already, and a claim costs a change of definitions
		return nil
	}
	err := jms.ClaimClientID(&c.Session, c.Container)
	if amqp.CodeOf(err) != amqp.ResourceLocked {
		return err
	}
	f := faultf(invalidField, "another connection to vhost '%s' has the client id '%s'", c.VHost(), c.Container)
	f.Info = amqp10.Map{{Key: amqp10.Symbol("invalid-field"), Value: amqp10.Symbol("container-id")}}
	return f
}

func escape(name string) string { return string(amqp.AppendEscaped(nil, name)) }

// origin returns the value by which no-local recognises the messages of this connection's container.
func (c *conn) origin() string { return cmp.Or(jms.FitName(c.Container), c.Name()) }

// containerHeader returns the header that the connection adds to its messages for topics.
func (c *conn) containerHeader() amqp.RawTable {
	if c.originHeader == nil {
		c.originHeader = amqp.AppendTable(nil, amqp.Table{{Name: selector.ContainerHeader, Value: c.origin()}})[4:]
	}
	return c.originHeader
}

// subscriptionQueue returns the name of the queue for the link's subscription. qpid-jms appends "|" and more to the
// name of a shared subscription, because each link needs a name of its own.
func (l *link) subscriptionQueue(capabilities amqp10.Symbols, durable bool) string {
	client, name := l.session.conn.Container, l.name
	if capabilities.Has(globalCapability) {
		client = ""
	}
	if capabilities.Has(sharedCapability) {
		name, _, _ = strings.Cut(name, "|")
	}
	return jms.SubscriptionQueue(client, name, durable)
}

// subscribe starts the deliveries for a source whose address is an exchange.
func (l *link) subscribe(p *amqp10.Attach, source *amqp10.Source, a *address, f *filters) error {
	c := l.session.conn
	b, err := c.bindingFor(a, f)
	if err != nil {
		return err
	}
	durable, shared := source.ExpiryPolicy == expiryNever, source.Capabilities.Has(sharedCapability)
	if durable || shared {
		b.Destination = l.subscriptionQueue(source.Capabilities, durable)
		err = jms.Subscribe(&c.Session, b, durable)
	} else {
		b.Destination = amqp.GeneratedName("amq.gen-")
		err = l.declareTemporary(broker.QueueSpec{Name: b.Destination, Exclusive: true, Generated: true})
		if err == nil {
			err = c.Access().Bind(b)
		}
	}
	if err != nil {
		return err
	}
	if durable {
		l.subscription = b.Destination
	}
	err = l.consume(p, b.Destination, protocol.ConsumeOptions{Exclusive: durable && !shared})
	if err != nil && shared && !durable { // auto-delete waits for a first consumer
		c.DeleteQueue(b.Destination, true, false)
	}
	return err
}

// bindingFor returns the binding for a subscription, without its destination, if the user may read the exchange.
func (c *conn) bindingFor(a *address, f *filters) (b exchange.Binding, err error) {
	name, key := a.split()
	b.Source, b.Key = string(name), string(key)
	if a.jms {
		b.Key = jms.BindingKey(b.Key)
	}
	if f.stream != nil {
		return b, faultf(invalidField, "the filter for %s is for streams, and not for an exchange", f.stream[0].Name)
	}
	sel, err := f.compile(c.origin())
	if err != nil {
		return b, err
	}
	b.Args = selectorArguments(sel)
	if err := cmp.Or(broker.NotDefault(b.Source), c.Access().MayRead(auth.Exchange, b.Source)); err != nil {
		return b, err
	}
	if _, err := c.Access().VHost.Exchange(b.Source); err != nil {
		return b, err
	}
	return b, c.checkTemporaryTopic(a)
}

// resumeSubscription attaches a link without a source to the durable subscription with the link's name, and describes
// that subscription in source. JMS does so to unsubscribe. Spec: 2.6.3.
func (l *link) resumeSubscription(p *amqp10.Attach, source *amqp10.Source) error {
	c := l.session.conn
	name := l.subscriptionQueue(p.DesiredCapabilities, true)
	if err := c.Access().MayRead(auth.Queue, name); err != nil {
		return err
	}
	if !c.HasQueue([]byte(name)) {
		return faultf(notFound, "no durable subscription '%s' in vhost '%s'", l.name, c.VHost())
	}
	const unsettledState = 2 // Spec: 3.5.5
	*source = amqp10.Source{Address: queueAddress(name), Durable: unsettledState, ExpiryPolicy: expiryNever}
	if b, ok := jms.FirstBinding(c.Access().VHost.Table(), name); ok {
		source.Address = "/exchanges/" + escape(b.Source) + "/" + escape(b.Key)
	}
	l.subscription = name
	return l.consume(p, name, protocol.ConsumeOptions{})
}
