package protocol

import (
	"fmt"
	"testing"
)

// Publishes are reported in order, in runs of the same outcome, and only when all their queues have answered.
func TestConfirmsReportRuns(t *testing.T) {
	var c Confirms
	expect := func(want string) {
		t.Helper()
		got := ""
		c.Report(func(first, last uint64, o Outcome) { got += fmt.Sprintf("%d-%d:%d ", first, last, o) })
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, queues := range []int{1, 0, 1, 2, 2, 2, 1, 2} {
		c.Add(queues)
	}
	for _, a := range []refusal{
		{3, Failed}, {4, Failed}, {4, Accepted}, {5, Rejected}, {5, Failed}, {6, Accepted}, {6, Rejected},
		{7, Accepted}, {8, Accepted},
	} {
		c.Resolve(a.number, a.outcome)
	}
	expect("")
	c.Resolve(1, Accepted)
	expect("1-2:0 3-4:1 5-6:3 7-7:0 ")
	expect("")
	c.Resolve(8, Accepted)
	expect("8-8:0 ")
}
