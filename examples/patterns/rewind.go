package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
)

// rewind takes a subscription back to offset 1 while its consumer stays attached.
func rewind(ch *amqp.Channel) {
	defer declare(ch, "patterns.payments", amqp.Table{"x-queue-type": "stream"})()
	declare(ch, "patterns.ledger", amqp.Table{"x-subscribe": "patterns.payments"})
	for n := range 3 {
		publish(ch, "patterns.payments", fmt.Sprint("payment ", n), nil)
	}
	ledger := consume(ch, "patterns.ledger", nil)
	fmt.Println("booked:", take(ledger, 3))
	// Acknowledgements have no answer. This call has one, and the queue gets it after them.
	must(ch.QueueDeclarePassive("patterns.ledger", true, false, false, false, nil))

	fmt.Println("a dry run counts:", post("/api/queues/%2F/patterns.ledger/rewind", `{"to": 1, "dry_run": true}`))
	again := post("/api/queues/%2F/patterns.ledger/rewind", `{"to": 1}`)
	fmt.Println("booked again:", take(ledger, again))
}

// post calls the management API, and returns the number of messages in its answer.
func post(path, body string) int {
	api := cmp.Or(os.Getenv("API_URL"), "http://guest:guest@localhost:15672")
	response := must(http.Post(api+path, "application/json", strings.NewReader(body)))
	defer response.Body.Close()
	text := must(io.ReadAll(response.Body))
	if response.StatusCode != http.StatusOK {
		log.Fatalf("%s: %s", response.Status, text)
	}
	var answer struct{ Messages int }
	check(json.Unmarshal(text, &answer))
	return answer.Messages
}
