package shovel

import (
	"cmp"
	"context"
	"math"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/selector"
)

// A source is the end of one attempt from which a shovel takes messages, in either protocol.
type source struct {
	*link.Peer
	connection
	consumer link.Consumer
	queue    string       // "" if an address names no queue
	filter   *link.Filter // nil: none
	selects  bool         // the queue keeps messages that a selector excludes, so its length is no lag
}

// A connection has the methods of a source that depend on the protocol.
type connection interface {
	// prepare makes the declarations, and sets the other fields of the source.
	prepare(ctx context.Context, s *shovel, from *source) error
	// until returns a context that ends when the consumer fails, with the reason as its cause.
	until(ctx context.Context) (context.Context, context.CancelCauseFunc)
	// consume starts the deliveries. The shovel needs at most limit deliveries, unless limit is 0.
	consume(ctx context.Context, limit int64) (<-chan client.Delivery, error)
	// length returns the number of ready messages.
	length(ctx context.Context) (int, error)
	// watch updates the lag of l until ctx ends.
	watch(ctx context.Context, l *link.Link)
	Close()
}

// dialSource opens a connection to the source.
func (s *shovel) dialSource(ctx context.Context) (*source, error) {
	uris, name := s.Definition.uris("src-uri"), "Shovel "+s.Name
	if s.Definition.speaks10("src") {
		c, err := s.dial.Open10(ctx, uris, defaultVHost, name)
		if err != nil {
			return nil, link.At(atSource, err)
		}
		return &source{Peer: &c.Peer, connection: &source10{Conn10: c}}, nil
	}
	c, err := s.dial.Open(ctx, uris, defaultVHost, name)
	if err != nil {
		return nil, link.At(atSource, err)
	}
	return &source{Peer: &c.Peer, connection: &source091{Conn: c}}, nil
}

// A source091 is a connection of AMQP 0-9-1.
type source091 struct {
	*link.Conn
	channel *client.Channel
	queue   string
	args    client.Table // of the consumer
}

func (c *source091) prepare(_ context.Context, s *shovel, from *source) error {
	selected, err := s.Definition.selection(c.Conn)
	if err != nil {
		return err
	}
	if name, _ := s.Definition.text("src-queue"); s.position != nil && name != "" &&
		link.Code(c.On(link.QueueExists(name))) == client.NotFound {
		s.position = new(link.Position) // the stream is gone
	}
	c.channel, c.queue, err = s.declareSource(c.Conn, selected.own)
	c.args = selected.args(s.consumerArgs())
	from.consumer, from.queue, from.filter, from.selects =
		c.channel, c.queue, c.Filter(selected.own), selected.consumer != nil
	return err
}

func (c *source091) until(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return link.Until(ctx, atSource, c.channel)
}

func (c *source091) consume(context.Context, int64) (<-chan client.Delivery, error) {
	return c.channel.Consume(c.queue, "", false, false, false, false, c.args)
}

func (c *source091) length(context.Context) (n int, err error) {
	err = c.On(func(ch *client.Channel) error {
		q, err := ch.QueueDeclarePassive(c.queue, false, false, false, false, nil)
		n = q.Messages
		return err
	})
	return n, err
}

func (c *source091) watch(ctx context.Context, l *link.Link) {
	new(link.Lag).Watch(ctx, l, c.Conn, c.queue)
}

// declareSource makes the declarations at the source, and returns a channel for the consumer and the queue to consume
// from. sel is for the binding of the shovel's own queue.
func (s *shovel) declareSource(c *link.Conn, sel *selector.Selector) (*client.Channel, string, error) {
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

// A source10 is a connection of AMQP 1.0.
type source10 struct {
	*link.Conn10
	receiver *link.Receiver
}

func (c *source10) prepare(ctx context.Context, s *shovel, from *source) error {
	sel, err := selector.Parse(s.Definition.selectorText())
	if err != nil {
		return err
	}
	options := link.ReceiverOptions{Offset: s.consumerArgs()[link.OffsetKey]}
	if sel != nil {
		options.Selector = sel.String()
	}
	address, _ := s.Definition.text("src-address")
	c.receiver, err = c.Receiver(ctx, address, options)
	from.consumer, from.queue, from.selects = c.receiver, queueOf(address), sel != nil
	return err
}

func (c *source10) until(ctx context.Context) (context.Context, context.CancelCauseFunc) {
	return c.Until(ctx, atSource)
}

func (c *source10) consume(ctx context.Context, limit int64) (<-chan client.Delivery, error) {
	limit = cmp.Or(limit, math.MaxInt64)
	return c.receiver.Consume(ctx, limit), nil
}

func (c *source10) length(ctx context.Context) (int, error) { return c.receiver.Length(ctx) }

func (c *source10) watch(ctx context.Context, l *link.Link) {
	new(link.Lag).WatchReceiver(ctx, l, c.receiver)
}
