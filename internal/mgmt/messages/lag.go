package messages

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// The list of everything that reads streams, with its lag. The calls are Warren's own. Each node contributes the
// subscriptions and streams that it leads, the protocols' groups that it coordinates, and the consumers connected to
// it.

// A Reader is a group, a subscription or a consumer, with its position in a stream.
type Reader struct {
	Kind                string // group, subscription, consumer, or a ReaderSource's own
	VHost, Stream, Name string
	User                string // of a consumer, of a stored offset that is not shared, or a group's creator
	connection, client  string // of a consumer
	Position            connection.Position
	Known               bool // position is valid
}

// A ReaderSource returns further readers of some streams, as far as this node knows them and the user may see them.
type ReaderSource func(r *rest.Request, streams []*broker.Queue) []Reader

// lag has the calls of this file.
type lag []ReaderSource

func (l lag) listLag(r *rest.Request) error {
	var streams []*broker.Queue
	for _, v := range r.ReadableVHosts() {
		for q := range v.Table().Queues() {
			if q.Stream {
				streams = append(streams, broker.QueueOf(q))
			}
		}
	}
	return l.writeLag(r, streams)
}

// writeLag responds with the readers of some streams, from all nodes.
func (l lag) writeLag(r *rest.Request, streams []*broker.Queue) error {
	all := consumersOf(r, streams)
	for _, source := range l {
		all = append(all, source(r, streams)...)
	}
	for _, q := range streams {
		all = append(all, groupsOf(q)...)
		all = append(all, subscriptionsOf(r, q)...)
	}
	slices.SortStableFunc(all, func(a, b Reader) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream),
			cmp.Compare(a.User, b.User))
	})
	return rest.WriteMergedList(r, view.Source[Reader]{
		Items: all,
		Name:  func(x Reader) string { return x.Name },
		Put:   writeReader,
	})
}

// groupsOf returns the stored offsets of a stream, if this node leads the stream.
func groupsOf(q *broker.Queue) (all []Reader) {
	if q.StatsSnapshot().Proxied {
		return nil
	}
	records, _ := q.AsStream().TrackingRecords()
	cfg, end := q.Config(), q.StatsSnapshot().Stream.Next
	for _, m := range records {
		if m.Kind != chunk.Offset {
			continue
		}
		next := end // a client may store any offset
		if m.Value < end {
			next = m.Value + 1
		}
		all = append(all, Reader{Kind: "group", VHost: cfg.VHost, Stream: cfg.Name, Name: m.Reference, User: m.Owner,
			Position: connection.Position{Offset: next, Lag: end - next}, Known: true})
	}
	return all
}

// subscriptionsOf returns the subscriptions of a stream that this node leads. The node that has the client's request
// adds the subscriptions that no running node leads.
func subscriptionsOf(r *rest.Request, stream *broker.Queue) (all []Reader) {
	for _, q := range stream.Subscriptions() {
		at := r.Copies(q)
		if at.Leader != r.Node() && (r.Forwarded() || at.State() != "down") {
			continue
		}
		cfg, s := q.Config(), q.StatsSnapshot().Subscription
		all = append(all, Reader{Kind: "subscription", VHost: cfg.VHost, Stream: cfg.Subscribed.Stream, Name: cfg.Name,
			Position: connection.Position{Offset: s.Offset, Lag: s.Lag()}, Known: s.Known && at.Leader == r.Node()})
	}
	return all
}

// consumersOf returns this node's active consumers of some streams, whoever their users are, as a queue's
// consumer_details does. It leaves out the members of groups over AMQP 0-9-1, whose offsets the broker stores.
func consumersOf(r *rest.Request, streams []*broker.Queue) (all []Reader) {
	if len(streams) == 0 {
		return nil
	}
	type streamName struct{ vhost, name string }
	wanted := make(map[streamName]bool, len(streams))
	for _, q := range streams {
		wanted[streamName{q.Config().VHost, q.Config().Name}] = true
	}
	for _, client := range r.Broker().Clients.All() {
		for _, c := range connection.ConsumersOf(client) {
			if !wanted[streamName{c.VHost, c.Queue}] || !c.Active || c.Single && c.Channel != 0 {
				continue
			}
			x := Reader{Kind: "consumer", VHost: c.VHost, Stream: c.Queue, Name: c.Tag,
				Position: c.Position, Known: true}
			if r.CanSeeClientsOf(c.User) {
				x.User, x.connection, x.client = c.User, c.Connection, c.ClientName
			}
			all = append(all, x)
		}
	}
	return all
}

func writeReader(e *view.Encoder, x Reader) {
	e.String("kind", x.Kind)
	e.String("name", x.Name)
	e.String("vhost", x.VHost)
	e.String("stream", x.Stream)
	if x.User != "" {
		e.String("user", x.User)
	}
	if x.connection != "" {
		e.String("connection_name", x.connection)
		clients.WriteClientName(e, x.client)
	}
	if x.Known {
		e.Int("offset", int64(x.Position.Offset))
		e.Int("lag", int64(x.Position.Lag))
	}
}
