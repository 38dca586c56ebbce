package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestQuotas sets a quota with the form, and looks at its use.
func TestQuotas(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "queues/%2F/orders", `{}`)
	ask(t, at, "POST", "exchanges/%2F/amq.default/publish",
		`{"routing_key": "orders", "payload": "12345", "payload_encoding": "string", "properties": {}}`)
	ask(t, at, "PUT", "user-limits/guest/max-publish-rate", `{"value": 50}`)
	b.logIn("guest")
	b.visit("/vhosts/%2F")
	b.with(`[...document.querySelectorAll('tr')].find(r => r.innerText.includes('max-bytes'))`,
		`e.querySelector('button').click()`)
	b.fill("value", "100")
	b.click("Save")
	b.showsSoon("max-bytes 100 B 5 B")
	b.usable()
	b.visit("/users/guest")
	b.showsSoon("max-publish-rate 50/s 0/s")
	b.quiet()
}
