package browser

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

// TestLosses reads of a loss on the overview and on the queue's page, and dismisses it.
func TestLosses(t *testing.T) {
	long.OnlyIn(t, "pages")
	n := testbroker.New(t, "")
	recorded := `[{"vhost": "/", "queue": "orders", "found": 3, "lost": 3}, {"file": "7.log", "unknown_loss": true}]`
	if err := os.WriteFile(filepath.Join(n.DataDir, "damage.json"), []byte(recorded), 0o600); err != nil {
		t.Fatal(err)
	}
	n.Start()
	at := n.URL
	ask(t, at, "PUT", "queues/%2F/orders", `{"durable": true}`)
	b := open(t, at)
	b.logIn("guest")
	b.shows("File 7.log: Messages of unknown queues may be lost.")
	b.shows("Queue orders in /: Messages lost: 3.")
	b.usable()
	b.visit("/queues/%2F/orders")
	b.shows("Effective settings")
	b.shows("Queue orders in /: Messages lost: 3.")
	b.click("Dismiss")
	b.shows("It repairs nothing")
	b.click("Dismiss")
	b.sees("!document.querySelector('.findings')")
}
