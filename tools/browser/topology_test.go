package browser

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestTopology checks that the graph of a vhost fits each screen, with any names, and that it can be moved, queried and
// navigated.
func TestTopology(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	defineGraphs(t, at)

	b := open(t, at)
	b.logIn("guest")
	for _, look := range []struct {
		width int64
		theme string
	}{{390, "dark"}, {1920, "light"}, {1280, "dark"}} {
		do(b, chromedp.EmulateViewport(look.width, 900))
		b.choose("[title=Theme]", look.theme)
		b.visit("/topology?vhost=odd")
		b.sees(graphNode(hostile) + " && document.querySelectorAll('.node').length === 5 && " +
			"document.querySelectorAll('.edge').length === 6")
		b.usable()
		if by := do(b, chromedp.Evaluate[float64]("document.documentElement.scrollWidth - innerWidth")); by > 0 {
			t.Errorf("at %d pixels the page is %v too wide", look.width, by)
		}
	}

	// The answer to a question is shown as text and in the graph.
	b.choose("[title=Theme]", "light")
	b.fill("from", hostile)
	b.fill("key", rtl)
	b.fill("headers", "[]")
	b.click("Show the route")
	b.shows("this is not a JSON object")
	b.fill("headers", `{"a": 1}`)
	b.click("Show the route")
	b.sees("document.querySelector('.answer a')?.innerText === '" + rtl + "' && " +
		"document.querySelectorAll('.node.on').length === 2 && document.querySelectorAll('.edge.on').length === 1")
	b.usable()
	b.fill("key", "nothing")
	b.click("Show the route")
	b.shows("The message would be unroutable.")
	b.click("Clear")
	b.sees("!document.querySelector('.answer')")

	navigateGraph(b)

	// Thousands of objects are shown as a few nodes, and a search finds single ones.
	b.visit("/topology?vhost=big")
	b.shows("2,000 queues")
	b.fill("find", "many-0007")
	b.sees("document.querySelector('.find li a')")
	b.script("document.querySelector('.find li a').click()")
	b.sees(graphNode("many-0007") + "?.matches('.first')")
	b.sees("document.title === 'Topology – Warren' && !document.querySelector('img[src=x]')")
	b.quiet()
}

// rtl is a name that is written from right to left.
const rtl = "طلبات جديدة"

// defineGraphs creates the vhosts odd, with unusual names, and big, with thousands of queues.
func defineGraphs(t *testing.T, at string) {
	type object map[string]any
	long := strings.Repeat("ж", 127)
	queues, bindings := []object{}, []object{}
	for _, name := range []string{hostile, rtl, long} {
		queues = append(queues, object{"name": name, "durable": true, "auto_delete": false,
			"arguments": object{"x-dead-letter-exchange": long}})
		bindings = append(bindings, object{"source": hostile, "destination": name, "destination_type": "queue",
			"routing_key": name, "arguments": object{"x-match": 1}})
	}
	exchanges := []object{}
	for _, name := range []string{hostile, long} {
		exchanges = append(exchanges, object{"name": name, "type": "direct", "durable": true, "auto_delete": false,
			"internal": false, "arguments": object{}})
	}
	define := func(vhost string) {
		t.Helper()
		ask(t, at, "PUT", "vhosts/"+vhost, "{}")
		ask(t, at, "PUT", "permissions/"+vhost+"/guest", `{"configure":".*","write":".*","read":".*"}`)
		body, err := json.Marshal(object{"exchanges": exchanges, "queues": queues, "bindings": bindings})
		if err != nil {
			t.Fatal(err)
		}
		ask(t, at, "POST", "definitions/"+vhost, string(body))
	}
	define("odd")
	for i := range 2000 {
		name := fmt.Sprintf("many-%04d", i)
		queues = append(queues, object{"name": name, "durable": true, "auto_delete": false, "arguments": object{}})
		bindings = append(bindings, object{"source": long, "destination": name, "destination_type": "queue",
			"routing_key": name, "arguments": object{}})
	}
	define("big")
}

// graphNode returns an expression for the graph's node with that name.
func graphNode(name string) string {
	return fmt.Sprintf("[...document.querySelectorAll('.graph:not(.old) .node')]"+
		".find(n => n.querySelector('bdi').innerText === %q)", name)
}

// navigateGraph moves the graph with the mouse and the keyboard, and opens an object's page with a click.
func navigateGraph(b *browser) {
	place := "document.querySelector('.world').style.transform"
	was := do(b, chromedp.Evaluate[string](place))
	middle := func(name string) (x, y float64) {
		b.sees(graphNode(name))
		centre := "(r => [r.x + r.width / 2, r.y + r.height / 2])(" + graphNode(name) + ".getBoundingClientRect())"
		at := do(b, chromedp.Evaluate[[]float64](centre))
		return at[0], at[1]
	}
	x, y := middle(rtl)
	do(b, chromedp.MouseEvent(chromedp.MousePressed, x, y, chromedp.ButtonLeft))
	do(b, chromedp.MouseEvent(chromedp.MouseMoved, x-40, y+30, chromedp.ButtonLeft))
	do(b, chromedp.MouseEvent(chromedp.MouseReleased, x-40, y+30, chromedp.ButtonLeft))
	b.sees(fmt.Sprintf("%s !== %q && location.hash.startsWith('#/topology')", place, was))
	was = do(b, chromedp.Evaluate[string](place))
	// A browser cancels a drag when it begins to scroll the page.
	x, y = middle(rtl)
	do(b, chromedp.MouseEvent(chromedp.MousePressed, x, y, chromedp.ButtonLeft))
	do(b, chromedp.MouseEvent(chromedp.MouseMoved, x, y-20, chromedp.ButtonLeft))
	b.sees(fmt.Sprintf("%s !== %q", place, was))
	b.script("document.querySelector('.graph').dispatchEvent(new PointerEvent('pointercancel', {pointerId: 1}))")
	b.sees(fmt.Sprintf("%s === %q", place, was))
	do(b, chromedp.MouseEvent(chromedp.MouseReleased, x, y-20, chromedp.ButtonLeft))
	b.script("document.querySelector('.graph').dispatchEvent(new KeyboardEvent('keydown', {key: '+'}))")
	b.sees(fmt.Sprintf("%s !== %q", place, was))
	do(b, chromedp.MouseClickXY(middle(rtl)))
	b.sees("document.querySelector('h1').innerText === '" + rtl + "'")
	b.click("Exchanges")
	b.sees("location.hash === '#/exchanges' && document.querySelector('.tabs')")
	b.click("Topology")
	b.sees("location.hash === '#/topology'")
	b.shows("Nothing is bound here.") // vhost / is empty
	b.sees("!document.querySelector('.graph')")
	b.visit("/queues/odd/" + url.PathEscape(rtl))
	b.sees("document.querySelector('main section a[href^=\"#/topology\"]')")
	b.script("document.querySelector('main section a[href^=\"#/topology\"]').click()")
	b.sees(graphNode(rtl) + "?.matches('.first')")
}
