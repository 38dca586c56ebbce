package messages

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// The list of everything that reads streams, with its lag. The calls are Warren's own. Each node contributes the
// subscriptions and streams that it leads, the protocols' groups that it coordinates, and the consumers connected to
// it.

// A reader is a group, a subscription or a consumer, with its position in a stream.
type reader struct {
	Kind                string // group, subscription, consumer, or a protocol's kind with _group
	VHost, Stream, Name string
	User                string // of a consumer, of a stored offset that is not shared, or a group's creator
	connection, client  string // of a consumer
	Position            connection.Position
	Known               bool // position is valid
}

func (api *API) listLag(r *rest.Request) error {
	var streams []*broker.Queue
	for _, v := range r.ReadableVHosts() {
		for q := range v.Table().NonSessionQueues() {
			if q.Stream {
				streams = append(streams, broker.QueueOf(q))
			}
		}
	}
	return api.writeLag(r, streams)
}

// writeLag responds with the readers of some streams, from all nodes.
func (api *API) writeLag(r *rest.Request, streams []*broker.Queue) error {
	all := consumersOf(r, streams)
	all = append(all, api.groupsOf(r, streams)...)
	for _, q := range streams {
		all = append(all, subscriptionsOf(r, q)...)
	}
	slices.SortStableFunc(all, func(a, b reader) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Stream, b.Stream),
			cmp.Compare(a.User, b.User))
	})
	return rest.WriteMergedList(r, view.Source[reader]{
		Items: all,
		Name:  func(x reader) string { return x.Name },
		Put:   writeReader,
	})
}

// groupsOf returns this node's stored and committed offsets in some streams.
func (api *API) groupsOf(r *rest.Request, streams []*broker.Queue) (all []reader) {
	wanted := namesOf(streams)
	for _, g := range api.Groups.Parts(r) {
		kind := strings.TrimPrefix(g.Kind+"_group", "stream_")
		for _, p := range g.Positions {
			if p.Queue == "" && p.Offset >= 0 && wanted[streamName{g.VHost, p.Stream}] {
				all = append(all, reader{Kind: kind, VHost: g.VHost, Stream: p.Stream, Name: g.Name,
					User: cmp.Or(p.User, g.User), Position: connection.Position{Offset: uint64(p.Offset), Lag: p.Lag},
					Known: !p.Unknown})
			}
		}
	}
	return all
}

type streamName struct{ vhost, name string }

func namesOf(streams []*broker.Queue) map[streamName]bool {
	names := make(map[streamName]bool, len(streams))
	for _, q := range streams {
		names[streamName{q.Config().VHost, q.Config().Name}] = true
	}
	return names
}

// subscriptionsOf returns the subscriptions of a stream that this node leads. The node that has the client's request
// adds the subscriptions that no running node leads.
func subscriptionsOf(r *rest.Request, stream *broker.Queue) (all []reader) {
	for _, q := range stream.Subscriptions() {
		at := r.Copies(q)
		if at.Leader != r.Node() && (r.Forwarded() || at.State() != "down") {
			continue
		}
		cfg, s := q.Config(), q.StatsSnapshot().Subscription
		all = append(all, reader{Kind: "subscription", VHost: cfg.VHost, Stream: cfg.Subscribed.Stream, Name: cfg.Name,
			Position: connection.Position{Offset: s.Offset, Lag: s.Lag()}, Known: s.Known && at.Leader == r.Node()})
	}
	return all
}

// consumersOf returns this node's active consumers of some streams, whoever their users are, as a queue's
// consumer_details does. It leaves out the members of groups over AMQP 0-9-1, whose offsets the broker stores.
func consumersOf(r *rest.Request, streams []*broker.Queue) (all []reader) {
	if len(streams) == 0 {
		return nil
	}
	wanted := namesOf(streams)
	for _, client := range r.Broker().Clients.All() {
		for _, c := range connection.ConsumersOf(client) {
			if !wanted[streamName{c.VHost, c.Queue}] || !c.Active || c.Single && c.Channel != 0 {
				continue
			}
			x := reader{Kind: "consumer", VHost: c.VHost, Stream: c.Queue, Name: c.Tag,
				Position: c.Position, Known: true}
			if r.CanSeeClientsOf(c.User) {
				x.User, x.connection, x.client = c.User, c.Connection, c.ClientName
			}
			all = append(all, x)
		}
	}
	return all
}

func writeReader(e *view.Encoder, x reader) {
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
