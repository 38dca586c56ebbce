package mqtt

import (
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	jsonview "github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/metrics"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// apiRoutes returns the protocol's calls of the management API.
func apiRoutes(show *messages.API) []rest.Route {
	api := messageAPI{show}
	return []rest.Route{
		rest.Get("mqtt/connections", rest.Management, clients.ListOf(writeConnection)),
		rest.Get("mqtt/sessions", rest.Management, listSessions),
		rest.Get("mqtt/sessions/{vhost}", rest.VHostReader, listSessions),
		rest.Get("mqtt/sessions/{vhost}/{client}", rest.VHostReader, getSession),
		rest.Delete("mqtt/sessions/{vhost}/{client}", rest.VHostUser, deleteSession),
		rest.Get("mqtt/share-groups", rest.Management, listShareGroups),
		rest.Get("mqtt/share-groups/{vhost}", rest.VHostReader, listShareGroups),
		rest.Post("warren/mqtt/sessions", rest.Management, listLocalStates, rest.Unaudited),
		rest.Get("retained-messages/{vhost}", rest.VHostUser, messages.StrictQuery(api.listRetained), rest.Large),
		rest.Delete("retained-messages/{vhost}", rest.VHostUser, messages.StrictQuery(clearRetained)),
		rest.Get("mqtt/tail/{vhost}", rest.VHostUser, messages.StrictQuery(api.tail)),
		rest.Post("mqtt/publish/{vhost}", rest.VHostUser, publishCall, rest.Unaudited),
	}
}

// writeConnection writes the further members of a connection, which have the names of the columns of RabbitMQ's
// command.
func writeConnection(e *jsonview.Encoder, c *conn) {
	info := c.info()
	e.String("client_id", c.ClientID)
	e.Bool("clean_sess", !info.persistent)
	e.Int("session_expiry_interval", int64(info.expiry))
	e.Bool("will_msg", info.hasWill)
	e.String("exchange", c.srv.opt.Exchange)
	for _, ch := range c.Channels() { // at most one
		e.Int("prefetch", int64(ch.Prefetch))
		e.Int("messages_unconfirmed", int64(ch.Unconfirmed))
		e.Int("messages_unacknowledged", int64(ch.Unacked))
	}
}

// writeStoreStats writes this node's statistics of a vhost's MQTT store, if the vhost has one.
func writeStoreStats(e *jsonview.Encoder, v *broker.VHost) {
	if !state.Exists(v) || !e.Object("mqtt") {
		return
	}
	st := state.StatsOf(v)
	e.Int("retained_messages", int64(st.Retained))
	e.Int("retained_bytes", st.RetainedBytes)
	e.Int("session_entries", int64(st.Entries))
	e.Int("wills", int64(st.Wills))
	e.Int("wills_published", int64(st.WillsPublished))
	e.Int("writes_refused", int64(st.Refused))
	e.End()
}

// writeMetrics writes the metrics of MQTT's retained messages and wills. In a cluster the values of all nodes add up.
func writeMetrics(p *metrics.Page, vhosts []*broker.VHost, _ bool) {
	type figures struct {
		state.Stats
		vhost string
	}
	var all []figures
	for _, v := range vhosts {
		if state.Exists(v) {
			all = append(all, figures{state.StatsOf(v), v.Name})
		}
	}
	write := func(name, kind, help string, value func(*figures) float64) {
		p.Family("warren_mqtt_"+name, kind, help)
		for i := range all {
			p.Labelled(value(&all[i]), "vhost", all[i].vhost)
		}
	}
	write("retained_messages", metrics.Gauge, "Retained messages.",
		func(f *figures) float64 { return float64(f.Retained) })
	write("retained_bytes", metrics.Gauge, "Their size, with topics and properties.",
		func(f *figures) float64 { return float64(f.RetainedBytes) })
	write("session_entries", metrics.Gauge, "Stored packet identifiers and shared subscriptions of sessions.",
		func(f *figures) float64 { return float64(f.Entries) })
	write("wills", metrics.Gauge, "Wills of open connections, and wills that wait to be published.",
		func(f *figures) float64 { return float64(f.Wills) })
	write("wills_published_total", metrics.Counter, "Wills that were published.",
		func(f *figures) float64 { return float64(f.WillsPublished) })
	write("store_refused_total", metrics.Counter,
		"Retained messages, wills and entries of sessions that a limit has refused.",
		func(f *figures) float64 { return float64(f.Refused) })
}
