package metrics

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/limits/budget"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// warrenMetrics writes the metrics that RabbitMQ lacks.
func (h *Handler) warrenMetrics(p *Page, snap *snapshot) {
	quarantined := 0
	for _, q := range h.opt.Broker.Logs.Quarantined() {
		quarantined += q.Messages
	}
	p.single("warren_disk_bytes", Gauge, "Files of the message log.", float64(snap.log.DiskBytes))
	p.single("warren_disk_live_bytes", Gauge, "What messages take of them.", float64(snap.log.LiveBytes))
	p.single("warren_disk_pending_bytes", Gauge, "Messages on their way to the disk.", float64(snap.log.PendingBytes))
	p.single("warren_disk_fault", Gauge, "1 while nothing can be written to the disk.",
		boolValue(snap.resources.DiskFault != ""))
	p.single("warren_disk_slow", Gauge, "1 while a write takes far too long.", boolValue(snap.resources.DiskSlow))
	p.single("warren_quarantined_messages", Gauge, "Messages of undefined queues, and divergent messages.",
		float64(quarantined))
	p.single("warren_clock_offset_seconds", Gauge, "How far the system clock is ahead of the node's time.",
		clock.Offset().Round(time.Millisecond).Seconds())
	p.Family("warren_connections", Gauge, "Open connections of each protocol.")
	for i := range snap.protocols {
		p.Labelled(float64(snap.protocols[i].Connections), "protocol", snap.protocols[i].Label)
	}
	p.Family("warren_connection_panics_total", Counter, "Connections and HTTP requests that a bug has ended.")
	h.opt.Broker.Totals.Panics(func(label string, n int64) { p.Labelled(float64(n), "protocol", label) })
	h.budgets(p)
	h.quotas(p)
	p.Family("warren_disk_sync_seconds", "histogram", "Time that each sync of the message log takes.")
	p.histogram("", h.opt.Broker.Totals.SyncTimes.Histogram, 1e6)
	p.Family("warren_confirm_seconds", "histogram", "Time from a publish until its confirm, of a sample of all.")
	p.histogram("", h.opt.Broker.Totals.ConfirmTimes.Histogram, 1e6)
	vhosts := h.vhosts(nil)
	for _, f := range []struct {
		name, kind, help string
		field            stats.Field
	}{
		{"messages", Gauge, "Messages in the vhost's queues.", stats.Messages},
		{"messages_published_total", Counter, "Messages published in the vhost.", stats.Publish},
		{"messages_delivered_total", Counter, "Messages that went to clients from the vhost's queues.",
			stats.DeliverGet},
	} {
		p.Family("warren_vhost_"+f.name, f.kind, f.help)
		for _, v := range vhosts {
			n := v.Totals.Snapshot()
			p.Labelled(float64(n.Get(f.field)), "vhost", v.Name)
		}
	}
	version := h.opt.Broker.Gate().State()
	p.Family("warren_cluster_version", Gauge, "The finalised cluster version.")
	p.sample("", float64(version.Finalized))
	p.Family("warren_upgrade_pending", Gauge, "1 while a node supports a later cluster version than the finalised one.")
	p.sample("", boolValue(version.Target() > version.Finalized))
	if at := transfer.LastBackup(h.opt.Broker); at != 0 {
		p.Family("warren_backup_last_success_seconds", Gauge, "Unix time at which the last complete backup ended.")
		p.sample("", float64(at))
	}
	h.members(p)
	if c := h.opt.Checker; c != nil {
		findings(p, c)
	}
	damage(p, h.opt.Broker.Incidents().Totals())
	if s := h.opt.Scrubber; s != nil {
		scrubbing(p, s)
	}
	transactions(p, vhosts)
	logins(p, h.opt.Broker.Users().Stats())
}

// age returns the seconds since a time in Unix milliseconds. 0 stands for no time, and its age is 0.
func age(since int64) float64 {
	if since == 0 {
		return 0
	}
	return max(0, clock.Since(time.UnixMilli(since)).Seconds())
}

// budgets writes the use of the memory budgets.
func (h *Handler) budgets(p *Page) {
	all := h.opt.Broker.Budgets()
	for _, f := range []struct {
		name, kind, help string
		value            func(budget.Usage) int64
	}{
		{"used_bytes", Gauge, "Memory that is charged to a budget; total: to all.",
			func(u budget.Usage) int64 { return u.Used }},
		{"limit_bytes", Gauge, "Size of a budget; 0: no limit.", func(u budget.Usage) int64 { return u.Limit }},
		{"reached_total", Counter, "Times that a vhost or a user was refused or slowed down by a budget.",
			func(u budget.Usage) int64 { return u.Reached }},
	} {
		p.Family("warren_budget_"+f.name, f.kind, f.help)
		for _, u := range all {
			p.sample(`budget="`+u.Name+`"`, float64(f.value(u)))
		}
	}
}
