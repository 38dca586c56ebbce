// Package metrics exports the broker's metrics for Prometheus. The metrics have RabbitMQ's names and labels, so that
// RabbitMQ's dashboards and alerts keep working. Metrics that RabbitMQ lacks begin with warren_. internal/node creates
// the Handler and listens for requests.
//
// The metrics are defined in tables (families.go, streams.go and others): a family has a name, a help text and the
// source of its value. A scrape reads the broker's counters once, and writes the text as it goes. A scrape waits for no
// queue and no connection. A scrape of totals does not even read the plain queues: see broker.Broker.SumQueues. The Go
// runtime and the process are covered by Prometheus' own collectors.
//
// A protocol's Source may wait, for a few seconds at most.
//
// Nothing is counted here: internal/observability/stats and internal/broker do that.
package metrics
