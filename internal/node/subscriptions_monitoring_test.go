package node

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestMetricsOfSubscriptions checks the values, the warning about skipped messages, and that other queues have no
// series.
func TestMetricsOfSubscriptions(t *testing.T) { bubble.Run(t, testMetricsOfSubscriptions) }

func testMetricsOfSubscriptions(t *testing.T) {
	n, _ := begin(t, monitored(t))
	args := client.Table{"x-queue-type": "stream", "x-max-length-bytes": 1} // keeps the last chunk
	c := newTxClient(t, dial(t, n), "")
	c.declare("s", args)
	c.declare("sub", client.Table{"x-subscribe": "s"})
	c.declare("kept", client.Table{"x-keep-acked": "1h"})
	c.declare("plain", nil)
	for i := range 4 {
		c.send("ack", "", "s", false, numbered(i))
		c.send("ack", "", "kept", false, numbered(i))
	}
	_, err := c.Consume("kept", "", true, false, false, false, client.Table{"x-selector": "n > 1"})
	must(t, err)

	const sub, kept = `{vhost="/",queue="sub"} `, `{vhost="/",queue="kept"} `
	page := awaitMetrics(t, n, "/metrics/detailed?family=warren_queue_metrics",
		"warren_subscription_messages_skipped_total"+sub+"3", "warren_subscription_offset"+sub+"3",
		"warren_subscription_offset_lag"+sub+"1", "warren_queue_messages_kept"+kept+"2",
		"warren_queue_messages_kept_bytes"+kept+"2", "warren_queue_selector_evaluations_total"+kept+"4")
	for line := range strings.Lines(page) {
		name, _, _ := strings.Cut(line, "{")
		if line[0] != '#' && (strings.Contains(name, "subscription") && !strings.Contains(line, sub) ||
			(strings.Contains(name, "kept") || strings.Contains(name, "selector")) && !strings.Contains(line, kept)) {
			t.Errorf("there is %s", line)
		}
	}
	totals := []string{"warren_subscription_messages_skipped_total 3", "warren_queue_selector_evaluations_total 4"}
	awaitMetrics(t, n, "/metrics", append(totals, "warren_subscription_offset_lag 1", "warren_queue_messages_kept 2",
		"warren_stream_messages_overtaken_total 0")...)

	var rewound struct{ Offset, Gone int }
	op := operator(t, n)
	must(t, op.Post(t.Context(), "/queues/%2F/sub/rewind", map[string]any{"to": 1}, &rewound))
	if rewound.Offset != 3 || rewound.Gone != 2 {
		t.Errorf("a rewind to offset 1 answers %+v", rewound)
	}
	var log strings.Builder
	must(t, op.Get(t.Context(), "/warren/log", &log))
	if times := strings.Count(log.String(), "subscription skips messages"); times != 1 {
		t.Errorf("the log has %d warnings: %s", times, &log)
	}
	for _, name := range []string{"s", "kept"} {
		_, err = c.QueueDelete(name, false, false, false)
		must(t, err)
	}
	awaitMetrics(t, n, "/metrics", append(totals, "warren_subscription_offset_lag 0",
		"rabbitmq_queue_messages_ready 0")...)
}
