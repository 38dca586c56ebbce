package browser

import (
	_ "embed"

	"github.com/chromedp/chromedp"
)

//go:embed testdata/axe.min.js
var axe string

// judge runs axe and returns the faults of a page, each with its element.
const judge = `axe.run(document, {resultTypes: ['violations']})
	.then(r => r.violations.filter(v => ['serious', 'critical'].includes(v.impact))
	.flatMap(v => v.nodes.map(n => v.id + ': ' + n.html + ': ' + n.failureSummary)))`

// usable fails the test if the page is not accessible for people with impaired vision or without a mouse.
func (b *browser) usable() {
	b.t.Helper()
	// colours are only correct after the end of transitions
	b.sees("!document.querySelector('.old, [aria-busy=true]') && " +
		"document.getAnimations().every(a => a.playState !== 'running')")
	if !do(b, chromedp.Evaluate[bool]("!!window.axe")) {
		do(b, chromedp.Evaluate[bool](axe+"; true"))
	}
	for _, wrong := range do(b, chromedp.Evaluate[[]string](judge, chromedp.EvalAwaitPromise)) {
		b.t.Errorf("%s: %s", do(b, chromedp.Location()), wrong)
	}
}
