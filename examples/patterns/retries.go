package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// retries tries a message three times, with growing delays, and then finds it among the dead letters.
func retries(ch *amqp.Channel) {
	defer declare(ch, "patterns.failed", nil)()
	defer declare(ch, "patterns.jobs", amqp.Table{
		"x-delayed-retry-min":        100,
		"x-delayed-retry-multiplier": 2,
		"x-delivery-limit":           2,
		"x-dead-letter-exchange":     "",
		"x-dead-letter-routing-key":  "patterns.failed",
	})()
	publish(ch, "patterns.jobs", "send mail", nil)

	jobs := consume(ch, "patterns.jobs", nil)
	for attempt := 1; attempt <= 3; attempt++ {
		d := jobs()
		fmt.Printf("attempt %d fails: %s\n", attempt, d.Body)
		check(d.Reject(true))
	}
	d := consume(ch, "patterns.failed", nil)()
	fmt.Printf("dead letter: %s (%s)\n", d.Body, d.Headers["x-first-death-reason"])
	check(d.Ack(false))
}
