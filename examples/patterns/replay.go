package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// replay reads a stream twice: reading removes nothing, and each consumer chooses its first message.
func replay(ch *amqp.Channel) {
	defer declare(ch, "patterns.events", amqp.Table{"x-queue-type": "stream", "x-max-age": "7D"})()
	for _, event := range []string{"created", "paid", "packed", "shipped"} {
		publish(ch, "patterns.events", event, nil)
	}

	fmt.Println("from the first:", take(consume(ch, "patterns.events", amqp.Table{"x-stream-offset": "first"}), 4))
	fmt.Println("from offset 2:", take(consume(ch, "patterns.events", amqp.Table{"x-stream-offset": 2}), 2))
}
