package stomp

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strconv"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
)

// An argument is a header that becomes an argument of a queue or a consumer.
type argument struct {
	name   string
	parse  func(text string) (value any, ok bool)
	wanted string // for the error of parse
}

func textArgument(name string) argument {
	return argument{name, func(s string) (any, bool) { return s, true }, ""}
}

func numberArgument(name string) argument {
	return argument{name, func(s string) (any, bool) {
		n, err := strconv.ParseInt(s, 10, 64)
		return n, err == nil
	}, "a whole number"}
}

func boolArgument(name string) argument {
	return argument{name, func(s string) (any, bool) {
		b, err := strconv.ParseBool(s)
		return b, err == nil
	}, "true or false"}
}

var queueArguments = []argument{
	textArgument("x-queue-type"), numberArgument("x-message-ttl"), numberArgument("x-expires"),
	numberArgument("x-max-length"), numberArgument("x-max-length-bytes"), textArgument("x-overflow"),
	numberArgument("x-max-priority"), textArgument("x-dead-letter-exchange"), textArgument("x-dead-letter-routing-key"),
	numberArgument("x-delivery-limit"), boolArgument("x-single-active-consumer"), textArgument("x-max-age"),
	numberArgument("x-stream-max-segment-size-bytes"), numberArgument("x-stream-filter-size-bytes"),
}

// argumentsOf returns the arguments for those headers of f that are among known. The result does not refer to f.
func argumentsOf(f *frame, known []argument) (args amqp.Table, err error) {
	for _, a := range known {
		if text, ok := f.lookup(a.name); ok {
			value, ok := a.parse(strings.Clone(text))
			if !ok {
				return nil, errHeader(a.name, text, a.wanted)
			}
			args = append(args, amqp.Field{Name: a.name, Value: value})
		}
	}
	return args, nil
}

// shape applies the headers of f to spec, which has the defaults.
func shape(spec *broker.QueueSpec, f *frame) error {
	var errs [3]error
	spec.AutoDelete, errs[0] = f.flag("auto-delete", spec.AutoDelete)
	spec.Exclusive, errs[1] = f.flag("exclusive", spec.Exclusive)
	spec.Args, errs[2] = argumentsOf(f, queueArguments)
	return cmp.Or(errs[:]...)
}

// declareOnUse declares the queue of a destination /queue/Q, unless the queue exists. The headers of f shape only a new
// queue, so that a client need not know the arguments of a queue that it uses.
func (c *conn) declareOnUse(name []byte, f *frame) error {
	durable, err := f.flag("durable", true)
	spec := broker.QueueSpec{Name: string(name), Durable: durable, AutoDelete: !durable, Exclusive: !durable}
	if err := cmp.Or(err, shape(&spec, f)); err != nil {
		return err
	}
	return c.DeclareMissing(spec)
}

// isDurable reports whether a SUBSCRIBE or an UNSUBSCRIBE is about a durable subscription. persistent is the older name
// of the header.
func isDurable(f *frame) (bool, error) {
	persistent, err := f.flag("persistent", false)
	if err != nil {
		return false, err
	}
	return f.flag("durable", persistent)
}

const subscriptionPrefix = broker.STOMPSubscriptionPrefix

// durableQueue returns the name of the queue of a durable subscription. The name is the one that RabbitMQ chooses, so
// that a subscription survives a migration: a hash of the Erlang term {Key, Id}.
func durableQueue(f *frame, key string) (string, error) {
	if name := f.get("x-queue-name"); len(name) > nameMax {
		return "", errHeader("x-queue-name", name, "a name of at most 255 bytes")
	} else if name != "" {
		return strings.Clone(name), nil
	}
	id, ok := f.lookup("id")
	if !ok {
		return "", faultf(invalidHeader, "a durable subscription must have the header id or x-queue-name")
	}
	const tuple, emptyList, list = "\x83h\x02", 'j', 'k'
	term := []byte(tuple)
	for _, s := range [...]string{key, id} {
		if s == "" {
			term = append(term, emptyList)
		} else {
			term = append(binary.BigEndian.AppendUint16(append(term, list), uint16(len(s))), s...)
		}
	}
	sum := md5.Sum(term)
	return subscriptionPrefix + base64.RawURLEncoding.EncodeToString(sum[:]), nil
}

// bindQueue sets the destination of b to the queue for the SUBSCRIBE f, and binds that queue. fresh is true if the
// queue is new, also after an error.
func (c *conn) bindQueue(b *exchange.Binding, f *frame) (fresh bool, err error) {
	durable, err := isDurable(f)
	if err != nil {
		return false, err
	}
	// Nobody else can find a queue with a generated name, so that queue ends with the connection even after a crash.
	spec := broker.QueueSpec{Name: amqp.GeneratedName(subscriptionPrefix), AutoDelete: true, Exclusive: true}
	if durable || f.get("x-queue-name") != "" {
		spec.Durable, spec.Exclusive = durable, false
		spec.Name, err = durableQueue(f, b.Key)
	}
	if err := cmp.Or(err, shape(&spec, f)); err != nil {
		return false, err
	}
	b.Destination = spec.Name
	access := c.Access()
	if err := cmp.Or(access.MayBind(*b), access.MayRead(auth.Queue, spec.Name)); err != nil { // before anything is made
		return false, err
	}
	if _, err := access.VHost.Exchange(b.Source); err != nil {
		return false, err
	}
	if c.HasQueue([]byte(spec.Name)) {
		return false, c.rebind(*b)
	}
	if err := c.DeclareMissing(spec); err != nil {
		return false, err
	}
	return true, access.Bind(*b)
}

// rebind binds an existing queue by b. The selector of b replaces an earlier selector for the same destination, unless
// other subscribers rely on that one. The queue keeps its messages.
func (c *conn) rebind(b exchange.Binding) error {
	access := c.Access()
	q, err := access.ReadableQueue(b.Destination)
	if err != nil {
		return err
	}
	selectorOf := func(b exchange.Binding) string { return b.Args.Text(exchange.SelectorArg) }
	outdated := slices.DeleteFunc(slices.Collect(access.VHost.Table().BindingsToQueue(q.Name())),
		func(old exchange.Binding) bool {
			return old.Source != b.Source || old.Key != b.Key || len(old.Args.Without(exchange.SelectorArg)) > 0 ||
				selectorOf(old) == selectorOf(b)
		})
	if len(outdated) > 0 {
		if stats, _, err := q.LeaderStats(); err != nil {
			return err
		} else if stats.Consumers > 0 {
			return amqp.Errorf(amqp.ResourceLocked, "%s has subscribers with another selector", q.Config())
		}
	}
	if err := access.Bind(b); err != nil { // first, so that no message is missed
		return err
	}
	for _, old := range outdated {
		if err := access.Unbind(old); err != nil {
			return err
		}
	}
	return nil
}

// temporaryQueue returns the name of the queue behind a header reply-to that begins with temporaryPrefix. The first use
// creates the queue, and a subscription whose id is that header.
func (c *conn) temporaryQueue(id string) (name string, err error) {
	if s := c.subscriptions.byID[id]; s != nil && s.temporary != "" {
		return s.temporary, nil
	}
	s, err := c.newSubscription(id, true, ackAuto)
	if err != nil {
		return "", err
	}
	s.temporary = amqp.GeneratedName("amq.gen-")
	spec := broker.QueueSpec{Name: s.temporary, Exclusive: true, AutoDelete: true, Generated: true}
	if _, _, err := c.DeclareQueue(spec); err != nil {
		return "", err
	}
	return s.temporary, c.consume(s, s.temporary, protocol.ConsumeOptions{}, func() {})
}
