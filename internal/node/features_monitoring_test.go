package node

import (
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// TestMetricsOfKeysIDsAndTransactions checks the values, and that objects without the features have no series.
func TestMetricsOfKeysIDsAndTransactions(t *testing.T) {
	bubble.Run(t, testMetricsOfKeysIDsAndTransactions)
}

func testMetricsOfKeysIDsAndTransactions(t *testing.T) {
	n, _ := begin(t, monitored(t))
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	for name, args := range map[string]client.Table{
		"q": {"x-message-group": "key", "x-message-deduplication": true}, "plain": nil, "checks": nil,
	} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
	}
	must(t, ch.ExchangeDeclare("x", "x-message-deduplication", true, false, false, false,
		client.Table{"x-cache-size": 9}), ch.QueueBind("plain", "", "x", false, nil))
	if page := awaitMetrics(t, n, "/metrics", "warren_queue_keys 0"); strings.Contains(page, "\nwarren_transactions") {
		t.Error("a vhost without transactions has series about them")
	}
	const id, tx, phase = "x-deduplication-header", "x-transaction-id", "x-transaction"
	for _, m := range []struct {
		times                  int
		exchange, key, replyTo string
		headers                client.Table
	}{
		{3, "", "q", "", client.Table{"key": "a"}},
		{4, "", "q", "", client.Table{id: 1}},
		{2, "", "q", "", client.Table{"x-producer-id": "p", "x-producer-sequence": 1}},
		{6, "x", "", "", client.Table{id: 1}},
		{2, "", "plain", "", client.Table{tx: "open", phase: "prepare"}},
		{1, "", "plain", "", client.Table{tx: "yes", phase: "prepare"}},
		{1, "", "amq.transactions", "", client.Table{tx: "yes", phase: "commit"}},
		{1, "", "plain", "", client.Table{tx: "no", phase: "prepare"}},
		{1, "", "amq.transactions", "", client.Table{tx: "no", phase: "rollback"}},
		{1, "", "plain", "checks", client.Table{tx: "lost", phase: "prepare", "x-check-after": 1, "x-check-limit": 3}},
	} {
		for range m.times {
			c, err := ch.PublishWithDeferredConfirm(m.exchange, m.key, false, false,
				client.Publishing{Headers: m.headers, ReplyTo: m.replyTo})
			must(t, err)
			if !c.Wait() {
				t.Fatalf("not confirmed: %v", m)
			}
		}
	}
	for _, name := range []string{"q", "checks"} {
		_, err := ch.Consume(name, "", false, false, false, false, nil)
		must(t, err)
	}
	const q, x, vhost = `{vhost="/",queue="q"} `, `{vhost="/",exchange="x"} `, `{vhost="/"} `
	page := awaitMetrics(t, n, "/metrics/per-object",
		"warren_queue_keys"+q+"1", "warren_queue_messages_held_back"+q+"2", "warren_queue_duplicates_total"+q+"4",
		"warren_queue_deduplication_ids"+q+"1", "warren_queue_deduplication_producers"+q+"1",
		`warren_queue_messages_dead_total{vhost="/",queue="plain"} 1`)
	for line := range strings.Lines(page) {
		name, labels, _ := strings.Cut(line, "{")
		ours := strings.Contains(name, "duplica") || strings.HasSuffix(name, "_keys") || strings.Contains(name, "held_")
		if ours && line[0] != '#' && !strings.HasPrefix("{"+labels, q) && !strings.HasPrefix("{"+labels, x) {
			t.Errorf("there is %s", line)
		}
	}
	awaitMetrics(t, n, "/metrics/detailed?family=warren_exchange_metrics",
		"warren_exchange_deduplication_ids"+x+"1", "warren_exchange_duplicates_total"+x+"5")
	const of = "warren_transactions_"
	page = awaitMetrics(t, n, "/metrics",
		"warren_queue_keys 1", "warren_queue_messages_held_back 2", "warren_queue_duplicates_total 4",
		of+"given_up_total"+vhost+"1", of+"committed_total"+vhost+"1", of+"rolled_back_total"+vhost+"1",
		of+"checks_total"+vhost+"3", of+"undecided"+vhost+"1", of+"messages_undecided"+vhost+"2",
		of+"messages_releasing"+vhost+"0")
	if age := of + "oldest_age_seconds" + vhost; !strings.Contains(page, age) || strings.Contains(page, age+"0\n") {
		t.Error("the undecided transaction has no age")
	}
}
