// Package otlp sends the spans of package trace to a collector, with OpenTelemetry's SDK and its conventions for
// messaging. internal/node starts an Exporter if the settings name an endpoint.
//
// A delivery never waits for the collector. The spans that wait are bounded, and the others are counted as dropped.
package otlp

import (
	"context"
	"log/slog"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	api "go.opentelemetry.io/otel/trace"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/observability/lograte"
	"github.com/warrenmq/warren/internal/observability/trace"
)

const (
	waitingMax = 8192 // spans
	valueMax   = 256  // characters of an attribute
)

// An Exporter sends spans in batches, in the background. Any goroutine may call its methods.
type Exporter struct {
	Exported atomic.Int64 // spans that the collector has accepted
	Dropped  atomic.Int64 // spans that it has not, or that found no room

	provider *sdk.TracerProvider
	tracer   api.Tracer
	waiting  atomic.Int64
}

// Start returns an Exporter, which must be closed. It does not connect yet. An endpoint without a path gets OTLP's
// path for traces. The SDK takes headers, certificates and the resource from the variables OTEL_*.
func Start(endpoint, node, version string, log *slog.Logger) (*Exporter, error) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, err
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces"
	}
	ctx := context.Background()
	client, err := otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(u.String()))
	if err != nil {
		return nil, err
	}
	about, err := resource.New(ctx, resource.WithAttributes(
		semconv.ServiceName("warren"), semconv.ServiceVersion(version), semconv.ServiceInstanceID(node),
	), resource.WithFromEnv())
	if err != nil {
		return nil, err
	}
	limits := sdk.NewSpanLimits()
	limits.AttributeValueLengthLimit = valueMax
	e := new(Exporter)
	e.provider = sdk.NewTracerProvider(sdk.WithResource(about), sdk.WithRawSpanLimits(limits),
		sdk.WithSampler(sdk.AlwaysSample()), // the application has decided
		sdk.WithBatcher(&counter{SpanExporter: client, of: e, log: log},
			sdk.WithMaxQueueSize(waitingMax), sdk.WithBatchTimeout(time.Second)))
	e.tracer = e.provider.Tracer("warren", api.WithSchemaURL(semconv.SchemaURL))
	return e, nil
}

// Export is a trace.Exporter. It ignores a message whose traceparent is not valid.
func (e *Exporter) Export(s trace.Span) {
	m, to := s.Message, s.Delivery
	ctx := propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{
		"traceparent": string(trace.Parent(m)), "tracestate": string(amqp.Headers(m.Header).Text("tracestate", nil)),
	})
	if !api.SpanContextFromContext(ctx).IsValid() {
		return
	}
	if e.waiting.Add(1) > waitingMax { // the SDK would drop it without a count
		e.waiting.Add(-1)
		e.Dropped.Add(1)
		return
	}
	attributes := []attribute.KeyValue{
		semconv.MessagingSystemNameKey.String("warren"), semconv.MessagingOperationName("queue"),
		semconv.MessagingMessageBodySize(m.Size), attribute.Bool("messaging.warren.redelivered", to.Redelivered),
	}
	p, _ := amqp.ParseProperties(m.Header) // valid, as it comes from a message
	for _, a := range []attribute.KeyValue{
		semconv.MessagingDestinationName(to.Queue), semconv.MessagingClientID(to.Client),
		semconv.MessagingMessageID(p.MessageID), semconv.MessagingMessageConversationID(p.CorrelationID),
		semconv.RabbitMQDestinationRoutingKey(string(m.RoutingKey())),
		attribute.String("messaging.warren.exchange", string(m.Exchange())),
		attribute.String("messaging.warren.vhost", s.VHost),
	} {
		if text := a.Value.AsString(); text != "" {
			attributes = append(attributes, a.Key.String(valid(text)))
		}
	}
	name := "queue" // the conventions keep generated names out of it
	if !strings.HasPrefix(to.Queue, "amq.") && !strings.HasPrefix(to.Queue, exchange.SessionQueuePrefix) {
		name += " " + valid(to.Queue)
	}
	_, span := e.tracer.Start(ctx, name, api.WithTimestamp(s.Start), api.WithAttributes(attributes...))
	span.End(api.WithTimestamp(s.End))
}

// valid returns text as UTF-8. Protobuf refuses a whole batch for one string that is not.
func valid(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// Close sends the spans that wait, for at most two seconds.
func (e *Exporter) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	e.provider.Shutdown(ctx)
}

// A counter counts the outcome of each batch, and logs failures in place of the SDK.
type counter struct {
	sdk.SpanExporter
	of       *Exporter
	log      *slog.Logger
	failures lograte.Limiter[struct{}]
}

func (c *counter) ExportSpans(ctx context.Context, batch []sdk.ReadOnlySpan) error {
	err, n := c.SpanExporter.ExportSpans(ctx, batch), int64(len(batch))
	c.of.waiting.Add(-n)
	if err == nil {
		c.of.Exported.Add(n)
		return nil
	}
	c.of.Dropped.Add(n)
	if skipped, ok := c.failures.Allow(struct{}{}); ok {
		c.log.Warn("spans are dropped: the export by OTLP has failed", append(skipped, "error", err)...)
	}
	return nil
}
