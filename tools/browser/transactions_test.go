package browser

import (
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestKeysIDsAndTransactions declares a queue and an exchange with the forms, reads their figures, and decides
// transactions.
func TestKeysIDsAndTransactions(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	at := n.URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	b.logIn("guest")
	post := func(exchange, headers string) {
		ask(t, at, "POST", "exchanges/%2F/"+exchange+"/publish", `{"routing_key": "orders", "payload": "",
			"payload_encoding": "string", "properties": {"headers": {`+headers+`}}}`)
	}
	figure := func(name, value string) {
		b.script(poll)
		b.sees("[...document.querySelectorAll('.figures div')].some(e => " +
			"e.firstChild.textContent === '" + name + "' && e.lastChild.textContent === '" + value + "')")
	}

	b.click("Queues")
	b.click("New queue")
	b.fill("name", "orders")
	b.fill("group", "order")
	b.with("document.querySelector('[name=unique]')", "e.click()")
	b.fill("ids", "10")
	b.click("Create queue")
	b.shows("No key is held.")
	b.click("Exchanges")
	b.click("New exchange")
	b.fill("name", "once")
	b.with("document.querySelector('[name=type]')",
		"e.value = 'x-message-deduplication'; e.dispatchEvent(new Event('input'))")
	b.fill("ids", "5")
	b.click("Create exchange")
	b.sees(`location.hash === "#/exchanges/%2F/once"`) // the form shows the arguments too
	b.shows("x-cache-size")
	ask(t, at, "POST", "bindings/%2F/e/once/q/orders", `{}`)
	for _, exchange := range []string{"once", "once", "once", "amq.default"} {
		post(exchange, `"x-deduplication-header": 1, "order": "`+hostileInJSON+`"`)
	}
	figure("Duplicates", "2")
	b.visit("/queues/%2F/orders")
	figure("Duplicates", "1")
	figure("Deduplication IDs", "1")

	const prepare = `"x-transaction": "prepare", "x-transaction-id": `
	post("amq.default", prepare+`"a/1"`)
	post("amq.default", prepare+`"`+hostileInJSON+`"`)
	b.click("Queues")
	b.click("Transactions")
	figure("Undecided", "2")
	b.shows(hostileInJSON)
	b.usable()
	b.click("Commit")
	b.shows("Delivers the transaction’s 1 messages.")
	b.click("Commit")
	b.shows("1–1 of 1")
	b.click("Roll back")
	b.fill("confirm", hostileInJSON)
	b.click("Roll back")
	b.shows("No transaction waits for a decision.")
	figure("Committed", "1")
	figure("Rolled back", "1")
	post("amq.default", prepare+"2")
	post("amq.default", prepare+"3")
	figure("Undecided", "2")
	b.click("Roll back many")
	b.fill("owner", "guest")
	b.fill("confirm", "rollback")
	b.click("Roll back")
	figure("Rolled back", "3")

	c, err := amqp.Dial("amqp://guest:guest@" + n.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, ok, err := ch.Get("orders", false); !ok {
		t.Fatal("no message", err)
	}
	b.visit("/queues/%2F/orders")
	figure("Keys in use", "1")
	b.shows(hostileInJSON)
	b.usable()
	b.quiet()
}
