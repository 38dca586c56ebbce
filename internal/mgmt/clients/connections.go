package clients

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/statistics"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// canAccessOthers reports whether the user may apply the request to other users' connections. Viewing requires the tag
// monitoring, and closing requires the tag administrator.
func canAccessOthers(r *rest.Request) bool {
	return r.User.HasTag("administrator") || r.Method != http.MethodDelete && r.CanMonitor()
}

// Accessible returns the connections that the user may access with this request, limited to the path's vhost and user,
// if any.
func Accessible(r *rest.Request) []connection.Client {
	all := canAccessOthers(r)
	user, byUser := r.LookupParam("user")
	return slices.DeleteFunc(r.Broker().Clients.All(), func(c connection.Client) bool {
		return !all && c.User() != r.User.UserName ||
			r.VHost != nil && c.VHost() != r.VHost.Name ||
			byUser && c.User() != user
	})
}

// findClient returns the path's connection, if the user may access the connection.
func findClient(r *rest.Request) (connection.Client, error) {
	c, ok := r.Broker().Clients.Named(r.Param("connection"))
	if !ok {
		return nil, rest.ErrNotFound
	}
	if !canAccessOthers(r) && c.User() != r.User.UserName {
		return nil, errNotOwner
	}
	return c, nil
}

// onClient executes the request on the node that has the path's connection.
func onClient(do func(*rest.Request, connection.Client) error) rest.Handler {
	return rest.OnAnyNode(rest.With(findClient, do))
}

var errNotOwner = rest.NotAuthorised("User not authorised to access object")

func listConnections(r *rest.Request) error {
	if user, ok := r.LookupParam("user"); ok && !canAccessOthers(r) && user != r.User.UserName {
		return errNotOwner
	}
	return rest.WriteMergedList(r, view.Source[connection.Client]{
		Items: Accessible(r),
		Name:  connection.Client.Name,
		Put:   rest.WithRequest(r, writeConnection),
	})
}

func getConnection(r *rest.Request, c connection.Client) error {
	return r.WriteObject(func(e *view.Encoder) { writeConnection(r, e, c) })
}

func writeConnection(r *rest.Request, e *view.Encoder, client connection.Client) {
	c := client.Connection()
	tls := c.Security()
	e.String("auth_mechanism", c.Mechanism)
	e.Int("channel_max", int64(c.ChannelMax))
	e.Int("channels", int64(c.Channels))
	WriteClientName(e, c.ClientName)
	e.Table("client_properties", c.Properties)
	e.Int("connected_at", c.ConnectedAt.UnixMilli())
	if _, ok := client.(connection.SessionClient); ok {
		e.String("container_id", c.Container)
	}
	e.Int("frame_max", int64(c.FrameMax))
	e.String("host", c.Host)
	e.String("name", c.Name)
	e.String("node", r.Node())
	e.StringOrNull("peer_cert_issuer", tls.Issuer)
	e.StringOrNull("peer_cert_subject", tls.Subject)
	e.StringOrNull("peer_cert_validity", tls.Validity)
	e.String("peer_host", c.PeerHost)
	e.Int("peer_port", int64(c.PeerPort))
	e.Int("port", int64(c.Port))
	e.String("protocol", c.Protocol.Name)
	if _, ok := client.(connection.StreamClient); ok { // Warren's own
		e.Int("publishers", int64(c.Publishers))
		e.Int("subscriptions", int64(c.Subscriptions))
	}
	e.Int("recv_cnt", c.Statistics.Values[stats.Reads])
	e.Int("send_cnt", c.Statistics.Values[stats.Writes])
	statistics.Write(e, &c.Statistics, r.Stats.Data, statistics.Traffic)
	e.Int("send_pend", int64(c.WaitingBytes))
	e.Bool("ssl", c.TLS != nil)
	e.StringOrNull("ssl_cipher", tls.Cipher)
	e.StringOrNull("ssl_hash", tls.Hash)
	e.StringOrNull("ssl_key_exchange", tls.KeyExchange)
	e.StringOrNull("ssl_protocol", tls.Protocol)
	e.String("state", c.State)
	e.Int("timeout", int64(c.Heartbeat/time.Second))
	kind := "network"
	if c.PeerPort == 0 { // a federation link or shovel of this node
		kind = "direct"
	}
	e.String("type", kind)
	e.String("user", c.User)
	switch name, _ := c.Properties.Lookup("connection_name"); name.(type) {
	case string, []byte: // clients of the API expect a string; any other value is in client_properties only
		e.Value("user_provided_name", name)
	}
	e.String("user_who_performed_action", c.User)
	e.String("vhost", c.VHost)
}

// clientNameMax limits client_name, in bytes. A name may fill a frame, and each channel and consumer repeats the name.
const clientNameMax = 255

// WriteClientName writes the name that a client has given to its connection, if any. The member is Warren's own.
func WriteClientName(e *view.Encoder, name string) {
	if len(name) > clientNameMax {
		name = strings.ToValidUTF8(name[:clientNameMax], "") + "…"
	}
	if name != "" {
		e.String("client_name", name)
	}
}

// closeReason returns the reason that is sent to a client when an operator closes its connection.
func closeReason(r *rest.Request) string {
	if s := r.Header.Get("X-Reason"); s != "" {
		return s
	}
	return "Closed via management plugin"
}

func closeConnection(r *rest.Request, c connection.Client) error {
	c.Close(closeReason(r))
	return r.NoContent()
}

func closeConnections(r *rest.Request) error {
	if !canAccessOthers(r) && r.Param("user") != r.User.UserName {
		return errNotOwner
	}
	for _, c := range Accessible(r) {
		c.Close(closeReason(r))
	}
	return r.NoContent()
}

// accessibleOf returns the Accessible connections of the type C.
func accessibleOf[C connection.Client](r *rest.Request) (all []C) {
	for _, c := range Accessible(r) {
		if c, ok := c.(C); ok {
			all = append(all, c)
		}
	}
	return all
}

// ListOf returns the handler that lists the connections of the type C. writeOwn writes their further members.
func ListOf[C connection.Client](writeOwn func(*view.Encoder, C)) rest.Handler {
	return func(r *rest.Request) error {
		all := accessibleOf[C](r)
		return rest.WriteMergedList(r, view.Source[C]{Items: all, Name: C.Name, Put: func(e *view.Encoder, c C) {
			writeConnection(r, e, c)
			writeOwn(e, c)
		}})
	}
}
