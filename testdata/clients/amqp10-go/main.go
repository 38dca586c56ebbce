// Command amqp10-go tests a broker with RabbitMQ's Go client of AMQP 1.0. Usage: amqp10-go URL PREFIX
package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"reflect"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/go-amqp"
	rmq "github.com/rabbitmq/rabbitmq-amqp-go-client/pkg/rabbitmqamqp"
)

const wait = 2 * time.Minute // until a check counts as stuck

// A fixture is what one check works with. The check declares a queue called name, and fails by a panic.
type fixture struct {
	*rmq.AmqpConnection
	ctx  context.Context
	name string
}

var checks = map[string]func(fixture){
	"declarations": declarations, "outcomes": outcomes, "publish-consume": publishConsume,
	"settlements": settlements, "stream-filters": streamFilters, "reply-to": replyTo,
}

func main() {
	status := 0
	for name, check := range checks {
		if reason := run(check, os.Args[2]+"."+name); reason != nil {
			status = 1
			fmt.Printf("FAIL %s: %v\n", name, reason)
		} else {
			fmt.Println("ok", name)
		}
	}
	os.Exit(status)
}

func run(check func(fixture), name string) (reason any) {
	defer func() {
		reason = recover()
		if reason != nil {
			debug.PrintStack()
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), wait)
	defer cancel()
	f := fixture{must(rmq.Dial(ctx, os.Args[1], nil)), ctx, name}
	check(f)
	ok(f.Management().DeleteQueue(ctx, name))
	ok(f.Close(ctx))
	return nil
}

func ok(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	ok(err)
	return v
}

func expect(got, want any, what string) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("%s: got %.200v, want %.200v", what, got, want))
	}
}

func message(text string) *amqp.Message { return rmq.NewMessage([]byte(text)) }

func (f fixture) declare(spec rmq.IQueueSpecification) *rmq.AmqpQueueInfo {
	return must(f.Management().DeclareQueue(f.ctx, spec))
}

// publish returns the outcome of a message.
func (f fixture) publish(to rmq.ITargetAddress, m *amqp.Message) rmq.DeliveryState {
	publisher := must(f.NewPublisher(f.ctx, to, nil))
	defer publisher.Close(f.ctx)
	return must(publisher.Publish(f.ctx, m)).Outcome
}

// send publishes to the check's queue.
func (f fixture) send(m *amqp.Message) {
	expect(f.publish(&rmq.QueueAddress{Queue: f.name}, m), &rmq.StateAccepted{}, "outcome")
}

// take accepts count messages of a queue.
func (f fixture) take(queue string, count int, options rmq.IConsumerOptions) (messages []*amqp.Message) {
	consumer := must(f.NewConsumer(f.ctx, queue, options))
	defer consumer.Close(f.ctx)
	for range count {
		d := must(consumer.Receive(f.ctx))
		ok(d.Accept(f.ctx))
		messages = append(messages, d.Message())
	}
	return messages
}

func texts(messages []*amqp.Message) (all string) {
	for _, m := range messages {
		all += string(m.GetData())
	}
	return all
}

func declarations(f fixture) {
	m := f.Management()
	spec := &rmq.ClassicQueueSpecification{Name: f.name, IsExclusive: true, MaxLength: 10}
	info := f.declare(spec)
	expect([]any{info.Type(), info.IsExclusive(), info.IsDurable(), info.Arguments()["x-max-length"]},
		[]any{rmq.Classic, true, true, int64(10)}, "queue")
	spec.MaxLength++
	_, err := m.DeclareQueue(f.ctx, spec)
	expect(errors.Is(err, rmq.ErrPreconditionFailed), true, fmt.Sprint("other arguments give ", err))
	_, err = m.QueueInfo(f.ctx, f.name+".missing")
	expect(errors.Is(err, rmq.ErrDoesNotExist), true, fmt.Sprint("a missing queue gives ", err))

	must(m.DeclareExchange(f.ctx, &rmq.TopicExchangeSpecification{Name: f.name}))
	binding := must(m.Bind(f.ctx,
		&rmq.ExchangeToQueueBindingSpecification{SourceExchange: f.name, DestinationQueue: f.name, BindingKey: "a b.*"}))
	to := &rmq.ExchangeAddress{Exchange: f.name, Key: "a b.c"}
	expect(f.publish(to, message("bound")), &rmq.StateAccepted{}, "outcome")
	ok(m.Unbind(f.ctx, binding))
	expect(f.publish(to, message("unbound")), &rmq.StateReleased{}, "outcome")
	expect(must(m.PurgeQueue(f.ctx, f.name)), 1, "purged")
	ok(m.DeleteExchange(f.ctx, f.name))
}

func outcomes(f fixture) {
	f.declare(&rmq.ClassicQueueSpecification{
		Name: f.name, MaxLength: 1, OverflowStrategy: &rmq.RejectPublishOverflowStrategy{},
	})
	for _, c := range []struct {
		to   rmq.ITargetAddress
		want rmq.DeliveryState
	}{
		{&rmq.QueueAddress{Queue: f.name}, &rmq.StateAccepted{}},
		{&rmq.QueueAddress{Queue: f.name}, &rmq.StateRejected{}},
		{&rmq.ExchangeAddress{Exchange: "amq.direct", Key: f.name}, &rmq.StateReleased{}},
	} {
		got := f.publish(nil, must(rmq.NewMessageWithAddress([]byte("m"), c.to)))
		expect(reflect.TypeOf(got), reflect.TypeOf(c.want), "outcome")
	}
}

func publishConsume(f fixture) {
	f.declare(&rmq.QuorumQueueSpecification{Name: f.name})
	subject := "s"
	sent := message(strings.Repeat("large", 200_000))
	sent.Properties = &amqp.MessageProperties{MessageID: amqp.UUID{1}, CorrelationID: uint64(2), Subject: &subject}
	sent.ApplicationProperties = map[string]any{"small": int8(-1), "huge": uint64(1) << 63, "bytes": []byte{0, 255}}
	sent.Footer = amqp.Annotations{"x-opt-sum": "abc"}
	f.send(sent)
	for _, text := range []string{"a", "b", "c", "d", "e"} {
		f.send(message(text))
	}
	all := f.take(f.name, 6, &rmq.ConsumerOptions{InitialCredits: 2})
	got := all[0]
	expect([]any{got.Properties, got.ApplicationProperties, got.Footer, texts(all[:1])},
		[]any{sent.Properties, sent.ApplicationProperties, sent.Footer, string(sent.GetData())}, "message")
	expect(texts(all[1:]), "abcde", "order")
}

func settlements(f fixture) {
	dead := f.name + ".dead"
	f.declare(&rmq.QuorumQueueSpecification{Name: dead})
	f.declare(&rmq.QuorumQueueSpecification{
		Name: f.name, DeadLetterRoutingKey: dead, Arguments: map[string]any{"x-dead-letter-exchange": ""},
	})
	f.send(message("m"))
	consumer := must(f.NewConsumer(f.ctx, f.name, nil))
	ok(must(consumer.Receive(f.ctx)).Requeue(f.ctx))
	ok(must(consumer.Receive(f.ctx)).RequeueWithAnnotations(f.ctx, amqp.Annotations{"x-opt-try": "second"}))
	third := must(consumer.Receive(f.ctx))
	expect(third.Message().Annotations["x-opt-try"], "second", "annotation")
	ok(third.DiscardWithAnnotations(f.ctx, amqp.Annotations{"x-opt-why": "bad"}))
	notes := f.take(dead, 1, nil)[0].Annotations
	expect([]any{notes["x-opt-why"], notes["x-first-death-reason"]}, []any{"bad", "rejected"}, "dead letter")
	ok(f.Management().DeleteQueue(f.ctx, dead))
}

func streamFilters(f fixture) {
	f.declare(&rmq.StreamQueueSpecification{Name: f.name})
	for i, colour := range []string{"red", "green", "red", "grey"} {
		m := rmq.NewMessageWithFilter([]byte(strconv.Itoa(i)), colour)
		m.Properties, m.ApplicationProperties = &amqp.MessageProperties{Subject: &colour}, map[string]any{"n": i}
		f.send(m)
	}
	suffix := "&s:ed"
	for want, filter := range map[string]*rmq.StreamFilterOptions{
		"13": {Values: []string{"green", "grey"}},
		"02": {Properties: &amqp.MessageProperties{Subject: &suffix}},
		"3":  {ApplicationProperties: map[string]any{"n": 3}},
		"23": {SQL: `n > 1 AND p.subject != "green"`},
	} {
		options := &rmq.StreamConsumerOptions{Offset: &rmq.OffsetFirst{}, StreamFilterOptions: filter}
		expect(texts(f.take(f.name, len(want), options)), want, "filtered messages")
	}
	m := f.take(f.name, 1, &rmq.StreamConsumerOptions{Offset: &rmq.OffsetValue{Offset: 2}})[0]
	expect(m.Annotations["x-stream-offset"], int64(2), "offset")
}

// replyTo does without the client's Requester, which drops a direct reply that comes before the request's outcome.
func replyTo(f fixture) {
	f.declare(&rmq.ClassicQueueSpecification{Name: f.name})
	replies := must(f.NewConsumer(f.ctx, "", &rmq.ConsumerOptions{DirectReplyTo: true}))
	name := must(replies.GetQueue())
	responder := must(f.NewResponder(f.ctx, rmq.ResponderOptions{
		RequestQueue: f.name,
		Handler:      func(context.Context, *amqp.Message) (*amqp.Message, error) { return message("pong"), nil },
	}))
	defer responder.Close(f.ctx)
	request, address := message("ping"), "/queues/"+url.PathEscape(name)
	request.Properties = &amqp.MessageProperties{MessageID: "1", ReplyTo: &address}
	f.send(request)
	reply := must(replies.Receive(f.ctx)).Message()
	expect([]any{string(reply.GetData()), reply.Properties.CorrelationID}, []any{"pong", "1"}, "reply")
}
