package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestPartitions declares a partitioned queue with the form, moves the messages of one partition, counts a rewind,
// and deletes the empty queue.
func TestPartitions(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "queues/%2F/parked", `{"durable": true}`)
	b.logIn("guest")
	b.visit("/queues")
	b.click("New queue")
	b.fill("name", "orders")
	b.fill("partitions", "3")
	b.fill("group", "key")
	b.fill("keep", "1h")
	b.click("Create queue")
	b.shows("3 partitions")
	for i := range 2 { // the key belongs to partition 1
		ask(t, at, "POST", "exchanges/%2F/amq.default/publish", fmt.Sprintf(`{"routing_key": "orders",
			"payload": "step %d", "payload_encoding": "string", "properties": {"headers": {"key": "b"}}}`, i))
	}
	b.showsSoon("Partition 1 running 2 0")
	b.usable()

	b.click("Messages")
	b.shows("No message is ready.")
	b.choose("select[aria-label=Partition]", "1")
	b.click("step 1")
	b.shows("header key")
	b.click("Close")
	b.click("Move or copy all …")
	b.fill("target", "parked")
	b.click("Move")
	b.shows("2 messages moved.")

	b.visit("/queues/%2F/orders")
	b.click("Rewind …")
	b.fill("to", "first")
	b.click("Count the messages")
	b.shows("Messages to redeliver: 0.")
	b.click("Cancel")
	b.showsSoon("Ready 0")
	b.click("Delete")
	b.fill("confirm", "orders")
	b.click("Delete")
	b.shows("Deleted.")
	b.quiet()
}
