package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/topic"
	anygroup "github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// groupKind puts RocketMQ's groups beside the groups of other protocols.
var groupKind = anygroup.Kind{Name: "rocketmq", Survey: surveyGroups, Reset: resetGroup, Delete: deleteGroup}

func surveyGroups(ctx context.Context, v *broker.VHost) (all []*anygroup.Group) {
	list, finder, used := groups.Survey(ctx, v), topic.NewFinder(v), map[*topic.Partition]bool{}
	for _, g := range list {
		used[deadLettersOf(finder, g)] = true
		for _, at := range g.Positions {
			used[finder.OfStream(at.Stream, at.Number)] = true
		}
	}
	delete(used, nil)
	topic.FindEnds(ctx, slices.Collect(maps.Keys(used)))
	for _, g := range list {
		all = append(all, describeGroup(v, finder, g))
	}
	return all
}

// deadLettersOf returns the queue of a group's dead letters; nil if it has had none.
func deadLettersOf(f *topic.Finder, g *groups.Group) *topic.Partition {
	return f.InTopic(deadLetterPrefix+g.Name, 0)
}

// describeGroup returns g in the form for all kinds. finder has the ends of its partitions.
func describeGroup(v *broker.VHost, finder *topic.Finder, g *groups.Group) *anygroup.Group {
	one := &anygroup.Group{Name: g.Name, Members: len(g.Members)}
	one.Visible = func(r *rest.Request) bool {
		return r.CanMonitor() || broker.Access{VHost: v, User: r.User}.MayRead(auth.Queue, one.Name) == nil
	}
	topics := map[string]bool{} // true: a member subscribes to it
	for _, m := range g.Members {
		for _, s := range m.Subscriptions {
			if !isRetryTopic(s.Topic) { // it may not exist
				topics[s.Topic] = true
			}
		}
	}
	broadcasts := slices.ContainsFunc(g.Members, func(m groups.Member) bool { return m.Broadcasts })
	if broadcasts {
		one.Type = "broadcasting"
	} else {
		one.Disagreement = disagreement(g.Members)
	}
	subscribes := len(topics) > 0 // a pull consumer need not name its topics
	for _, at := range g.Positions {
		if in := finder.OfStream(at.Stream, at.Number); in != nil {
			p := anygroup.PositionAt(topic.Position{Partition: in, Committed: at.Next})
			subscribed := topics[p.Topic]
			p.Client, p.Left = at.Client, broadcasts || subscribes && !subscribed && !isRetryTopic(p.Topic)
			one.Positions, topics[p.Topic] = append(one.Positions, p), subscribed
		}
	}
	one.Topics = slices.Sorted(maps.Keys(topics))
	if p := deadLettersOf(finder, g); p != nil && p.EndKnown {
		one.DeadLetters = anygroup.DeadLetters{Topic: p.Topic, Messages: p.End - p.First, Newest: p.Newest}
	}
	return one
}

// resetGroup sets the offsets of a group without members.
func resetGroup(a broker.Access, g *anygroup.Group, moves []anygroup.Move, dryRun bool) error {
	if err := a.MayRead(auth.Queue, g.Name); err != nil {
		return err
	}
	if g.Members > 0 {
		return apiError(groups.InUse)
	}
	if dryRun {
		return nil
	}
	r := &groups.Request{Operation: groups.Reset, Group: g.Name}
	for _, m := range moves {
		r.Offsets = append(r.Offsets, groups.OffsetIn(m.In, m.To))
	}
	return changeGroup(a, r)
}

// deleteGroup deletes the offsets of a group without members. Its topics for retries and dead letters stay.
func deleteGroup(a broker.Access, name string) error {
	done, err := a.Admit(admission.DeleteGroup, name)
	if err := cmp.Or(err, a.MayConfigure(auth.Queue, name)); err != nil {
		return err
	}
	return done(changeGroup(a, &groups.Request{Operation: groups.Delete, Group: name}))
}

func changeGroup(a broker.Access, r *groups.Request) error {
	ctx, cancel := a.VHost.Broker().StreamContext()
	defer cancel()
	r.User = a.User.UserName
	return apiError(groups.Coordinate(ctx, a.VHost, r).Code)
}

// apiError returns the error for a code, with the status that the API needs.
func apiError(code groups.Code) error {
	if code == groups.InUse {
		return rest.Conflict(errors.New(code.Err().(*amqp.Error).Text))
	}
	return code.Err()
}
