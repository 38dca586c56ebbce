package main

import (
	"errors"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"time"
)

// A summaryRow is a line of the table in README.md.
type summaryRow struct {
	text  string // for readers; {backlog} stands for the size of the backlog
	title string // of the row that has the figures; "" for a heading
	unit  string
	// copies is the number of times that Warren must have written the payload in the row's case, or 0. A consumer that
	// acknowledges early spares Warren the write, and a row about persistent messages must not gain from that.
	copies float64
}

// summaryRows are the lines of the table in README.md. No case of these rows may have a setup, except to open a port.
// Seconds for a million messages are shown as microseconds for one.
var summaryRows = []summaryRow{
	{text: "**Everyday loads:** CPU for one message"},
	{"AMQP: 1,000 confirmed jobs a second, for 50 workers", "everyday-amqp-50-workers", "µs", 0},
	{"the same with a quorum queue on three nodes", "everyday-amqp-50-workers-x3", "µs", 0},
	{"Kafka: 2,000 records a second, over 500 partitions", "everyday-kafka-500-partitions", "µs", 0},
	{"MQTT: 20 messages a second to 500 subscribers, QoS 0", "everyday-mqtt-broadcast-qos0", "µs", 0},
	{"MQTT: 2,000 readings a second from 500 devices, QoS 1", "everyday-mqtt-telemetry-qos1", "µs", 0},
	{text: "**Full load:** CPU for one message of 1 KiB"},
	{"AMQP: transient", "transient-1K", "µs", 0},
	{"AMQP: written to disk and confirmed", "backlog-1K fill", "µs", 1},
	{"the same, mirrored on three nodes", "cluster-backlog", "µs", clusterNodes},
	{"Kafka: 6 partitions, read by a group", "everyday-kafka-flow-1K", "µs", 0},
	{text: "**Bad days**"},
	{"peak memory while {backlog} messages pile up", "backlog-1K fill, peak", "MiB", 1},
	{"start after `kill -9` with these messages", "backlog-1K restart after kill -9", "s", 1},
	{"a node is killed: until 1,000 mirrored queues confirm again", "cluster-failover", "s", 0},
}

// find returns the case of the row, and the row's index in the case. The index is -1 if there is no such row.
func (r summaryRow) find(among []benchCase) (benchCase, int) {
	for _, c := range among {
		if i := slices.IndexFunc(c.rows, func(other row) bool { return other.title(c.name) == r.title }); i >= 0 {
			return c, i
		}
	}
	return benchCase{}, -1
}

// forSummary returns the cases that the table in README.md needs.
func forSummary(all []benchCase) (chosen []benchCase) {
	for _, c := range all {
		if slices.ContainsFunc(summaryRows, func(r summaryRow) bool {
			_, i := r.find([]benchCase{c})
			return i >= 0
		}) {
			c.yardsticks = slices.DeleteFunc([]string{c.rival()}, func(name string) bool { return name == rabbitName })
			chosen = append(chosen, c)
		}
	}
	return chosen
}

// writtenTolerance is the share of the payload that counts as all of it. The counters of messages and of bytes are
// not read at the same instant.
const writtenTolerance = 0.95

// summary returns the table for README.md. It fails if a figure is missing, or if Warren wrote less than a row says.
func (t *table) summary(rows []summaryRow, chosen []benchCase, rounds int, opt options) (string, error) {
	lines := [][]string{{"less is better", "beside", "theirs", "Warren", "Warren / theirs"}}
	var faults error
	for _, r := range rows {
		line := []string{strings.ReplaceAll(r.text, "{backlog}", rate(float64(opt.backlog))), "", "", "", ""}
		lines = append(lines, line)
		if r.title == "" {
			continue
		}
		c, i := r.find(chosen)
		theirs, ours := t.value(cell{c.name, i, c.rival()}), t.value(cell{c.name, i, warrenName})
		if math.IsNaN(theirs + ours) {
			faults = errors.Join(faults, fmt.Errorf("%s: Warren or %s has no figure", r.title, c.rival()))
		}
		line[1], line[4] = c.rival(), number(ours/theirs)
		line[2], line[3] = number(theirs)+" "+r.unit, number(ours)+" "+r.unit
		if ours > theirs {
			line[4] = "**" + line[4] + "**"
		}
		faults = errors.Join(faults, t.checkWritten(r, c))
	}
	var titles []string
	for _, b := range t.brokers {
		titles = append(titles, b.title)
	}
	var s strings.Builder
	writeAligned(&s, lines, 2)
	fmt.Fprintf(&s, "\nMedians of %d rounds in one run of `make bench-readme`, on %d CPUs, on %s:\n%s.\n",
		rounds, runtime.NumCPU(), time.Now().Format(time.DateOnly), strings.Join(titles, ", "))
	return s.String(), faults
}

// checkWritten fails if Warren has not written as many copies of the payload in the case c as the row r says.
func (t *table) checkWritten(r summaryRow, c benchCase) error {
	if r.copies == 0 {
		return nil
	}
	i := slices.IndexFunc(c.rows, func(other row) bool { return other.unit == perPayload })
	written := t.value(cell{c.name, i, warrenName})
	if written >= r.copies*writtenTolerance {
		return nil
	}
	return fmt.Errorf("%s: Warren wrote %s times the payload, and the row needs %g", r.title, number(written), r.copies)
}
