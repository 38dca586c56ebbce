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
	title string // of the row that has the figures
	unit  string
	// copies is the number of times that Warren must have written the payload in the row's case, or 0. A consumer that
	// acknowledges early spares Warren the write, and a row about persistent messages must not gain from that.
	copies float64
}

// summaryRows are the lines of the table in README.md. No case of these rows may have a setup.
var summaryRows = []summaryRow{
	{"CPU per million transient messages", "transient-1K", "s", 0},
	{"CPU per million persistent messages, written to disk and confirmed", "backlog-1K fill", "s", 1},
	{"the same on three nodes with `ha-mode: all`; CPU of all nodes", "cluster-backlog", "s", clusterNodes},
	{"the same on one node at 1,000 messages a second, with a consumer", "rate-synced", "s", 1},
	{"time until the confirm at that rate, 99th percentile", "rate-synced confirm p99", "µs", 1},
	{"CPU per million messages through a stream, confirmed and consumed", "stream-1K", "s", 1},
	{"peak memory while {backlog} messages pile up", "backlog-1K fill, peak", "MiB", 1},
	{"start after `kill -9` with these messages", "backlog-1K restart after kill -9", "s", 1},
	{"until 1,000 mirrored queues confirm again after a node is killed", "cluster-failover", "s", 0},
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
func forSummary(all []benchCase) []benchCase {
	return slices.DeleteFunc(slices.Clone(all), func(c benchCase) bool {
		return !slices.ContainsFunc(summaryRows, func(r summaryRow) bool {
			_, i := r.find([]benchCase{c})
			return i >= 0
		})
	})
}

// writtenTolerance is the share of the payload that counts as all of it. The counters of messages and of bytes are
// not read at the same instant.
const writtenTolerance = 0.95

// summary returns the table for README.md. It fails if a figure is missing, or if Warren wrote less than a row says.
func (t *table) summary(rows []summaryRow, chosen []benchCase, rounds int, opt options) (string, error) {
	heading := []string{"messages of 1 KiB; less is better"}
	for _, b := range t.brokers {
		heading = append(heading, b.title)
	}
	lines := [][]string{heading}
	var faults error
	for _, r := range rows {
		c, i := r.find(chosen)
		line := []string{strings.ReplaceAll(r.text, "{backlog}", rate(float64(opt.backlog)))}
		for _, b := range t.brokers {
			value := t.value(cell{c.name, i, b.name})
			if math.IsNaN(value) {
				faults = errors.Join(faults, fmt.Errorf("%s: %s has no figure", r.title, b.name))
			}
			line = append(line, number(value)+" "+r.unit)
		}
		lines = append(lines, line)
		faults = errors.Join(faults, t.checkWritten(r, c))
	}
	var s strings.Builder
	writeAligned(&s, lines, 1)
	fmt.Fprintf(&s, "\nMedians of %d rounds in one run of `make bench-readme`, on %d CPUs, on %s.\n",
		rounds, runtime.NumCPU(), time.Now().Format(time.DateOnly))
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
