package metrics

import (
	"context"
	"slices"
	"strconv"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/queue/coordinator"
)

var groupStates = []coordinator.State{
	coordinator.Empty, coordinator.Preparing, coordinator.Completing, coordinator.Stable,
}

// kafkaGroups writes the metrics of the groups that this node coordinates: for each group, or for each vhost. So each
// series comes from one node.
func (h *Handler) kafkaGroups(p *page, perObject bool, in filter) {
	vhosts := slices.DeleteFunc(h.vhosts(in), func(v *broker.VHost) bool {
		q := v.Coordinator()
		return q == nil || !q.Leads()
	})
	if len(vhosts) == 0 {
		return
	}
	groups, complete := broker.LedKafkaGroups(context.Background(), vhosts)
	totals := map[*broker.VHost]*groupTotals{}
	for _, g := range groups {
		if totals[g.VHost] == nil {
			totals[g.VHost] = &groupTotals{byState: map[coordinator.State]int{}}
		}
		totals[g.VHost].add(g)
	}
	for _, v := range vhosts {
		if totals[v] == nil && complete { // otherwise the groups may merely be unknown
			totals[v] = &groupTotals{}
		}
	}
	vhosts = slices.DeleteFunc(vhosts, func(v *broker.VHost) bool { return totals[v] == nil })

	p.family("warren_kafka_groups", gauge, "Kafka's groups in each state.")
	for _, v := range vhosts {
		for _, state := range groupStates {
			p.labelled(float64(totals[v].byState[state]), "vhost", v.Name, "state", string(state))
		}
	}
	if perObject {
		eachKafkaGroup(p, groups)
		return
	}
	p.family(groupMembers, gauge, groupMembersHelp)
	for _, v := range vhosts {
		p.labelled(float64(totals[v].members), "vhost", v.Name)
	}
	p.family(groupLag, gauge, groupLagHelp)
	for _, v := range vhosts {
		p.labelled(float64(totals[v].highestLag), "vhost", v.Name)
	}
}

const (
	groupMembers, groupMembersHelp = "warren_kafka_group_members", "Members of Kafka's groups."

	groupLag     = "warren_kafka_group_offset_lag"
	groupLagHelp = "Offsets from a group's committed offset to the end of a partition. The total is the highest lag."
)

// groupTotals sums up the groups of a vhost.
type groupTotals struct {
	byState    map[coordinator.State]int
	members    int
	highestLag uint64
}

func (t *groupTotals) add(g *broker.KafkaGroup) {
	t.byState[g.State]++
	t.members += len(g.Members)
	for _, at := range g.Positions {
		lag, _ := at.Lag()
		t.highestLag = max(t.highestLag, lag)
	}
}

func eachKafkaGroup(p *page, groups []*broker.KafkaGroup) {
	p.family(groupMembers, gauge, groupMembersHelp)
	for _, g := range groups {
		p.labelled(float64(len(g.Members)), "vhost", g.VHost.Name, "group", g.Name)
	}
	positions := func(value func(broker.KafkaPosition) (uint64, bool)) {
		for _, g := range groups {
			for _, at := range g.Positions {
				if v, ok := value(at); ok {
					p.labelled(float64(v), "vhost", g.VHost.Name, "group", g.Name, "topic", at.Topic,
						"partition", strconv.Itoa(at.Index), "queue", at.Stream.Name())
				}
			}
		}
	}
	p.family("warren_kafka_group_offset", gauge, "Offset that a group has committed: that of its next record.")
	positions(func(at broker.KafkaPosition) (uint64, bool) { return uint64(at.Committed), at.Committed >= 0 })
	p.family(groupLag, gauge, groupLagHelp)
	positions(broker.KafkaPosition.Lag)
}
