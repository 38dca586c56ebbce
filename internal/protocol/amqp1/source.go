package amqp1

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

// volatileQueue is the capability of a dynamic source that asks for direct replies.
const volatileQueue amqp10.Symbol = "rabbitmq:volatile-queue"

// openOutgoing is link.open for a client that receives.
func (l *link) openOutgoing(p, answer *amqp10.Attach) error {
	l.out = &outgoing{settled: p.SndSettleMode == sendSettled, sizeMax: cmp.Or(p.MaxMessageSize, noSizeLimit)}
	var source amqp10.Source
	var err error
	if p.Source == nil {
		err = l.resumeSubscription(p, &source)
	} else if _, malformed := source.Decode(p.Source); malformed != nil {
		err = faultf(invalidField, "%v", malformed)
	} else {
		err = l.openSource(p, &source)
	}
	if l.out.source != fromQueue { // no settlement could have an effect
		l.out.settled = p.SndSettleMode != sendUnsettled
	}
	if l.out.source == fromManagement {
		answer.Properties = paired
	}
	if len(source.Filter) > 0 {
		l.out.filter = amqp10.Append(nil, source.Filter)
	}
	// The answer repeats the filters, because each filter that is not in force has refused the link.
	l.address, answer.Source, answer.Target = source.Address, amqp10.Encode(&source), p.Target
	return err
}

// openSource starts the link's deliveries. It sets the address of a dynamic source.
func (l *link) openSource(p *amqp10.Attach, source *amqp10.Source) (err error) {
	c, d := l.session.conn, destinationOf(source.Capabilities)
	f, err := parseFilters(source.Filter)
	if err != nil {
		return err
	}
	switch replies := source.Dynamic && source.Capabilities.Has(volatileQueue); {
	case (replies || source.Address == managementAddress) && len(source.Filter) > 0:
		return faultf(invalidField, "this source cannot have filters")
	case replies:
		l.out.source, l.out.replyName = fromReplies, c.srv.service.Broker.Replies.Open((*replyLink)(l))
		source.Address = queueAddress(l.out.replyName)
		return nil
	case source.Dynamic:
		source.Address, err = l.createDynamic(amqp10.NoDestination)
		if err != nil {
			return err
		}
	case source.Address == managementAddress:
		l.out.source = fromManagement
		return nil
	}
	a, err := parseAddress(nil, []byte(source.Address), d)
	if err != nil {
		return err
	}
	exchange, name := a.split()
	l.out.receiver = amqp10.Receiver{JMS: a.jms, Exchange: string(exchange)}
	if !a.isQueue() {
		return l.subscribe(p, source, &a, &f)
	}
	if err := c.Access().MayRead(auth.Queue, string(name)); err != nil {
		return err
	}
	if a.form == amqp.PathAnyQueue && !c.HasQueue(name) {
		if err := c.declareOnUse(string(name), a.jms); err != nil {
			return err
		}
	}
	q, err := c.Access().ReadableQueue(string(name))
	if err != nil {
		return err
	}
	return l.openQueue(p, q, &f, source.DistributionMode == "copy", a.jms)
}

// openQueue starts the deliveries from q. With browse, the link must take no message.
func (l *link) openQueue(p *amqp10.Attach, q *broker.Queue, f *filters, browse, jms bool) error {
	switch {
	case f.noLocal:
		return faultf(invalidField, "the filter no-local is for topics, and %s is a queue", q.Config())
	case f.stream != nil && !q.IsStream():
		return faultf(invalidField, "the filter for %s is for streams, and %s is none", f.stream[0].Name, q.Config())
	}
	sel, err := f.compile("")
	if err != nil {
		return err
	}
	if browse && !q.IsStream() { // reading a stream takes nothing anyway
		return l.openBrowser(q.Name(), sel)
	}
	args := slices.Concat(f.stream, selectorArguments(sel))
	if _, ok := args.Lookup(queue.OffsetHeader); !ok && browse && jms {
		args = args.With(queue.OffsetHeader, "first")
	}
	return l.consume(p, q.Name(), protocol.ConsumeOptions{Args: args})
}

// consume starts the link's consumer of the queue called name.
func (l *link) consume(p *amqp10.Attach, name string, o protocol.ConsumeOptions) error {
	if l.out.settled && l.out.sizeMax < math.MaxInt32 { // no message is that large
		return faultf(invalidField, "a link with settled deliveries cannot have a max-message-size, "+
			"because a larger message could not return to its queue")
	}
	for _, e := range p.Properties {
		key, _ := amqp10.Text(e.Key)
		if key == "rabbitmq:priority" {
			key = "x-priority"
		}
		if _, given := o.Args.Lookup(key); strings.HasPrefix(key, "x-") && !given {
			argument, err := fieldOf(amqp10.Entry{Key: key, Value: e.Value}, 0)
			if err != nil {
				return faultf(invalidField, "%v", err)
			}
			o.Args = append(o.Args, argument)
		}
	}
	l.out.tag = l.consumerTag()
	o.Tag, o.NoAck, o.Credit, o.Data = l.out.tag, l.out.settled, &l.out.credit, l
	err := l.session.Deliveries.Consume(name, o, func(*protocol.Consumer) {}) // without credit nothing is delivered
	if amqp.CodeOf(err) == amqp.AccessRefused && l.session.conn.Access().MayRead(auth.Queue, name) == nil {
		return faultf(resourceLocked, "%s", faultOf(err).Description) // it has an exclusive consumer
	}
	return err
}

// consumerTag returns the tag under which operators see the link's consumer: the link's name, if no other link of the
// session has that tag.
func (l *link) consumerTag() string {
	tag := strings.ToValidUTF8(l.name[:min(len(l.name), nameMax-16)], "")
	unique := tag + " (" + strconv.Itoa(int(l.handle)) + ")"
	if tag == "" || strings.HasSuffix(tag, ")") {
		return unique
	}
	for _, other := range l.session.links {
		if other.out != nil && other.out.tag == tag {
			return unique
		}
	}
	return tag
}
