// Command patterns shows the messaging patterns of docs/guides/patterns.md, one in each file. It needs a running
// broker:
//
//	go run ./examples/patterns groups
//
// AMQP_URL and API_URL name another broker than that of `make run`. Each example deletes its queues and exchanges,
// whose names begin with "patterns.". The folder python has the same examples, with the same output.
package main

import (
	"cmp"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

var examples = map[string]func(*amqp.Channel){
	"replay":        replay,
	"groups":        groups,
	"rewind":        rewind,
	"filters":       filters,
	"order":         order,
	"deduplication": deduplication,
	"transactions":  transactions,
	"retries":       retries,
	"delay":         delay,
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 || examples[os.Args[1]] == nil {
		fmt.Fprintln(os.Stderr, "usage: patterns", strings.Join(slices.Sorted(maps.Keys(examples)), "|"))
		os.Exit(2)
	}
	conn := must(amqp.Dial(cmp.Or(os.Getenv("AMQP_URL"), "amqp://guest:guest@localhost:5672/")))
	defer conn.Close()
	ch := must(conn.Channel())
	check(ch.Confirm(false))
	check(ch.Qos(10, 0, false))
	examples[os.Args[1]](ch)
}

// declare creates a durable queue, in place of one that an interrupted run has left, and returns a function that
// deletes it.
func declare(ch *amqp.Channel, queue string, args amqp.Table) (remove func()) {
	remove = func() { must(ch.QueueDelete(queue, false, false, false)) }
	remove()
	must(ch.QueueDeclare(queue, true, false, false, false, args))
	return remove
}

// publish sends a persistent message to a queue, and waits for its confirm.
func publish(ch *amqp.Channel, queue, body string, headers amqp.Table) {
	send(ch, "", queue, amqp.Publishing{Body: []byte(body), Headers: headers, DeliveryMode: amqp.Persistent})
}

// send publishes any message, and waits for its confirm.
func send(ch *amqp.Channel, exchange, key string, m amqp.Publishing) {
	if !must(ch.PublishWithDeferredConfirm(exchange, key, false, false, m)).Wait() {
		log.Fatalf("the message for %s was refused", key)
	}
}

// consume starts a consumer with manual acknowledgements, and returns a function that waits for its next delivery.
func consume(ch *amqp.Channel, queue string, args amqp.Table) (next func() amqp.Delivery) {
	deliveries := must(ch.Consume(queue, "", false, false, false, false, args))
	return func() amqp.Delivery {
		d, ok := <-deliveries
		if !ok {
			log.Fatalf("the consumer of %s has ended", queue)
		}
		return d
	}
}

// take acknowledges the next n deliveries, and returns their bodies as one line.
func take(next func() amqp.Delivery, n int) string {
	var bodies []string
	for range n {
		d := next()
		bodies = append(bodies, string(d.Body))
		check(d.Ack(false))
	}
	return strings.Join(bodies, ", ")
}

// check ends the program at the first error. An application would connect again instead.
func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
