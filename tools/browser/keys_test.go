package browser

import (
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestAccessKeys adds a key on its user's page, sees the secret once, and deletes the key.
func TestAccessKeys(t *testing.T) {
	long.OnlyIn(t, "pages")
	b := open(t, testbroker.Start(t).URL)
	do(b, chromedp.EmulateViewport(1280, 900))
	b.logIn("guest")
	b.visit("/users/guest")
	b.click("Add access key")
	b.fill("id", "rocket")
	b.click("Add access key")
	b.shows("It is not shown again.")
	const secret = `/[A-Z2-7]{26}/.test(document.body.innerText)`
	b.sees(secret)
	b.usable()
	b.click("Close")
	b.showsSoon("rocket / Stored encrypted")
	b.sees("!" + secret)
	b.click("Delete")
	b.shows("will be refused.")
	b.click("Delete")
	b.showsSoon("The user has no access keys.")
	b.quiet()
}
