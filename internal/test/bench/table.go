package main

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A table collects the figures of all runs. A round runs each case once on each broker. A missing value is NaN.
type table struct {
	brokers []*broker
	figures map[cell]map[int]figure // by round
	faults  []string
	lacking map[cell]bool // the cases whose protocol another build does not have; the row is 0
}

// A cell identifies a table cell: row i of a case, for a broker.
type cell struct {
	name   string
	row    int
	broker string
}

func (t *table) add(c cell, round int, f figure) {
	if math.IsNaN(f.value) {
		return
	}
	if t.figures == nil {
		t.figures = make(map[cell]map[int]figure)
	}
	if t.figures[c] == nil {
		t.figures[c] = make(map[int]figure)
	}
	t.figures[c][round] = f
}

// median returns the median of values, which it sorts, or NaN if there are none.
func median(values []float64) float64 {
	n := len(values)
	if n == 0 {
		return math.NaN()
	}
	slices.Sort(values)
	return (values[(n-1)/2] + values[n/2]) / 2
}

// median returns the median of a field of a cell's figures.
func (t *table) median(c cell, field func(figure) float64) float64 {
	var values []float64
	for _, f := range t.figures[c] {
		values = append(values, field(f))
	}
	return median(values)
}

// value returns the median of a cell's values.
func (t *table) value(c cell) float64 {
	return t.median(c, func(f figure) float64 { return f.value })
}

// ratios returns Warren's value divided by another broker's, for each round in which both have one. The two ran
// directly after each other, so their ratio depends less on the state of the machine than either value.
func (t *table) ratios(name string, row int, other string) (all []float64) {
	for round, w := range t.figures[cell{name, row, warrenName}] {
		if o := t.figures[cell{name, row, other}][round]; o.value > 0 {
			all = append(all, w.value/o.value)
		}
	}
	return all
}

// peers returns the names of the other builds of Warren.
func (t *table) peers() (names []string) {
	for _, b := range t.brokers {
		if b.name != warrenName && b.name != rabbitName && !b.isYardstick() {
			names = append(names, b.name)
		}
	}
	return names
}

// ran returns those of the names for which there is a figure.
func (t *table) ran(names ...string) (have []string) {
	for _, name := range names {
		for c := range t.figures {
			if c.broker == name {
				have = append(have, name)
				break
			}
		}
	}
	return have
}

// A column has a heading, and a function that returns its text for row i of a case.
type column struct {
	heading string
	text    func(c *benchCase, i int) string
}

// columns returns the table's columns, except those of brokers without any figure.
func (t *table) columns() []column {
	value := func(c *benchCase, i int, name string) float64 { return t.value(cell{c.name, i, name}) }
	all := []column{
		{"case", func(c *benchCase, i int) string { return c.rows[i].title(c.name) }},
		{"unit", func(c *benchCase, i int) string { return c.rows[i].unit }},
	}
	brokers := t.ran(slices.Concat([]string{warrenName}, t.peers(), []string{rabbitName})...)
	for _, name := range append(brokers, t.ran(yardsticks...)...) {
		all = append(all, column{name, func(c *benchCase, i int) string { return number(value(c, i, name)) }})
		if name == warrenName || !slices.Contains(brokers, warrenName) {
			continue
		}
		format := number
		if name == rabbitName {
			format = fraction
		}
		all = append(all, column{"Warren/" + name, func(c *benchCase, i int) string {
			return format(median(t.ratios(c.name, i, name)))
		}})
	}
	all = append(all,
		column{"goal", func(c *benchCase, i int) string { return c.rows[i].goal.String() }},
		column{"met", func(c *benchCase, i int) string {
			return c.rows[i].goal.met(value(c, i, warrenName),
				median(t.ratios(c.name, i, c.rival())), median(t.ratios(c.name, i, relayName)))
		}})
	for _, name := range brokers {
		all = append(all, column{name + " /s", func(c *benchCase, i int) string {
			return rate(t.median(cell{c.name, i, name}, func(f figure) float64 { return f.rate }))
		}})
	}
	return append(all,
		t.joined("generator", brokers, func(f figure) float64 { return f.client }),
		t.joined("other CPUs", brokers, func(f figure) float64 { return f.other }))
}

// joined returns a column with a field of all brokers' figures.
func (t *table) joined(heading string, brokers []string, field func(figure) float64) column {
	return column{heading, func(c *benchCase, i int) string {
		var texts []string
		applies := false
		for _, name := range brokers {
			v := t.median(cell{c.name, i, name}, field)
			texts, applies = append(texts, number(v)), applies || v > 0
		}
		if !applies {
			return absent
		}
		return strings.Join(texts, " / ")
	}}
}

// evenPace is the highest number of messages per write at which a load still counts as evenly paced.
const evenPace = 1.05

// markdown returns the table in the format for printing and for the documentation.
func (t *table) markdown(chosen []benchCase) string {
	var s strings.Builder
	for _, b := range t.brokers {
		if !b.isYardstick() {
			fmt.Fprintf(&s, "%s, ", b.title)
		}
	}
	fmt.Fprintf(&s, "%d CPUs, %s, %s.\n\n", runtime.NumCPU(), runtime.Version(), time.Now().Format(time.DateOnly))
	columns := t.columns()
	lines := [][]string{nil}
	for _, col := range columns {
		lines[0] = append(lines[0], col.heading)
	}
	for _, c := range chosen {
		for i := range c.rows {
			var line []string
			for _, col := range columns {
				line = append(line, col.text(&c, i))
			}
			lines = append(lines, line)
		}
	}
	writeAligned(&s, lines, 2)
	for _, c := range chosen {
		for _, b := range t.brokers {
			if n := t.median(cell{c.name, 0, b.name}, func(f figure) float64 { return f.perWrite }); n > evenPace {
				fmt.Fprintf(&s, "\nUneven: %s, %s: the generator was late, and wrote %.2f messages at a time.\n",
					c.name, b.name, n)
			}
		}
	}
	if len(t.ran(jetStreamName)) > 0 {
		s.WriteString("\nJetStream has three replicas, but no TLS between its nodes and no sync before a confirm.\n")
	}
	for _, f := range t.faults {
		fmt.Fprintf(&s, "\nFailed: %s\n", strings.TrimSpace(f))
	}
	return s.String()
}

// writeAligned writes lines, beginning with the heading, as a Markdown table that is also readable as plain text.
// The first left columns are aligned left, and the others right.
func writeAligned(s *strings.Builder, lines [][]string, left int) {
	width := make([]int, len(lines[0]))
	for _, l := range lines {
		for i, v := range l {
			width[i] = max(width[i], len([]rune(v)), 3)
		}
	}
	for n, l := range lines {
		for i, v := range l {
			pad := strings.Repeat(" ", width[i]-len([]rune(v)))
			if i < left {
				fmt.Fprintf(s, "| %s%s ", v, pad)
			} else {
				fmt.Fprintf(s, "| %s%s ", pad, v)
			}
		}
		s.WriteString("|\n")
		if n > 0 {
			continue
		}
		for i, w := range width {
			if i < left {
				fmt.Fprintf(s, "|-%s-", strings.Repeat("-", w))
			} else {
				fmt.Fprintf(s, "|-%s:", strings.Repeat("-", w))
			}
		}
		s.WriteString("|\n")
	}
}

const absent = "–"

// number formats v with three significant digits, or more before the decimal point.
func number(v float64) string {
	switch {
	case math.IsNaN(v):
		return absent
	case v >= 100:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v >= 10:
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

// rate formats a number per second with thousands separators.
func rate(v float64) string {
	if v == 0 || math.IsNaN(v) {
		return absent
	}
	s := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// fraction formats a ratio, as a fraction of one if it is less than that.
func fraction(ratio float64) string {
	switch {
	case ratio <= 0:
		return absent
	case ratio < 1:
		return "1/" + strconv.FormatFloat(1/ratio, 'f', 1, 64)
	}
	return number(ratio)
}

// String formats a goal for its column.
func (g goal) String() string {
	switch {
	case g.limit > 0:
		return "≤ " + strconv.FormatFloat(g.limit, 'g', -1, 64)
	case g.ratio > 0:
		return strconv.FormatFloat(g.ratio, 'g', -1, 64) + " ×"
	case g.relays > 0:
		return strconv.FormatFloat(g.relays, 'g', -1, 64) + " relays"
	case g.share == 1:
		return "≤ 1"
	case g.share > 0:
		return "1/" + strconv.FormatFloat(g.share, 'g', -1, 64)
	}
	return absent
}

// met returns "yes", "no", or a mark if that is unknown, for Warren's value and its ratios to the rival and relay.
func (g goal) met(value, toRival, toRelay float64) string {
	used := math.NaN() // share of the allowance
	switch {
	case g.limit > 0:
		used = value / g.limit
	case g.ratio > 0:
		used = toRival / g.ratio
	case g.relays > 0:
		used = toRelay / g.relays
	case g.share > 0:
		used = toRival * g.share
	}
	switch {
	case math.IsNaN(used):
		return absent
	case used <= 1:
		return "yes"
	}
	return "no"
}

// Marks around the table in the document.
const (
	tableBegin = "<!-- table of make bench: begin -->\n"
	tableEnd   = "<!-- table of make bench: end -->\n"
)

// writeDoc puts a table between the marks of a page. The page's path is relative to the repository's root.
func writeDoc(page, text string) error {
	root, err := moduleRoot()
	if err != nil {
		return err
	}
	path := filepath.Join(root, page)
	doc, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	out, err := replaceTable(string(doc), text)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return os.WriteFile(path, []byte(out), 0o644)
}

// replaceTable returns doc with text between the two marks.
func replaceTable(doc, text string) (string, error) {
	before, rest, ok1 := strings.Cut(doc, tableBegin)
	_, after, ok2 := strings.Cut(rest, tableEnd)
	if !ok1 || !ok2 {
		return "", fmt.Errorf("the marks around the table are missing")
	}
	return before + tableBegin + "\n" + strings.TrimSpace(text) + "\n\n" + tableEnd + after, nil
}
