package browser

import (
	"encoding/json"
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestMessages browses, moves and edits messages, and returns dead letters, with hostile names and contents.
func TestMessages(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	at := n.URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	fillDead(t, at)

	// All messages, on two pages.
	b.logIn("guest")
	b.visit("/queues/%2F/dead/messages")
	b.shows("1–50 of 63")
	b.shows("Other messages, which are not dead letters: 1")
	b.script("document.querySelector('[aria-label=\"Next page\"]').click()")
	b.shows("51–63 of 63")
	b.shows("(bytes) ff 00 01")
	for _, width := range []int64{390, 1280, 1920} {
		do(b, chromedp.EmulateViewport(width, 900))
		for _, theme := range []string{"light", "dark"} {
			b.choose("[title=Theme]", theme)
			b.usable()
		}
	}
	b.script("document.querySelectorAll('button.open')[10].click()") // number 61
	b.shows("header " + hostile)
	b.usable()
	b.choose("dialog .messages select", "hex")
	b.shows("000000  3c 69 6d 67")

	// One message is edited and returned.
	b.click("Edit and send …")
	b.fill("payload", "mended")
	b.shows("Messages to transfer: 1")
	b.usable()
	b.click("Send")
	b.shows("1 messages moved.")

	moveFound(b)

	// The other messages return to the queue in which they died.
	b.click("Return")
	b.sees("document.querySelector('dialog .preview li b')?.innerText === '60'")
	b.click("Move")
	b.shows("60 messages moved.")
	b.shows("never died")
	b.visit("/queues/%2F/" + url.PathEscape(hostile) + "/messages")
	b.shows("1–50 of 61")
	b.click("mended")
	b.sees("document.querySelector('dialog pre')?.innerText === 'mended' && " +
		"!document.querySelector('dialog').innerText.includes('x-death')")
	b.sees("!document.querySelector('img[src=x]') && document.title !== 'taken'")

	useSelectors(b)

	// The x-death header of a client may have any content.
	ask(t, at, "PUT", "queues/%2F/odd", "{}")
	publishOddDeath(t, n.Addr)
	b.visit("/queues/%2F/odd/messages")
	b.sees("[...document.querySelectorAll('.table tbody a')].some(a => a.innerText === 'gone')")
	ask(t, at, "DELETE", "queues/%2F/odd", "")
	b.script(poll)
	b.shows("There is no such queue, or not any more.")

	// The user's clock is an hour slow.
	b.script("const now = Date.now; Date.now = () => now() - 3600e3")
	b.visit("/connections")
	b.sees("document.querySelector('main tbody td:last-child')?.innerText === '0 s'")
	b.quiet()
}

// fillDead fills the queue dead with dead letters from a queue with a hostile name, and one other message.
func fillDead(t *testing.T, at string) {
	home := url.PathEscape(hostile)
	ask(t, at, "PUT", "queues/%2F/dead", `{"durable":true}`)
	ask(t, at, "PUT", "queues/%2F/parked", `{"durable":true}`)
	ask(t, at, "PUT", "queues/%2F/"+home,
		`{"durable":true,"arguments":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"}}`)
	publish := func(queue, payload, encoding string) {
		t.Helper()
		m, err := json.Marshal(map[string]any{"routing_key": queue, "payload": payload, "payload_encoding": encoding,
			"properties": map[string]any{
				"delivery_mode": 2, "headers": map[string]any{hostile: hostile, "tenant": "acme"},
			}})
		if err != nil {
			t.Fatal(err)
		}
		ask(t, at, "POST", "exchanges/%2F/amq.default/publish", string(m))
	}
	for i := range 60 {
		publish(hostile, fmt.Sprintf(`{"order": %d}`, i), "string")
	}
	publish(hostile, hostile, "string")
	publish(hostile, "/wAB", "base64")
	ask(t, at, "POST", "queues/%2F/"+home+"/get", `{"count":100,"ackmode":"reject_requeue_false","encoding":"auto"}`)
	publish("dead", "never died", "string")
}

// moveFound searches for some messages, and moves one to another queue.
func moveFound(b *browser) {
	b.fill("body", `"order": 41}`)
	b.click("Find")
	b.shows("42–42 of 62")
	b.click("Clear")
	b.shows("1–50 of 62")
	b.script("document.querySelector('input[name=header]').value = 'tenant=acme'; " +
		"document.querySelector('input[name=position]').value = '60'")
	b.click("Find")
	b.shows("60–62 of 62")
	b.script("document.querySelector('tbody input[type=checkbox]').click()")
	b.click("Move or copy 1 …")
	to := func(kind string) {
		b.sees("document.querySelector('[name=kind]')")
		b.script("const s = document.querySelector('[name=kind]'); s.value = '" + kind + "'; " +
			"s.dispatchEvent(new Event('input', {bubbles: true}))")
	}
	to("exchange")
	b.click("Move")
	b.shows("Enter the name of the queue or exchange.")
	to("queue")
	b.fill("target", "parked")
	b.sees("document.querySelector('dialog .preview li')?.innerText === 'parked 1'")
	b.click("Move")
	b.sees("!document.querySelector('dialog')")
	b.shows("Move or copy all that match …") // the selection is gone
	b.click("Clear")
}

// useSelectors searches, moves and purges with selectors. The queue dead has one message, parked has another.
func useSelectors(b *browser) {
	b.visit("/queues/%2F/parked/messages")
	b.fill("selector", "tenant = acme'")
	b.click("Find")
	b.shows("invalid selector: column 14")
	b.fill("selector", "tenant = 'other'")
	b.click("Find")
	b.shows("Nothing matches.")
	b.fill("selector", "tenant = 'acme'")
	b.click("Find")
	b.shows("1–1 of 1")
	b.click("Move or copy all that match …")
	b.sees(`document.querySelector('dialog [name=selector]')?.value === "tenant = 'acme'"`)
	b.script("const s = document.querySelector('[name=kind]'); s.value = 'queue'; " +
		"s.dispatchEvent(new Event('input', {bubbles: true}))")
	b.fill("target", "dead")
	b.shows("Messages to transfer: 1")
	b.click("Move")
	b.sees("!document.querySelector('dialog')")

	b.visit("/queues/%2F/dead")
	b.shows("Ready\n2")
	b.click("Purge")
	b.fill("confirm", "dead")
	const purge = "document.querySelector('dialog [type=submit]:enabled')"
	b.fill("selector", " ")
	b.with(purge, "e.click()")
	b.shows("the selector is empty")
	b.fill("selector", `"x-death" IS NULL`)
	b.usable()
	b.with(purge, "e.click()")
	b.shows("1 messages purged.")
	b.shows("Ready\n1")
}

// publishOddDeath publishes a message with an unusual x-death header. The connection stays open until the test ends.
func publishOddDeath(t *testing.T, addr string) {
	c, err := amqp.Dial("amqp://guest:guest@" + addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	if err == nil {
		err = ch.Publish("", "odd", false, false, amqp.Publishing{Headers: amqp.Table{"x-death": []any{
			amqp.Table{"queue": "gone", "reason": "bored", "time": time.Unix(1<<50, 0), "routing-keys": []any{"k"}}}}})
	}
	if err == nil {
		_, err = ch.QueueDeclarePassive("odd", false, false, false, false, nil) // then the message is in the queue
	}
	if err != nil {
		t.Fatal(err)
	}
}
