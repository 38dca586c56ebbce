package alteration

import (
	"flag"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

var (
	backlog  = flag.Int("backlog", 20_000, "messages in the queue of TestPauses")
	external = flag.String("cluster", "", "a running cluster for TestPauses: AMQP URL,management URL")
)

// TestPauses makes each kind of change to a queue with a backlog, under 2,000 messages a second. It prints how long
// each change takes, and the longest time without a confirm. A single process has the three nodes, unless -cluster
// names a real cluster.
func TestPauses(t *testing.T) {
	long.OnlyIn(t, "alteration")
	url, api, given := strings.Cut(*external, ",")
	if !given {
		b := warrentest.Start(t, warrentest.Nodes(3), quiet)
		url, api = b.Node(1).URL(), b.Node(2).ManagementURL()
	}
	for _, name := range []string{firstName, "empty"} {
		if status, answer := call(api, "PUT", queuePath(name), object{"durable": true}); status/100 != 2 {
			t.Fatal(answer)
		}
	}
	fill(t, url, *backlog)
	c := newClients()
	defer c.stop()
	c.publish(url, 10)
	goOn := func() {
		confirmed := c.confirms()
		wait.Until(t, "the publisher goes on", func() bool { return c.confirms() > confirmed+1000 })
	}
	goOn()
	for _, step := range []struct {
		what, queue string
		body        object
	}{
		{"nothing", firstName, object{"dry_run": true}},
		{"a limit, empty queue", "empty", object{"arguments": object{"x-max-length": 1 << 30}}},
		{"a limit", firstName, object{"arguments": object{"x-max-length": 1 << 30}}},
		{"rename, empty queue", "empty", object{"name": "still-empty"}},
		{"rename", firstName, object{"name": "new"}},
		{"add priorities", "new", object{"arguments": object{"x-max-priority": 2}}},
		{"remove priorities", "new", object{"arguments": object{"x-max-priority": nil, "x-max-length": nil}}},
		{"classic to quorum", "new", object{"type": "quorum"}},
		{"quorum to classic", "new", object{"type": "classic"}},
		{"and to quorum again", "new", object{"type": "quorum"}},
		{"quorum to stream", "new", object{"type": "stream"}},
	} {
		c.takePause()
		begun := time.Now()
		if status, answer := call(api, "PATCH", queuePath(step.queue), step.body); status != http.StatusOK {
			t.Fatalf("%s: %s", step.what, answer)
		}
		took := time.Since(begun)
		wait.Until(t, "the mirrors are in sync", func() bool {
			_, answer := call(api, "GET", "warren/"+queuePath("new")+"/sync", nil)
			return step.body["type"] == nil || strings.Contains(answer, `"behind":[]`)
		})
		synced := time.Since(begun)
		goOn()
		t.Logf("%-22s takes %8v, in sync after %8v, longest pause %8v", step.what,
			took.Round(time.Millisecond), synced.Round(time.Millisecond), c.takePause().Round(time.Millisecond))
	}
	c.finish()
	all := readAll(t, url)
	if len(all) != *backlog+len(c.confirmed) || len(c.errors) > 0 {
		t.Fatalf("%d messages after %d and %d confirms; errors: %v", len(all), *backlog, len(c.confirmed), c.errors)
	}
	for i, r := range all {
		want := id{0, i}
		if i >= *backlog {
			want = c.confirmed[i-*backlog]
		}
		if r != want {
			t.Fatalf("offset %d has message %v, want %v", i, r, want)
		}
	}
}

// fill publishes n messages of 1 KiB from the source 0.
func fill(t *testing.T, url string, n int) {
	must(t, newClients().connect(url, func(ch *amqp.Channel) error {
		must(t, ch.Confirm(false))
		for i := range n {
			d, err := ch.PublishWithDeferredConfirm("", firstName, false, false, id{0, i}.publishing(1024))
			if err != nil {
				return err
			}
			if (i%5000 == 4999 || i == n-1) && !d.Wait() {
				return fmt.Errorf("message %d was not confirmed", i)
			}
		}
		return nil
	}))
}
