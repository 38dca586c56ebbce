package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// tolerance is the highest accepted ratio of Warren's CPU time to a peer's.
const tolerance = 1.05

// forCheck returns those cases that the check runs. Each run gets a new process, so that the luck of one process with
// its memory and threads does not decide all pairs.
func forCheck(all []benchCase) (checked []benchCase) {
	for _, c := range all {
		if c.checked {
			c.fresh = true
			checked = append(checked, c)
		}
	}
	return checked
}

// suspectFactor multiplies the number of rounds for a case that fails at first. On a shared machine the ratios of a few
// rounds scatter by more than the tolerance, so some of twenty cases would always fail.
const suspectFactor = 5

// suspects returns the cases that fail the check with their figures so far.
func (t *table) suspects(chosen []benchCase) []benchCase {
	return slices.DeleteFunc(slices.Clone(chosen), func(c benchCase) bool {
		_, err := t.check([]benchCase{c})
		return err == nil
	})
}

// check compares Warren with each peer in the rows of CPU time. It returns a table of the ratios, and an error if a
// median is above the tolerance or cannot be computed.
func (t *table) check(chosen []benchCase) (string, error) {
	lines := [][]string{{"case", "peer", "pairs", "median", "lowest", "middle half", "highest", "verdict"}}
	var failed []string
	for _, c := range chosen {
		for i, r := range c.rows {
			if r.unit != cpuPerMillion && r.unit != cpuPerPair {
				continue
			}
			for _, peer := range t.peers() {
				if t.lacking[cell{c.name, 0, peer}] {
					continue
				}
				line, ok := judge(t.ratios(c.name, i, peer))
				lines = append(lines, append([]string{r.title(c.name), peer}, line...))
				if !ok {
					failed = append(failed, r.title(c.name))
				}
			}
		}
	}
	var s strings.Builder
	writeAligned(&s, lines, 2)
	switch {
	case len(lines) == 1:
		return "", errors.New("nothing was compared")
	case len(failed) > 0:
		return s.String(), fmt.Errorf("not within %g times the peer's CPU: %s", tolerance, strings.Join(failed, ", "))
	}
	return s.String(), nil
}

// judge returns the columns from "pairs" on for the ratios of one row, and whether the row passes.
func judge(ratios []float64) (columns []string, ok bool) {
	n := len(ratios)
	if n == 0 {
		return []string{"0", absent, absent, absent, absent, "no figure"}, false
	}
	ratios = slices.Sorted(slices.Values(ratios))
	at := func(i int) string { return fmt.Sprintf("%.3f", ratios[i]) }
	middle, verdict := median(ratios), "worse"
	ok = middle <= tolerance
	if ok {
		verdict = "ok"
	}
	return []string{
		fmt.Sprint(n), fmt.Sprintf("%.3f", middle), at(0), at(n/4) + " to " + at(n-1-n/4), at(n - 1), verdict,
	}, ok
}
