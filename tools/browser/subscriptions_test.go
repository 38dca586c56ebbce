package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestSubscriptions declares a subscription with the form, reads its figures, rewinds it, and deletes its stream.
func TestSubscriptions(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	at := n.URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "queues/%2F/log", `{"durable": true, "arguments": {"x-queue-type": "stream"}}`)
	for i := range 5 {
		ask(t, at, "POST", "exchanges/%2F/amq.default/publish", fmt.Sprintf(`{"routing_key": "log", "payload": "",
			"payload_encoding": "string", "properties": {"headers": {"n": %d}}}`, i))
	}
	b.logIn("guest")
	row := func(text string) {
		b.sees(`[...document.querySelectorAll('tr')].some(e => e.innerText.trim().split(/\s+/).join(' ') === '` +
			text + `')`)
	}

	b.visit("/queues")
	b.click("New queue")
	b.fill("name", "billing")
	b.fill("subscribe", "log")
	b.fill("offset", "1")
	b.fill("selector", "n < 9")
	b.click("Create queue")
	b.sees(`location.hash === "#/queues/%2F/billing"`) // the form shows "Start offset" too
	b.shows("Start offset")
	b.sees("![...document.querySelectorAll('main button')].some(e => /^(Publish|Bind)$/.test(e.innerText))")

	c, err := amqp.Dial("amqp://guest:guest@" + n.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	got, err := ch.Consume("billing", "", true, false, false, false, amqp.Table{"x-selector": "n < 4"})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		<-got
	}
	b.script(poll)
	b.shows("Offset\n4\nLag\n1")
	row("n < 4 1 4 0 0") // consumers, examined, matches, not examined
	b.usable()

	b.click("Rewind …")
	b.fill("to", "noon")
	b.click("Count the messages")
	b.shows("'noon' is not first")
	b.fill("to", "2")
	b.click("Count the messages")
	b.shows("Messages to redeliver: 2. They begin at offset 2.")
	b.click("Rewind")
	b.shows("Messages that will be redelivered: 2.")
	if d := <-got; d.Headers["n"] != int64(2) {
		t.Errorf("after the rewind comes %v", d.Headers)
	}

	b.visit("/queues/%2F/log")
	row("billing n < 9 1 4 1 0") // consumers, offset, lag, skipped
	b.click("Delete")
	b.shows("Its subscriptions are deleted with it: 1.")
	b.fill("confirm", "log")
	b.click("Delete")
	b.shows("There are no queues yet.")
	b.quiet()
}
