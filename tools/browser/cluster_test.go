package browser

import (
	"errors"
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestCluster reads copies, clients, lag and delayed messages on the pages of one node of three. It puts another node
// into maintenance, and stops that node.
func TestCluster(t *testing.T) {
	long.OnlyIn(t, "pages")
	b := open(t, "")
	nodes := startCluster(t)
	b.url = nodes[0].URL
	fillCluster(t, b.url, nodes[1].Addr)
	do(b, chromedp.EmulateViewport(1366, 900))
	b.logIn("guest")

	// The three messages of the stream are no backlog.
	b.showsSoon("Ready 2 Unacked 1 Largest lag 2")
	b.click("2") // the tile Ready
	b.showsSoon("1–1 of 1")
	b.showsSoon("TTLDLXOrdered running 3 of 3 1@test")
	b.click("orders")
	b.showsSoon("k worker Invoices (1)") // the held key, its consumer and its client

	b.click("Groups")
	b.click("Lag by partition")
	b.showsSoon("tail consumer clicks-0 / Invoices 1 2")
	b.usable()
	b.visit("/exchanges/%2F/clicks")
	b.sees(rowWith("clicks-0", "2") + " && " + rowWith("clicks-1", "–")) // the largest lag

	for _, page := range []string{"/connections", "/channels"} {
		b.visit(page + "?name=nobody")
		b.shows("Nothing matches.")
		b.visit(page + "?name=invoice")
		b.shows("1–1 of 1")
		b.shows("Invoices")
	}

	b.visit("/exchanges/%2F/later")
	b.showsSoon("Delayed 2")
	b.sees("[...document.querySelectorAll('button.open')].map(e => e.innerText).join() === 'due in 1,due in 2'")
	b.sees("!document.querySelector('.figures').innerText.includes('Out')")
	b.click("due in 2")
	b.shows("header x-delay")
	b.shows("9007199254740993") // a number of JavaScript would round this header
	b.click("Close")
	asksForName(b, "Delete", "Its delayed messages are permanently deleted too.")

	b.visit("/topology")
	b.sees(graphNode("clicks") + " && !" + graphNode("clicks-0")) // partitions are left out
	b.sees(graphNode("dead") + ".offsetLeft > " + graphNode("orders") + ".offsetLeft")
	b.sees(wholeGraphIsVisible)
	do(b, chromedp.EmulateViewport(390, 400))
	b.sees("document.querySelector('.graph.narrow') && " + allRowsAreVisible)
	do(b, chromedp.EmulateViewport(1366, 900))

	b.visit("/policies")
	b.click("Edit")
	b.fill("pattern", "^clicks-0$")
	b.showsSoon("clicks-0 queue copies only")
	b.click("Cancel")

	maintainLastNode(b)
	ask(t, nodes[2].URL, "PUT", "queues/%2F/unmirrored",
		`{"durable": true, "arguments": {"x-queue-leader-locator": "client-local"}}`)
	ask(t, nodes[2].URL, "PUT", "queues/%2F/solo", `{"durable": true, "arguments": {"x-queue-type": "stream",
		"x-initial-cluster-size": 1, "x-queue-leader-locator": "client-local"}}`)
	ask(t, b.url, "PUT", "queues/%2F/reports", `{"durable": true, "arguments": {"x-subscribe": "solo",
		"x-queue-type": "quorum", "x-queue-leader-locator": "client-local"}}`)
	nodes[2].Stop()
	b.visit("/queues/%2F/reports")
	b.showsSoon("no stream")
	b.showsSoon("Ready –")
	b.visit("/queues?only=behind")
	b.showsSoon("TTLDLXOrdered degraded 2 of 3 1@test")
	b.click("orders")
	b.showsSoon("2@test mirror – down")
	b.visit("/queues/%2F/unmirrored")
	b.showsSoon("Copies: 0 of 1")
	asksForName(b, "Delete", "an unknown number of messages")
	asksForName(b, "Purge", "Permanently deletes")
	b.showsSoon("A node is down.")

	nodes[1].Stop()
	b.visit("/queues/%2F/orders")
	b.showsSoon("This node has no majority.")
	b.showsSoon("Copies: –")
	b.showsSoon("0@test leader unknown")
	b.quiet()
}

// asksForName checks that a button opens a dialog with a warning, whose action is disabled until a name is typed.
func asksForName(b *browser, button, warning string) {
	b.t.Helper()
	b.click(button)
	b.shows(warning)
	b.sees("document.querySelector('[name=confirm]') && document.querySelector('dialog [type=submit]').disabled")
	b.click("Cancel")
	b.sees("!document.querySelector('dialog')")
}

// wholeGraphIsVisible is true if all nodes of the graph are within its frame, and no label is cut.
const wholeGraphIsVisible = `(frame => [...document.querySelectorAll('.node')].map(n => n.getBoundingClientRect())
	.every(r => r.top >= frame.top && r.bottom <= frame.bottom && r.left >= frame.left && r.right <= frame.right))
	(document.querySelector('.graph').getBoundingClientRect()) &&
	[...document.querySelectorAll('.graph bdi')].every(e => e.scrollWidth <= e.clientWidth)`

// allRowsAreVisible is true if the graph lies between its buttons and the bottom of its frame, and a finger on the
// graph scrolls the page.
const allRowsAreVisible = `(box => box('.zoom').bottom <= box('.world').top &&
	box('.world').bottom <= box('.graph').bottom)(s => document.querySelector(s).getBoundingClientRect()) &&
	getComputedStyle(document.querySelector('.graph')).touchAction === 'pan-y'`

// rowWith returns an expression for a row of a table with these texts in its first and its last cell.
func rowWith(first, last string) string {
	return fmt.Sprintf("[...document.querySelectorAll('tr')].some(r => "+
		"r.firstChild.innerText.trim() === %q && r.lastChild.innerText === %q)", first, last)
}

// maintainLastNode begins and ends the maintenance of a node that does not serve the pages, and reads its log.
func maintainLastNode(b *browser) {
	const section = "[...document.querySelectorAll('section')].find(s => s.querySelector('h2').innerText === '2@test')"
	b.visit("/cluster")
	b.with(section, "e.querySelector('button').click()")
	b.fill("confirm", "2@test")
	b.click("Begin maintenance")
	b.showsSoon("2@test maintenance")
	b.click("End maintenance")
	b.showsSoon("2@test running")
	b.with(section, "e.querySelector('a').click()")
	b.sees("document.querySelector('[name=node]')?.value === '2@test' && " +
		"document.querySelector('.log').innerText.includes('maintenance')")
	b.choose("[name=node]", "1@test")
	b.sees("document.querySelector('.log').innerText.includes('Invoices')")
}

// startCluster starts three nodes, named 0@test to 2@test.
func startCluster(t *testing.T) (nodes []*testbroker.Broker) {
	seeds := []string{freeport.Addr(), freeport.Addr(), freeport.Addr()}
	shared := "warren.cluster_secret = a secret of the tests alone\n"
	for i, seed := range seeds {
		shared += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i, seed)
	}
	for i, seed := range seeds {
		own := fmt.Sprintf("warren.node_name = %d@test\nwarren.cluster_listen = %s\n", i, seed)
		nodes = append(nodes, testbroker.New(t, shared+own))
	}
	testbroker.StartAll(nodes...)
	return nodes
}

// fillCluster connects the client Invoices to addr. The client sends three messages to a mirrored queue and three to a
// super stream, and takes one message of each. It also sends two delayed messages.
func fillCluster(t *testing.T, at, addr string) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	ask(t, at, "PUT", "policies/%2F/ha",
		`{"pattern": "^orders", "definition": {"ha-mode": "all", "dead-letter-exchange": "dead"}}`)
	ask(t, at, "PUT", "exchanges/%2F/dead", `{"type": "fanout"}`)
	ask(t, at, "PUT", "exchanges/%2F/later",
		`{"type": "x-delayed-message", "durable": true, "arguments": {"x-delayed-type": "fanout"}}`)
	ask(t, at, "PUT", "stream/super-streams/%2F/clicks", `{"partitions": 2}`)
	c, err := amqp.DialConfig("amqp://guest:guest@"+addr,
		amqp.Config{Properties: amqp.Table{"connection_name": "Invoices"}})
	must(err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(err)
	_, err = ch.QueueDeclare("orders", true, false, false, false,
		amqp.Table{"x-message-ttl": 3_600_000, "x-message-group": "order"})
	must(err, ch.QueueBind("orders", "order.*.payment.#", "amq.topic", false, nil), ch.Qos(1, 0, false), ch.Tx())
	for range 3 {
		m := amqp.Publishing{Headers: amqp.Table{"order": "k"}}
		must(ch.Publish("", "orders", false, false, m), ch.Publish("clicks", "0", false, false, m))
	}
	for _, hours := range []int{2, 1} {
		m := amqp.Publishing{Headers: amqp.Table{"x-delay": hours * 3_600_000}, Body: fmt.Append(nil, "due in ", hours)}
		m.Headers["id"] = int64(1<<53 + 1)
		must(ch.Publish("later", "", false, false, m))
	}
	must(ch.TxCommit())
	orders, ordersErr := ch.Consume("orders", "worker", false, false, false, false, nil)
	clicks, err := ch.Consume("clicks-0", "tail", false, false, false, false, amqp.Table{"x-stream-offset": "first"})
	must(ordersErr, err)
	<-orders
	<-clicks
}
