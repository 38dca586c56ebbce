package browser

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/providers"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestSignOn logs in at a provider on another site, which decides whether the browser sends the cookies.
func TestSignOn(t *testing.T) {
	long.OnlyIn(t, "pages")
	i := providers.StartIssuer(t)
	n := testbroker.New(t, i.Settings()+
		"auth_backends.1 = oauth2\nmanagement.oauth_enabled = true\nmanagement.oauth_client_id = ui\n")
	n.Start()
	b := open(t, strings.Replace(n.URL, "127.0.0.1", "localhost", 1))
	do(b, chromedp.Navigate(b.url+"/#/queues"))
	const button = "Log in with single sign-on"

	i.SetUser(providers.Claims{"scope": "openid"}, time.Hour)
	b.click(button)
	b.sees("document.querySelector('.trouble').innerText.includes('no tag') && !location.search")
	b.sees("!document.querySelector('input[type=password]')")

	i.SetUser(providers.Claims{"sub": "ada", "scope": "warren.tag:administrator"}, time.Hour)
	b.script("location.hash = '/queues'")
	b.click(button)
	b.sees("document.querySelector('#menu') && location.hash === '#/queues'")
	b.sees("document.body.textContent.includes('ada')")
	if n := i.Prompts(); n != 1 {
		t.Errorf("%d logins let the user change the account, want the one after the refusal", n)
	}
	b.click("Log out")
	b.sees("document.querySelector('.login')")
	if i.Logouts() != 1 {
		t.Error("the provider's session goes on")
	}
	b.quiet()
}
