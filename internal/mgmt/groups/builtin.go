package groups

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

const subscriptionKind = "subscription"

// subscriptions is Kind.Survey. Every node knows all subscriptions, but only the positions of those that it leads.
func subscriptions(_ context.Context, v *broker.VHost) (all []*Group) {
	f := topic.NewFinder(v)
	for entry := range v.Table().NonSessionQueues() {
		if !entry.Subscription {
			continue
		}
		q := broker.QueueOf(entry)
		of := q.Config().Subscribed
		g := &Group{Name: q.Name(), Queue: q.Name(), Topics: []string{cmp.Or(of.SuperStream, of.Stream)}}
		for part := range q.Parts {
			g.Partitions++
			st, stream := part.StatsSnapshot(), part.Stream()
			if st.Proxied || stream == nil {
				continue
			}
			p := positionIn(f, stream)
			p.Offset, p.Lag, p.Unknown = int64(st.Subscription.Offset), st.Subscription.Lag(), !st.Subscription.Known
			p.Node, p.Queue = v.Broker().Node(), q.Name()
			if index, ok := part.PartitionIndex(); ok {
				p.Part = &index
			}
			g.Positions, g.Members = append(g.Positions, p), max(g.Members, st.Consumers)
		}
		all = append(all, g)
	}
	return all
}

// storedOffsets is Kind.Survey for the names under which consumers of streams have stored their offsets.
func storedOffsets(ctx context.Context, v *broker.VHost) (all []*Group) {
	f := topic.NewFinder(v)
	var byName map[string]*Group
	for entry := range v.Table().NonSessionQueues() {
		q := broker.QueueOf(entry)
		if !entry.Stream || !q.Leads() || ctx.Err() != nil {
			continue
		}
		records, _ := q.AsStream().TrackingRecords()
		records = slices.DeleteFunc(records, func(r chunk.TrackingRecord) bool { return r.Kind != chunk.Offset })
		if len(records) == 0 {
			continue
		}
		active, _ := q.AsStream().Groups()
		p, end := positionIn(f, q), q.StatsSnapshot().Stream.Next
		for _, r := range records {
			g := byName[r.Reference]
			if g == nil {
				g = &Group{Name: r.Reference}
				container.Put(&byName, r.Reference, g)
				all = append(all, g)
			}
			next := end // a client may store any offset
			if r.Value < end {
				next = r.Value + 1
			}
			p.Offset, p.Lag, p.User = int64(next), end-next, r.Owner
			g.Topics, g.Positions = append(g.Topics, p.Topic), append(g.Positions, p)
			if slices.Contains(active, r.Reference) {
				g.Members = 1
			}
		}
	}
	return all
}

func positionIn(f *topic.Finder, stream *broker.Queue) Position {
	p := Position{Topic: stream.Name(), Stream: stream.Name()}
	if in := f.OfStream(stream.Name(), stream.Number()); in != nil && in.Topic != "" {
		p.Topic, p.Partition = in.Topic, in.Index
	}
	return p
}
