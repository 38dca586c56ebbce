package browser

import (
	"context"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// hold delays the responses to requests that contain part, such as "PUT /api/queues". held[0]() delivers the first one;
// held[0](other) delivers another response in its place.
const hold = `if (!window.held) {
		const real = fetch;
		fetch = async (where, how) => {
			const a = await real(where, how), text = await a.text();
			const other = (how.method + ' ' + where.pathname).includes(part) && await new Promise(go => held.push(go));
			return other || {
				ok: a.ok, status: a.status, statusText: a.statusText, headers: a.headers, text: async () => text,
			};
		};
	}
	held = []; part = `

// TestLate delays responses or drops them while the user continues: later input must not be lost because of earlier
// actions.
func TestLate(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "policies/%2F/short", `{"pattern": "^q", "definition": {"max-length": 1}}`)

	// The response that nobody is logged in arrives before the browser has shown anything.
	do(b, chromedp.Func(func(ctx context.Context, p *chromedp.Target) error {
		_, err := cdp.Call(ctx, p, page.AddScriptToEvaluateOnNewDocument,
			page.AddScriptToEvaluateOnNewDocumentParams{Source: `{
			const real = fetch;
			fetch = (where, how) => where.pathname.endsWith('/whoami') ?
				Promise.resolve({status: 401, text: async () => '{}'}) : real(where, how);
		}`})
		return err
	}))
	b.logIn("guest")

	typeAhead(b)

	// The session ends, and a response to an earlier request arrives after the next login.
	b.visit("/policies")
	b.script(hold + "'GET /api/policies/'")
	b.click("Edit")
	b.sees("held.length === 1")
	ask(t, at, "PUT", "users/guest", `{"password":"new","tags":"administrator"}`)
	b.script(poll)
	b.shows("The session has ended.")
	b.fill("password", "new")
	b.click("Log in")
	b.sees("!document.querySelector('.login')")
	b.script(`held[0]({status: 401, text: async () => '{"error": "not_authorized"}'})`)
	b.shows("The request failed")
	b.sees("!document.querySelector('.login')")
	b.click("Close")

	// Some names cannot be requested by a browser.
	b.visit("/queues/%2F/..")
	b.shows("Browsers cannot request the name “..”.")

	// A failed log-out is reported. Then a proxy responds in place of a broker that is down.
	b.script("const real = fetch; fetch = (where, how) => " +
		"how.method === 'DELETE' ? Promise.reject(new TypeError('cut')) : real(where, how)")
	b.click("Log out")
	b.shows("The request failed")
	b.click("Close")
	b.script(poll)
	b.sees("!document.querySelector('.bar')")
	b.script("broker = fetch; fetch = async () => ({status: 502, text: async () => '<h1>Bad Gateway</h1>'})")
	b.visit("/queues/%2F/late/messages")
	b.shows("The broker does not answer. Trying again …")
	b.script("fetch = broker")
	b.shows("No message is ready.")
	b.sees("!document.querySelector('.bar, .trouble:not(:empty)')")
	b.quiet()
}

// typeAhead goes on in dialogs and forms before the responses to earlier requests have arrived.
func typeAhead(b *browser) {
	// A dialog opens before the next frame, and stays.
	do(b, chromedp.Evaluate[bool](`new Promise(go => {
		addEventListener('hashchange', () => {
			[...document.querySelectorAll('main button')].find(b => b.innerText === 'New user').click();
			requestAnimationFrame(() => requestAnimationFrame(() => setTimeout(go, 0, true)));
		}, {once: true});
		location.hash = '/users';
	})`, chromedp.EvalAwaitPromise))
	b.fill("name", "somebody")
	b.click("Cancel")

	// Two clicks open one dialog, and the text typed in it is kept.
	b.visit("/policies")
	b.script(hold + "'GET /api/policies/'")
	b.click("Edit")
	b.click("Edit")
	b.sees("held.length === 2")
	b.script("held[0]()")
	b.fill("definition", `{"max-length": 20}`)
	b.script("held[1]()")
	b.sees(`document.querySelector('[name=definition]').value === '{"max-length": 20}'`)
	b.click("Cancel")

	// A user who does not wait for the creation of a queue stays on the later page.
	b.click("Queues")
	b.click("New queue")
	b.fill("name", "late")
	b.script(hold + "'PUT /api/queues'")
	b.click("Create queue")
	b.sees("held.length === 1")
	b.click("Cancel")
	b.click("Exchanges")
	b.click("New exchange")
	b.fill("name", "mine")
	b.script("held[0]()")
	b.sees("location.hash === '#/exchanges' && document.querySelector('dialog [name=name]').value === 'mine'")
	b.click("Cancel")

	// A question is typed before the list of vhosts has arrived.
	b.visit("/") // does not request vhosts
	b.script(hold + "'GET /api/vhosts'")
	b.visit("/topology")
	b.sees("held.length === 1")
	b.fill("from", "amq.topic")
	b.script("held[0]()")
	b.shows("Nothing is bound here.")
	b.sees("document.querySelector('[name=from]').value === 'amq.topic'")
}
