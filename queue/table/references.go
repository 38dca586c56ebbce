package table

import (
	"slices"

	"github.com/warrenmq/warren/queue"
)

// A Referrer is an engine with a Table whose rows belong to other queues, which it knows by their numbers.
type Referrer interface {
	Host() queue.Host
	// Queues returns the numbers above a limit that have rows. A number may come more than once.
	Queues(above uint64) []uint64
	// QueueDeleted drops the rows of a queue, if there are any.
	QueueDeleted(now int64, number uint64)
	// QueueRenamed follows a queue to its new name. A restore from a backup finds queues by their names.
	QueueRenamed(number uint64, name string)
}

// References tell the Referrer of a queue about changes of the definitions. Each node calls the methods after it has
// applied the change. They do not block, and any goroutine may call them.
type References struct{ engine Referrer }

// ReferencesOf returns the References of q, whose engine must be a Referrer.
func ReferencesOf(q *queue.Queue) References { return References{q.Engine().(Referrer)} }

// post makes the runner call f if this node leads. A later leader checks all references at its start.
func (r References) post(f func(now int64)) {
	if h := r.engine.Host(); h.Queue().Leads() {
		h.Post(f, nil)
	}
}

// Deleted reports the deletion of a queue.
func (r References) Deleted(number uint64) {
	r.post(func(now int64) { r.engine.QueueDeleted(now, number) })
}

// Renamed reports the new name of a queue.
func (r References) Renamed(number uint64, name string) {
	r.post(func(int64) { r.engine.QueueRenamed(number, name) })
}

// RestoreEnded drops the rows of the queues that a restore has not added after all. The restore has reserved numbers
// above id. The runner calls exists, which reports whether a queue has a number.
func (r References) RestoreEnded(id uint64, exists func(number uint64) bool) {
	r.post(func(now int64) {
		for _, number := range slices.Compact(slices.Sorted(slices.Values(r.engine.Queues(id)))) {
			if !exists(number) {
				r.engine.QueueDeleted(now, number)
			}
		}
	})
}
