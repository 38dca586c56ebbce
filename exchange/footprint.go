package exchange

import (
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// Approximate bytes of memory. TestFootprint in internal/broker compares them with the heap.
const (
	exchangeOverhead    = 1 << 10 // with its statistics
	systemQueueOverhead = 4 << 10 // see Spec.HasSystemQueue
	bindingOverhead     = 384     // in the tries of both ends and in the matcher
	topicWordCost       = 208     // a node of a topicMatcher
	selectorFactor      = 64      // bytes of a parsed selector for each byte of its text
)

// Footprint returns the approximate memory of the table's exchanges, bindings and empty queues, in bytes.
func (t *Table) Footprint() int { return t.footprint }

// Footprint returns the approximate memory of an exchange without bindings, in bytes.
func (s *Spec) Footprint() int {
	bytes := exchangeOverhead + len(s.Name) + s.Args.Footprint()
	if s.HasSystemQueue() {
		bytes += systemQueueOverhead
	}
	return bytes
}

// Footprint returns the approximate memory of a binding, in bytes. The result does not depend on the type of the
// source, so removing a binding releases exactly the amount that was charged for it.
func (b *Binding) Footprint() int {
	words := 1 + strings.Count(b.Key, ".")
	identity := len(b.Source) + len(b.Destination) + len(b.Key)
	return bindingOverhead + words*topicWordCost + identity + 3*b.Args.Footprint() + SelectorFootprint(b.Args)
}

// SelectorFootprint returns the approximate memory of the parsed selector in the arguments of a binding, a consumer or
// a queue, in bytes.
func SelectorFootprint(args amqp.Table) (bytes int) {
	for _, f := range args {
		if text, ok := f.Value.(string); ok && (f.Name == SelectorArg || f.Name == jmsSelectorArg) {
			bytes += selectorFactor * len(text)
		}
	}
	return bytes
}

// HasBinding reports whether t has the binding b.
func (t *Table) HasBinding(b *Binding) bool {
	x, ok := t.Exchange(b.Source)
	if !ok {
		return false
	}
	_, ok = x.from.at(b.identity())
	return ok
}
