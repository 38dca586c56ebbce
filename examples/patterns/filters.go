package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// filters puts a selector in each of its three places: on a binding, on a subscription and on a consumer.
func filters(ch *amqp.Channel) {
	defer declare(ch, "patterns.sales", amqp.Table{"x-queue-type": "stream"})()
	defer declare(ch, "patterns.large", nil)()
	defer declare(ch, "patterns.all", nil)()
	check(ch.ExchangeDeclare("patterns.shop", "fanout", false, true, false, false, nil)) // ends with its bindings
	check(ch.QueueBind("patterns.sales", "", "patterns.shop", false, nil))
	check(ch.QueueBind("patterns.all", "", "patterns.shop", false, nil))

	check(ch.QueueBind("patterns.large", "", "patterns.shop", false, amqp.Table{"x-selector": "amount > 100"}))
	declare(ch, "patterns.media", amqp.Table{"x-subscribe": "patterns.sales", "x-selector": "tag IN ('book', 'film')"})
	toys := consume(ch, "patterns.all", amqp.Table{"x-selector": "tag = 'toy' AND amount < 100"})

	for _, sale := range []amqp.Table{
		{"tag": "book", "amount": 120},
		{"tag": "toy", "amount": 300},
		{"tag": "film", "amount": 15},
		{"tag": "toy", "amount": 8},
	} {
		body := fmt.Appendf(nil, "%s for %d", sale["tag"], sale["amount"])
		send(ch, "patterns.shop", "", amqp.Publishing{Body: body, Headers: sale})
	}
	fmt.Println("binding:", take(consume(ch, "patterns.large", nil), 2))
	fmt.Println("subscription:", take(consume(ch, "patterns.media", nil), 2))
	fmt.Println("consumer:", take(toys, 1))
	fmt.Println("left for other consumers:", take(consume(ch, "patterns.all", nil), 3))
}
