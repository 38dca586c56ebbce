package browser

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// foreignHost is a name of this machine in the tests' Chromium, and another site for the broker.
const foreignHost = "shop.example"

// TestWebSocket runs mqtt.js, stomp.js and rhea in a page, first on localhost and then on another site.
func TestWebSocket(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.STOMP, needs.AMQP10)
	long.OnlyIn(t, "pages")
	t.Parallel()
	pages := http.NewServeMux()
	pages.Handle("/", http.FileServer(http.Dir("testdata/websocket")))
	site := httptest.NewServer(pages)
	defer site.Close()
	b := open(t, site.URL)
	pages.Handle("/node_modules/", http.FileServer(http.Dir(installClients(t))))

	clients := []struct{ protocol, inAPI, addr string }{
		{"mqtt", "Web MQTT 5-0", freeport.Addr()},
		{"stomp", "Web STOMP 1.2", freeport.Addr()},
		{"amqp", "Web AMQP 1-0", freeport.Addr()},
	}
	settings := ""
	for _, c := range clients {
		settings += "web_" + c.protocol + ".tcp.listener = " + c.addr + "\n"
	}
	broker := testbroker.New(t, settings)
	broker.Start()
	ask(t, broker.URL, "PUT", "users/app", `{"password": "app", "tags": ""}`)
	ask(t, broker.URL, "PUT", "permissions/%2F/app", `{"configure": ".*", "write": ".*", "read": ".*"}`)
	roundTrip := func(protocol, addr, user, want string) {
		t.Helper()
		script := fmt.Sprintf("roundTrip(%q, 'ws://%s/ws', %q)", protocol, addr, user)
		if got := do(b, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise)); got != want {
			t.Fatalf("%s at %s: %s, want %s", script, do(b, chromedp.Location()), got, want)
		}
	}

	do(b, chromedp.Navigate(site.URL))
	for i, c := range clients {
		roundTrip(c.protocol, c.addr, "guest", "ok")
		wait.Until(t, "the API shows "+c.inAPI, func() bool { return hasConnection(broker.URL, c.inAPI) })
		b.script("disconnect()")
		b.sees(fmt.Sprint("closes.length > ", i))
	}
	const want = "true,true,true text,binary,text"
	if got := do(b, chromedp.Evaluate[string]("closes.map(c => c.split(' ')[1]) + ' ' + kinds")); got != want {
		t.Errorf("clean closes and kinds of messages: %s, want %s", got, want)
	}

	do(b, chromedp.Navigate(strings.Replace(site.URL, "127.0.0.1", foreignHost, 1)))
	for _, c := range clients {
		roundTrip(c.protocol, c.addr, "guest", "refused")
		roundTrip(c.protocol, c.addr, "app", "ok")
	}
}

// hasConnection reports whether the management API lists a connection with the protocol.
func hasConnection(url, protocol string) bool {
	answer, err := http.Get(strings.Replace(url, "//", "//guest:guest@", 1) + "/api/connections")
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	body, _ := io.ReadAll(answer.Body) // an incomplete list is asked for again
	return bytes.Contains(body, []byte(`"protocol":"`+protocol+`"`))
}

// installClients returns a folder with the node_modules of testdata/websocket. It downloads them once.
func installClients(t *testing.T) string {
	dir := filepath.Join(cmp.Or(os.Getenv("WARREN_CACHE"), "../../.cache/interop"), "websocket")
	want, _ := os.ReadFile("testdata/websocket/package-lock.json") // without the file npm fails
	complete := filepath.Join(dir, "complete")
	if got, err := os.ReadFile(complete); err == nil && bytes.Equal(got, want) {
		return dir
	}
	os.RemoveAll(dir) // CopyFS reports what is left
	if err := os.CopyFS(dir, os.DirFS("testdata/websocket")); err != nil {
		t.Fatal(err)
	}
	npm := exec.CommandContext(t.Context(), "npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund")
	npm.Dir = dir
	if out, err := npm.CombinedOutput(); err != nil && os.Getenv("CI") == "" {
		t.Skipf("needs npm and a network, to download the client libraries once: %v\n%s", err, out)
	} else if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if err := os.WriteFile(complete, want, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}
