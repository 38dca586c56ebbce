// Package settings has the settings of STOMP, and registers them with package config. It is apart from package stomp
// because mqctl reads settings too, and links no broker.
package settings

import (
	"cmp"
	"math"

	"github.com/warrenmq/warren/internal/config"
)

// Config configures STOMP, apart from its ports.
type Config struct {
	DefaultVHost  string // for a client that names no vhost; never ""
	TopicExchange string // of the destinations /topic/…; from 1 to 255 bytes

	Anonymous config.AnonymousLogin // for a client without a login; User "": such a client is refused
	CertLogin bool                  // a client with a verified certificate and no login logs in by its certificate

	FrameMax        int  // bytes of a client's frame
	ImplicitConnect bool // a client may leave CONNECT out
	HideServer      bool // CONNECTED has no header server
	NackRequeue     bool // for a NACK without the header requeue

	password *string // of stomp.default_pass; nil if it is not set
}

// Of returns the part of c that configures STOMP.
func Of(c *config.Config) *Config { return config.Section[Config](c) }

func init() {
	config.Register(&config.Protocol{
		Name: "stomp", Title: "STOMP", Port: "61613", TLSPort: "61614", Plugin: "rabbitmq_stomp",
		WebSocket: &config.WebProtocol{Prefix: webPrefix, Port: "15674", TLSPort: "15679", Settings: webTable()},
		Settings:  table(), Derive: derive,
		Anonymous: func(c *config.Config) config.AnonymousLogin { return Of(c).Anonymous },
	})
}

func table() []config.Setting {
	return []config.Setting{
		{Key: "stomp.default_vhost",
			Doc: "Vhost of a STOMP client that names none. Default: `default_vhost`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).DefaultVHost })},
		{Key: "stomp.default_topic_exchange", Default: "amq.topic",
			Doc: "Exchange of the destinations that begin with `/topic/`. It must exist.",
			Set: config.ExchangeName(func(c *config.Config) *string { return &Of(c).TopicExchange })},
		{Key: "stomp.default_user",
			Doc: "User as whom a client without `login` and `passcode` logs in; `none` refuses such a client. " +
				"The back ends and `loopback_users` apply as to any login. Default: `anonymous_login_user`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).Anonymous.User })},
		{Key: "stomp.default_pass", Secret: true,
			Doc: "Password of `stomp.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *config.Config, _, value string) error {
				Of(c).password = &value
				return nil
			}},
		{Key: "stomp.ssl_cert_login", Default: "false",
			Doc: "`true`: a client with a verified certificate and without `login` logs in as the user that " +
				"`ssl_cert_login_from` finds in the certificate.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).CertLogin })},
		{Key: "stomp.implicit_connect", Default: "false",
			Doc: "`true`: a client may leave `CONNECT` out. It then speaks STOMP 1.0, and logs in without a name.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).ImplicitConnect })},
		{Key: "stomp.hide_server_info", Default: "false",
			Doc: "`true`: `CONNECTED` does not have the header `server`.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).HideServer })},
		{Key: "stomp.default_nack_requeue", Default: "true",
			Doc: "`false`: a `NACK` without the header `requeue` dead-letters its message, or drops it.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).NackRequeue })},
		{Key: "stomp.max_frame_size", Default: "4194304",
			Doc: "Maximum size in bytes of a client's frame, with its headers. `max_message_size` applies as well.",
			Set: config.Bytes(64, math.MaxInt32, func(c *config.Config) *int { return &Of(c).FrameMax })},
	}
}

// derive sets the defaults that depend on other settings.
func derive(c *config.Config) {
	s := Of(c)
	s.DefaultVHost = cmp.Or(s.DefaultVHost, c.DefaultVhost, "/")
	s.Anonymous = c.ProtocolLogin(s.Anonymous.User, s.password)
}

const webPrefix = "web_stomp"

func webTable() []config.Setting {
	return []config.Setting{
		{Key: "web_stomp.port",
			Doc: "Older name of `web_stomp.tcp.port`.",
			Set: config.Port(func(c *config.Config) *string { return &c.WebSocketOf(webPrefix).Port })},
		{Key: "web_stomp.ws_frame", Default: "text",
			Doc: "`text`: a STOMP frame is sent as a text message if it is valid UTF-8, else as a binary message. " +
				"`binary`: always as a binary message.",
			Set: config.OneOf(func(c *config.Config, v string) { c.WebSocketOf(webPrefix).Binary = v == "binary" },
				"text", "binary")},
	}
}
