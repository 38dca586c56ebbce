package main

import (
	"crypto/rand"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// transactions delivers a message only if a database has its order, even if the service fails in between.
func transactions(ch *amqp.Channel) {
	defer declare(ch, "patterns.shipping", nil)()
	defer declare(ch, "patterns.checks", nil)()
	checks := consume(ch, "patterns.checks", nil)
	database := map[string]bool{}

	prepare := func(order string) (id string) {
		id = rand.Text()
		send(ch, "", "patterns.shipping", amqp.Publishing{
			Body:    []byte(order),
			ReplyTo: "patterns.checks",
			Headers: amqp.Table{"x-transaction-id": id, "x-transaction": "prepare", "x-check-after": 300},
		})
		return id
	}
	decide := func(id string) (verdict string) {
		verdict = "rollback"
		if database[id] {
			verdict = "commit"
		}
		publish(ch, "amq.transactions", "", amqp.Table{"x-transaction-id": id, "x-transaction": verdict})
		return verdict
	}
	// A service answers checks all the time. One may still come for a transaction that is decided.
	answer := func(id string) (verdict string) {
		for verdict == "" {
			d := checks()
			if d.Headers["x-transaction-id"] == id {
				verdict = decide(id)
			}
			check(d.Ack(false))
		}
		return verdict
	}

	id := prepare("order 1")
	database[id] = true
	fmt.Println("order 1 goes well:", decide(id))

	id = prepare("order 2")
	fmt.Println("order 2 fails before the database has it, and the broker asks:", answer(id))

	id = prepare("order 3")
	database[id] = true
	fmt.Println("order 3 fails after that, and the broker asks:", answer(id))

	fmt.Println("delivered:", take(consume(ch, "patterns.shipping", nil), 2))
}
