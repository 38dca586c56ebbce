package kafka

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// groupKind puts Kafka's groups beside the groups of other protocols.
var groupKind = anygroup.Kind{Name: "kafka", Survey: surveyGroups, Reset: resetGroup, Delete: removeGroup}

func surveyGroups(ctx context.Context, v *broker.VHost) (all []*anygroup.Group) {
	list, _ := groups.Led(ctx, []*broker.VHost{v})
	for _, g := range list {
		// The closure outlasts the survey, so it keeps only what the permissions depend on.
		owner := &groups.Report{VHost: v, Group: groups.Group{Name: g.Name, Creator: g.Creator, Shared: g.Shared}}
		one := &anygroup.Group{
			Name: g.Name, Type: g.Type(), User: g.Creator, Topics: g.Topics(), Members: len(g.Members),
			Rebalancing: g.State != groups.Stable && g.State != groups.Empty, Generation: g.Generation,
			Visible: func(r *rest.Request) bool { return maySeeGroup(r, owner) },
		}
		if g.IsShare() {
			one.Prefix = groups.SubscriptionName(g.Name, "")
		}
		assigns := slices.ContainsFunc(g.Positions, func(at groups.Position) bool { return at.Member != nil })
		for _, at := range g.Positions {
			p := anygroup.PositionAt(at.Position)
			p.Left = assigns && at.Member == nil
			if at.Member != nil {
				p.Client = cmp.Or(at.Member.ClientID, at.Member.ID)
			}
			one.Positions = append(one.Positions, p)
		}
		all = append(all, one)
	}
	return all
}

// resetGroup commits offsets from outside the group, as kafka-consumer-groups does. So the group must have no members.
func resetGroup(a broker.Access, g *anygroup.Group, moves []anygroup.Move, dryRun bool) error {
	if g.Members > 0 {
		return rest.Conflict(groups.ErrInUse)
	}
	var offsets []groups.Offset
	for _, m := range moves {
		o := groups.OffsetIn(m.In)
		o.Next = m.To
		offsets = append(offsets, o)
	}
	return apiError(groups.Reset(a, g.Name, offsets, dryRun))
}

func removeGroup(a broker.Access, name string) error { return apiError(groups.Delete(a, name)) }
