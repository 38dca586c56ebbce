package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestRocketMQGroup finds a group by its lag, follows its dead letters, resets it, and deletes it.
func TestRocketMQGroup(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	long.OnlyIn(t, "pages")
	addr := freeport.Addr()
	n := testbroker.New(t, "rocketmq.listeners.tcp.a = "+addr+"\n")
	n.Start()
	c := rmq.Dial(t, addr)
	c.Must(t, rmq.Send("orders", 0, "order", nil))
	c.Must(t, rmq.SendBack("billing", c.Must(t, rmq.Pull("billing", "orders", 0, 0, 0)).Messages()[0], -1))
	c.Must(t, rmq.Commit("billing", "orders", 0, 1))

	b := open(t, n.URL)
	do(b, chromedp.EmulateViewport(1366, 900))
	b.logIn("guest")
	b.visit("/lag")
	b.shows("RocketMQ group")
	b.click("billing")
	b.showsSoon("Dead letters 1")
	b.usable()
	b.click("Dead letters")
	b.sees("document.querySelector('h1').innerText === '%DLQ%billing'")
	b.visit("/topics/%2F/orders")
	b.click("billing")
	b.click("Reset …")
	b.shows("Stop the group’s consumers first.")
	b.click("Preview")
	b.shows("reads again: 1")
	b.click("Reset")
	b.showsSoon("Lag 1")
	b.click("Delete")
	b.shows("The topics %RETRY%billing and %DLQ%billing stay.")
	b.fill("confirm", "billing")
	b.click("Delete")
	b.showsSoon("There are no groups")
	b.quiet()
}
