package shovel

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/selector"
)

// defaultVHost is used for a URI without a vhost. As in RabbitMQ, the shovel's own vhost does not matter.
const defaultVHost = "/"

// A shovel moves messages. Its fields belong to the link's goroutine.
type shovel struct {
	config
	broker *broker.Broker
	dial   link.Dialer

	total     *int64 // number of messages to move before the shovel is done, -1 for no limit; nil: not determined yet
	anonymous bool   // the destination does not accept messages with another user's user_id

	position *link.Position // in the source, if that is a stream; kept over restarts of the link
}

// checkSupported returns an error for definitions that this broker does not support. Trying again would not help.
func (s *shovel) checkSupported() error {
	for _, key := range []string{"src-protocol", "dest-protocol"} {
		if p, ok := s.Definition.text(key); ok && p == "amqp10" {
			return errors.New(key + ": this broker does not speak " + p)
		}
	}
	return nil
}

const (
	atSource      = "source"
	atDestination = "destination"
)

func (s *shovel) run(ctx context.Context, l *link.Link) error {
	if err := s.checkSupported(); err != nil {
		return err
	}
	if to := s.Definition.webhookURL(); to != nil {
		return s.post(ctx, l, to)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	from, to, err := s.connect(ctx)
	defer closeAll(from)
	defer closeAll(to)
	if err != nil {
		return err
	}
	selected, err := s.Definition.selection(from)
	if err != nil {
		return link.At(atSource, err)
	}
	pump := link.Pump{
		Ack: s.Definition.ack(), Moved: &l.Moved, Transform: s.transform(from.URI.Safe, to.URI.Safe),
		Filter: from.Filter(selected.own), Link: l, FromConn: from,
		To: &link.Destination{
			End: atDestination, Conn: to, Dial: s.dialDestination, Declare: s.destination, Adapt: s.adapt,
		},
	}
	defer pump.To.Close()
	pump.To.Channel, err = s.destination(to)
	if err != nil {
		return link.At(atDestination, err)
	}
	s.checkPosition(from)
	pump.Position = s.position
	var queue string
	pump.From, queue, err = s.source(from, selected.own)
	if err != nil {
		return link.At(atSource, err)
	}
	pump.Queue = queue
	if name, _ := s.Definition.text("dest-queue"); name == queue {
		if err := link.Distinct(from, to, "the destination is the source"); err != nil {
			return err
		}
	}
	if err := s.setTotal(from, queue); err != nil {
		return link.At(atSource, err)
	}
	if *s.total >= 0 {
		pump.Limit = *s.total - int64(l.Moved.Load())
		if pump.Limit <= 0 {
			return s.finish(from)
		}
	}
	during, cancel := link.Until(ctx, atSource, pump.From)
	defer cancel(nil)
	prefetch := int(s.Definition.number(1000, "src-prefetch-count", "prefetch-count"))
	if err := pump.Start(during, prefetch); err != nil {
		return err
	}
	in, err := pump.From.Consume(queue, "", false, false, false, false, selected.args(s.consumerArgs()))
	if err != nil {
		return link.At(atSource, err)
	}
	l.Up(from, pump.To.Conn)
	if s.position == nil && selected.consumer == nil { // otherwise the length of the queue is no lag
		tasks.Go(func() { new(link.Lag).Watch(during, l, from, queue) }) // ends with during and from
	}
	err = pump.Run(during, in)
	if errors.Is(err, link.ErrNoConsumer) {
		s.position = nil // the stream is deleted, and the next one begins at offset 0
	}
	if err != nil {
		return err
	}
	return s.finish(from)
}

// dialDestination opens a connection to the destination.
func (s *shovel) dialDestination(ctx context.Context) (*link.Conn, error) {
	return s.dial.Open(ctx, s.Definition.uris("dest-uri"), defaultVHost, "Shovel "+s.Name)
}

// adapt is link.Destination.Adapt. Once the destination has refused a user_id, messages go without their own.
func (s *shovel) adapt(cause error) func(*link.Message) {
	if s.anonymous || link.Code(cause) != client.PreconditionFailed ||
		!strings.Contains(link.Reason(cause), "user_id") {
		return nil
	}
	s.anonymous = true
	properties := s.Definition.properties()
	return func(m *link.Message) {
		m.UserId = ""
		for _, set := range properties {
			set(&m.Publishing)
		}
	}
}

// checkPosition keeps the position in a source that is a stream, unless the stream is gone. Only x-stream-offset in the
// definition tells that it is one: messages of other queues may have that header too.
func (s *shovel) checkPosition(from *link.Conn) {
	if s.Definition.table("src-consumer-args")[link.OffsetKey] == nil {
		return
	}
	name, _ := s.Definition.text("src-queue")
	if s.position == nil || name != "" && link.Code(from.On(link.QueueExists(name))) == client.NotFound {
		s.position = new(link.Position)
	}
}

// consumerArgs returns the arguments for the consumer. In a stream it goes on where the former one has ended.
func (s *shovel) consumerArgs() client.Table {
	args := s.Definition.table("src-consumer-args")
	if s.position != nil {
		if next, known := s.position.Next(); known {
			args[link.OffsetKey] = next
		}
	}
	return args
}

// connect opens the connections to both ends. One to this node is opened last, so that an unreachable other end does
// not fill the log with short connections. The caller closes the results, also after an error.
func (s *shovel) connect(ctx context.Context) (from, to *link.Conn, err error) {
	open := func(c **link.Conn, end string, uris []string) {
		if err == nil {
			*c, err = s.dial.Open(ctx, uris, defaultVHost, "Shovel "+s.Name)
			err = link.At(end, err)
		}
	}
	source, destination := s.Definition.uris("src-uri"), s.Definition.uris("dest-uri")
	if strings.HasPrefix(safe(source)+"/", "amqp:///") {
		open(&to, atDestination, destination)
		open(&from, atSource, source)
	} else {
		open(&from, atSource, source)
		open(&to, atDestination, destination)
	}
	return from, to, err
}

func closeAll(c *link.Conn) {
	if c != nil {
		c.Close()
	}
}

// destination makes the declarations at the destination, and returns a channel for publishing.
func (s *shovel) destination(c *link.Conn) (*client.Channel, error) {
	ch, err := c.Channel()
	if err != nil {
		return nil, err
	}
	if _, err := declare(ch, s.Definition[destinationDeclarations]); err != nil {
		return nil, err
	}
	if name, ok := s.Definition.text("dest-queue"); ok {
		return ch, s.ensure(c, name, "dest")
	}
	return ch, nil
}

// source makes the declarations at the source, and returns a channel for the consumer and the queue to consume from.
// sel is for the binding of the shovel's own queue.
func (s *shovel) source(c *link.Conn, sel *selector.Selector) (*client.Channel, string, error) {
	ch, err := c.Channel()
	if err != nil {
		return nil, "", err
	}
	last, err := declare(ch, s.Definition[sourceDeclarations])
	if err != nil {
		return nil, "", err
	}
	if name, ok := s.Definition.text("src-queue"); ok {
		if name == "" {
			return ch, last, nil
		}
		return ch, name, s.ensure(c, name, "src")
	}
	exchange, _ := s.Definition.text("src-exchange")
	key, _ := s.Definition.text("src-exchange-key")
	q, err := ch.QueueDeclare("", false, false, true, false, nil)
	if err != nil {
		return nil, "", err
	}
	return ch, q.Name, c.BindOwn(q.Name, key, exchange, sel)
}

// ensure declares a queue unless it exists. A predeclared queue must exist.
func (s *shovel) ensure(c *link.Conn, name, prefix string) error {
	exists := link.QueueExists(name)
	if s.Definition.on(prefix + "-predeclared") {
		return c.On(exists)
	}
	return c.Ensure(exists, func(ch *client.Channel) error {
		_, err := ch.QueueDeclare(name, true, false, false, false, s.Definition.table(prefix+"-queue-args"))
		return err
	})
}

// setTotal determines the number of messages to move, once: the result is kept over restarts of the link.
func (s *shovel) setTotal(c *link.Conn, queue string) error {
	if s.total != nil {
		return nil
	}
	total := int64(-1) // no limit
	after := s.Definition["src-delete-after"]
	if after == nil {
		after = s.Definition["delete-after"]
	}
	switch after := after.(type) {
	case int64:
		total = after
	case string:
		if after != "queue-length" {
			break
		}
		err := c.On(func(ch *client.Channel) error {
			q, err := ch.QueueDeclarePassive(queue, false, false, false, false, nil)
			total = int64(q.Messages)
			return err
		})
		if err != nil {
			return err
		}
	}
	s.total = &total
	return nil
}

// finish deletes the definition of a shovel that is done, unless it has been changed meanwhile. First it closes the
// connection to the source. So when the shovel is gone, the messages that were not to be moved are back in their queue.
func (s *shovel) finish(from *link.Conn) error {
	from.Close()
	if s.Static {
		return nil
	}
	v, err := s.broker.VHost(s.VHost)
	if err != nil {
		return nil // the vhost was deleted, and its shovels with it
	}
	if p, _ := v.Parameter(component, s.Name); !reflect.DeepEqual(p.Value, map[string]any(s.Definition)) {
		return nil
	}
	if _, err := v.DeleteParameter(component, s.Name); err != nil {
		return err
	}
	s.broker.Event("parameter.cleared", func() amqp.Table {
		return amqp.Table{
			{Name: "vhost", Value: s.VHost},
			{Name: "component", Value: component},
			{Name: "name", Value: s.Name},
		}
	})
	return nil
}

// Headers that a shovel adds.
const (
	shovelled   = "x-shovelled"
	shovelledAt = "x-shovelled-timestamp"
)

// transform returns the function that prepares a message for the destination. from and to are the URIs of both ends.
func (s *shovel) transform(from, to string) func(*client.Delivery, *link.Message) bool {
	d := s.Definition
	queue, toQueue := d.text("dest-queue")
	exchange, toExchange := d.text("dest-exchange")
	key, withKey := d.text("dest-exchange-key")
	properties := d.properties()
	forwarded := d.on("dest-add-forward-headers", "add-forward-headers")
	timed := d.on("dest-add-timestamp-header", "add-timestamp-header")
	stop := s.hopEntry(from, to)
	return func(in *client.Delivery, m *link.Message) bool {
		m.Exchange, m.Key = in.Exchange, in.RoutingKey
		if toExchange {
			m.Exchange = exchange
		}
		if withKey {
			m.Key = key
		}
		if toQueue {
			m.Exchange, m.Key, m.Mandatory = "", queue, true
		}
		if s.anonymous {
			m.UserId = ""
		}
		for _, set := range properties {
			set(&m.Publishing)
		}
		if m.Headers == nil && (forwarded || timed) {
			m.Headers = make(client.Table, 2)
		}
		if forwarded {
			been, _ := m.Headers[shovelled].([]any)
			m.Headers[shovelled] = append([]any{stop}, been...)
		}
		if timed {
			m.Headers[shovelledAt] = time.Now().Unix()
		}
		return true
	}
}

// hopEntry returns the entry that describes this shovel in a forwarded message's headers.
func (s *shovel) hopEntry(from, to string) client.Table {
	t := client.Table{
		"shovelled-by": s.Cluster, "shovel-type": "dynamic", "shovel-name": s.Name,
		"src-uri": from, "dest-uri": to,
	}
	if s.Static {
		t["shovel-type"] = "static"
	} else {
		t["shovel-vhost"] = s.VHost
	}
	for _, ends := range [][]string{sourceEnds, destinationEnds} {
		for _, key := range ends {
			if v, ok := s.Definition.text(key); ok {
				t[key] = v
			}
		}
	}
	return t
}

// properties returns functions that set the properties in the definition on each message. cluster_id is ignored,
// because AMQP 0-9-1 no longer has it.
func (d definition) properties() (out []func(*client.Publishing)) {
	given, ok := d["dest-publish-properties"].(map[string]any)
	if !ok {
		given, _ = d["publish-properties"].(map[string]any)
	}
	for name, field := range map[string]func(*client.Publishing) *string{
		"content_type":     func(p *client.Publishing) *string { return &p.ContentType },
		"content_encoding": func(p *client.Publishing) *string { return &p.ContentEncoding },
		"correlation_id":   func(p *client.Publishing) *string { return &p.CorrelationId },
		"reply_to":         func(p *client.Publishing) *string { return &p.ReplyTo },
		"expiration":       func(p *client.Publishing) *string { return &p.Expiration },
		"message_id":       func(p *client.Publishing) *string { return &p.MessageId },
		"type":             func(p *client.Publishing) *string { return &p.Type },
		"user_id":          func(p *client.Publishing) *string { return &p.UserId },
		"app_id":           func(p *client.Publishing) *string { return &p.AppId },
	} {
		if v, ok := given[name].(string); ok {
			out = append(out, func(p *client.Publishing) { *field(p) = v })
		}
	}
	for name, set := range map[string]func(*client.Publishing, int64){
		"delivery_mode": func(p *client.Publishing, n int64) { p.DeliveryMode = uint8(n) },
		"priority":      func(p *client.Publishing, n int64) { p.Priority = uint8(n) },
		"timestamp":     func(p *client.Publishing, n int64) { p.Timestamp = time.Unix(n, 0) },
	} {
		if _, ok := given[name]; ok {
			n := int64(definition(given).number(0, name))
			out = append(out, func(p *client.Publishing) { set(p, n) })
		}
	}
	return out
}
