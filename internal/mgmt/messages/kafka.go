package messages

import (
	"errors"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// Kafka's groups. The calls are Warren's own. Each node contributes the vhosts whose coordinators it leads.

// maySeeKafkaGroup reports whether the user may see g. A group shows the addresses of its members, so access to the
// vhost is not enough.
func maySeeKafkaGroup(r *rest.Request, g *broker.KafkaGroup) bool {
	return r.CanMonitor() || broker.Access{VHost: g.VHost, User: r.User}.MayUseKafkaGroup(&g.Group)
}

// ledKafkaGroups returns the groups that this node coordinates and that the user may see.
func ledKafkaGroups(r *rest.Request, vhosts []*broker.VHost) (list []*broker.KafkaGroup, complete bool) {
	ctx, done := r.UntilStopped()
	defer done()
	list, complete = broker.LedKafkaGroups(ctx, vhosts)
	return slices.DeleteFunc(list, func(g *broker.KafkaGroup) bool { return !maySeeKafkaGroup(r, g) }), complete
}

// listKafkaGroups lists the groups of all vhosts. It leaves out the vhosts whose coordinators have no leader.
func listKafkaGroups(r *rest.Request) error {
	if !r.Broker().Gate().Allows(versions.Kafka) { // the other nodes may lack this call
		return rest.WriteList(r, kafkaGroupSource(nil))
	}
	list, _ := ledKafkaGroups(r, r.ReadableVHosts())
	return rest.WriteMergedList(r, kafkaGroupSource(list))
}

// listKafkaGroupsOfVHost fails rather than respond with an empty list, if the coordinator has no leader.
func listKafkaGroupsOfVHost(r *rest.Request) error {
	// A coordinator exists only in a cluster whose nodes all have this call.
	if q := r.VHost.Coordinator(); q != nil && !q.Leads() {
		if leader := r.Copies(q).Leader; !r.Forwarded() && slices.Contains(r.Peers(), leader) {
			return r.Forward(leader)
		}
		return broker.ErrNoCoordinator
	}
	list, complete := ledKafkaGroups(r, r.ReadableVHosts())
	if !complete {
		return broker.ErrNoCoordinator
	}
	return rest.WriteList(r, kafkaGroupSource(list))
}

func kafkaGroupSource(list []*broker.KafkaGroup) view.Source[*broker.KafkaGroup] {
	return view.Source[*broker.KafkaGroup]{
		Items: list,
		Name:  func(g *broker.KafkaGroup) string { return g.Name },
		Put:   writeKafkaGroup,
	}
}

// withCoordinator returns a handler for one group. It fails at once while the coordinator is known to have no leader.
func withCoordinator(do rest.Handler) rest.Handler {
	return func(r *rest.Request) error {
		if q := r.VHost.Coordinator(); q != nil && new(r.Copies(q)).State() == "down" {
			return broker.ErrNoCoordinator
		}
		switch err := do(r); {
		case errors.Is(err, broker.ErrNoKafkaGroup):
			return rest.ErrNotFound
		case errors.Is(err, broker.ErrKafkaGroupInUse):
			return rest.Conflict(err)
		default:
			return err
		}
	}
}

func getKafkaGroup(r *rest.Request) error {
	ctx, done := r.UntilStopped()
	defer done()
	g, err := r.VHost.KafkaGroup(ctx, r.Param("group"))
	if err != nil {
		return err
	}
	if !maySeeKafkaGroup(r, g) {
		return rest.NotAuthorised("User not authorised to access object")
	}
	return r.WriteObject(func(e *view.Encoder) {
		writeKafkaGroup(e, g)
		writeKafkaMembers(e, g)
		writeKafkaPositions(e, g)
	})
}

func deleteKafkaGroup(r *rest.Request) error {
	if err := r.Access().DeleteKafkaGroup(r.Param("group")); err != nil {
		return err
	}
	return r.NoContent()
}

func writeKafkaGroup(e *view.Encoder, g *broker.KafkaGroup) {
	e.String("name", g.Name)
	e.String("vhost", g.VHost.Name)
	e.String("state", string(g.State))
	e.String("protocol_type", g.ProtocolType)
	e.String("protocol", g.Protocol)
	e.Int("generation", int64(g.Generation))
	e.String("user", g.Creator)
	e.Int("member_count", int64(len(g.Members)))
	e.Int("partition_count", int64(len(g.Positions)))
	var topics []string
	for _, p := range g.Positions {
		if p.Topic != "" && (topics == nil || topics[len(topics)-1] != p.Topic) {
			topics = append(topics, p.Topic)
		}
	}
	e.Strings("topics", topics)
	if lag, ok := g.Lag(); ok {
		e.Uint("lag", lag)
	}
}

func writeKafkaMembers(e *view.Encoder, g *broker.KafkaGroup) {
	if !e.Array("members") {
		return
	}
	assigned := map[string][]*broker.KafkaPartition{}
	for _, p := range g.Positions {
		if p.Member != nil {
			assigned[p.Member.ID] = append(assigned[p.Member.ID], p.KafkaPartition)
		}
	}
	for _, m := range g.Members {
		e.Object("")
		e.String("id", m.ID)
		e.StringOrNull("instance_id", m.Instance)
		e.String("client_id", m.ClientID)
		e.String("host", strings.TrimPrefix(m.Host, "/")) // the slash is a quirk of Kafka
		e.Bool("leader", m.ID == g.Leader)
		if e.Array("assignment") {
			for _, p := range assigned[m.ID] {
				e.Object("")
				writeKafkaPartition(e, p)
				e.End()
			}
			e.End()
		}
		e.End()
	}
	e.End()
}

func writeKafkaPositions(e *view.Encoder, g *broker.KafkaGroup) {
	if !e.Array("partitions") {
		return
	}
	for _, p := range g.Positions {
		e.Object("")
		writeKafkaPartition(e, p.KafkaPartition)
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
		e.End()
	}
	e.End()
}

func writeKafkaPartition(e *view.Encoder, p *broker.KafkaPartition) {
	e.String("stream", p.Stream.Name())
	if p.Topic != "" {
		e.String("topic", p.Topic)
		e.Int("partition", int64(p.Index))
	}
}

// kafkaReadersOf returns the committed offsets in some streams, of the groups that this node coordinates.
func kafkaReadersOf(r *rest.Request, streams []*broker.Queue) (all []reader) {
	wanted := make(map[uint64]bool, len(streams))
	for _, q := range streams {
		wanted[q.Number()] = true
	}
	groups, _ := ledKafkaGroups(r, r.ReadableVHosts())
	for _, g := range groups {
		for _, p := range g.Positions {
			if p.Committed < 0 || !wanted[p.Stream.Number()] {
				continue
			}
			lag, known := p.Lag()
			all = append(all, reader{kind: "kafka_group", vhost: g.VHost.Name, stream: p.Stream.Name(), name: g.Name,
				user: g.Creator, position: broker.Position{Offset: uint64(p.Committed), Lag: lag}, known: known})
		}
	}
	return all
}
