package metrics

import (
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

// showsDeadLetters selects the queues with a dead-letter exchange. Only these queues have series about dead letters
// that have not reached their destinations.
func showsDeadLetters(r *row) bool { return r.queue.ShowsDeadLetters(&r.stats.DeadLetters) }

func deadLetterFamilies() []family {
	list := []family{
		{own: true, name: "queue_dead_letters_dropped_total", kind: Counter, scope: noStreams,
			help:  "Dead letters that had no destination, or that a destination did not get.",
			field: stats.DeadLettersDropped, only: showsDeadLetters,
			each: func(r *row) float64 { return float64(r.queue.DeadLettersDropped()) }},
		{own: true, name: "queue_dead_letters_waiting", kind: Gauge, scope: noStreams,
			help:   "Dead letters that queues keep, and send again.",
			summed: true, only: showsDeadLetters,
			each: func(r *row) float64 { return float64(r.stats.DeadLetters.Waiting) }},
	}
	for cause := range queue.Cause(queue.Causes) {
		list = append(list, family{own: true, name: "queue_dead_letters_waiting_" + cause.String(), kind: Gauge,
			help: "Waiting dead letters whose last attempt has failed with " + cause.String() + ".", summed: true,
			only: func(r *row) bool { return r.stats.DeadLetters.Waiting > 0 },
			each: func(r *row) float64 { return float64(r.stats.DeadLetters.ByCause[cause]) }})
	}
	return list
}
