package mgmt_test

import (
	"encoding/hex"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A span covers the time from a publish to a delivery, also across a restart, inside the publisher's trace.
func TestSpans(t *testing.T) {
	long.SkipIfShort(t)
	spans := make(chan *tracepb.Span, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var request collector.ExportTraceServiceRequest
		body, _ := io.ReadAll(r.Body)
		if err := proto.Unmarshal(body, &request); err != nil || r.URL.Path != "/v1/traces" {
			t.Errorf("%s: %v", r.URL, err)
			return
		}
		for _, s := range request.ResourceSpans[0].ScopeSpans[0].Spans {
			spans <- s
		}
	}))
	t.Cleanup(server.Close)
	data := t.TempDir()
	settings := func(cfg *config.Config) { cfg.DataDir, cfg.OTLPEndpoint = data, server.URL }
	h := start(t, settings)
	h.must(201, "PUT", "/api/queues/%2F/orders", `{"durable": true}`)
	const traceID, parentID = "5f2c81d0a94b47e3b6d1c07a3e98f412", "7be1093c52d4a6f8"
	ch, before := dial(t, h.amqp), time.Now().Truncate(time.Microsecond)
	ch.Confirm(false)
	parents := []any{
		nil, int32(1), "00-" + traceID + "-" + parentID + "-00",
		"00-" + strings.Repeat("z", 32) + "-" + parentID + "-01",
		"00-" + traceID + "-" + parentID + "-01", // only this is valid and sampled
	}
	for _, parent := range parents {
		sent, err := ch.PublishWithDeferredConfirm("", "orders", false, false, amqp.Publishing{
			DeliveryMode: amqp.Persistent, MessageId: "47\xff11", Headers: amqp.Table{"traceparent": parent},
		})
		if err != nil || !sent.Wait() {
			t.Fatal("not confirmed:", err)
		}
	}
	published := time.Now()
	h.node.Close()

	h = start(t, settings)
	consuming := time.Now()
	deliveries, err := dial(t, h.amqp).Consume("orders", "", true, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, parent := range parents {
		if d := <-deliveries; len(d.Headers) != 1 || d.Headers["traceparent"] != parent {
			t.Errorf("the headers have changed: %v", d.Headers)
		}
	}
	wait.Until(t, "the collector gets a span", func() bool { return len(spans) > 0 })
	h.node.Close()
	s := <-spans
	start, end := time.Unix(0, int64(s.StartTimeUnixNano)), time.Unix(0, int64(s.EndTimeUnixNano))
	if s.Name != "queue orders" || hex.EncodeToString(s.TraceId) != traceID || len(spans) > 0 ||
		hex.EncodeToString(s.ParentSpanId) != parentID || !strings.Contains(s.String(), "messaging.message.id") {
		t.Errorf("%v, and %d more", s, len(spans))
	}
	if start.Before(before) || start.After(published) || end.Before(consuming) {
		t.Errorf("the span is from %v to %v; published until %v, consumed from %v", start, end, published, consuming)
	}
}
