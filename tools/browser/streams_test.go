package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/streamclient"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestStreams declares a stream, browses it, and copies a range to a queue that fills up on the way.
func TestStreams(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	at := n.URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "queues/%2F/retry", `{"arguments": {"x-max-length": 20, "x-overflow": "reject-publish"}}`)
	b.logIn("guest")

	b.visit("/queues")
	b.click("New queue")
	b.fill("name", "log")
	b.fill("ttl", "5") // streams refuse it
	b.with("document.querySelector('[name=type]')",
		"e.value = 'stream'; e.dispatchEvent(new Event('input', {bubbles: true}))")
	b.fill("age", "7D")
	b.click("Create queue")
	b.shows("The stream has no consumers.")
	b.shows("7D")
	b.sees("!document.querySelector('.actions').innerText.includes('Purge')")
	fillStream(t, n.Addr)
	b.script(poll)
	b.shows("Last offset\n119")
	b.shows("\t20\t100") // offset and lag
	b.visit("/queues?only=streams")
	b.shows("1–1 of 1")
	b.shows("0\t119")
	b.click("log")

	b.click("Messages")
	b.shows("Offsets 0–49")
	b.click("Show the newest")
	b.shows("Offsets 70–119")
	b.sees("!document.querySelector('.actions').innerText.includes('Take')")
	b.fill("from", "yesterday 14:00")
	b.fill("until", "14:20")
	b.click("Find")
	b.shows("Nothing matches.")
	b.fill("until", "60")
	b.fill("key", "orders.#")
	b.click("Find")
	b.shows("Offsets 1–59")

	b.click("Copy a range …")
	b.fill("target", "retry")
	b.shows("Messages to transfer: 30")
	b.usable()
	b.click("Copy")
	b.shows("20 messages copied. Offsets 41 to 60 are left.")
	ask(t, at, "DELETE", "queues/%2F/retry/contents", "")
	b.shows("Messages to transfer: 10")
	b.click("Copy")
	b.shows("10 messages copied.")

	b.click("order 3")
	b.shows("header x-stream-offset")
	b.click("Copy …")
	b.fill("target", "retry")
	b.click("Copy")
	b.shows("1 messages copied.")
	checkBounds(b)
	checkStreamClients(b, n.StreamAddr)
	b.quiet()
}

// checkStreamClients replaces the stream by one that has clients of the stream protocol, and visits their pages.
func checkStreamClients(b *browser, addr string) {
	ask(b.t, b.url, "DELETE", "queues/%2F/log", "")
	streamclient.Fill(b.t, addr)
	b.visit("/connections?name=stream")
	b.shows("1–3 of 3")
	b.click("reader")
	b.shows("10\t10\t15\t0\tactive") // delivered, offset, lag and credit
	b.shows("25\t25\t0\t7\tactive")
	b.click("log")
	b.shows("7\t17")     // stored offset and its lag
	b.shows("20\t20\t0") // published, confirmed and refused
	b.shows("Publishing IDs")
	b.usable()
	b.click("standby")
	b.shows("0\t–\t–\t10\twaiting")
}

// checkBounds checks the conversion of typed ranges. Times are expected in the browser's time zone.
func checkBounds(b *browser) {
	for _, tt := range []struct{ from, until, want string }{
		{"1,234,567", " -10", "1234567 | -10"},
		{"20m", "", "20m | "},
		{"2026-12-25 14:00", "14:20:30", "2026-12-25 14:00:00 | 2026-12-25 14:20:30"},
		{"2026-12-25", "2026-12-26T9:05", "2026-12-25 00:00:00 | 2026-12-26 09:05:00"},
		{"2026-02-30", "25:00", "2026-02-30 | 25:00"},
	} {
		got := do(b, chromedp.Evaluate[string](fmt.Sprintf(`import('./ui/streams.js').then(m => Object.values(
			m.bounds(%q, %q)).map(v => v.endsWith('Z') ? new Date(v).toLocaleString('sv') : v).join(' | '))`,
			tt.from, tt.until), chromedp.EvalAwaitPromise))
		if got != tt.want {
			b.t.Errorf("bounds(%q, %q) = %q, want %q", tt.from, tt.until, got, tt.want)
		}
	}
}

// fillStream publishes 120 messages to the stream log. The routing key of the odd ones is orders.eu. A consumer gets 20
// of them, and stays until the test ends.
func fillStream(t *testing.T, addr string) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, err := amqp.Dial("amqp://guest:guest@" + addr)
	must(err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(err)
	must(ch.QueueBind("log", "#", "amq.topic", false, nil))
	must(ch.Tx())
	for i := range 120 {
		must(ch.Publish("amq.topic", []string{"users.eu", "orders.eu"}[i%2], false, false,
			amqp.Publishing{Body: fmt.Append(nil, "order ", i)}))
	}
	must(ch.TxCommit())
	must(ch.Qos(20, 0, false))
	_, err = ch.Consume("log", "audit", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	must(err)
}
