package shovel

import (
	"context"
	"fmt"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/link"
)

// Check tries, step by step, what a shovel with this parameter would do, except declaring queues and moving messages.
// Nothing stays changed at either end, unless a broker creates a queue when a link of AMQP 1.0 attaches to its address.
func Check(ctx context.Context, dial *link.Dialer, value map[string]any) []link.Step {
	var t link.DryRun
	s := &shovel{Definition: value, dial: *dial}
	d := s.Definition
	if err := s.checkDefinition(); err != nil {
		t.Try("read the definition", err)
		return t.Steps
	}
	if d.speaks10("src") {
		s.checkSource10(ctx, &t)
	} else if from := t.Open(ctx, dial, atSource, d.uris("src-uri"), defaultVHost); from != nil {
		defer from.Close()
		if selected, err := d.selection(from); selected.consumer != nil {
			t.Try(atSource+": consume with a selector", err)
		}
		if name, ok := d.text("src-queue"); ok {
			s.find(&t, from, atSource, name, "src")
		} else {
			name, _ := d.text("src-exchange")
			what := fmt.Sprintf("%s: bind a queue to exchange '%s'", atSource, name)
			t.Try(what, from.On(func(ch *client.Channel) error {
				q, err := ch.QueueDeclare("", false, true, true, false, nil)
				if err != nil {
					return err
				}
				if err := ch.QueueBind(q.Name, "check", name, false, nil); err != nil {
					return err
				}
				_, err = ch.QueueDelete(q.Name, false, false, false)
				return err
			}))
		}
	}
	if u := d.webhookURL(); u != nil {
		t.Try(fmt.Sprintf("%s: reach %s", atDestination, safeURL(u)), s.endpoint(u, 1).ping(ctx))
		return t.Steps
	}
	if d.speaks10("dest") {
		s.checkDestination10(ctx, &t)
	} else if to := t.Open(ctx, dial, atDestination, d.uris("dest-uri"), defaultVHost); to != nil {
		defer to.Close()
		exchange, ok := d.text("dest-exchange")
		if name, queue := d.text("dest-queue"); queue {
			s.find(&t, to, atDestination, name, "dest")
		} else if !ok {
			return t.Steps // each message goes to the exchange it came from
		}
		what := fmt.Sprintf("%s: publish to exchange '%s'", atDestination, exchange)
		t.Try(what, to.On(func(ch *client.Channel) error {
			if err := ch.Tx(); err != nil {
				return err
			}
			if err := ch.Publish(exchange, "check", false, false, client.Publishing{}); err != nil {
				return err
			}
			return ch.TxRollback() // permissions have been checked; discards the message
		}))
	}
	return t.Steps
}

// checkSource10 attaches a receiver, which takes no message.
func (s *shovel) checkSource10(ctx context.Context, t *link.DryRun) {
	if c := t.Open10(ctx, &s.dial, atSource, s.Definition.uris("src-uri"), defaultVHost); c != nil {
		defer c.Close()
		address, _ := s.Definition.text("src-address")
		err := (&source10{Conn10: c}).prepare(ctx, s, new(source))
		t.Try(fmt.Sprintf("%s: receive from '%s'", atSource, address), err)
	}
}

// checkDestination10 attaches a sender, which sends no message.
func (s *shovel) checkDestination10(ctx context.Context, t *link.DryRun) {
	if c := t.Open10(ctx, &s.dial, atDestination, s.Definition.uris("dest-uri"), defaultVHost); c != nil {
		defer c.Close()
		address, _ := s.Definition.text("dest-address")
		sender, err := c.Sender(ctx, address, s.Definition.ack())
		if t.Try(fmt.Sprintf("%s: send to '%s'", atDestination, address), err) {
			sender.Close()
		}
	}
}

// find checks whether a queue exists. A queue that the shovel would declare may be missing.
func (s *shovel) find(t *link.DryRun, c *link.Conn, end, name, prefix string) {
	err := c.On(link.QueueExists(name))
	if link.Code(err) == client.NotFound && !s.Definition.on(prefix+"-predeclared") {
		t.Try(fmt.Sprintf("%s: there is no queue '%s', the shovel will declare it", end, name), nil)
		return
	}
	t.Try(fmt.Sprintf("%s: find queue '%s'", end, name), err)
}
