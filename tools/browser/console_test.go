package browser

import (
	"net/url"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestConsole does the everyday tasks with topics, groups, devices and backups, with names that contain HTML.
func TestConsole(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	long.OnlyIn(t, "pages")
	t.Parallel()
	addr := freeport.Addr()
	n := testbroker.New(t,
		"mqtt.listeners.tcp.a = "+addr+"\nwarren.backup.location = "+filepath.Join(t.TempDir(), "backups")+"\n")
	n.Start()
	b := open(t, n.URL)
	do(b, chromedp.EmulateViewport(1366, 900))
	b.logIn("guest")
	useTopic(b)
	watchDevices(b, addr)

	b.click("Backups")
	b.shows("never")
	b.click("Back up now")
	b.click("Start")
	b.sees("document.querySelector('td .state')?.innerText === 'complete'")
	b.usable()
	b.sees("!document.querySelector('img[src=x]') && document.title !== 'taken'")
	b.quiet()
}

// useTopic follows a topic from its creation to its deletion.
func useTopic(b *browser) {
	b.click("Topics")
	b.click("New topic")
	b.fill("name", "clicks")
	b.fill("partitions", "3")
	b.click("Create topic")
	b.sees("document.querySelector('h1').innerText === 'clicks'")
	b.usable()
	publish := func(key, payload string) {
		b.click("Publish")
		b.fill("key", key)
		b.fill("payload", payload)
		b.click("Publish")
		b.sees("!document.querySelector('dialog')")
	}
	publish("user-1", `{"user": {"id": 7}}`)
	publish(hostile, hostile)
	b.visit("/topics/%2F/clicks/messages")
	b.shows(hostile)
	b.fill("path", "user.id=7")
	b.click("Find")
	b.sees("document.querySelectorAll('tbody tr').length === 1 && document.body.innerText.includes('user-1')")
	b.usable()
	b.visit("/topics/%2F/clicks/messages?live=1")
	b.sees("document.querySelector('main .state.good')")
	publish("user-2", "just now")
	b.shows("just now")

	ask(b.t, b.url, "PUT", "queues/%2F/"+url.PathEscape(hostile),
		`{"durable": true, "arguments": {"x-subscribe": "clicks", "x-stream-offset": "next"}}`)
	b.click("Groups")
	b.click(hostile)
	b.click("Reset …")
	b.click("Preview")
	b.shows("reads again: 3")
	b.usable()
	b.click("Reset")
	b.showsSoon("Lag 3")
	ask(b.t, b.url, "DELETE", "queues/%2F/"+url.PathEscape(hostile), "")

	// The search, by the keyboard alone.
	do(b, chromedp.KeyEvent("k", chromedp.KeyModifiers(2)))
	do(b, chromedp.KeyEvent("clic"))
	b.sees("document.querySelector('.anything li a')")
	b.usable()
	do(b, chromedp.KeyEvent(kb.Enter))
	b.sees("location.hash === '#/topics/%2F/clicks' && !document.querySelector('.anything ul')")
	b.click("Delete")
	b.sees("document.querySelector('dialog .danger').disabled")
	b.fill("confirm", "clicks")
	b.click("Delete")
	b.shows("There are no topics yet.")
}

// watchDevices watches a topic of MQTT, and finds a refused device.
func watchDevices(b *browser, addr string) {
	dial := func(o mqttclient.Options) *mqttclient.Client {
		c, _, err := mqttclient.Dial(addr, o)
		if err != nil {
			b.t.Fatal(err)
		}
		b.t.Cleanup(func() { c.Close() })
		return c
	}
	b.click("Devices")
	b.click("MQTT topics")
	b.sees("document.querySelector('main .state.good')")
	dial(mqttclient.Options{ClientID: "meter"}).
		Publish(mqttclient.Publish{Topic: []byte("site/" + hostile), Payload: []byte("21.5")})
	b.sees("document.querySelector('.tree').innerText.includes('21.5')")
	b.shows(hostile)
	b.usable()

	dial(mqttclient.Options{ClientID: hostile, User: "guest", Password: "old"})
	b.click("Clients")
	b.click("Refused")
	b.showsSoon("invalid credentials")
	b.shows(hostile)
	b.usable()
}
