package kafka

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

var groupStates = []groups.State{
	groups.Empty, groups.Preparing, groups.Completing, groups.Assigning, groups.Reconciling, groups.Stable,
}

// writeMetrics writes the metrics of the groups that this node coordinates: for each group, or for each vhost. So each
// series comes from one node.
func writeMetrics(p *metrics.Page, vhosts []*broker.VHost, perObject bool) {
	vhosts = slices.DeleteFunc(vhosts, func(v *broker.VHost) bool {
		q := groups.Coordinator(v)
		return q == nil || !q.Leads()
	})
	if len(vhosts) == 0 {
		return
	}
	writeTransactions(p, vhosts)
	list, complete := groups.Led(context.Background(), vhosts)
	totals := map[*broker.VHost]*groupTotals{}
	for _, g := range list {
		if totals[g.VHost] == nil {
			totals[g.VHost] = &groupTotals{byState: map[groups.State]int{}}
		}
		totals[g.VHost].add(g)
	}
	for _, v := range vhosts {
		if totals[v] == nil && complete { // otherwise the groups may merely be unknown
			totals[v] = &groupTotals{}
		}
	}
	vhosts = slices.DeleteFunc(vhosts, func(v *broker.VHost) bool { return totals[v] == nil })

	p.Family("warren_kafka_groups", metrics.Gauge, "Kafka's groups in each state.")
	for _, v := range vhosts {
		for _, state := range groupStates {
			p.Labelled(float64(totals[v].byState[state]), "vhost", v.Name, "state", string(state))
		}
	}
	if perObject {
		eachGroup(p, list)
		return
	}
	p.Family(groupMembers, metrics.Gauge, groupMembersHelp)
	for _, v := range vhosts {
		p.Labelled(float64(totals[v].members), "vhost", v.Name)
	}
	p.Family(groupLag, metrics.Gauge, groupLagHelp)
	for _, v := range vhosts {
		p.Labelled(float64(totals[v].highestLag), "vhost", v.Name)
	}
}

func writeTransactions(p *metrics.Page, vhosts []*broker.VHost) {
	p.Family("warren_kafka_oldest_transaction_age_seconds", metrics.Gauge,
		"Age of the oldest open transaction of Kafka's producers; 0 if there is none.")
	for _, v := range vhosts {
		_, age := oldestTransaction(v)
		p.Labelled(age.Seconds(), "vhost", v.Name)
	}
}

const (
	groupMembers, groupMembersHelp = "warren_kafka_group_members", "Members of Kafka's groups."

	groupLag     = "warren_kafka_group_offset_lag"
	groupLagHelp = "Offsets from a group's committed offset to the end of a partition. The total is the highest lag."
)

// groupTotals sums up the groups of a vhost.
type groupTotals struct {
	byState    map[groups.State]int
	members    int
	highestLag uint64
}

func (t *groupTotals) add(g *groups.Report) {
	t.byState[g.State]++
	t.members += len(g.Members)
	t.highestLag = max(t.highestLag, highestLag(g))
}

func highestLag(g *groups.Report) (highest uint64) {
	for _, at := range g.Positions {
		lag, _ := at.Lag()
		highest = max(highest, lag)
	}
	return highest
}

// seriesMax is the most series that the groups of a vhost have together. Any reader can create groups, and Prometheus
// keeps each series for hours.
const seriesMax = 20_000

// mostLagging returns the groups that fit in seriesMax, and the number of all others. The highest lags go first.
func mostLagging(list []*groups.Report) (shown []*groups.Report, omitted int) {
	lags := make(map[*groups.Report]uint64, len(list))
	for _, g := range list {
		lags[g] = highestLag(g)
	}
	byLag := slices.Clone(list)
	slices.SortStableFunc(byLag, func(a, b *groups.Report) int { return cmp.Compare(lags[b], lags[a]) })
	series, fits := map[*broker.VHost]int{}, map[*groups.Report]bool{}
	for _, g := range byLag {
		if n := series[g.VHost] + 1 + 2*len(g.Positions); n <= seriesMax {
			series[g.VHost], fits[g] = n, true
		}
	}
	return slices.DeleteFunc(list, func(g *groups.Report) bool { return !fits[g] }), len(list) - len(fits)
}

func eachGroup(p *metrics.Page, list []*groups.Report) {
	list, omitted := mostLagging(list)
	if omitted > 0 {
		p.Family("warren_kafka_groups_omitted", metrics.Gauge, "Groups without series: their vhost has too many.")
		p.Labelled(float64(omitted), "limit", strconv.Itoa(seriesMax))
	}
	p.Family(groupMembers, metrics.Gauge, groupMembersHelp)
	for _, g := range list {
		p.Labelled(float64(len(g.Members)), "vhost", g.VHost.Name, "group", g.Name)
	}
	positions := func(value func(groups.Position) (uint64, bool)) {
		for _, g := range list {
			for _, at := range g.Positions {
				if v, ok := value(at); ok {
					p.Labelled(float64(v), "vhost", g.VHost.Name, "group", g.Name, "topic", at.Topic,
						"partition", strconv.Itoa(at.Index), "queue", at.Stream.Name())
				}
			}
		}
	}
	p.Family("warren_kafka_group_offset", metrics.Gauge, "Offset that a group has committed: that of its next record.")
	positions(func(at groups.Position) (uint64, bool) { return uint64(at.Committed), at.Committed >= 0 })
	p.Family(groupLag, metrics.Gauge, groupLagHelp)
	positions(groups.Position.Lag)
}
