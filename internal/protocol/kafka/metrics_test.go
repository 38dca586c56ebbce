package kafka

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

func TestSeriesOfGroupsAreBoundedForEachVHost(t *testing.T) {
	greedy, other := new(broker.VHost), &groups.Report{VHost: new(broker.VHost)}
	var list []*groups.Report
	for range seriesMax + 5 {
		list = append(list, &groups.Report{VHost: greedy})
	}
	shown, omitted := mostLagging(append(list, other))
	if len(shown) != seriesMax+1 || omitted != 5 || !slices.Contains(shown, other) {
		t.Errorf("%d groups are shown, and %d omitted", len(shown), omitted)
	}
}
