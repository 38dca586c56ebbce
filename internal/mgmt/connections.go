package mgmt

import (
	"net/http"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/stats"
)

// others reports whether the user may apply the request to other users' connections. Viewing them requires the tag
// monitoring, closing them the tag administrator.
func (r *request) others() bool {
	return r.user.HasTag("administrator") || r.Method != http.MethodDelete && r.monitors()
}

// clients returns the connections that the user may access with this request, limited to the path's vhost and user, if
// any.
func (r *request) clients() []broker.Client {
	all := r.others()
	user := r.path.arg("user")
	return slices.DeleteFunc(r.srv.opt.Broker.Clients(), func(c broker.Client) bool {
		return !all && c.User() != r.user.UserName ||
			r.vhost != nil && c.VHost() != r.vhost.Name ||
			user >= 0 && c.User() != r.args[user]
	})
}

// client returns the path's connection, if the user may access it.
func (r *request) client() (broker.Client, error) {
	c, ok := r.srv.opt.Broker.Client(r.arg("connection"))
	if !ok {
		return nil, errNotFound
	}
	if !r.others() && c.User() != r.user.UserName {
		return nil, errNotTheirs
	}
	return c, nil
}

var errNotTheirs = notAuthorised("User not authorised to access object")

func (r *request) connections() error {
	if user := r.path.arg("user"); user >= 0 && !r.others() && r.args[user] != r.user.UserName {
		return errNotTheirs
	}
	return merged(r, view.Source[broker.Client]{Items: r.clients(), Name: broker.Client.Name, Put: r.putConnection})
}

func (r *request) oneConnection() error {
	c, err := r.client()
	if err != nil {
		return err
	}
	return r.object(func(e *view.Encoder) { r.putConnection(e, c) })
}

func (r *request) putConnection(e *view.Encoder, client broker.Client) {
	c := client.Connection()
	tls := c.Security()
	e.String("auth_mechanism", c.Mechanism)
	e.Int("channel_max", int64(c.ChannelMax))
	e.Int("channels", int64(c.Channels))
	e.Table("client_properties", c.Properties)
	e.Int("connected_at", c.ConnectedAt.UnixMilli())
	e.Int("frame_max", int64(c.FrameMax))
	e.String("host", c.Host)
	e.String("name", c.Name)
	e.String("node", r.srv.opt.Node)
	putText(e, "peer_cert_issuer", tls.Issuer)
	putText(e, "peer_cert_subject", tls.Subject)
	putText(e, "peer_cert_validity", tls.Validity)
	e.String("peer_host", c.PeerHost)
	e.Int("peer_port", int64(c.PeerPort))
	e.Int("port", int64(c.Port))
	e.String("protocol", c.Protocol.Name)
	if _, ok := client.(broker.StreamClient); ok { // Warren's own
		e.Int("publishers", int64(c.Publishers))
		e.Int("subscriptions", int64(c.Subscriptions))
	}
	e.Int("recv_cnt", c.Statistics.Values[stats.Reads])
	e.Int("send_cnt", c.Statistics.Values[stats.Writes])
	putNumbers(e, &c.Statistics, r.past.data, traffic)
	e.Int("send_pend", int64(c.WaitingBytes))
	e.Bool("ssl", c.TLS != nil)
	putText(e, "ssl_cipher", tls.Cipher)
	putText(e, "ssl_hash", tls.Hash)
	putText(e, "ssl_key_exchange", tls.KeyExchange)
	putText(e, "ssl_protocol", tls.Protocol)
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

// putText writes a string, or null if it is empty.
func putText(e *view.Encoder, name, s string) {
	if s == "" {
		e.Null(name)
	} else {
		e.String(name, s)
	}
}

// closeReason returns the reason that is sent to a client when an operator closes its connection.
func (r *request) closeReason() string {
	if s := r.Header.Get("X-Reason"); s != "" {
		return s
	}
	return "Closed via management plugin"
}

func (r *request) closeConnection() error {
	c, err := r.client()
	if err != nil {
		return err
	}
	c.Close(r.closeReason())
	return r.done()
}

func (r *request) closeConnections() error {
	if !r.others() && r.arg("user") != r.user.UserName {
		return errNotTheirs
	}
	for _, c := range r.clients() {
		c.Close(r.closeReason())
	}
	return r.done()
}
