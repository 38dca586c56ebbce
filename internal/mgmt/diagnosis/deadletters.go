package diagnosis

import (
	"maps"

	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker"
)

// deadLetterTargets recognises the dead-letter queues of a vhost. Their messages wait for an operator, so they need no
// consumer.
type deadLetterTargets struct {
	table  *exchange.Table
	queues map[string]bool // nil until the first question: most vhosts need no answer
}

// has reports whether q is where dead letters end. A queue with a dead-letter exchange of its own is not such an end:
// it is usually the work queue of a cycle of retries.
func (d *deadLetterTargets) has(q *broker.Queue) bool {
	if d.queues == nil {
		d.find()
	}
	if !d.queues[q.Config().Name] {
		return false
	}
	_, _, passesOn := q.Resolved().DeadLetterTarget()
	return !passesOn
}

func (d *deadLetterTargets) find() {
	keys := map[string]map[string]bool{} // by dead-letter exchange
	for entry := range d.table.Queues() {
		source := broker.QueueOf(entry)
		x, key, ok := source.Resolved().DeadLetterTarget()
		if !ok || isDelayQueue(source) {
			continue
		}
		if keys[x] == nil {
			keys[x] = map[string]bool{}
		}
		keys[x][key] = true
	}
	d.queues = map[string]bool{}
	for x := range keys {
		d.follow(x, keys[x], map[string]bool{})
	}
}

// isDelayQueue reports whether q only holds messages back until they expire. Its targets are work queues.
func isDelayQueue(q *broker.Queue) bool {
	if !q.Resolved().DeadLettersAtTTL() {
		return false
	}
	st := q.StatsSnapshot()
	return !st.Proxied && st.Consumers == 0 && st.Counters.Delivered+st.Counters.DeliveredNoAck == 0
}

// follow adds the queues that dead letters may reach through an exchange. keys are their routing keys, where "" stands
// for any key. Only the keys of a direct exchange's bindings are compared: other types count with all their bindings.
func (d *deadLetterTargets) follow(name string, keys map[string]bool, seen map[string]bool) {
	if name == "" {
		maps.Copy(d.queues, keys)
		return
	}
	x, exists := d.table.Exchange(name)
	if !exists || seen[name] {
		return
	}
	seen[name] = true
	for b := range d.table.BindingsFrom(name) {
		switch {
		case x.Type == "direct" && !keys[""] && !keys[b.Key]:
		case b.ToExchange:
			d.follow(b.Destination, keys, seen)
		default:
			d.queues[b.Destination] = true
		}
	}
	if alternate := x.Alternate(); alternate != "" {
		d.follow(alternate, keys, seen)
	}
}
