package workload

import "github.com/warrenmq/warren/internal/sim/history"

// quotas: rate limits lose or reorder no message, also of the other workloads.
func quotas(e *Env) {
	e.define("PUT", "vhost-limits/%2F/max-publish-rate", Object{"value": oneOf(10, 30)})
	e.define("PUT", "operator-policies/%2F/metered", Object{
		"pattern": "^metered$", "apply-to": "queues", "definition": Object{"max-deliver-rate": 40},
	})
	e.declare("metered", nil)
	for range 2 {
		e.produce("metered", e.anyProtocol("metered"), never)
	}
	e.expect(history.Promise{Source: "metered", Order: history.UnlessMarked, Repeats: e.repeats(history.Marked)})
}
