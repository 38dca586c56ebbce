package perf

import (
	"fmt"

	"github.com/warrenmq/warren/amqp"
)

// declare creates queues, exchange and bindings, after deleting old ones.
func (r *run) declare(c *conn) error {
	cfg := &r.cfg
	if cfg.UseExisting {
		return nil
	}
	if err := r.delete(c); err != nil {
		return err
	}
	args := cfg.Arguments
	if cfg.Subscribe {
		args = args.With("x-subscribe", cfg.streamName())
		stream := amqp.Table{{Name: "x-queue-type", Value: "stream"}}
		declare := &amqp.QueueDeclare{Queue: cfg.streamName(), Durable: true, Arguments: stream}
		if _, err := call[*amqp.QueueDeclareOk](c, 1, declare); err != nil {
			return fmt.Errorf("declare the stream: %w", err)
		}
	}
	err := callAll[*amqp.QueueDeclareOk](c, 1, cfg.Queues, func(i int) amqp.Method {
		return &amqp.QueueDeclare{Queue: cfg.queueName(i), Durable: cfg.Durable, Arguments: args}
	})
	if err != nil {
		return fmt.Errorf("declare queues: %w", err)
	}
	if cfg.Exchange == "" {
		return nil
	}
	x := &amqp.ExchangeDeclare{
		Exchange: cfg.exchangeName(), Type: cfg.Exchange, Durable: cfg.Durable, Arguments: cfg.ExchangeArguments,
	}
	if _, err := call[*amqp.ExchangeDeclareOk](c, 1, x); err != nil {
		return err
	}
	if cfg.Subscribe {
		_, err := call[*amqp.QueueBindOk](c, 1, &amqp.QueueBind{Queue: cfg.streamName(), Exchange: cfg.exchangeName()})
		return err
	}
	bindings := cfg.bindings()
	err = callAll[*amqp.QueueBindOk](c, 1, len(bindings), func(i int) amqp.Method {
		b := bindings[i]
		return &amqp.QueueBind{Queue: cfg.queueName(b.Queue), Exchange: cfg.exchangeName(), RoutingKey: b.Key}
	})
	if err != nil {
		return fmt.Errorf("bind queues: %w", err)
	}
	return nil
}

// delete deletes queues and exchange. In RabbitMQ, deleting objects that do not exist is not an error.
func (r *run) delete(c *conn) error {
	cfg := &r.cfg
	err := callAll[*amqp.QueueDeleteOk](c, 1, cfg.Queues, func(i int) amqp.Method {
		return &amqp.QueueDelete{Queue: cfg.queueName(i)}
	})
	if err == nil && cfg.Subscribe {
		_, err = call[*amqp.QueueDeleteOk](c, 1, &amqp.QueueDelete{Queue: cfg.streamName()})
	}
	if err == nil && cfg.Exchange != "" {
		_, err = call[*amqp.ExchangeDeleteOk](c, 1, &amqp.ExchangeDelete{Exchange: cfg.exchangeName()})
	}
	if err != nil {
		return fmt.Errorf("delete queues and exchange: %w", err)
	}
	return nil
}

// left returns the number of messages in the queues.
func (r *run) left(c *conn) (n int64, err error) {
	for i := range r.cfg.Queues {
		name := r.cfg.queueName(i)
		ok, err := call[*amqp.QueueDeclareOk](c, 1, &amqp.QueueDeclare{Queue: name, Passive: true})
		if err != nil {
			return n, err
		}
		n += int64(ok.MessageCount)
	}
	return n, nil
}
