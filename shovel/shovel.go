package shovel

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	amqp1 "github.com/Azure/go-amqp"
	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/term"
	"github.com/warrenmq/warren/internal/link"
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

// checkDefinition returns an error for a definition that cannot work. Trying again would not help.
func (s *shovel) checkDefinition() error {
	if address, ok := s.Definition.text("dest-address"); ok && address == "" {
		return errors.New("dest-address is empty")
	}
	_, err := s.changes()
	return err
}

const (
	atSource      = "source"
	atDestination = "destination"
)

func (s *shovel) run(ctx context.Context, l *link.Link) error {
	if err := s.checkDefinition(); err != nil {
		return err
	}
	if to := s.Definition.webhookURL(); to != nil {
		return s.post(ctx, l, to)
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	from, to, err := s.connect(ctx)
	if from != nil {
		defer from.Close()
	}
	if to != nil {
		defer to.Close()
	}
	if err != nil {
		return err
	}
	// Only x-stream-offset in the definition tells that the source is a stream: messages of other queues may have that
	// header too.
	if s.position == nil && s.Definition.table("src-consumer-args")[link.OffsetKey] != nil {
		s.position = new(link.Position)
	}
	if err := from.prepare(ctx, s, from); err != nil {
		return link.At(atSource, err)
	}
	pump := link.Pump{
		From: from.consumer, FromConn: from.Peer, Queue: from.queue, Filter: from.filter, Position: s.position,
		To: to, Ack: s.Definition.ack(), Moved: &l.Moved, Link: l,
	}
	if to.Sender != nil {
		pump.Transform = s.transform10()
	} else {
		pump.Transform = s.transform(from.URI.Safe, to.Conn.URI.Safe)
		to.Channel, err = s.destination(to.Conn)
		if err != nil {
			return link.At(atDestination, err)
		}
	}
	if err := s.checkDistinct(from, to); err != nil {
		return err
	}
	if err := s.setTotal(ctx, from); err != nil {
		return link.At(atSource, err)
	}
	if *s.total >= 0 {
		pump.Limit = *s.total - int64(l.Moved.Load())
		if pump.Limit <= 0 {
			return s.finish(from)
		}
	}
	during, cancel := from.until(ctx)
	defer cancel(nil)
	prefetch := int(term.Number(s.Definition, 1000, "src-prefetch-count", "prefetch-count"))
	if err := pump.Start(during, prefetch); err != nil {
		return err
	}
	in, err := from.consume(during, pump.Limit)
	if err != nil {
		return link.At(atSource, err)
	}
	l.Up(from.Peer, to.Peer())
	if s.position == nil && !from.selects { // otherwise the length of the queue is no lag
		tasks.Go(func() { from.watch(during, l) }) // ends with during and from
	}
	err = pump.Run(during, in)
	if errors.Is(err, link.ErrNoConsumer) || link.Condition(context.Cause(during)) == amqp1.ErrCondResourceDeleted {
		s.position = nil // the stream is deleted, and the next one begins at offset 0
	}
	if err != nil {
		return err
	}
	return s.finish(from)
}

// checkDistinct returns an error if the shovel would move messages in a circle. With AMQP 1.0 at an end, the broker
// counts as the same only if both URIs name it in the same way.
func (s *shovel) checkDistinct(from *source, to *link.Destination) error {
	const text = "the destination is the source"
	name, _ := s.Definition.text("dest-queue")
	if address, ok := s.Definition.text("dest-address"); ok {
		name = queueOf(address)
	}
	if name != from.queue || name == "" {
		return nil
	}
	if c, ok := from.connection.(*source091); ok && to.Sender == nil {
		return link.Distinct(c.Conn, to.Conn, text)
	}
	if a, b := from.URI, to.Peer().URI; a.Host == b.Host && a.Port == b.Port && a.VHost == b.VHost &&
		a.Hostname == b.Hostname {
		return errors.New(text)
	}
	return nil
}

// dialDestination opens a connection to a destination of AMQP 0-9-1.
func (s *shovel) dialDestination(ctx context.Context) (*link.Conn, error) {
	return s.dial.Open(ctx, s.Definition.uris("dest-uri"), defaultVHost, "Shovel "+s.Name)
}

// adapt is link.Destination.Adapt. Once the destination has refused a user_id, messages go without their own.
func (s *shovel) adapt(cause error) func(*link.Message) {
	refused := link.Code(cause) == client.PreconditionFailed || link.Condition(cause) == amqp1.ErrCondUnauthorizedAccess
	if s.anonymous || !refused || !strings.Contains(link.Reason(cause), "user_id") {
		return nil
	}
	s.anonymous = true
	if s.Definition.speaks10("dest") {
		return s.removeUser10
	}
	properties := s.Definition.properties()
	return func(m *link.Message) {
		m.UserId = ""
		for _, set := range properties {
			set(&m.Publishing)
		}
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
func (s *shovel) connect(ctx context.Context) (from *source, to *link.Destination, err error) {
	if strings.HasPrefix(safe(s.Definition.uris("src-uri"))+"/", "amqp:///") {
		to, err = s.openDestination(ctx)
		if err == nil {
			from, err = s.dialSource(ctx)
		}
		return from, to, err
	}
	from, err = s.dialSource(ctx)
	if err == nil {
		to, err = s.openDestination(ctx)
	}
	return from, to, err
}

// openDestination connects to the destination. A destination of AMQP 0-9-1 has no channel yet.
func (s *shovel) openDestination(ctx context.Context) (to *link.Destination, err error) {
	to = &link.Destination{
		End: atDestination, Dial: s.dialDestination, Declare: s.destination, Attach: s.attach, Adapt: s.adapt,
	}
	if s.Definition.speaks10("dest") {
		to.Sender, err = s.attach(ctx)
	} else {
		to.Conn, err = s.dialDestination(ctx)
	}
	if err != nil {
		return nil, link.At(atDestination, err)
	}
	return to, nil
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
func (s *shovel) setTotal(ctx context.Context, from *source) error {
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
		n, err := from.length(ctx)
		if err != nil {
			return err
		}
		total = int64(n)
	}
	s.total = &total
	return nil
}

// finish deletes the definition of a shovel that is done, unless it has been changed meanwhile. First it closes the
// connection to the source. So when the shovel is gone, the messages that were not to be moved are back in their queue.
func (s *shovel) finish(from *source) error {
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
	s.broker.Events.Emit("parameter.cleared", func() amqp.Table {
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
	converts := d.speaks10("src")
	return func(in *client.Delivery, m *link.Message) bool {
		if converts {
			*in = link.Decode(in)
			*m = link.MessageOf(in)
		}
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
		if converts && m.Exchange == "" && m.Key == "" {
			m.Mandatory = true // the source knows no routing keys, and the definition has none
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
			n := int64(term.Number(given, 0, name))
			out = append(out, func(p *client.Publishing) { set(p, n) })
		}
	}
	return out
}
