package kafka

import (
	"errors"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// Kafka's groups and transactions. The calls are Warren's own. Each node contributes the vhosts whose coordinators it
// leads.

var routes = []rest.Route{
	rest.Get("kafka/groups", rest.Management, listOfAll(groupSource)),
	rest.Get("kafka/groups/{vhost}", rest.VHostReader, listOfVHost(groupSource)),
	rest.Get("kafka/groups/{vhost}/{group}", rest.VHostReader, withCoordinator(getGroupCall)),
	rest.Delete("kafka/groups/{vhost}/{group}", rest.VHostUser, withCoordinator(deleteGroupCall)),
	rest.Get("kafka/transactions", rest.Management, listOfAll(openTransactions)),
	rest.Get("kafka/transactions/{vhost}", rest.VHostReader, listOfVHost(openTransactions)),
	rest.Delete("kafka/transactions/{vhost}/{id}", rest.VHostUser, withCoordinator(abortTransactionCall)),
}

// maySeeGroup reports whether the user may see g. A group shows the addresses of its members, so access to the
// vhost is not enough.
func maySeeGroup(r *rest.Request, g *groups.Report) bool {
	return r.CanMonitor() || groups.MayUse(broker.Access{VHost: g.VHost, User: r.User}, &g.Group)
}

// ledGroups returns the groups that this node coordinates and that the user may see.
func ledGroups(r *rest.Request, vhosts []*broker.VHost) (list []*groups.Report, complete bool) {
	ctx, done := r.UntilStopped()
	defer done()
	list, complete = groups.Led(ctx, vhosts)
	return slices.DeleteFunc(list, func(g *groups.Report) bool { return !maySeeGroup(r, g) }), complete
}

// A ledSource returns what this node's coordinators have of some vhosts, and whether they have all answered.
type ledSource[T any] func(*rest.Request, []*broker.VHost) (_ view.Source[T], complete bool)

// listOfAll returns the handler for all vhosts. It leaves out the vhosts whose coordinators have no leader.
func listOfAll[T any](led ledSource[T]) rest.Handler {
	return func(r *rest.Request) error {
		source, _ := led(r, r.ReadableVHosts())
		if !r.Broker().Gate().Allows(versions.Kafka) { // the other nodes may lack this call
			return rest.WriteList(r, source)
		}
		return rest.WriteMergedList(r, source)
	}
}

// listOfVHost returns a handler that fails rather than respond with an empty list, if the coordinator has no leader.
func listOfVHost[T any](led ledSource[T]) rest.Handler {
	return func(r *rest.Request) error {
		// A coordinator exists only in a cluster whose nodes all have this call.
		if q := groups.Coordinator(r.VHost); q != nil && !q.Leads() {
			if leader := r.Copies(q).Leader; !r.Forwarded() && slices.Contains(r.Peers(), leader) {
				return r.Forward(leader)
			}
			return groups.ErrNoCoordinator
		}
		source, complete := led(r, r.ReadableVHosts())
		if !complete {
			return groups.ErrNoCoordinator
		}
		return rest.WriteList(r, source)
	}
}

func groupSource(r *rest.Request, vhosts []*broker.VHost) (view.Source[*groups.Report], bool) {
	list, complete := ledGroups(r, vhosts)
	return view.Source[*groups.Report]{
		Items: list, Name: func(g *groups.Report) string { return g.Name }, Put: writeGroup,
	}, complete
}

func openTransactions(r *rest.Request, vhosts []*broker.VHost) (view.Source[*groups.OpenTransaction], bool) {
	ctx, done := r.UntilStopped()
	defer done()
	list, complete := groups.Open(ctx, vhosts)
	list = slices.DeleteFunc(list, func(t *groups.OpenTransaction) bool {
		return !r.CanMonitor() && !groups.MayUseID(broker.Access{VHost: t.VHost, User: r.User}, &t.Transaction)
	})
	return view.Source[*groups.OpenTransaction]{
		Items: list, Name: func(t *groups.OpenTransaction) string { return t.ID }, Put: writeTransaction,
	}, complete
}

func writeTransaction(e *view.Encoder, t *groups.OpenTransaction) {
	e.String("id", t.ID)
	e.String("vhost", t.VHost.Name)
	e.String("user", t.Creator)
	e.String("state", string(t.State))
	e.Int("age", max(0, clock.Millis()-t.Began))
	e.Int("timeout", int64(t.Timeout))
	var streams []string
	for _, s := range t.Streams {
		streams = append(streams, s.Stream)
	}
	e.Strings("streams", streams)
}

func abortTransactionCall(r *rest.Request) error {
	return r.NoContentUnless(groups.Abort(r.Access(), r.Param("id")))
}

// withCoordinator returns a handler for one group or transaction. It fails at once while the coordinator is known to
// have no leader.
func withCoordinator(do rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		if q := groups.Coordinator(r.VHost); q != nil && new(r.Copies(q)).State() == "down" {
			return groups.ErrNoCoordinator
		}
		return apiError(do(r))
	}
}

// apiError gives an error of package groups its status.
func apiError(err error) error {
	switch {
	case errors.Is(err, groups.ErrNoGroup), errors.Is(err, groups.ErrNoTransaction):
		return rest.ErrNotFound
	case errors.Is(err, groups.ErrInUse), errors.Is(err, groups.ErrDecided):
		return rest.Conflict(err)
	}
	return err
}

func getGroupCall(r *rest.Request) error {
	ctx, done := r.UntilStopped()
	defer done()
	g, err := groups.Find(ctx, r.VHost, r.Param("group"))
	if err != nil {
		return err
	}
	if !maySeeGroup(r, g) {
		return rest.NotAuthorised("User not authorised to access object")
	}
	return r.WriteObject(func(e *view.Encoder) {
		writeGroup(e, g)
		writeMembers(e, g)
		writePositions(e, g)
	})
}

func deleteGroupCall(r *rest.Request) error {
	return r.NoContentUnless(groups.Delete(r.Access(), r.Param("group")))
}

func writeGroup(e *view.Encoder, g *groups.Report) {
	e.String("name", g.Name)
	e.String("vhost", g.VHost.Name)
	e.String("type", g.Type())
	e.String("state", string(g.State))
	e.String("protocol_type", g.ProtocolType)
	e.String("protocol", g.Protocol)
	e.Int("generation", int64(g.Generation))
	e.String("user", g.Creator)
	e.Int("member_count", int64(len(g.Members)))
	e.Int("partition_count", int64(len(g.Positions)))
	e.Strings("topics", g.Topics())
	if lag, ok := g.Lag(); ok {
		e.Uint("lag", lag)
	}
}

func writeMembers(e *view.Encoder, g *groups.Report) {
	assigned := map[string][]*topic.Partition{}
	for _, p := range g.Positions {
		if p.Member != nil {
			assigned[p.Member.ID] = append(assigned[p.Member.ID], p.Partition)
		}
	}
	f := topic.NewFinder(g.VHost)
	for _, m := range view.Objects(e, "members", g.Members) {
		if g.IsShare() { // it has no positions, and its partitions have many members
			assigned[m.ID] = m.Consumer.Assigned.Find(f)
		}
		e.String("id", m.ID)
		e.StringOrNull("instance_id", m.Instance)
		e.String("client_id", m.ClientID)
		e.String("host", strings.TrimPrefix(m.Host, "/")) // the slash is a quirk of Kafka
		e.Bool("leader", m.ID == g.Leader)
		for _, p := range view.Objects(e, "assignment", assigned[m.ID]) {
			writePartition(e, p)
		}
	}
}

func writePositions(e *view.Encoder, g *groups.Report) {
	for _, p := range view.Objects(e, "partitions", g.Positions) {
		writePartition(e, p.Partition)
		if p.Committed >= 0 {
			e.Int("offset", p.Committed)
		}
		if p.EndKnown {
			e.Uint("end_offset", p.End)
		}
		if lag, ok := p.Lag(); ok {
			e.Uint("lag", lag)
		}
		if m := p.Member; m != nil {
			e.String("member_id", m.ID)
			e.String("client_id", m.ClientID)
			e.String("host", strings.TrimPrefix(m.Host, "/"))
		}
	}
}

func writePartition(e *view.Encoder, p *topic.Partition) {
	e.String("stream", p.Stream.Name())
	if p.Topic != "" {
		e.String("topic", p.Topic)
		e.Int("partition", int64(p.Index))
	}
}
