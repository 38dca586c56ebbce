package main

import (
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/ha"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

const batch = 100 // messages

// failover publishes and consumes with the client's reliable producer and consumer. See ../README.md for its dialogue.
func failover(name string, ports []string) {
	s := fixture{must(stream.NewEnvironment(options(ports...))), name}
	s.publish(stream.NewProducerOptions().SetProducerName("early"), identified(0, batch)...)
	s.store("reader", 42)

	var consumed, misplaced atomic.Int64
	must(ha.NewReliableConsumer(s.Environment, name, from(at.First()), func(_ stream.ConsumerContext, m *amqp.Message) {
		if string(m.GetData()) != fmt.Sprint(consumed.Load()) {
			misplaced.Add(1)
		}
		consumed.Add(1)
	}))
	results := make(chan *stream.ConfirmationStatus, 10*batch)
	p := must(ha.NewReliableProducer(s.Environment, name, stream.NewProducerOptions().SetProducerName("producer"),
		func(confirms []*stream.ConfirmationStatus) {
			for _, c := range confirms {
				results <- c
			}
		}))
	sent := batch
	// The producer reconnects, but does not send again. Only one batch is on its way: the confirm of a later id would
	// make the broker drop the repetition of an earlier one.
	send := func() {
		for confirmed := 0; confirmed < batch; {
			try(p.BatchSend(identified(sent, sent+batch)))
			confirmed = 0
			for range batch {
				if next(results).IsConfirmed() {
					confirmed++
				}
			}
		}
		sent += batch
	}

	var over atomic.Bool
	go func() { // ends with the input
		io.Copy(io.Discard, os.Stdin)
		over.Store(true)
	}()
	check("confirms", func() {
		send()
		fmt.Println("publishing")
		for !over.Load() {
			send()
		}
		send()
		sent -= batch // once more, for the new leader to drop
		send()
		send()
	})
	check("consumer", func() {
		until("all messages", func() bool { return consumed.Load() >= int64(sent) })
		expect(misplaced.Load(), 0, "messages out of place")
	})
	check("stream", func() {
		in := s.subscribe(from(at.First()))
		for i := range sent { // not by offsets: in RabbitMQ a stored offset takes one
			expect(in.bodies(1)[0], i, "message")
		}
	})
	check("sequences", func() {
		expect(must(s.QuerySequence("early", name)), batch-1, "sequence of an earlier producer")
		expect(must(s.QuerySequence("producer", name)), sent-1, "sequence")
	})
	check("stored-offset", func() { expect(must(s.QueryOffset("reader", name)), 42, "stored offset") })
}
