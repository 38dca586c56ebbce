package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestChangeQueue changes a queue after a dry run, deletes its alias, and looks at a declaration that differs.
func TestChangeQueue(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "queues/%2F/old", `{"durable": true, "arguments": {"x-message-ttl": 3600000}}`)
	ask(t, at, "PUT", "policies/%2F/lenient", `{"pattern": "^new$", "definition": {"declare-mismatch": "accept"}}`)
	for range 3 {
		ask(t, at, "POST", "exchanges/%2F/amq.default/publish",
			`{"routing_key": "old", "payload": "", "payload_encoding": "string", "properties": {}}`)
	}
	b.logIn("guest")
	b.visit("/queues/%2F/old")
	b.click("Change …")
	b.fill("name", "new")
	b.fill("arguments", `{"x-max-length": "many"}`)
	b.click("Show the effects")
	b.shows("invalid arg 'x-max-length'")
	b.fill("arguments", `{"x-max-length": 1}`)
	b.click("Show the effects")
	b.shows("Messages that would be dropped: 2.")
	b.showsSoon("x-message-ttl 3600000 –")
	b.showsSoon(`Policy – "lenient"`)
	b.usable()
	b.fill("confirm", "old")
	b.click("Change queue")
	b.sees(`location.hash === "#/queues/%2F/new"`)
	b.showsSoon("Ready 1")

	ask(t, at, "PUT", "queues/%2F/new", `{"durable": false}`)
	b.showsSoon("HTTP guest durable false true accepted 1")
	b.shows("Old names that still lead to this queue")
	b.usable()
	b.click("Delete alias")
	b.click("Delete")
	b.sees(`!document.body.innerText.includes("Old names")`)
}
