package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// delay has an exchange hold each message for its own time.
func delay(ch *amqp.Channel) {
	defer declare(ch, "patterns.reminders", nil)()
	args := amqp.Table{"x-delayed-type": "fanout"}
	check(ch.ExchangeDeclare("patterns.later", "x-delayed-message", true, false, false, false, args))
	defer func() { check(ch.ExchangeDelete("patterns.later", false, false)) }()
	check(ch.QueueBind("patterns.reminders", "", "patterns.later", false, nil))

	for _, ms := range []int{3_600_000, 300} {
		body := fmt.Appendf(nil, "after %d ms", ms)
		send(ch, "patterns.later", "", amqp.Publishing{Body: body, Headers: amqp.Table{"x-delay": ms}})
	}
	fmt.Println("first to arrive:", take(consume(ch, "patterns.reminders", nil), 1))
}
