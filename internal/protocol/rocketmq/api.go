package rocketmq

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// groupKind puts RocketMQ's groups beside the groups of other protocols.
var groupKind = anygroup.Kind{Name: "rocketmq", Survey: surveyGroups, Reset: resetGroup}

func surveyGroups(ctx context.Context, v *broker.VHost) (all []*anygroup.Group) {
	list, finder, used := groups.Survey(ctx, v), topic.NewFinder(v), map[*topic.Partition]bool{}
	for _, g := range list {
		for _, at := range g.Positions {
			used[finder.OfStream(at.Stream, at.Number)] = true
		}
	}
	delete(used, nil)
	topic.FindEnds(ctx, slices.Collect(maps.Keys(used)))
	for _, g := range list {
		one := &anygroup.Group{Name: g.Name, Members: g.Members, Topics: slices.DeleteFunc(g.Topics, isRetryTopic)}
		if g.Broadcasts {
			one.Type = "broadcasting"
		}
		for _, at := range g.Positions {
			if p := finder.OfStream(at.Stream, at.Number); p != nil {
				lag, known := topic.Position{Partition: p, Committed: at.Next}.Lag()
				one.Topics = append(one.Topics, cmp.Or(p.Topic, at.Stream))
				one.Positions = append(one.Positions, anygroup.Position{
					Topic: cmp.Or(p.Topic, at.Stream), Partition: p.Index, Stream: at.Stream,
					Offset: at.Next, Lag: lag, Unknown: !known, Client: at.Client,
				})
			}
		}
		all = append(all, one)
	}
	return all
}

// resetGroup sets the offsets of a group without members.
func resetGroup(a broker.Access, g *anygroup.Group, moves []anygroup.Move, dryRun bool) error {
	if err := a.MayRead(auth.Queue, g.Name); err != nil {
		return err
	}
	if g.Members > 0 {
		return rest.Conflict(groups.InUse.Err())
	}
	if dryRun {
		return nil
	}
	r := &groups.Request{Operation: groups.Reset, Group: g.Name, User: a.User.UserName}
	for _, m := range moves {
		r.Offsets = append(r.Offsets, groups.OffsetIn(m.In, m.To))
	}
	ctx, cancel := a.VHost.Broker().StreamContext()
	defer cancel()
	return groups.Coordinate(ctx, a.VHost, r).Code.Err()
}
