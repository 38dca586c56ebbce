package trace

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
)

// A Span is the time from the publish of a message to one of its deliveries, as a part of an application's distributed
// trace. The start travels with the message, so a span needs no state, and outlives restarts and failovers.
type Span struct {
	VHost      string
	Message    *amqp.Message // borrowed
	Start, End time.Time
	Delivery   Step
}

// An Exporter gets spans from any goroutine. It must not block.
type Exporter func(Span)

// Parent returns the header traceparent of m (W3C Trace Context, section 3.2), as a slice of m.
func Parent(m *amqp.Message) []byte { return amqp.Headers(m.Header).Text("traceparent", nil) }

// Stamp notes the present time in m, if its application has sampled its trace. Only m's creator may call Stamp.
func Stamp(m *amqp.Message) {
	const flags = len("00-") + 32 + len("-") + 16 + len("-") // the lowest bit of these two hex digits is "sampled"
	if p := Parent(m); len(p) >= flags+2 && strings.IndexByte("13579bdf", p[flags+1]) >= 0 {
		at := binary.BigEndian.AppendUint64(nil, uint64(clock.Now().UnixMicro()))
		m.SetAnnotations(m.Annotations().With(amqp.AnnotationPublished, string(at)))
	}
}

// Delivered exports the span that ends with a delivery of m, if m has a Stamp. A nil Exporter does nothing.
func (export Exporter) Delivered(vhost string, m *amqp.Message, delivery Step) {
	if at := m.Annotations().Get(amqp.AnnotationPublished); export != nil && len(at) == 8 {
		// The start may be from a clock that is ahead.
		start, end := int64(binary.BigEndian.Uint64([]byte(at))), clock.Now()
		export(Span{vhost, m, time.UnixMicro(min(start, end.UnixMicro())), end, delivery})
	}
}
