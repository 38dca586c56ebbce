package amqp1

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/queue"
)

var noContent = result{status: http.StatusNoContent}

// unescape returns the name that a segment of a path stands for.
func unescape(segment string) (string, error) {
	name, ok := amqp.AppendUnescaped(nil, segment)
	if !ok {
		return "", statusf(http.StatusBadRequest, "%q is no percent-encoded name of at most %d bytes", segment, nameMax)
	}
	return string(name), nil
}

// named adapts a handler that gets the name of the queue or exchange in the path.
func named(handle func(*call, string) (result, error)) func(*call) (result, error) {
	return func(c *call) (result, error) {
		name, err := unescape(c.name)
		if err != nil {
			return result{}, err
		}
		return handle(c, amqp.StripName(name))
	}
}

// forbidReserved turns the refusal of a name that only the broker may use into a status. Other refusals of access mean
// a missing permission, and end the session.
func forbidReserved(err error, names ...string) error {
	reserved := func(name string) bool { return name == "" || amqp.IsReservedName(name) }
	if amqp.CodeOf(err) == amqp.AccessRefused && slices.ContainsFunc(names, reserved) {
		return statusf(http.StatusForbidden, "%s", faultOf(err).Description)
	}
	return err
}

func (c *call) declareQueue(name string) (result, error) {
	spec := broker.QueueSpec{Name: name, Durable: true}
	err := c.readFields(map[string]any{
		"durable": &spec.Durable, "exclusive": &spec.Exclusive, "auto_delete": &spec.AutoDelete,
		"arguments": &spec.Args,
	})
	switch typ, _ := spec.Args.Lookup("x-queue-type"); {
	case err != nil:
		return result{}, err
	case name == "":
		return result{}, statusf(http.StatusBadRequest, "a queue cannot be declared with an empty name")
	case spec.Exclusive && (typ == queue.Quorum.String() || typ == queue.Stream.String()):
		return result{}, statusf(http.StatusBadRequest, "a queue of the type %s cannot be exclusive", typ)
	}
	status := http.StatusCreated
	if c.conn.HasQueue([]byte(name)) {
		status = http.StatusOK
	}
	q, st, err := c.conn.DeclareQueue(spec)
	if err != nil {
		return result{}, forbidReserved(err, name)
	}
	return result{status, c.describeQueue(name, q, st)}, nil
}

func (c *call) getQueue(name string) (result, error) {
	if protocol.IsReply([]byte(name)) && c.conn.srv.service.Broker.Replies.HasReplier(name) {
		cfg, node := queue.Config{Exclusive: true, AutoDelete: true}, c.conn.srv.service.Broker.Node()
		return result{http.StatusOK, c.queueInfo(name, &cfg, queue.Stats{Consumers: 1}, node, []string{node})}, nil
	}
	q, err := c.conn.Access().VHost.Queue(name, c.conn)
	if err != nil {
		return result{}, err
	}
	st, ok, err := q.Touch() // it counts as use, like a passive declaration
	if err == nil && !ok {
		err = amqp.Errorf(amqp.NotFound, "no %s", q.Config())
	}
	return result{http.StatusOK, c.describeQueue(name, q, st)}, err
}

func (c *call) describeQueue(name string, q *broker.Queue, st queue.Stats) amqp10.Map {
	leader, members := c.conn.srv.opt.Directory.Members(q)
	// The broker ignores durable for an exclusive queue. The official clients declare such a queue as durable, and
	// expect that in the answer.
	cfg := *q.Config()
	cfg.Durable = cfg.Durable || cfg.Exclusive
	return c.queueInfo(name, &cfg, st, leader, members)
}

func (c *call) queueInfo(name string, cfg *queue.Config, st queue.Stats, leader string, members []string) amqp10.Map {
	args := cfg.Args
	if _, ok := args.Lookup("x-queue-type"); !ok { // RabbitMQ 4 always has it
		args = args.With("x-queue-type", cfg.Type.String())
	}
	return object(
		"name", text(name), "vhost", text(c.conn.VHost()), "type", cfg.Type.String(), "arguments", mapOf(args),
		"durable", cfg.Durable, "exclusive", cfg.Exclusive, "auto_delete", cfg.AutoDelete,
		"message_count", uint64(st.Ready), "consumer_count", uint32(st.Consumers),
		"leader", leader, "replicas", members,
	)
}

func (c *call) deleteQueue(name string) (result, error) {
	n, err := c.conn.DeleteQueue(name, false, false)
	return result{http.StatusOK, object("message_count", uint64(n))}, err
}

func (c *call) purgeQueue(name string) (result, error) {
	access := c.conn.Access()
	q, err := access.ReadableQueue(name)
	if err != nil {
		return result{}, err
	}
	n, err := access.Purge(q)
	return result{http.StatusOK, object("message_count", uint64(n))}, err
}

// exchangeName returns the name of an exchange as the broker knows it.
func exchangeName(name string) string {
	if name == defaultExchange {
		return ""
	}
	return amqp.StripName(name)
}

func (c *call) declareExchange(name string) (result, error) {
	spec := exchange.Spec{Name: exchangeName(name), Type: "direct", Durable: true}
	err := c.readFields(map[string]any{
		"type": &spec.Type, "durable": &spec.Durable, "auto_delete": &spec.AutoDelete, "internal": &spec.Internal,
		"arguments": &spec.Args,
	})
	if err != nil {
		return result{}, err
	}
	if err := exchange.CheckType(spec.Type); err != nil {
		return result{}, statusf(http.StatusBadRequest, "%s", faultOf(err).Description)
	}
	return noContent, forbidReserved(c.conn.Access().DeclareExchange(spec), name)
}

func (c *call) deleteExchange(name string) (result, error) {
	return noContent, forbidReserved(c.conn.Access().DeleteExchange(exchangeName(name), false), name)
}

// bindingOf returns the binding for the names in a request, which must have one of the two destinations.
func bindingOf(source, toQueue, toExchange, key string) (exchange.Binding, error) {
	b := exchange.Binding{Source: exchangeName(source), Destination: amqp.StripName(toQueue), Key: key}
	if toQueue == "" {
		b.Destination, b.ToExchange = exchangeName(toExchange), true
	}
	if toQueue != "" && toExchange != "" {
		return b, statusf(http.StatusBadRequest, "a binding has a queue or an exchange as its destination, not both")
	}
	return b, forbidReserved(broker.NotDefault(b.Source, b.Destination), "")
}

func (c *call) bind() (result, error) {
	var source, toQueue, toExchange, key string
	var args amqp.Table
	if err := c.readFields(map[string]any{
		"source": &source, "destination_queue": &toQueue, "destination_exchange": &toExchange, "binding_key": &key,
		"arguments": &args,
	}); err != nil {
		return result{}, err
	}
	b, err := bindingOf(source, toQueue, toExchange, key)
	if err != nil {
		return result{}, err
	}
	b.Args = args
	err = c.conn.Access().Bind(b)
	if amqp.CodeOf(err) == amqp.NotFound { // 404 would mean the path
		err = statusf(http.StatusBadRequest, "%s", faultOf(err).Description)
	}
	return noContent, err
}

// findBindings returns the bindings that differ at most in their arguments from the binding that the parameters name.
// The user must be allowed to read their source.
func (c *call) findBindings(parameters url.Values) (list []exchange.Binding, err error) {
	like, err := bindingOf(parameters.Get("src"), parameters.Get("dstq"), parameters.Get("dste"), parameters.Get("key"))
	access := c.conn.Access()
	if err := cmp.Or(err, access.MayRead(auth.Exchange, like.Source)); err != nil {
		return nil, err
	}
	t := access.VHost.Table()
	all := t.BindingsToExchange(like.Destination)
	if !like.ToExchange {
		all = t.BindingsToQueue(t.RealName(like.Destination))
	}
	for b := range all {
		if b.Source == like.Source && b.Key == like.Key {
			list = append(list, b)
		}
	}
	return list, nil
}

func (c *call) listBindings() (result, error) {
	parameters, err := url.ParseQuery(c.query)
	if err != nil {
		return result{}, statusf(http.StatusBadRequest, "%v", err)
	}
	found, err := c.findBindings(parameters)
	list := []any{}
	for _, b := range found {
		field, parameter := "destination_queue", "dstq"
		if b.ToExchange {
			field, parameter = "destination_exchange", "dste"
		}
		location := "/bindings/src=" + escape(b.Source) + ";" + parameter + "=" + escape(b.Destination) +
			";key=" + escape(b.Key) + ";args=" + digestOf(b.Args)
		list = append(list, object("source", text(b.Source), field, text(b.Destination), "binding_key", text(b.Key),
			"arguments", mapOf(b.Args), "location", location))
	}
	return result{http.StatusOK, list}, err
}

// digestOf returns the part of a binding's path that stands for its arguments. Clients rely on "" for none.
func digestOf(args amqp.Table) string {
	if len(args) == 0 {
		return ""
	}
	sum := sha256.Sum256(amqp.AppendTable(nil, args))
	return hex.EncodeToString(sum[:16])
}

func (c *call) unbind() (result, error) {
	parameters := url.Values{}
	for parameter := range strings.SplitSeq(c.name, ";") {
		name, segment, _ := strings.Cut(parameter, "=")
		value, err := unescape(segment)
		if err != nil {
			return result{}, err
		}
		parameters.Set(name, value)
	}
	found, err := c.findBindings(parameters)
	for _, b := range found {
		if digestOf(b.Args) == parameters.Get("args") {
			return noContent, c.conn.Access().Unbind(b)
		}
	}
	return noContent, err
}
