// Package stats defines the broker's statistics and stores their history.
//
// Values are one object's counters and gauges at one moment. A Series records their changes, in detail for the last
// minutes and more coarsely for the time before. Values that do not change cost nothing. A Snapshot combines the values
// and their series, for the management API. A Histogram counts durations.
//
// internal/broker defines the objects and updates their series. This package knows nothing of queues or connections. It
// does not read the clock or start goroutines.
package stats
