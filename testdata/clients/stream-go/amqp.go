package main

import (
	"os"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
)

var created = time.Unix(1700000000, 0)

func dialAMQP() *amqp091.Connection {
	return must(amqp091.Dial("amqp://guest:guest@" + host + ":" + os.Args[6]))
}

func consumeAMQP(c *amqp091.Connection, queue string) <-chan amqp091.Delivery {
	ch := must(c.Channel())
	try(ch.Qos(1000, 0, false))
	return must(ch.Consume(queue, "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"}))
}

func toAMQP(s fixture) {
	m := amqp.NewMessage([]byte("body"))
	m.Properties = &amqp.MessageProperties{
		MessageID: "id", CorrelationID: uint64(7), ContentType: "text/plain", ReplyTo: "back", CreationTime: created,
	}
	m.ApplicationProperties = map[string]any{"text": "grüße", "long": int64(1 << 40), "yes": true, "double": 2.5}
	s.publish(nil, m)
	c := dialAMQP()
	defer c.Close()
	d := next(consumeAMQP(c, s.name))
	expect([]any{string(d.Body), d.MessageId, d.CorrelationId, d.ContentType, d.ReplyTo, d.Timestamp, d.RoutingKey},
		[]any{"body", "id", "7", "text/plain", "back", created, s.name}, "message")
	m.ApplicationProperties["x-stream-offset"] = 0
	expect(d.Headers, m.ApplicationProperties, "headers")
}

func fromAMQP(s fixture) {
	c := dialAMQP()
	defer c.Close()
	headers := amqp091.Table{"text": "grüße", "long": int64(1 << 40), "yes": true, "double": 2.5}
	try(must(c.Channel()).Publish("", s.name, false, false, amqp091.Publishing{
		Body: []byte("body"), MessageId: "id", CorrelationId: "7", ContentType: "text/plain", ReplyTo: "back",
		Timestamp: created, Headers: headers,
	}))
	d := next(s.subscribe(from(at.First())))
	p := d.Properties
	expect([]any{string(d.GetData()), p.MessageID, p.CorrelationID, p.ContentType, p.ReplyTo, p.CreationTime.Unix()},
		[]any{"body", "id", "7", "text/plain", "back", created.Unix()}, "message")
	expect(d.ApplicationProperties, headers, "application properties")
	expect(d.Annotations["x-routing-key"], s.name, "routing key")
}

func subEntriesToAMQP(s fixture) {
	c := dialAMQP()
	defer c.Close()
	readable := compressions
	if strings.HasPrefix(c.Properties["platform"].(string), "Erlang") { // RabbitMQ does not decompress
		readable = readable[:1]
	}
	n := s.publishSubEntries(readable)
	deliveries := consumeAMQP(c, s.name)
	for i := range n {
		d := next(deliveries)
		expect([]any{d.Headers["x-stream-offset"], string(d.Body)}, []int{i, i}, "offset and body")
	}
}
