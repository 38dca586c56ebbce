package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A shop has the addresses of the nodes, and counts what its clients have done since the start.
type shop struct {
	amqp, kafka, mqtt []string

	confirmed, billed, failed, analysed, readings atomic.Int64
}

type order struct {
	Number   int64  `json:"number"`
	Customer string `json:"customer"`
	Item     string `json:"item"`
	Card     string `json:"card"` // good; busy, which fails once; or expired, which always fails
}

// withChannel calls use with a channel on the first node that answers.
func (s *shop) withChannel(name string, use func(*amqp.Channel) error) (err error) {
	for _, addr := range s.amqp {
		var conn *amqp.Connection
		named := amqp.Config{Properties: amqp.Table{"connection_name": name}}
		conn, err = amqp.DialConfig("amqp://guest:guest@"+addr, named)
		if err != nil {
			continue
		}
		defer conn.Close()
		ch, err := conn.Channel()
		if err != nil {
			return err
		}
		return use(ch)
	}
	return err
}

// setUp creates the topic with Kafka's protocol, and the queues with AMQP.
func (s *shop) setUp(ctx context.Context) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka...))
	if err != nil {
		return err
	}
	defer client.Close()
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 3, ReplicationFactor: -1}}
	response, err := request.RequestWith(ctx, client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
		return err
	}
	return s.withChannel("setup", func(ch *amqp.Channel) error {
		declare := func(name string, arguments amqp.Table) error {
			_, err := ch.QueueDeclare(name, true, false, false, false, arguments)
			return err
		}
		return errors.Join(
			declare("billing.dead", amqp.Table{"x-max-length": 100}),
			declare("billing", amqp.Table{
				"x-subscribe": "orders", "x-delayed-retry-min": 500, "x-delivery-limit": 2,
				"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "billing.dead",
			}),
			declare("temperatures", nil),
			ch.QueueBind("temperatures", "fridges.*.temperature", "amq.topic", false, nil))
	})
}

// checkout publishes some orders a second. After an error it repeats the order, which may then arrive twice.
func (s *shop) checkout(context.Context) error {
	return s.withChannel("checkout", func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		for {
			o := order{Number: s.confirmed.Load() + 1, Customer: fmt.Sprint("customer-", rand.N(20)), Card: "good"}
			o.Item = []string{"milk", "butter", "cheese", "ice cream"}[rand.N(4)]
			if o.Number%500 == 3 {
				o.Card = "expired"
			} else if o.Number%25 == 0 {
				o.Card = "busy"
			}
			body, _ := json.Marshal(o) // cannot fail
			confirm, err := ch.PublishWithDeferredConfirm("orders", o.Customer, false, false,
				amqp.Publishing{ContentType: "application/json", DeliveryMode: amqp.Persistent, Body: body})
			if err != nil {
				return err
			}
			if !confirm.Wait() {
				return fmt.Errorf("order %d is not confirmed", o.Number)
			}
			s.confirmed.Add(1)
			time.Sleep(rand.N(300 * time.Millisecond))
		}
	})
}

// consume acknowledges the messages of a queue for which handle returns true. The others are delivered again.
func (s *shop) consume(name, queue string, handle func(amqp.Delivery) bool) error {
	return s.withChannel(name, func(ch *amqp.Channel) error {
		if err := ch.Qos(10, 0, false); err != nil {
			return err
		}
		deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
		if err != nil {
			return err
		}
		for d := range deliveries { // if an answer fails, the deliveries end too
			if handle(d) {
				d.Ack(false)
			} else {
				d.Reject(true)
			}
		}
		return errors.New("the node is gone")
	})
}

func (s *shop) billing(context.Context) error {
	return s.consume("billing", "billing", func(d amqp.Delivery) bool {
		var o order
		if json.Unmarshal(d.Body, &o) != nil || o.Card == "expired" || o.Card == "busy" && !d.Redelivered {
			s.failed.Add(1)
			return false
		}
		s.billed.Add(1)
		return true
	})
}

func (s *shop) coldStore(context.Context) error {
	return s.consume("cold store", "temperatures", func(amqp.Delivery) bool { s.readings.Add(1); return true })
}

// analytics reads the orders in a consumer group. The library reconnects by itself.
func (s *shop) analytics(ctx context.Context) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka...), kgo.ClientID("analytics"), kgo.InstanceID("analytics"),
		kgo.ConsumerGroup("analytics"), kgo.ConsumeTopics("orders"), kgo.AutoCommitInterval(time.Second))
	for err == nil && ctx.Err() == nil {
		s.analysed.Add(int64(client.PollFetches(ctx).NumRecords()))
	}
	return err
}

// fridge reports a temperature every second. The library reconnects by itself.
func (s *shop) fridge(name string) {
	options := mqtt.NewClientOptions().SetClientID(name).SetConnectRetry(true).SetCleanSession(false).
		SetWill("fridges/"+name+"/status", "offline", 1, true).
		SetOnConnectHandler(func(c mqtt.Client) { c.Publish("fridges/"+name+"/status", 1, true, "online") })
	for _, addr := range s.mqtt {
		options.AddBroker(addr)
	}
	client := mqtt.NewClient(options)
	client.Connect().Wait()
	for range time.Tick(time.Second) {
		client.Publish("fridges/"+name+"/temperature", 1, true, fmt.Sprintf(`{"celsius": %.1f}`, 3+2*rand.Float64()))
	}
}
