// An application with rocketmq-client-go and its defaults. rocketmq_test.go describes its arguments and its output.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const pace = 100 * time.Millisecond

var (
	name, instance = os.Args[1], os.Args[2]
	servers        = strings.Split(os.Args[3], ";")
)

func main() {
	rlog.SetLogger(logger{})
	consume(name+"_steps", true)
	consume(name+"_orders", false)
	p, err := rocketmq.NewProducer(append(options("steps"),
		producer.WithQueueSelector(producer.NewHashQueueSelector()))...)
	must(err)
	must(p.Start())
	for key := range 4 {
		go sendInOrder(p, fmt.Sprint(instance, "-", key))
	}
	transact()
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func options(role string) []producer.Option {
	return []producer.Option{producer.WithNameServer(servers), producer.WithGroupName(instance + role),
		producer.WithInstanceName(instance + role)}
}

func consume(topic string, orderly bool) {
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer(servers), consumer.WithGroupName(topic),
		consumer.WithInstance(instance+topic), consumer.WithConsumerOrder(orderly))
	must(err)
	must(c.Subscribe(topic, consumer.MessageSelector{},
		func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
			for _, m := range messages {
				fmt.Println("got", string(m.Body))
			}
			return consumer.ConsumeSuccess, nil
		}))
	must(c.Start())
}

func sendInOrder(p rocketmq.Producer, key string) {
	for n := 1; ; time.Sleep(pace) {
		body := fmt.Sprint(key, " ", n)
		m := primitive.NewMessage(name+"_steps", []byte(body)).WithShardingKey(key)
		if result, err := p.SendSync(context.Background(), m); err == nil && result.Status == primitive.SendOK {
			fmt.Println("confirmed", body)
			n++
		} else {
			log.Println(body, err)
		}
	}
}

// A database has the decisions, by the bodies of their messages.
type database struct{ sync.Map }

// decide stores a decision, unless there is one.
func (d *database) decide(body string, state primitive.LocalTransactionState) {
	if _, had := d.LoadOrStore(body, state); had {
		return
	}
	if state == primitive.CommitMessageState {
		fmt.Println("confirmed", body)
	} else {
		fmt.Println("aborted", body)
	}
}

func (d *database) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	var key string
	var n int
	fmt.Sscan(string(m.Body), &key, &n)
	state := primitive.CommitMessageState
	if n%4 == 0 {
		state = primitive.RollbackMessageState
	}
	d.decide(string(m.Body), state)
	if n%5 == 0 {
		return primitive.UnknowState
	}
	return state
}

func (d *database) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	if state, ok := d.Load(string(m.Body)); ok {
		return state.(primitive.LocalTransactionState)
	}
	return primitive.UnknowState
}

func transact() {
	d := new(database)
	p, err := rocketmq.NewTransactionProducer(d, options("orders")...)
	must(err)
	must(p.Start())
	for n := 1; ; n++ {
		body := fmt.Sprint(instance, "-tx ", n)
		m := primitive.NewMessage(name+"_orders", []byte(body))
		if _, err := p.SendMessageInTransaction(context.Background(), m); err != nil {
			log.Println(body, err)
		}
		d.decide(body, primitive.RollbackMessageState)
		time.Sleep(pace)
	}
}

// logger keeps the library's lines out of the output.
type logger struct{}

func (logger) Debug(string, map[string]any)               {}
func (logger) Info(text string, fields map[string]any)    { log.Println(text, fields) }
func (logger) Warning(text string, fields map[string]any) { log.Println(text, fields) }
func (logger) Error(text string, fields map[string]any)   { log.Println(text, fields) }
func (logger) Fatal(text string, fields map[string]any)   { log.Fatal(text, fields) }
func (logger) Level(string)                               {}
func (logger) OutputPath(string) error                    { return nil }
