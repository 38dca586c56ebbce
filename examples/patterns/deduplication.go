package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// deduplication publishes some messages twice, as a publisher must that has missed their confirms.
func deduplication(ch *amqp.Channel) {
	defer declare(ch, "patterns.till", nil)()
	for _, n := range []int{1, 2, 2, 1, 3} {
		headers := amqp.Table{"x-producer-id": "till-7", "x-producer-sequence": n}
		publish(ch, "patterns.till", fmt.Sprint("sale ", n), headers)
	}
	fmt.Println("by sequence number:", take(consume(ch, "patterns.till", nil), 3))

	defer declare(ch, "patterns.mail", amqp.Table{"x-deduplication-window-ttl": 3_600_000})()
	for _, id := range []string{"welcome", "welcome", "invoice"} {
		publish(ch, "patterns.mail", id, amqp.Table{"x-deduplication-header": id})
	}
	fmt.Println("by id:", take(consume(ch, "patterns.mail", nil), 2))
}
