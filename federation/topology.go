package federation

import (
	"fmt"
	"iter"
	"strings"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/selector"
)

// A topology is the set of objects that an exchange link has declared at its upstream. After setUp it belongs to the
// goroutine that runs maintain.
type topology struct {
	*exchangeLink
	remote   *link.Conn
	commands *client.Channel // for making bindings
	queue    string
	suffix   string                        // distinguishes the internal exchange, see suffixes
	bound    map[string]*amqp.ExchangeBind // by routing key and arguments
	seen     *exchange.Exchange            // the exchange version that bound reflects
}

// suffixes distinguish the internal exchanges of one link. RabbitMQ uses the first two; the others are needed only if a
// link was interrupted while it switched from one exchange to the next.
var suffixes = [4]string{"A", "B", "C", "D"}

func (t *topology) internal(letter string) string { return t.queue + " " + letter }

// setUp declares the link's objects at the upstream. sel is the upstream's selector, and may be nil.
func (t *topology) setUp(sel *selector.Selector) error {
	exists := link.ExchangeExists(t.Up.Exchange)
	declare := &amqp.ExchangeDeclare{
		Exchange: t.Up.Exchange, Type: t.Type, Durable: t.Durable, AutoDelete: t.AutoDelete,
		NoWait: true, Arguments: t.Args,
	}
	err := t.remote.Ensure(exists, t.remote.Declare(declare, exists))
	if err != nil {
		return err
	}
	if err := t.declareQueue(); err != nil {
		return err
	}
	if err := t.chooseSuffix(); err != nil {
		return err
	}
	if err := t.declareInternal(); err != nil {
		return err
	}
	if err := t.remote.BindOwn(t.queue, "", t.internal(t.suffix), sel); err != nil {
		return err
	}
	if err := t.syncBindings(); err != nil {
		return err
	}
	for _, letter := range suffixes {
		if letter == t.suffix {
			continue
		}
		if err := t.commands.ExchangeDelete(t.internal(letter), false, false); err != nil {
			return err
		}
	}
	return nil
}

// declareQueue declares the queue. An existing queue with other arguments is used as it is, since it may contain
// messages.
func (t *topology) declareQueue() error {
	args := client.Table{purposeArg: purpose}
	for name, v := range map[string]int64{"x-expires": t.Up.Expires, "x-message-ttl": t.Up.TTL} {
		if v > 0 {
			args[name] = v
		}
	}
	for name, v := range map[string]string{"x-ha-policy": t.Up.HAPolicy, "x-queue-type": t.Up.QueueType} {
		if v != "" {
			args[name] = v
		}
	}
	err := t.remote.On(func(ch *client.Channel) error {
		_, err := ch.QueueDeclare(t.queue, true, false, false, false, args)
		return err
	})
	if link.Code(err) == client.PreconditionFailed {
		return t.remote.On(link.QueueExists(t.queue))
	}
	return err
}

// chooseSuffix finds an unused letter for the internal exchange.
func (t *topology) chooseSuffix() error {
	for _, letter := range suffixes {
		err := t.remote.On(link.ExchangeExists(t.internal(letter)))
		if link.Code(err) == client.NotFound {
			t.suffix = letter
			return nil
		}
		if err != nil {
			return err
		}
	}
	return fmt.Errorf(
		"the upstream has all of the exchanges '%s' to '%s': delete all but the one with the most bindings",
		t.internal(suffixes[0]), suffixes[len(suffixes)-1])
}

func (t *topology) declareInternal() error {
	kind := "x-federation-upstream"
	args := client.Table{
		purposeArg: purpose, "x-max-hops": t.Up.MaxHops, "x-downstream-name": t.Cluster, "x-downstream-vhost": t.VHost,
	}
	if t.fanout {
		kind, args = "fanout", client.Table{purposeArg: purpose}
	}
	err := t.remote.On(func(ch *client.Channel) error {
		return ch.ExchangeDeclare(t.internal(t.suffix), kind, true, true, true, false, args)
	})
	if unknownType(err) && !t.fanout {
		t.fanout = true
		return link.Again // the error may have closed the connection
	}
	t.fanout = false
	return err
}

// unknownType reports whether err refuses an exchange because of its type. RabbitMQ 3.13 closes the channel with 406
// for that, and older versions close the connection with 503.
func unknownType(err error) bool {
	code := link.Code(err)
	return code == client.CommandInvalid ||
		code == client.PreconditionFailed && strings.Contains(link.Reason(err), " exchange type '")
}

// syncBindings repeats at the upstream the bindings made and removed here since the last call.
func (t *topology) syncBindings() error {
	var x *exchange.Exchange // a new pointer after each change
	var bindings iter.Seq[exchange.Binding]
	if v, err := t.broker.VHost(t.VHost); err == nil {
		table := v.Table()
		x, _ = table.Exchange(t.Name)
		bindings = table.BindingsFrom(t.Name)
	}
	if x == nil || x == t.seen {
		return nil // nothing changed, or the exchange is deleted and the link about to end
	}
	want := make(map[string]*amqp.ExchangeBind)
	var methods []amqp.Method
	for b := range bindings {
		args, ok := t.propagatedArgs(upstreamArgs(x, &b))
		if !ok {
			continue
		}
		id := string(amqp.AppendTable([]byte(b.Key+"\x00"), args))
		want[id] = t.bound[id]
		if want[id] == nil {
			want[id] = &amqp.ExchangeBind{
				Destination: t.internal(t.suffix), Source: t.Up.Exchange, RoutingKey: b.Key,
				NoWait: true, Arguments: args,
			}
			methods = append(methods, want[id])
		}
	}
	for id, b := range t.bound {
		if want[id] == nil {
			u := amqp.ExchangeUnbind(*b)
			methods = append(methods, &u)
		}
	}
	t.bound, t.seen = want, x
	return t.command(methods)
}

// bindAgain repeats all bindings.
func (t *topology) bindAgain() error {
	methods := make([]amqp.Method, 0, len(t.bound))
	for _, b := range t.bound {
		methods = append(methods, b)
	}
	return t.command(methods)
}

// command sends all methods to the upstream, and then waits once for their completion.
func (t *topology) command(methods []amqp.Method) error {
	if len(methods) == 0 {
		return nil
	}
	for _, m := range methods {
		if err := t.remote.Send(t.commands, m); err != nil {
			return err
		}
	}
	return link.ExchangeExists(t.Up.Exchange)(t.commands) // fails if one of the methods has closed the channel
}

// upstreamArgs returns the arguments of b, a binding from x. Its selector stays among them, so that an upstream which
// knows selectors sends less; x applies it in any case. It is left out if the upstream would refuse it, or if it may
// name something that the link changes: the upstream could then hold back messages that match here. Filters of
// AMQP 1.0 are left out for both reasons.
func upstreamArgs(x *exchange.Exchange, b *exchange.Binding) amqp.Table {
	s, err := x.Selector(b)
	mentions := func(name string) bool { return strings.Contains(s.String(), name) }
	if err != nil || s.HasFilters() || mentions("exchange") || mentions("user_id") || mentions(exchange.ReceivedFrom) {
		return b.Args.Without(exchange.SelectorArg)
	}
	return b.Args
}

// boundFrom is the argument that lists the clusters a federated binding was made for, the latest first.
const boundFrom = "x-bound-from"

// propagatedArgs returns the arguments that a binding gets at the upstream. ok is false if the binding must not be
// repeated there, because its messages would have too many hops or would already have been at the upstream.
func (t *topology) propagatedArgs(args amqp.Table) (_ amqp.Table, ok bool) {
	hops := t.Up.MaxHops
	v, _ := args.Lookup(boundFrom)
	proxy, _ := v.(amqp.Array)
	if len(proxy) > 0 {
		last, _ := proxy[0].(amqp.Table)
		v, _ := last.Lookup("hops")
		left, _ := amqp.Int(v)
		hops = min(left-1, hops)
	}
	if hops <= 0 || exchange.Visited(proxy, t.remote.ClusterName(), t.remote.URI.VHost) {
		return nil, false
	}
	stop := amqp.Table{
		{Name: "cluster-name", Value: t.Cluster},
		{Name: "vhost", Value: t.VHost},
		{Name: "exchange", Value: t.VHost + ":" + t.Name + " " + t.suffix},
		{Name: "hops", Value: int16(min(hops, 32767))},
	}
	return args.With(boundFrom, append(amqp.Array{stop}, proxy...)), true
}

// remove deletes the link's objects at the upstream, including the messages in the queue.
func (t *topology) remove() {
	t.remote.On(func(ch *client.Channel) error {
		if _, err := ch.QueueDelete(t.queue, false, false, false); err != nil {
			return err
		}
		return ch.ExchangeDelete(t.internal(t.suffix), false, false)
	})
}
