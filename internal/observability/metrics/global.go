package metrics

import (
	"runtime"
	"slices"

	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/observability/stats"
	"github.com/warrenmq/warren/queue"
)

const (
	protocol       = `protocol="amqp091"`
	streamProtocol = `protocol="stream"`
)

// global writes the metrics from which dashboards derive message rates: by protocol, and for some by the type of queue.
func (h *Handler) global(p *Page, s *snapshot) {
	for _, f := range []struct {
		name, kind, help string
		field            stats.Field
	}{
		{"publishers", Gauge, "Channels and sessions that have published; publishers of the stream protocol.",
			stats.Publishers},
		{"consumers", Gauge, "Consumers.", stats.Consumers},
		{"messages_received_total", Counter, "Messages published.", stats.Publish},
		{"messages_received_confirm_total", Counter, "Messages published by those who want a confirm.",
			stats.Expecting},
		{"messages_routed_total", Counter, "Messages for queues: one that goes to three queues counts three times.",
			stats.PublishOut},
		{"messages_confirmed_total", Counter, "Messages confirmed to their publishers.", stats.Confirm},
		{"messages_unroutable_dropped_total", Counter, "Messages that no queue wanted, dropped.", stats.DropUnroutable},
		{"messages_unroutable_returned_total", Counter, "Mandatory messages that no queue wanted, sent back.",
			stats.ReturnUnroutable},
	} {
		p.Family("rabbitmq_global_"+f.name, f.kind, f.help)
		for i := range s.protocols {
			p.Labelled(float64(s.protocols[i].Values[f.field]), "protocol", s.protocols[i].Label)
		}
	}
	for _, f := range []struct {
		name, help string
		field      stats.Field
	}{
		{"delivered", "Messages that went to clients in any way.", stats.DeliverGet},
		{"delivered_consume_auto_ack", "Messages delivered to consumers without acknowledgement.", stats.DeliverNoAck},
		{"delivered_consume_manual_ack", "Messages delivered to consumers, to be acknowledged.", stats.Deliver},
		{"delivered_get_auto_ack", "Messages fetched with basic.get without acknowledgement.", stats.GetNoAck},
		{"delivered_get_manual_ack", "Messages fetched with basic.get, to be acknowledged.", stats.Get},
		{"get_empty", "Times that basic.get found nothing.", stats.GetEmpty},
		{"redelivered", "Deliveries of messages that had been delivered before.", stats.Redeliver},
		{"acknowledged", "Messages acknowledged.", stats.Ack},
	} {
		p.Family("rabbitmq_global_messages_"+f.name+"_total", Counter, f.help)
		for t := range s.types {
			p.sample(join(protocol, typeLabel(t)), float64(s.types[t].Get(f.field)))
		}
		var sent int64 // as in RabbitMQ, chunks count only in the sum
		if f.field == stats.DeliverGet {
			sent = s.stream.Get(f.field)
		}
		p.sample(join(streamProtocol, typeLabel(int(queue.Stream))), float64(sent))
	}
	p.Family("warren_messages_sent_total", Counter, "Messages that went to clients, by the client's protocol.")
	for i := range s.protocols {
		p.Labelled(float64(s.protocols[i].Values[stats.Sent]), "protocol", s.protocols[i].Label)
	}
	for i, why := range []struct{ name, help string }{ // in the order of the fields
		{"rejected", "Messages that died of basic.reject or basic.nack."},
		{"expired", "Messages whose time was up."},
		{"maxlen", "Messages for which a queue had no room."},
		{"delivery_limit", "Messages that came back too often."},
		{"undecided", "Messages whose transactions were given up."},
	} {
		p.Family("rabbitmq_global_messages_dead_lettered_"+why.name+"_total", Counter, why.help)
		for t := range s.types {
			// Dead letters leave their queue only after they have arrived elsewhere, whatever the queue's type.
			p.sample(join(typeLabel(t), `dead_letter_strategy="at_least_once"`),
				float64(s.types[t].Values[int(stats.DeadLetteredRejected)+i]))
			p.sample(join(typeLabel(t), `dead_letter_strategy="disabled"`),
				float64(s.types[t].Values[int(stats.DroppedRejected)+i]))
		}
	}
	p.Family("rabbitmq_global_messages_dead_lettered_confirmed_total", Counter,
		"Messages that died and went on as dead letters, for whatever reason.")
	for t := range s.types {
		n := int64(0)
		for i := range queue.Reasons {
			n += s.types[t].Values[int(stats.DeadLetteredRejected)+i]
		}
		p.sample(join(typeLabel(t), `dead_letter_strategy="at_least_once"`), float64(n))
	}
	p.Family("rabbitmq_message_size_bytes", "histogram", "Bodies of published messages.")
	p.histogram(protocol, h.opt.Broker.Totals.MessageSizes, 1)
}

// histogram writes a histogram. Its values are in units of 1/scale.
func (p *Page) histogram(labels string, of *stats.Histogram, scale float64) {
	if labels != "" {
		labels += ","
	}
	cumulative, n, sum := of.Read()
	for i, c := range cumulative {
		p.part("_bucket", labels+label("le", bound(float64(of.Bounds[i])/scale)), float64(c))
	}
	p.part("_bucket", labels+`le="+Inf"`, float64(n))
	labels = labels[:max(0, len(labels)-1)]
	p.part("_sum", labels, float64(sum)/scale)
	p.part("_count", labels, float64(n))
}

// totals writes the present numbers of objects.
func (h *Handler) totals(p *Page, s *snapshot) {
	unreachable := 0
	for _, n := range h.nodes() {
		if !n.Running {
			unreachable++
		}
	}
	p.single("rabbitmq_connections", Gauge, "Open connections.", s.connections())
	p.single("rabbitmq_channels", Gauge, "Open channels.", s.channels())
	p.single("rabbitmq_consumers", Gauge, "Consumers.", float64(s.node.Values[stats.Consumers]))
	p.single("rabbitmq_queues", Gauge, "Queues.", float64(s.queues))
	p.single("rabbitmq_unreachable_cluster_peers_count", Gauge, "Nodes of the cluster that this one does not reach.",
		float64(unreachable))
	p.single("rabbitmq_alarms_memory_used_watermark", Gauge, "1 while publishers are blocked for want of memory.",
		boolValue(s.resources.MemoryAlarm))
	p.single("rabbitmq_alarms_free_disk_space_watermark", Gauge,
		"1 while publishers are blocked for want of disk space, or because the disk fails.",
		boolValue(s.resources.DiskAlarm))
	p.single("rabbitmq_alarms_file_descriptor_limit", Gauge,
		"1 while no more connections are accepted for want of file descriptors.",
		boolValue(s.process.FileLimit > 0 && s.process.Files >= s.process.FileLimit))
}

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// logins writes the numbers of successful and failed logins.
func (h *Handler) logins(p *Page, prefix string) {
	all := h.opt.Broker.Totals.Logins()
	for _, f := range []struct {
		name, help string
		of         func(totals.Logins) int64
	}{
		{"", "Attempts to log in.", func(l totals.Logins) int64 { return l.All }},
		{"_succeeded", "Attempts to log in that succeeded.", func(l totals.Logins) int64 { return l.All - l.Refused }},
		{"_failed", "Attempts to log in that were refused.", func(l totals.Logins) int64 { return l.Refused }},
	} {
		p.Family(prefix+"auth_attempts"+f.name+"_total", Counter, f.help)
		for _, l := range all {
			p.Labelled(float64(f.of(l)), "protocol", l.Protocol)
		}
	}
}

// identity writes the node's identity. Dashboards join all other metrics with rabbitmq_identity_info.
func (h *Handler) identity(p *Page, endpoint string) {
	p.Family("rabbitmq_build_info", Gauge, "Versions. Warren speaks as the RabbitMQ of this version.")
	p.Labelled(1, "rabbitmq_version", h.opt.Version, "prometheus_plugin_version", h.opt.Version,
		"prometheus_client_version", "",
		"erlang_version", runtime.Version(), "product_version", h.opt.Version, "product_name", "RabbitMQ")
	p.Family("warren_build_info", Gauge, "Warren's own version.")
	p.Labelled(1, "version", h.opt.WarrenVersion, "go_version", runtime.Version())
	p.Family("rabbitmq_identity_info", Gauge, "Names of the node and its cluster.")
	p.Labelled(1, "rabbitmq_node", h.opt.Node, "rabbitmq_cluster", h.opt.Broker.ClusterName(),
		"rabbitmq_cluster_permanent_id", h.opt.ClusterID, "rabbitmq_endpoint", endpoint)
}

// special are the groups of /metrics/detailed that do not describe objects.
var special = []struct {
	name  string
	write func(h *Handler, p *Page, in filter)
}{
	{"auth_attempt_metrics", func(h *Handler, p *Page, _ filter) { h.logins(p, "rabbitmq_detailed_") }},
	{"warren_link_metrics", func(h *Handler, p *Page, in filter) { h.links(p, true, in) }},
	{"vhost_status", func(h *Handler, p *Page, in filter) {
		p.Family("rabbitmq_cluster_vhost_status", Gauge, "1 for each vhost that runs.")
		for _, v := range h.vhosts(in) {
			p.Labelled(1, "vhost", v.Name)
		}
	}},
	{"exchange_names", func(h *Handler, p *Page, in filter) {
		p.Family("rabbitmq_cluster_exchange_name", Gauge, "1 for each exchange.")
		for _, v := range h.vhosts(in) {
			for x := range v.Table().Exchanges() {
				p.Labelled(1, "vhost", v.Name, "exchange", x.Name, "type", x.Type)
			}
		}
	}},
	{"exchange_bindings", func(h *Handler, p *Page, in filter) {
		p.Family("rabbitmq_cluster_exchange_bindings", Gauge, "Bindings from each exchange.")
		for _, v := range h.vhosts(in) {
			t := v.Table()
			for x := range t.Exchanges() {
				n := 0
				for range t.BindingsFrom(x.Name) {
					n++
				}
				p.Labelled(float64(n), "vhost", v.Name, "exchange", x.Name, "type", x.Type)
			}
		}
	}},
}

// names returns the groups that /metrics/detailed supports.
func (h *Handler) names() (out []string) {
	for _, g := range groups {
		out = append(out, g.name)
	}
	for _, s := range special {
		out = append(out, s.name)
	}
	for _, s := range h.opt.Sources {
		if s.Family != "" {
			out = append(out, s.Family)
		}
	}
	return out
}

// emptyGroups lists groups of RabbitMQ's that are empty here. Requesting them is not an error.
var emptyGroups = []string{"channel_process_metrics", "queue_exchange_metrics", "auth_attempt_detailed_metrics",
	"stream_consumer_metrics"}

func (h *Handler) known(name string) bool {
	return slices.Contains(h.names(), name) || slices.Contains(emptyGroups, name)
}

func typeLabel(t int) string { return `queue_type="` + queue.Type(t).Module() + `"` }
