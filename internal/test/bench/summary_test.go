package main

import (
	"slices"
	"strings"
	"testing"
)

// TestSummaryRows checks that the table in README.md has its figures from cases with default settings.
func TestSummaryRows(t *testing.T) {
	chosen := forSummary(cases)
	for _, r := range summaryRows {
		c, i := r.find(chosen)
		countsWrites := slices.ContainsFunc(c.rows, func(r row) bool { return r.unit == perPayload })
		switch {
		case r.title == "":
		case i < 0:
			t.Errorf("no case has the row %q", r.title)
		case c.setup != setup{mqtt: c.setup.mqtt, kafka: c.setup.kafka}:
			t.Errorf("%s changes settings", c.name)
		case r.copies > 0 && !countsWrites:
			t.Errorf("%s does not count the bytes that are written", c.name)
		}
	}
}

func TestSummary(t *testing.T) {
	chosen := []benchCase{{name: "a", rows: []row{{unit: cpuPerMillion}, writtenRow}}}
	rows := []summaryRow{{"{backlog} messages", "a", "s", 3}}
	for _, tt := range []struct {
		name    string
		rabbit  []float64
		written float64
		want    string
	}{
		{"all is written", []float64{30}, 3.1, "Warren 1, RabbitMQ 1."},
		{"the figures", []float64{30}, 3.1, "| 2,000 messages | RabbitMQ | 30.0 s | 2.00 s | 0.07 |"},
		{"Warren is behind", []float64{1}, 3.1, "| 1.00 s | 2.00 s | **2.00** |"},
		{"a copy is not written", []float64{30}, 2.1, "Warren wrote 2.10 times the payload, and the row needs 3"},
		{"a broker has failed", nil, 3.1, "RabbitMQ has no figure"},
	} {
		tab := tableOf(series{warrenName, []float64{1, 2, 9}}, series{rabbitName, tt.rabbit})
		tab.add(cell{"a", 1, warrenName}, 0, figure{value: tt.written})
		got, err := tab.summary(rows, chosen, 3, options{backlog: 2000})
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(squeezed(got), tt.want) {
			t.Errorf("%s: want %q in\n%s", tt.name, tt.want, got)
		}
	}
}
