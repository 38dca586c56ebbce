package main

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// order keeps the steps of each order in sequence, while other orders pass.
func order(ch *amqp.Channel) {
	defer declare(ch, "patterns.steps", amqp.Table{"x-message-group": "order"})()
	for _, m := range [][2]string{{"A", "pay"}, {"A", "ship"}, {"B", "pay"}, {"B", "ship"}} {
		publish(ch, "patterns.steps", m[1]+" "+m[0], amqp.Table{"order": m[0]})
	}

	steps := consume(ch, "patterns.steps", nil)
	slow := steps()
	fmt.Printf("in progress: %s\n", slow.Body)
	fmt.Println("done meanwhile:", take(steps, 2))
	check(slow.Reject(true))
	fmt.Println("after its failure:", take(steps, 2))
}
