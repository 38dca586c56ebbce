package browser

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/chromedp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/tools/internal/testbroker"
)

var cost = flag.Bool("cost", false, "measure what an open page costs the broker")

// answered runs an action in the page, and returns the milliseconds until the table shows the broker's response.
const answered = `new Promise(done => {
	const table = document.querySelector('main .table'), begun = performance.now();
	let asked = false;
	new MutationObserver((_, o) => {
		if (table.ariaBusy === 'true') asked = true;
		else if (asked) {
			o.disconnect();
			// The frame is painted in between.
			requestAnimationFrame(() => setTimeout(() => done(performance.now() - begun)));
		}
	}).observe(table, {attributes: true});
	%s;
})`

// TestCost prints the figures of docs/guides/ui.md for 10,000 queues, of which 1,000 are in use: the response time of
// the table of queues, the size of the first load, and the processor time used by the page and the broker. It asserts
// none of them.
func TestCost(t *testing.T) {
	if !*cost {
		t.Skip("measures with -cost")
	}
	const queues, busy, watched, rounds = 10_000, 1000, 20 * time.Second, 3
	n := testbroker.Start(t)
	at := n.URL
	var defs struct {
		Queues []map[string]any `json:"queues"`
	}
	for i := range queues {
		defs.Queues = append(defs.Queues, map[string]any{"name": fmt.Sprintf("queue-%05d", i), "vhost": "/",
			"durable": true, "auto_delete": false, "arguments": map[string]any{}})
	}
	text, _ := json.Marshal(defs) // the maps contain only plain values
	ask(t, at, "POST", "definitions", string(text))
	traffic(t, "amqp://guest:guest@"+n.Addr, busy)

	taken := func() float64 { return cpu(t, n.PID()) }
	b := open(t, at)
	do(b, chromedp.EmulateViewport(1280, 900))
	do(b, chromedp.Func(func(ctx context.Context, p *chromedp.Target) error {
		_, err := cdp.Call(ctx, p, performance.Enable,
			performance.EnableParams{TimeDomain: performance.EnableTimeDomainThreadTicks})
		return err
	}))
	b.logIn("guest")
	b.sees("document.querySelectorAll('canvas').length === 6 && document.querySelector('main tbody tr')")
	t.Logf("first load: %.0f kB",
		do(b, chromedp.Evaluate[float64](`(performance.getEntriesByType('navigation')[0].transferSize +
		performance.getEntriesByType('resource').reduce((sum, r) => sum + r.transferSize, 0)) / 1000`)))
	seen := func(is bool) {
		b.script(fmt.Sprintf("Object.defineProperty(document, 'hidden', {value: %t, configurable: true}); "+
			"document.dispatchEvent(new Event('visibilitychange'))", !is))
	}
	for _, page := range []string{"/", "/queues?sort=messages&down=1"} {
		b.visit(page)
		b.sees("document.querySelector('main tbody tr') && !document.querySelector('[aria-busy=true]')")
		var more, own []float64
		for range rounds { // alternately, because the cost of the traffic changes with time
			seen(false)
			without := rate(watched, taken)
			seen(true)
			// the page sends requests every 5 and every 10 seconds: from here on, watched includes the expected number
			// of each
			time.Sleep(2500 * time.Millisecond)
			before := b.work()
			more = append(more, rate(watched, taken)-without)
			own = append(own, (b.work()-before)/watched.Seconds()*100)
		}
		t.Logf("%s open: the broker takes %.2f %% of a processor more (%.2f), the page %.2f %%",
			page, mean(more), more, mean(own))
	}
	measureSteps(t, b, taken)
}

// measureSteps logs the time that the table of queues takes to react. taken returns the broker's processor time.
func measureSteps(t *testing.T, b *browser, taken func() float64) {
	for _, step := range []struct{ what, script string }{
		{"sort by another column",
			"[...document.querySelectorAll('th button')].find(b => b.innerText.startsWith('%s')).click()"},
		{"next page", "document.querySelector('[aria-label=\"Next page\"]').click()"},
		{"filter", "document.querySelector('.filters button').click()"},
		{"search",
			"document.querySelector('input[type=search]').focus(); document.execCommand('insertText', false, '%d')"},
	} {
		var took []float64
		here, there := b.work(), taken()
		for i := range 20 {
			script := step.script
			if strings.Contains(script, "%s") {
				script = fmt.Sprintf(script, []string{"Ready", "Name", "Size"}[i%3])
			} else if strings.Contains(script, "%d") {
				if i == 5 {
					break
				}
				script = fmt.Sprintf(script, i%2)
			}
			ms := do(b, chromedp.Evaluate[float64](fmt.Sprintf(answered, script), chromedp.EvalAwaitPromise))
			took = append(took, ms)
		}
		slices.Sort(took)
		n := float64(len(took)) / 1000
		t.Logf("%s: %.0f ms, at most %.0f; of that a processor works %.0f ms for the page and %.0f ms for the broker",
			step.what, took[len(took)/2], took[len(took)-1],
			(b.work()-here)/n, (taken()-there)/n)
	}
}

// traffic publishes a thousand messages per second to the first queues, and consumes from half of them, until the test
// ends.
func traffic(t *testing.T, url string, queues int) {
	t.Helper()
	c, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	in, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	out, err := c.Channel()
	if err != nil {
		t.Fatal(err)
	}
	for i := range queues / 2 {
		got, err := in.Consume(fmt.Sprintf("queue-%05d", 2*i), "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		go func() { // ends with the connection
			for range got {
			}
		}()
	}
	tick := time.NewTicker(10 * time.Millisecond)
	go func() { // the same
		for n := 0; ; {
			<-tick.C
			for range 10 {
				m := amqp.Publishing{Body: make([]byte, 100)}
				queue := fmt.Sprintf("queue-%05d", n%queues)
				if out.PublishWithContext(context.Background(), "", queue, false, false, m) != nil {
					return
				}
				n++
			}
		}
	}()
	t.Cleanup(func() { c.Close() })
}

// rate returns how much a growing time increases within a period, in percent of the period.
func rate(while time.Duration, seconds func() float64) float64 {
	before := seconds()
	time.Sleep(while)
	return (seconds() - before) / while.Seconds() * 100
}

func mean(all []float64) (sum float64) {
	for _, v := range all {
		sum += v
	}
	return sum / float64(len(all))
}

// cpu returns the processor time that a process has used, in seconds.
func cpu(t *testing.T, pid int) (seconds float64) {
	t.Helper()
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is well-formed
	for _, name := range threads {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err) // Go's threads do not end
		}
		taken, _, _ := strings.Cut(string(text), " ")
		ns, _ := strconv.ParseFloat(taken, 64)
		seconds += ns / 1e9
	}
	return seconds
}

// work returns the processor time that the page has used for scripts, styles and layout, in seconds.
func (b *browser) work() float64 {
	b.t.Helper()
	return do(b, func(ctx context.Context, p *chromedp.Target) (float64, error) {
		found, err := cdp.Call(ctx, p, performance.GetMetrics, cdp.Empty{})
		for _, m := range found.Metrics {
			if m.Name == "TaskDuration" {
				return m.Value, err
			}
		}
		return 0, err
	})
}
