package shovel

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// A declaration declares one object that a shovel needs at one of its ends. It returns the name of the queue that it
// has declared, if any.
type declaration func(*client.Channel) (queue string, err error)

// A parser creates a declaration from its members, which have AMQP's names.
type parser struct {
	members []string
	declare func(definition, *client.Channel) (queue string, err error)
}

var parsers = map[string]parser{
	"exchange.declare": {
		[]string{"exchange", "type", "durable", "auto_delete", "internal", "passive", "arguments"},
		declareExchange,
	},
	"queue.declare": {
		[]string{"queue", "durable", "auto_delete", "exclusive", "passive", "arguments"},
		declareQueue,
	},
	"queue.bind":    {[]string{"queue", "exchange", "routing_key", "arguments"}, bindQueue},
	"exchange.bind": {[]string{"destination", "source", "routing_key", "arguments"}, bindExchange},
}

func declareExchange(d definition, ch *client.Channel) (string, error) {
	declare := ch.ExchangeDeclare
	if d.on("passive") {
		declare = ch.ExchangeDeclarePassive
	}
	name, kind, args := term.Member(d, "exchange", ""), term.Member(d, "type", "direct"), d.table("arguments")
	return "", declare(name, kind, d.on("durable"), d.on("auto_delete"), d.on("internal"), false, args)
}

func declareQueue(d definition, ch *client.Channel) (string, error) {
	declare := ch.QueueDeclare
	if d.on("passive") {
		declare = ch.QueueDeclarePassive
	}
	name, _ := d.text("queue")
	q, err := declare(name, d.on("durable"), d.on("auto_delete"), d.on("exclusive"), false, d.table("arguments"))
	return q.Name, err
}

func bindQueue(d definition, ch *client.Channel) (string, error) {
	queue, _ := d.text("queue")
	exchange, _ := d.text("exchange")
	key, _ := d.text("routing_key")
	return "", ch.QueueBind(queue, key, exchange, false, d.table("arguments"))
}

func bindExchange(d definition, ch *client.Channel) (string, error) {
	to, _ := d.text("destination")
	from, _ := d.text("source")
	key, _ := d.text("routing_key")
	return "", ch.ExchangeBind(to, key, from, false, d.table("arguments"))
}

// declarations parses a list of objects with one member each: the name of a method, and its arguments. As in AMQP, a
// missing or empty queue name refers to the queue declared last.
func declarations(v any) (out []declaration, err error) {
	list, ok := v.([]any)
	if !ok {
		return nil, errors.New("not a list")
	}
	for _, e := range list {
		one, _ := e.(map[string]any)
		if len(one) != 1 {
			return nil, errors.New(`not a list of objects such as {"queue.declare": {"queue": "q", "durable": true}}`)
		}
		for method, v := range one {
			m, ok := parsers[method]
			if !ok {
				known := slices.Sorted(maps.Keys(parsers))
				return nil, fmt.Errorf("there is no declaration '%s'; there are %v", method, known)
			}
			members, ok := v.(map[string]any)
			if !ok {
				return nil, fmt.Errorf("%s needs an object", method)
			}
			for name := range members {
				if !slices.Contains(m.members, name) {
					return nil, fmt.Errorf("%s has no '%s'; it has %v", method, name, m.members)
				}
			}
			out = append(out, func(ch *client.Channel) (string, error) { return m.declare(members, ch) })
		}
	}
	return out, nil
}

// declare executes a list of declarations, and returns the queue declared last.
func declare(ch *client.Channel, list any) (queue string, err error) {
	if list == nil {
		return "", nil
	}
	all, err := declarations(list)
	if err != nil {
		return "", err
	}
	for _, d := range all {
		name, err := d(ch)
		if err != nil {
			return "", err
		}
		if name != "" {
			queue = name
		}
	}
	return queue, nil
}
