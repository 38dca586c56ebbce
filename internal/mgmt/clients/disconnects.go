package clients

import (
	"cmp"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// listDisconnects lists how the last connection of each client has ended, or with the parameter client of one client.
// The call is Warren's own. A refused client has only claimed its user, so it takes the tag monitoring to see it.
func listDisconnects(r *rest.Request) error {
	only := r.URL.Query().Get("client")
	all := r.Broker().Clients.Disconnects.After(time.Time{}, func(d *connection.Disconnect) bool {
		return (only == "" || d.ClientName == only) && (r.VHost == nil || d.VHost == r.VHost.Name || d.VHost == "") &&
			(r.CanMonitor() || !d.Outcome.IsRefusal() && r.CanSeeClientsOf(d.User))
	})
	name := func(d connection.Disconnect) string { return cmp.Or(d.ClientName, d.Hosts[0]) }
	return rest.WriteMergedList(r, view.Source[connection.Disconnect]{
		Items: all, Name: name,
		Put: func(e *view.Encoder, d connection.Disconnect) {
			e.String("name", name(d))
			e.String("protocol", d.Protocol)
			e.String("node", r.Node())
			e.StringOrNull("vhost", d.VHost)
			e.StringOrNull("user", d.User)
			e.String("peer_host", d.Hosts[0])
			e.String("outcome", string(d.Outcome))
			e.Bool("refused", d.Outcome.IsRefusal() || d.Outcome == connection.RequestRefused)
			e.StringOrNull("reason", d.Reason)
			e.Int("at", d.At.UnixMilli())
			e.Int("count", int64(d.Count))
			e.Int("since", d.Since.UnixMilli())
		},
	})
}
