package main

import (
	"fmt"

	"github.com/warrenmq/warren/internal/mqctl/perf"
)

const (
	topicBindings  = 1000
	topicQueues    = 4
	keysPerBinding = 10
)

// bindings returns wildcard binding keys of four forms: with stars at the end, a hash at the end, stars at the start,
// and a hash at the start.
func bindings() []perf.Binding {
	out := make([]perf.Binding, topicBindings)
	for i := range out {
		format := [...]string{"order.%d.*.*", "stock.%d.#", "*.*.press.%d", "#.alarm.%d"}[i%4]
		out[i] = perf.Binding{Queue: i / 4 % topicQueues, Key: fmt.Sprintf(format, i)}
	}
	return out
}

// keys returns routing keys that match one binding each, with ten for each binding. Consecutive keys have nothing in
// common, so that neither a path in a trie nor a cached result is reused.
func keys() []string {
	const n = topicBindings * keysPerBinding
	const stride = 7919 // a prime that does not divide n, so that each key occurs
	out := make([]string, n)
	for at := range out {
		i, k := at*stride%n/keysPerBinding, at*stride%n%keysPerBinding
		switch i % 4 {
		case 0:
			out[at] = fmt.Sprintf("order.%d.eu.v%d", i, k)
		case 1:
			out[at] = fmt.Sprintf("stock.%d.hall%d.shelf%d.box", i, k%3, k)
		case 2:
			out[at] = fmt.Sprintf("hall%d.line%d.press.%d", k%3, k, i)
		case 3:
			out[at] = fmt.Sprintf("plant.hall%d.line%d.alarm.%d", k%3, k, i)
		}
	}
	return out
}
