package metrics

import (
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker"
)

// Spans returns the Source for the counters of an exporter of spans.
func Spans(exported, dropped *atomic.Int64) Source {
	return Source{Write: func(p *Page, _ []*broker.VHost, _ bool) {
		p.Family("warren_spans_total", Counter, "Spans for OpenTelemetry, by whether the collector has got them.")
		p.Labelled(float64(exported.Load()), "outcome", "exported")
		p.Labelled(float64(dropped.Load()), "outcome", "dropped")
	}}
}
