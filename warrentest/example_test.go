package warrentest_test

import (
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/warrentest"
)

func Example() {
	t := new(recorder) // in a test, t is the *testing.T
	defer t.end()

	b := warrentest.Start(t)
	conn := check(amqp.Dial(b.URL()))
	defer conn.Close()
	ch := check(conn.Channel())
	check(ch.QueueDeclare("greetings", true, false, false, false, nil))
	deliveries := check(ch.Consume("greetings", "", true, false, false, false, nil))
	check(0, ch.Publish("", "greetings", false, false, amqp.Publishing{Body: []byte("hello")}))
	fmt.Println(string((<-deliveries).Body))
	// Output: hello
}

func ExampleSettings() {
	t := new(recorder) // in a test, t is the *testing.T
	defer t.end()

	b := warrentest.Start(t, warrentest.Settings("default_vhost = shop\nchannel_max = 10"))
	conn := check(amqp.Dial(b.URL()))
	defer conn.Close()
	fmt.Println(conn.Config.Vhost, conn.Config.ChannelMax)
	// Output: shop 10
}

func ExampleBroker_DropConnections() {
	t := new(recorder) // in a test, t is the *testing.T
	defer t.end()

	b := warrentest.Start(t)
	conn := check(amqp.Dial(b.URL()))
	closed := conn.NotifyClose(make(chan *amqp.Error, 1))
	b.DropConnections()
	fmt.Println("got connection.close:", (<-closed).Server)
	// Output: got connection.close: false
}

func ExampleBroker_Block() {
	t := new(recorder) // in a test, t is the *testing.T
	defer t.end()

	b := warrentest.Start(t)
	conn := check(amqp.Dial(b.URL()))
	defer conn.Close()
	blocked := conn.NotifyBlocked(make(chan amqp.Blocking, 2))
	b.Block()
	check(0, check(conn.Channel()).Publish("amq.topic", "news", false, false, amqp.Publishing{}))
	fmt.Println("blocked:", (<-blocked).Reason)
	b.Unblock()
	fmt.Println("still blocked:", (<-blocked).Active)
	// Output:
	// blocked: low on memory
	// still blocked: false
}

func ExampleNode_Kill() {
	t := new(recorder) // in a test, t is the *testing.T
	defer t.end()

	b := warrentest.Start(t, warrentest.Definitions("testdata/orders.json")) // declares the queue "orders"
	ch := check(check(amqp.Dial(b.URL())).Channel())
	check(0, ch.Confirm(false))
	order := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("order 1")}
	fmt.Println("confirmed:", check(ch.PublishWithDeferredConfirm("", "orders", false, false, order)).Wait())

	b.Node(0).Kill()
	b.Node(0).Start()

	ch = check(check(amqp.Dial(b.URL())).Channel())
	deliveries := check(ch.Consume("orders", "", true, false, false, false, nil))
	fmt.Println(string((<-deliveries).Body))
	// Output:
	// confirmed: true
	// order 1
}

// check returns value, and panics after an error.
func check[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
