package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const module = "github.com/warrenmq/warren/"

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.Package, module) + " " + id.Test)
}

// durations returns a line for each package and each test that has run, the slowest first.
func durations(runs []*run) string {
	type row struct {
		run string
		result
	}
	var rows []row
	for _, r := range runs {
		for _, res := range r.results {
			if res.action != "skip" {
				rows = append(rows, row{r.name, res})
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b row) int { return cmp.Compare(b.seconds, a.seconds) })
	var text strings.Builder
	for _, r := range rows {
		fmt.Fprintf(&text, "%8.2f s  %-10s  %s\n", r.seconds, r.run, r.testID)
	}
	return text.String()
}

// outcomes returns one result for each test and package. A failure in any run counts, and a skip only if no run has
// passed the test. The reason for a skip is that of the first run.
func outcomes(runs []*run) map[testID]result {
	rank := map[string]int{"skip": 1, "pass": 2, "fail": 3}
	all := map[testID]result{}
	for _, r := range runs {
		for _, res := range r.results {
			if rank[res.action] > rank[all[res.testID].action] {
				all[res.testID] = res
			}
		}
	}
	return all
}

// summary returns the numbers of tests, the tests that were skipped, and the failures.
func summary(runs []*run) string {
	counts := map[string]int{}
	var failed []string
	lacking, optional := map[string][]string{}, map[string][]string{} // tests by reason
	for id, res := range outcomes(runs) {
		if id.Test != "" {
			counts[res.action]++
		}
		switch {
		case res.action == "fail":
			failed = append(failed, "  "+id.String()+"\n")
		case res.reason == "": // the test has passed, or it is an input that a fuzz target ignores
		case strings.HasPrefix(res.reason, "needs "):
			lacking[res.reason] = append(lacking[res.reason], id.String())
		default:
			optional[res.reason] = append(optional[res.reason], id.String())
		}
	}
	text := fmt.Sprintf("%d passed, %d failed, %d skipped\n", counts["pass"], counts["fail"], counts["skip"])
	text += list("Skipped, because they run only on request or do not apply:", optional)
	text += cmp.Or(list("Skipped, because this machine lacks something:", lacking),
		"\nNo test was skipped because this machine lacks something.\n")
	if failed != nil {
		slices.Sort(failed)
		text += "\nFailed:\n" + strings.Join(failed, "")
	}
	return text
}

// list returns a title, and each reason with its tests. It returns "" if there are none.
func list(title string, tests map[string][]string) string {
	if len(tests) == 0 {
		return ""
	}
	text := "\n" + title + "\n"
	for _, reason := range slices.Sorted(maps.Keys(tests)) {
		slices.Sort(tests[reason])
		text += "  " + reason + "\n      " + strings.Join(tests[reason], "\n      ") + "\n"
	}
	return text
}
