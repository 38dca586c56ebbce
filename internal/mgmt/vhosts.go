package mgmt

import (
	"cmp"
	"slices"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/queue"
)

// vhostsInView returns the path's vhost, or all vhosts that the user may see if the path has none.
func (r *request) vhostsInView() []*broker.VHost {
	if r.vhost != nil {
		return []*broker.VHost{r.vhost}
	}
	return slices.DeleteFunc(r.srv.opt.Broker.VHosts(), func(v *broker.VHost) bool { return !r.sees(v.Name) })
}

// vhostsVisible does the same, but users with the tag monitoring get all vhosts.
func (r *request) vhostsVisible() []*broker.VHost {
	if r.vhost == nil && r.monitors() {
		return r.srv.opt.Broker.VHosts()
	}
	return r.vhostsInView()
}

func (r *request) vhosts() error {
	more := r.sums(vhostNumbers...)
	return list(r, view.Source[*broker.VHost]{
		Items: r.vhostsVisible(),
		Name:  func(v *broker.VHost) string { return v.Name },
		Put:   func(e *view.Encoder, v *broker.VHost) { r.putVHostFields(e, v, more) },
	})
}

func (r *request) oneVHost() error {
	if r.vhost == nil {
		return errNotFound
	}
	more := r.sums(vhostNumbers...)
	return r.object(func(e *view.Encoder) { r.putVHostFields(e, r.vhost, more) })
}

// vhostNumbers are the columns of a vhost that each node counts separately.
var vhostNumbers = []string{
	"messages", "messages_details", "messages_ready", "messages_ready_details",
	"messages_unacknowledged", "messages_unacknowledged_details",
	"recv_oct", "recv_oct_details", "send_oct", "send_oct_details", "message_stats", "transactions",
}

func (r *request) putVHostFields(e *view.Encoder, v *broker.VHost, more sums) {
	m := v.Metadata()
	e.String("name", v.Name)
	e.String("description", m.Description)
	e.Strings("tags", m.Tags)
	kind := m.DefaultQueueType
	if kind == "" {
		kind = "undefined"
	}
	e.String("default_queue_type", kind)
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
		e.String(r.srv.opt.Node, "running")
		for _, node := range r.peers() {
			e.String(node, "running")
		}
		e.End()
	}
	putSummed(e, more[key("", v.Name)], func(e *view.Encoder) {
		l := v.Statistics()
		putNumbers(e, &l, r.past.data, traffic)
		putNumbers(e, &l, r.past.lengths, lengths)
		r.putMessageStats(e, &l, publishes, deliveries, duplicates)
		putTransactionStats(e, v)
	})
}

// putVHost creates a vhost, or changes the specified properties of an existing one. Older clients use defaultqueuetype
// for the default queue type, as RabbitMQ did at first.
func (r *request) putVHost() error {
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	var m broker.Metadata
	if r.vhost != nil {
		m = r.vhost.Metadata()
	}
	m.Description = b.string("description", m.Description)
	if b.members["tags"] != nil {
		m.Tags = b.words("tags")
	}
	m.DefaultQueueType = b.string("default_queue_type", b.string("defaultqueuetype", m.DefaultQueueType))
	m.Tracing = b.bool("tracing", m.Tracing)
	m.Protected = b.bool("protected_from_deletion", m.Protected)
	b.short("name", r.arg("vhost"))
	if b.err != nil {
		return b.err
	}
	if m.DefaultQueueType == "undefined" {
		m.DefaultQueueType = ""
	}
	if _, ok := queue.TypeNamed(m.DefaultQueueType); !ok && m.DefaultQueueType != "" {
		return badRequest("invalid default queue type '%s'", m.DefaultQueueType)
	}
	created, err := r.srv.opt.Broker.PutVHost(r.arg("vhost"), &m, r.user.UserName)
	if err != nil {
		return err
	}
	if created {
		r.tell("vhost.created", "name", r.arg("vhost"), "description", m.Description, "tags", m.Tags,
			"tracing", m.Tracing, "default_queue_type", cmp.Or(m.DefaultQueueType, "undefined"),
			"cluster_state", map[string]any{r.srv.opt.Node: "running"})
	}
	return r.put(created)
}

func (r *request) deleteVHost() error {
	if err := gone(r.srv.opt.Broker.DeleteVHost(r.arg("vhost"))); err != nil {
		return err
	}
	r.tell("vhost.deleted", "name", r.arg("vhost"))
	return r.done()
}

// protectVHost protects the path's vhost from deletion, or ends the protection.
func protectVHost(on bool) func(*request) error {
	return func(r *request) error {
		if r.vhost == nil {
			return errNotFound
		}
		m := r.vhost.Metadata()
		m.Protected = on
		if _, err := r.srv.opt.Broker.PutVHost(r.vhost.Name, &m, r.user.UserName); err != nil {
			return err
		}
		return r.done()
	}
}

// startVHost accepts RabbitMQ's request to restart a vhost that has failed on a node. In Warren single vhosts do not
// fail.
func (r *request) startVHost() error {
	if r.vhost == nil {
		return errNotFound
	}
	return r.done()
}
