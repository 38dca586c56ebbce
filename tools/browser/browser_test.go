package browser

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var (
	shots = flag.String("shots", "", "take pictures of all pages, into this directory")
	at    = flag.String("at", "", "of the broker whose pages are at this URL, which has a user guest")
	only  = flag.String("only", "", "of the pages that have this in their names")
)

// A browser is a page that is open in Chromium. Errors and warnings of the page fail the test.
type browser struct {
	t    *testing.T
	ctx  context.Context
	url  string
	far  chan struct{} // signals that soFar was logged
	mu   sync.Mutex    // guards said
	said []string
}

const soFar = "that was all so far"

// stepTimeout is the limit for one step, on a busy machine.
const stepTimeout = 3 * time.Minute

// open opens a page with cookies and storage of its own, or skips the test if no Chromium is installed.
func open(t *testing.T, url string) *browser {
	t.Helper()
	if chromium == nil {
		t.Skip("needs Chromium: apt-get install chromium")
	}
	if err := chromedp.Do(chromium); err != nil { // the first call starts the program
		t.Fatal(err)
	}
	ctx, stop := chromedp.NewContext(chromium, chromedp.WithNewBrowserContext())
	t.Cleanup(stop)
	b := &browser{t: t, ctx: ctx, url: url, far: make(chan struct{}, 1)}
	console := chromedp.Console(ctx) // opens the page
	go func() {                      // ends with ctx
		for m, err := range console {
			if err != nil {
				return
			}
			if m.Text == soFar {
				b.far <- struct{}{}
			}
			refused := m.Source == "network" && strings.Contains(m.Text, "status of 4") // reported on the page
			if m.IsException() || (m.Type == chromedp.ConsoleError || m.Type == chromedp.ConsoleWarning) && !refused {
				b.mu.Lock()
				b.said = append(b.said, m.String()+" "+m.URL)
				b.mu.Unlock()
			}
		}
	}()
	return b
}

// do performs one action in the page and returns its result.
func do[T any](b *browser, a chromedp.Action[T]) T {
	b.t.Helper()
	ctx, stop := context.WithTimeout(b.ctx, stepTimeout)
	defer stop()
	v, err := chromedp.Run(ctx, a)
	if err != nil {
		text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText"))
		b.t.Fatalf("%v; the page is %s\nand complains of %q", err, text, b.complaints())
	}
	return v
}

// script runs a script without a result.
func (b *browser) script(text string) {
	b.t.Helper()
	do(b, chromedp.Evaluate[bool]("(() => { "+text+"; return true })()"))
}

// sees waits until a script's expression is true, even while the browser changes to another page.
func (b *browser) sees(expression string) {
	b.t.Helper()
	ctx, stop := context.WithTimeout(b.ctx, stepTimeout)
	defer stop()
	for {
		ok, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("!!("+expression+")"))
		if err == nil && ok {
			return
		}
		if ctx.Err() != nil {
			text, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string]("location.href + '\\n' + document.body.innerText"))
			b.t.Fatalf("waited for %s: %v; the page is %s\nand complains of %q", expression, err, text, b.complaints())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// shows waits until the page contains a text.
func (b *browser) shows(text string) {
	b.t.Helper()
	b.sees(fmt.Sprintf("document.body.innerText.includes(%q)", text))
}

// showsSoon is like shows, for a text that depends on the broker's statistics. It makes the page request them again
// whenever the page has no request under way, so that the test does not wait for the page's next poll. A space in text
// stands for any white space.
func (b *browser) showsSoon(text string) {
	b.t.Helper()
	b.script(`if (window.underWay === undefined) {
		const real = fetch;
		underWay = 0;
		fetch = (...all) => { underWay++; return real(...all).finally(() => setTimeout(() => underWay--, 300)); };
	}`)
	b.sees(fmt.Sprintf("document.body.innerText.split(/\\s+/).join(' ').includes(%q) || !underWay && !%s", text, poll))
}

// with waits for the element found by an expression, and runs a script with it as e. Both are done in one script,
// because the page may change at any moment in between.
func (b *browser) with(find, script string) {
	b.t.Helper()
	for done := false; !done; {
		b.sees(find)
		done = do(b, chromedp.Evaluate[bool](fmt.Sprintf("(e => { if (e) { %s }; return !!e })(%s)", script, find)))
	}
}

// click clicks the first enabled button or link with this text, in the open dialog if there is one.
func (b *browser) click(text string) {
	b.t.Helper()
	b.with(fmt.Sprintf("[...(document.querySelector('dialog[open]') || document).querySelectorAll('button, a')]"+
		".find(e => e.innerText.trim() === %q && !e.disabled)", text), "e.click()")
}

// choose selects a value in the list that matches selector.
func (b *browser) choose(selector, value string) {
	b.t.Helper()
	b.with(fmt.Sprintf("document.querySelector(%q)", selector),
		fmt.Sprintf("e.value = %q; e.dispatchEvent(new Event('change'))", value))
}

// fill replaces the text of the field with that name.
func (b *browser) fill(name, text string) {
	b.t.Helper()
	// a dialog exists a moment before it opens
	b.with(fmt.Sprintf("[...document.querySelectorAll('[name=%s]')].find(e => e.checkVisibility())", name),
		fmt.Sprintf("e.focus(); document.execCommand('selectAll'); "+
			"document.execCommand('insertText', false, %q)", text))
}

// logIn opens the login page and logs in.
func (b *browser) logIn(user string) {
	b.t.Helper()
	do(b, chromedp.Navigate(b.url+"/"))
	b.fill("name", user)
	b.fill("password", user)
	b.click("Log in")
	b.sees("document.querySelector('#menu')")
}

// visit opens a page by its address after #. It returns when the previous page is gone.
func (b *browser) visit(page string) {
	b.t.Helper()
	do(b, chromedp.Evaluate[bool](fmt.Sprintf(`new Promise(go => {
		const was = location.hash;
		addEventListener('hashchange', () => go(true), {once: true}); // comes after the page's own
		location.hash = %q;
		if (location.hash === was) go(true);
	})`, page), chromedp.EvalAwaitPromise))
}

// complaints returns the errors and warnings logged since the last call.
func (b *browser) complaints() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	said := b.said
	b.said = nil
	return said
}

// heard waits until all earlier log messages have arrived, and returns the complaints.
func (b *browser) heard() []string {
	b.t.Helper()
	b.script("console.info('" + soFar + "')")
	select {
	case <-b.far:
	case <-b.ctx.Done():
	}
	return b.complaints()
}

// quiet fails the test if the page has logged errors or warnings.
func (b *browser) quiet() {
	b.t.Helper()
	for _, s := range b.heard() {
		b.t.Errorf("the browser complains: %s", s)
	}
}

// ask sends a request to the API as guest.
func ask(t *testing.T, url, method, path, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url+"/api/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.SetBasicAuth("guest", "guest")
	r.Header.Set("Content-Type", "application/json")
	r.Close = true
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	io.Copy(io.Discard, res.Body) // a get settles its messages before the end of the answer
	res.Body.Close()
	if res.StatusCode >= 300 {
		t.Fatalf("%s %s: %s", method, path, res.Status)
	}
}

// TestPictures takes the pictures of docs/guides/ui.md, and with -shots and -at pictures of other pages, for work on
// the pages.
func TestPictures(t *testing.T) {
	if *shots == "" || *at == "" {
		t.Skip("takes pictures with -shots and -at")
	}
	b := open(t, strings.TrimSuffix(*at, "/"))
	b.logIn("guest")
	for line := range strings.Lines(os.Getenv("PAGES")) { // each line has a name, an address and optionally a button
		name, page, _ := strings.Cut(strings.TrimSpace(line), " ")
		if name == "" || !strings.Contains(name, *only) {
			continue
		}
		page, button, _ := strings.Cut(page, " ")
		b.visit(page)
		do(b, chromedp.Sleep(time.Second))
		for _, width := range []int64{390, 1280, 1920} {
			do(b, chromedp.EmulateViewport(width, 900))
			if button != "" {
				b.click(button)
			}
			for _, theme := range []string{"light", "dark"} {
				b.choose("[title=Theme]", theme)
				do(b, chromedp.Sleep(300*time.Millisecond))
				picture := do(b, chromedp.FullScreenshot(100))
				file := filepath.Join(*shots, fmt.Sprintf("%s-%d-%s.png", name, width, theme))
				if err := os.WriteFile(file, picture, 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if button != "" {
				b.script("document.querySelector('dialog').close()")
			}
		}
	}
	b.quiet()
}
