package messages

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// The list of everything that reads streams, with its lag. The calls are Warren's own. Each node contributes the
// subscriptions and streams that it leads, the Kafka groups that it coordinates, and the consumers connected to it.

// A reader is a group, a subscription or a consumer, with its position in a stream.
type reader struct {
	kind                string // group, kafka_group, subscription or consumer
	vhost, stream, name string
	user                string // of a consumer, of a stored offset that is not shared, or a Kafka group's creator
	connection, client  string // of a consumer
	position            broker.Position
	known               bool // position is valid
}

func listLag(r *rest.Request) error {
	var streams []*broker.Queue
	for _, v := range r.ReadableVHosts() {
		for q := range v.Table().Queues() {
			if q.Stream {
				streams = append(streams, broker.QueueOf(q))
			}
		}
	}
	return writeLag(r, streams)
}

func listSuperStreamLag(r *rest.Request) error {
	streams, err := r.Partitions()
	if err != nil {
		return err
	}
	return writeLag(r, streams)
}

// writeLag responds with the readers of some streams, from all nodes.
func writeLag(r *rest.Request, streams []*broker.Queue) error {
	all := append(consumersOf(r, streams), kafkaReadersOf(r, streams)...)
	for _, q := range streams {
		all = append(all, groupsOf(q)...)
		all = append(all, subscriptionsOf(r, q)...)
	}
	slices.SortStableFunc(all, func(a, b reader) int {
		return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.vhost, b.vhost), cmp.Compare(a.stream, b.stream),
			cmp.Compare(a.user, b.user))
	})
	return rest.WriteMergedList(r, view.Source[reader]{
		Items: all,
		Name:  func(x reader) string { return x.name },
		Put:   writeReader,
	})
}

// groupsOf returns the stored offsets of a stream, if this node leads the stream.
func groupsOf(q *broker.Queue) (all []reader) {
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
		all = append(all, reader{kind: "group", vhost: cfg.VHost, stream: cfg.Name, name: m.Reference, user: m.Owner,
			position: broker.Position{Offset: next, Lag: end - next}, known: true})
	}
	return all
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
		all = append(all, reader{kind: "subscription", vhost: cfg.VHost, stream: cfg.Subscribed.Stream, name: cfg.Name,
			position: broker.Position{Offset: s.Offset, Lag: s.Lag()}, known: s.Known && at.Leader == r.Node()})
	}
	return all
}

// consumersOf returns this node's active consumers of some streams, whoever their users are, as a queue's
// consumer_details does. It leaves out the members of groups over AMQP 0-9-1, whose offsets the broker stores.
func consumersOf(r *rest.Request, streams []*broker.Queue) (all []reader) {
	if len(streams) == 0 {
		return nil
	}
	type streamName struct{ vhost, name string }
	wanted := make(map[streamName]bool, len(streams))
	for _, q := range streams {
		wanted[streamName{q.Config().VHost, q.Config().Name}] = true
	}
	for _, client := range r.Broker().Clients() {
		for _, c := range broker.ConsumersOf(client) {
			if !wanted[streamName{c.VHost, c.Queue}] || !c.Active || c.Single && c.Channel != 0 {
				continue
			}
			x := reader{kind: "consumer", vhost: c.VHost, stream: c.Queue, name: c.Tag,
				position: c.Position, known: true}
			if r.CanSeeClientsOf(c.User) {
				x.user, x.connection, x.client = c.User, c.Connection, c.ClientName
			}
			all = append(all, x)
		}
	}
	return all
}

func writeReader(e *view.Encoder, x reader) {
	e.String("kind", x.kind)
	e.String("name", x.name)
	e.String("vhost", x.vhost)
	e.String("stream", x.stream)
	if x.user != "" {
		e.String("user", x.user)
	}
	if x.connection != "" {
		e.String("connection_name", x.connection)
		clients.WriteClientName(e, x.client)
	}
	if x.known {
		e.Int("offset", int64(x.position.Offset))
		e.Int("lag", int64(x.position.Lag))
	}
}
