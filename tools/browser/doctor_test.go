package browser

import (
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestStuckConsumer follows a stuck consumer from the overview to its queue, and sees the finding end.
func TestStuckConsumer(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.New(t, "warren.doctor.threshold = 1\n")
	n.Start()
	b := open(t, n.URL)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp.DialConfig("amqp://guest:guest@"+n.Addr,
		amqp.Config{Properties: amqp.Table{"connection_name": "<b>billing"}})
	must(err)
	defer c.Close()
	ch, err := c.Channel()
	must(err)
	_, err = ch.QueueDeclare("orders", true, false, false, false, nil)
	must(err)
	deliveries, err := ch.Consume("orders", "worker", false, false, false, false, nil)
	must(err)
	must(ch.Publish("", "orders", false, false, amqp.Publishing{}))
	delivery := <-deliveries

	const finding = "is waiting for consumer 'worker' of client '<b>billing'"
	do(b, chromedp.EmulateViewport(1280, 900)) // a narrow page leaves columns out
	b.logIn("guest")
	b.shows(finding)
	b.shows("mqctl close_connection")
	b.usable()
	b.click("Open its page")
	b.shows("Oldest unacked")
	b.shows(finding)
	b.sees("document.querySelector('td .state.warn')?.textContent === 'stuck'")
	b.visit("/connections")
	b.click("<b>billing")
	b.shows("Connected for")
	b.shows(finding)
	must(delivery.Ack(false))
	b.sees("!document.querySelector('.findings')")
	b.quiet()
}

// TestManyFindings unfolds the findings that the overview leaves out.
func TestManyFindings(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.New(t, "warren.doctor.threshold = 1\n")
	n.Start()
	b := open(t, n.URL)
	for _, name := range []string{"a", "b", "c", "d"} {
		ask(t, n.URL, "PUT", "queues/%2F/"+name, "{}")
		ask(t, n.URL, "POST", "exchanges/%2F/amq.default/publish",
			`{"routing_key": "`+name+`", "properties": {}, "payload": "", "payload_encoding": "string"}`)
	}
	b.logIn("guest")
	b.shows("More of this kind: 1.")
	b.click("Show more of this kind")
	b.shows("Queue 'd'")
	b.quiet()
}

// TestFailedDiagnosis checks that the overview does not go on calling a broker healthy that has stopped.
func TestFailedDiagnosis(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	b := open(t, n.URL)
	b.logIn("guest")
	b.shows("No problems found.")
	n.Stop()
	b.showsSoon("The check for problems has failed.")
	b.sees("!document.querySelector('.findings .good')")
}
