package rocketmq

import (
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/observability/metrics"
)

// writeMetrics writes the node's refusals. All other metrics of the protocol are those that every protocol has.
func writeMetrics(p *metrics.Page, vhosts []*broker.VHost, _ bool) {
	if len(vhosts) == 0 {
		return
	}
	p.Family("warren_rocketmq_errors_total", metrics.Counter, "Refused requests of RocketMQ's clients, by their code.")
	counts := &vhosts[0].Broker().Totals.Protocol(spec.Protocol.Label).Errors
	for code := range counts {
		if n := counts[code].Load(); n > 0 {
			p.Labelled(float64(n), "code", strconv.Itoa(code))
		}
	}
}
