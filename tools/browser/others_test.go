package browser

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestOthers checks the effects of other users: their concurrent changes are shown and not overwritten, their names and
// files may be hostile, and each user is offered only the actions that the user's tags allow.
func TestOthers(t *testing.T) {
	long.OnlyIn(t, "pages")
	at := testbroker.Start(t).URL
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	ask(t, at, "PUT", "policies/%2F/short", `{"pattern": "^q", "definition": {"max-length": 1}}`)

	// Another user changes a policy while it is open in the dialog, and then deletes it.
	b.logIn("guest")
	b.visit("/policies")
	b.click("Edit")
	b.fill("definition", `{"max-length": 20}`)
	ask(t, at, "PUT", "policies/%2F/short", `{"pattern": "^orders", "definition": {"max-length": 1}, "priority": 7}`)
	b.click("Save")
	b.shows("Somebody has changed it meanwhile")
	b.sees("document.querySelector('dialog .preview').innerText.includes('^orders') && " +
		"document.querySelector('[name=definition]').value === '{\"max-length\": 20}'")
	b.usable()
	ask(t, at, "DELETE", "policies/%2F/short", "")
	b.click("Save")
	b.shows("Somebody has deleted it meanwhile")
	b.click("Save")
	b.shows("Saved.")
	b.shows("max-length 20")
	b.click("New policy")
	b.fill("name", "short")
	b.fill("pattern", "x")
	b.fill("definition", `{"max-length": 3}`)
	b.click("Save")
	b.shows("This name exists already")
	b.click("Cancel")
	b.click("New operator policy")
	b.click("Cancel")

	importHostile(b)

	// Names that contain HTML, on every page.
	part := url.PathEscape(hostile)
	for _, page := range []string{
		"/queues/%2F/" + part, "/exchanges/%2F/" + part, "/users/" + part, "/vhosts/" + part,
		"/", "/queues", "/exchanges", "/policies", "/federation", "/users", "/vhosts",
	} {
		b.visit(page)
		b.sees("document.querySelector('h1') && document.querySelector('main tbody tr') && " +
			"!document.querySelector('main .trouble')")
		b.sees("!document.querySelector('img[src=x]') && document.title !== 'taken'")
	}

	useFewerRights(t, b)
	b.quiet()
}

// TestValuesOfAnyType has a client send tables where the pages expect strings. JavaScript cannot convert this table.
func TestValuesOfAnyType(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.Start(t)
	at := n.URL
	odd := amqp.Table{"toString": 1, "valueOf": 1}
	c, err := amqp.DialConfig("amqp://guest:guest@"+n.Addr,
		amqp.Config{Properties: amqp.Table{"connection_name": odd, "product": odd}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ch, _ := c.Channel()
	_, declared := ch.QueueDeclare("q", true, false, false, false, amqp.Table{"odd": odd})
	bound := ch.QueueBind("q", "", "amq.fanout", false, amqp.Table{"x-match": odd, "odd": odd})
	death := amqp.Table{"queue": "q", "reason": odd, "time": odd}
	sent := ch.Publish("", "q", false, false, amqp.Publishing{Headers: amqp.Table{"odd": odd, "x-death": []any{death}}})
	if err := errors.Join(declared, bound, sent); err != nil {
		t.Fatal(err)
	}
	b := open(t, at)
	b.logIn("guest")
	for _, page := range []string{"/connections", "/queues/%2F/q", "/exchanges/%2F/amq.fanout", "/topology"} {
		b.visit(page)
		b.sees("document.querySelector('h1') && document.querySelector('main tbody tr, main svg text')")
	}
	b.quiet()
}

// importHostile imports users and objects with hostile names. Definitions are reviewed before they are imported.
func importHostile(b *browser) {
	name := strings.ReplaceAll(hostile, `"`, `\"`)
	choose := func(file string) {
		b.script(fmt.Sprintf(`const files = new DataTransfer(), input = document.querySelector('input[type=file]');
			files.items.add(new File([%q], 'file.json'));
			input.files = files.files; input.dispatchEvent(new Event('change', {bubbles: true}))`, file))
	}
	b.visit("/definitions")
	b.shows("It has the passwords of shovels and federation upstreams in clear text.")
	choose(`{"queues": [{"name": "a", "vhost": "nowhere"}, {"name": "b", "vhost": "/"}]}`)
	b.shows("queue 'a' in vhost 'nowhere': vhost 'nowhere' does not exist")
	b.sees("![...document.querySelectorAll('button')].find(b => b.innerText === 'Import').disabled")
	choose(fmt.Sprintf(`{"vhosts": [{"name": "%[1]s"}],
		"users": [{"name": "%[1]s", "password": "p", "tags": ["%[1]s"]},
			{"name": "policymaker", "password": "policymaker", "tags": ["policymaker"]},
			{"name": "management", "password": "management", "tags": ["management"]}],
		"permissions": [{"user": "policymaker", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
			{"user": "management", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
		"exchanges": [{"name": "%[1]s", "vhost": "/", "type": "topic", "durable": true}],
		"queues": [{"name": "%[1]s", "vhost": "/", "durable": true, "arguments": {"x-%[1]s": "%[1]s"}}],
		"bindings": [{"source": "%[1]s", "vhost": "/", "destination": "%[1]s", "destination_type": "queue",
			"routing_key": "%[1]s", "arguments": {"%[1]s": "%[1]s"}}],
		"parameters": [{"component": "federation-upstream", "vhost": "/", "name": "%[1]s",
			"value": {"uri": "amqp://127.0.0.1:1/%%2F"}}],
		"policies": [{"name": "short", "vhost": "/", "pattern": "🐇",
			"definition": {"max-length": 30, "dead-letter-routing-key": "%[1]s"}, "priority": 1}]}`, name))
	b.shows("→ 30")
	b.usable()
	b.click("Import")
	b.sees("document.querySelector('dialog[open]')")
	b.click("Import")
	b.shows("Imported.")
}

// useFewerRights checks that users with fewer rights are offered fewer actions.
func useFewerRights(t *testing.T, b *browser) {
	for _, who := range []struct{ name, buttons string }{{"policymaker", "New policy"}, {"management", ""}} {
		b.click("Log out")
		b.sees("document.querySelector('.login-page')")
		b.logIn(who.name)
		b.visit("/policies")
		b.shows("Operator policies")
		b.sees("document.querySelector('main tbody tr')")
		for _, page := range []string{"users", "vhosts", "definitions", "cluster", "log", "shovels", "federation"} {
			if do(b, chromedp.Evaluate[bool]("!!document.querySelector('#menu a[href=\"#/"+page+"\"]')")) {
				t.Errorf("%s is offered the page %s", who.name, page)
			}
		}
		const labels = "[...document.querySelectorAll('main .caption button')].map(b => b.innerText).join()"
		buttons := do(b, chromedp.Evaluate[string](labels))
		if buttons != who.buttons {
			t.Errorf("%s is offered to do %q, want %q", who.name, buttons, who.buttons)
		}
	}
	for _, page := range []string{"/users/guest", "/vhosts/%2F", "/cluster"} { // opened through a link
		b.visit(page)
		b.sees("document.querySelector('main > .trouble')?.innerText")
	}
}
