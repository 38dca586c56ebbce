package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// groups gives one stream to two groups. Each has its own acknowledgements, and neither has a copy of the messages.
func groups(ch *amqp.Channel) {
	defer declare(ch, "patterns.orders", amqp.Table{"x-queue-type": "stream"})() // deletes the subscriptions too
	declare(ch, "patterns.billing", amqp.Table{"x-subscribe": "patterns.orders"})
	for n := range 3 {
		publish(ch, "patterns.orders", fmt.Sprint("order ", n), nil)
	}

	billing := consume(ch, "patterns.billing", nil)
	failed := billing()
	fmt.Println("billing is done with:", take(billing, 2))
	check(failed.Reject(true))
	fmt.Println("billing gets again:", take(billing, 1))

	declare(ch, "patterns.audit", amqp.Table{"x-subscribe": "patterns.orders", "x-stream-offset": "first"})
	fmt.Println("audit joins later:", take(consume(ch, "patterns.audit", nil), 3))
}
