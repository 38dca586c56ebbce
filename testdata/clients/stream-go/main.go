// Command stream-go tests Warren with the Go client of RabbitMQ's stream protocol. Usage:
//
//	stream-go checks PREFIX HOST PORT TLS_PORT AMQP_PORT CA_FILE
//	stream-go failover STREAM HOST PORT...
package main

import (
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

const wait = 2 * time.Minute // until a message counts as lost

var (
	prefix, host = os.Args[2], os.Args[3]
	failed       atomic.Bool
	at           stream.OffsetSpecification // its methods make the offsets
)

func main() {
	if os.Args[1] == "failover" {
		failover(prefix, os.Args[4:])
	} else {
		var all sync.WaitGroup
		for name, f := range checks {
			all.Go(func() { check(name, func() { withStream(prefix+"."+name, f) }) })
		}
		all.Wait()
	}
	if failed.Load() {
		os.Exit(1)
	}
}

// check runs f, which fails by a panic, and prints the result.
func check(name string, f func()) {
	defer func() {
		if reason := recover(); reason != nil {
			failed.Store(true)
			debug.PrintStack()
			fmt.Printf("FAIL %s: %v\n", name, reason)
		}
	}()
	f()
	fmt.Println("ok", name)
}

func try(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	try(err)
	return v
}

func failure[T any](_ T, err error) error { return err }

// expect compares values as they are printed.
func expect(got, want any, what string) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		panic(fmt.Sprintf("%s: got %.300s, want %.300s", what, fmt.Sprint(got), fmt.Sprint(want)))
	}
}

func next[T any](c <-chan T) T {
	select {
	case v := <-c:
		return v
	case <-time.After(wait):
		panic(fmt.Sprintf("nothing came from a %T", c))
	}
}

// until waits for a state that the broker does not announce.
func until(what string, reached func() bool) {
	for late := time.Now().Add(wait); !reached(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(late) {
			panic("waited in vain for " + what)
		}
	}
}

func options(ports ...string) *stream.EnvironmentOptions {
	var uris []string
	for _, port := range ports {
		uris = append(uris, "rabbitmq-stream://guest:guest@"+host+":"+port+"/%2f")
	}
	// With the default buffer of 8 kB large chunks take seconds.
	return stream.NewEnvironmentOptions().SetUris(uris).SetReadBuffer(1 << 20).SetRPCTimeout(wait)
}

// A fixture is a new stream with connections of its own.
type fixture struct {
	*stream.Environment
	name string
}

// withStream leaves the connections open: a Close that meets the news of the deletion waits for the RPC timeout.
func withStream(name string, f func(fixture)) {
	env := must(stream.NewEnvironment(options(os.Args[4])))
	try(env.DeclareStream(name, nil))
	defer env.DeleteStream(name)
	f(fixture{env, name})
}

// publish sends the messages in one batch, and waits for their confirms.
func (s fixture) publish(o *stream.ProducerOptions, messages ...message.StreamMessage) {
	p := must(s.NewProducer(s.name, o))
	defer p.Close()
	confirms := p.NotifyPublishConfirmation()
	try(p.BatchSend(messages))
	awaitConfirms(confirms, len(messages))
}

func awaitConfirms(confirms stream.ChannelPublishConfirm, n int) {
	for n > 0 {
		for _, c := range next(confirms) {
			expect(c.IsConfirmed(), true, fmt.Sprint("confirmed, with error ", c.GetError()))
			n -= 1 + len(c.LinkedMessages())
		}
	}
}

func text(body string) message.StreamMessage { return amqp.NewMessage([]byte(body)) }

// numbers returns messages whose bodies are the numbers from first to end-1.
func numbers(first, end int) (messages []message.StreamMessage) {
	for i := first; i < end; i++ {
		messages = append(messages, text(strconv.Itoa(i)))
	}
	return messages
}

// identified returns numbers that are their own publishing ids.
func identified(first, end int) []message.StreamMessage {
	messages := numbers(first, end)
	for i, m := range messages {
		m.SetPublishingId(int64(first + i))
	}
	return messages
}

type delivery struct {
	*amqp.Message
	stream string
	offset int64
}

type inbox chan delivery

func newInbox() inbox { return make(inbox, 10000) }

func (in inbox) handle(c stream.ConsumerContext, m *amqp.Message) {
	in <- delivery{m, c.Consumer.GetStreamName(), c.Consumer.GetOffset()}
}

func (in inbox) bodies(n int) (bodies []string) {
	for range n {
		bodies = append(bodies, string(next(in).GetData()))
	}
	return bodies
}

// expectNumbers reads the offsets from first to end-1, each of which must have its number as body.
func (in inbox) expectNumbers(first, end int) {
	for i := first; i < end; i++ {
		d := next(in)
		expect([]any{d.offset, string(d.GetData())}, []int{i, i}, "offset and body")
	}
}

func from(offset stream.OffsetSpecification) *stream.ConsumerOptions {
	return stream.NewConsumerOptions().SetOffset(offset)
}

func (s fixture) subscribe(o *stream.ConsumerOptions) inbox {
	in := newInbox()
	must(s.NewConsumer(s.name, in.handle, o))
	return in
}

// store stores an offset, and waits until the broker returns it.
func (s fixture) store(consumer string, offset int64) {
	try(s.StoreOffset(consumer, s.name, offset))
	until("the stored offset", func() bool {
		got, err := s.QueryOffset(consumer, s.name)
		return err == nil && got == offset
	})
}
