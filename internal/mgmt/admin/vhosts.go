package admin

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

func (api *API) listVHosts(r *rest.Request) error {
	peerSums := api.peerSums(r)
	return rest.WriteList(r, view.Source[*broker.VHost]{
		Items: r.VisibleVHosts(),
		Name:  func(v *broker.VHost) string { return v.Name },
		Put:   func(e *view.Encoder, v *broker.VHost) { api.writeVHost(r, e, v, peerSums) },
	})
}

func (api *API) getVHost(r *rest.Request) error {
	if r.VHost == nil {
		return rest.ErrNotFound
	}
	peerSums := api.peerSums(r)
	return r.WriteObject(func(e *view.Encoder) { api.writeVHost(r, e, r.VHost, peerSums) })
}

// A VHostColumn is a further member of a vhost's object. The numbers of all nodes in it add up.
type VHostColumn struct {
	Name  string
	Write func(*view.Encoder, *broker.VHost) // writes this node's member, or nothing
}

func (api *API) peerSums(r *rest.Request) rest.Sums {
	columns := slices.Clone(vhostCounters)
	for _, c := range api.VHostColumns {
		columns = append(columns, c.Name)
	}
	return r.PeerSums(columns...)
}

// vhostCounters are the columns of a vhost that each node counts separately.
var vhostCounters = []string{
	"messages", "messages_details", "messages_ready", "messages_ready_details",
	"messages_unacknowledged", "messages_unacknowledged_details", "messages_retained", "messages_retained_details",
	"recv_oct", "recv_oct_details", "send_oct", "send_oct_details", "message_stats", "transactions",
}

func (api *API) writeVHost(r *rest.Request, e *view.Encoder, v *broker.VHost, peerSums rest.Sums) {
	m := v.Metadata()
	e.String("name", v.Name)
	e.String("description", m.Description)
	e.Strings("tags", m.Tags)
	e.String("default_queue_type", cmp.Or(m.DefaultQueueType, "undefined"))
	if e.Object("metadata") {
		e.String("description", m.Description)
		e.Strings("tags", m.Tags)
		if m.DefaultQueueType != "" {
			e.String("default_queue_type", m.DefaultQueueType)
		}
		if m.Protected {
			e.Bool("protected_from_deletion", true)
		}
		e.End()
	}
	e.Bool("protected_from_deletion", m.Protected)
	e.Bool("tracing", v.Tracing())
	if e.Object("cluster_state") {
		e.String(r.Node(), "running")
		for _, node := range r.Peers() {
			e.String(node, "running")
		}
		e.End()
	}
	rest.WriteSummed(e, peerSums.Of("", v.Name), func(e *view.Encoder) {
		l := v.Totals.Snapshot()
		statistics.Write(e, &l, r.Stats.Data, statistics.Traffic)
		statistics.Write(e, &l, r.Stats.Lengths, statistics.QueueLengths)
		statistics.Write(e, &l, r.Stats.Lengths, statistics.Retained)
		r.Stats.WriteMessageStats(e, &l, statistics.Publishes, statistics.Deliveries, statistics.Duplicates)
		writeTransactionStats(e, v)
		for _, c := range api.VHostColumns {
			c.Write(e, v)
		}
	})
}

// putVHost creates a vhost, or changes the specified properties of an existing vhost. Older clients use
// defaultqueuetype for the default queue type, as RabbitMQ did at first.
func putVHost(r *rest.Request) error {
	b := r.ReadJSON()
	var m definitions.Metadata
	if r.VHost != nil {
		m = r.VHost.Metadata()
	}
	m.Description = b.String("description", m.Description)
	if b.Members["tags"] != nil {
		m.Tags = stringList(b, "tags")
	}
	m.DefaultQueueType = b.String("default_queue_type", b.String("defaultqueuetype", m.DefaultQueueType))
	m.Tracing = b.Bool("tracing", m.Tracing)
	m.Protected = b.Bool("protected_from_deletion", m.Protected)
	b.ShortString("name", r.Param("vhost"))
	if b.Err != nil {
		return b.Err
	}
	if m.DefaultQueueType == "undefined" {
		m.DefaultQueueType = ""
	}
	if _, ok := queue.TypeNamed(m.DefaultQueueType); !ok && m.DefaultQueueType != "" {
		return rest.BadRequest("invalid default queue type '%s'", m.DefaultQueueType)
	}
	created, err := r.Broker().PutVHost(r.Param("vhost"), &m, r.User.UserName)
	if err != nil {
		return err
	}
	if created {
		r.Emit("vhost.created", "name", r.Param("vhost"), "description", m.Description, "tags", m.Tags,
			"tracing", m.Tracing, "default_queue_type", cmp.Or(m.DefaultQueueType, "undefined"),
			"cluster_state", map[string]any{r.Node(): "running"})
	}
	return r.Stored(created)
}

func deleteVHost(r *rest.Request) error {
	if err := rest.CheckFound(r.Broker().DeleteVHost(r.Param("vhost"))); err != nil {
		return err
	}
	r.Emit("vhost.deleted", "name", r.Param("vhost"))
	return r.NoContent()
}

// protectVHost protects the path's vhost from deletion, or ends the protection.
func protectVHost(on bool) rest.Handler {
	return func(r *rest.Request) error {
		if r.VHost == nil {
			return rest.ErrNotFound
		}
		m := r.VHost.Metadata()
		m.Protected = on
		_, err := r.Broker().PutVHost(r.VHost.Name, &m, r.User.UserName)
		return r.NoContentUnless(err)
	}
}

// startVHost accepts RabbitMQ's request to restart a vhost that has failed on a node. In Warren single vhosts do not
// fail.
func startVHost(r *rest.Request) error {
	if r.VHost == nil {
		return rest.ErrNotFound
	}
	return r.NoContent()
}

// writeTransactionStats writes this node's statistics of a vhost's transactions, if the vhost has ever had a
// transaction.
func writeTransactionStats(e *view.Encoder, v *broker.VHost) {
	if v.TransactionQueue() == nil || !e.Object("transactions") {
		return
	}
	st := v.TransactionStats()
	e.Int("undecided", int64(st.Undecided))
	e.Int("messages_undecided", int64(st.UndecidedMessages))
	e.Int("oldest_age", statistics.Age(st.Oldest))
	e.Int("messages_releasing", int64(st.Releasing))
	e.Int("committed", int64(st.Committed))
	e.Int("rolled_back", int64(st.RolledBack))
	e.Int("given_up", int64(st.GivenUp))
	e.Int("checks", int64(st.Checks))
	e.Int("messages_refused", int64(st.Refused))
	e.Int("memory", st.Charged)
	e.End()
}
