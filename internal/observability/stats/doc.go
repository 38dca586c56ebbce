// Package stats defines the broker's statistics and stores their history.
//
// Values are one object's counters and gauges at one moment. A Series records their changes, in detail for the last
// minutes and more coarsely for the time before. Values that do not change cost nothing. A Snapshot combines the values
// and their series, for the management API. A Histogram counts durations.
//
// Each runner, reader and outbox counts its own events in plain fields, so nothing is added up on the path of a
// message. An active queue or connection enters the list of a Collector once. The Collector walks that list at each
// Interval, and whenever totals are needed. The changes are added to the vhost, to the node and to the object's Series,
// which stores an active interval in a few bytes. So totals are exact, and idle objects cost nothing. Reading never
// waits for a queue: a queue's snapshot shows the state before its current batch.
//
// internal/broker defines the objects and updates their series. This package knows nothing of queues or connections. It
// does not read the clock or start goroutines.
package stats
