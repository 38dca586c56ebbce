package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestFollowing creates a trace with the form, opens a traced message, and goes from there to its queue.
func TestFollowing(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	b.logIn("guest")
	ask(t, at, "PUT", "queues/%2F/orders",
		`{"arguments": {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"}}`)
	ask(t, at, "PUT", "queues/%2F/failed", `{}`)

	b.click("Traces")
	b.shows("No message is traced yet.")
	b.click("New trace")
	b.fill("name", "shop")
	b.fill("queues", "^orders")
	b.fill("part", "0")
	b.click("Save")
	b.shows("rate should be a number above 0")
	b.fill("part", "100")
	b.click("Save")
	b.shows("Saved.")
	b.shows("^orders")

	for _, message := range []string{`"message_id": "4711"`, `"correlation_id": "other"`} {
		ask(t, at, "POST", "exchanges/%2F/amq.default/publish",
			`{"routing_key": "orders", "payload": "a body", "payload_encoding": "string",
				"properties": {`+message+`, "headers": {"tenant": "`+hostileInJSON+`"}}}`)
	}
	ask(t, at, "POST", "queues/%2F/orders/get", `{"count": 1, "ackmode": "reject_requeue_false", "encoding": "auto"}`)
	b.script(poll)
	b.shows("2 found")
	b.fill("value", "4711")
	b.shows("1 found")
	b.usable()
	b.click("Traces")
	b.shows("2 found")
	b.sees("document.querySelector('[name=value]').value === ''")
	b.fill("value", "4711")
	b.shows("1 found")
	b.click("4711")
	b.shows("History")
	b.sees("[...document.querySelectorAll('.story .state')].map(e => e.innerText).join() === " +
		"'published,in the queue,delivered,rejected,routed,in the queue'")
	b.shows("<img src=x>")
	b.usable()
	do(b, chromedp.EmulateViewport(390, 900))
	b.sees("document.documentElement.scrollWidth <= innerWidth")
	b.click("failed")
	b.sees("location.hash === '#/queues/%2F/failed' && document.querySelector('h1').innerText === 'failed'")
	b.quiet()
}

// hostileInJSON is a header value that would become an element if it was inserted as HTML.
const hostileInJSON = `<img src=x>`
