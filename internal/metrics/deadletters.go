package metrics

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/stats"
	"github.com/warrenmq/warren/queue"
)

// deadLetters is the part of a row about dead letters and delayed messages that have not reached their destinations.
// Only queues with a dead-letter exchange and x-delayed-message exchanges have series about them.
type deadLetters struct {
	queue.LetterStats
	shown   bool
	dropped int64
}

func deadLettersOf(q *broker.Queue, st *queue.Stats) deadLetters {
	return deadLetters{st.Letters, q.ShowsDeadLetters(&st.Letters), q.DeadLettersDropped()}
}

func droppedInTransit(r *row) float64 { return valueIf(r.letters.shown, r.letters.dropped) }

func deadLetterFamilies() []family {
	list := []family{
		{own: true, name: "queue_dead_letters_dropped_total", kind: counter,
			help:  "Dead letters that had no destination, or that a destination did not get.",
			field: stats.DeadLettersDropped, each: droppedInTransit},
		{own: true, name: "queue_dead_letters_waiting", kind: gauge,
			help:   "Dead letters that queues keep, and send again.",
			summed: true, each: func(r *row) float64 { return valueIf(r.letters.shown, r.letters.Waiting) }},
	}
	for cause := range queue.Cause(queue.Causes) {
		list = append(list, family{own: true, name: "queue_dead_letters_waiting_" + cause.String(), kind: gauge,
			help: "Waiting dead letters whose last attempt has failed with " + cause.String() + ".", summed: true,
			each: func(r *row) float64 { return valueIf(r.letters.Waiting > 0, r.letters.ByCause[cause]) }})
	}
	return list
}
