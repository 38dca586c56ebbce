package config

import (
	"cmp"
	"math"
)

// STOMP configures STOMP, apart from its ports.
type STOMP struct {
	DefaultVHost  string // for a client that names no vhost; never ""
	TopicExchange string // of the destinations /topic/…; from 1 to 255 bytes

	Anonymous AnonymousLogin // for a client without a login; User "": such a client is refused
	CertLogin bool           // a client with a verified certificate and no login logs in by its certificate

	FrameMax        int  // bytes of a client's frame
	ImplicitConnect bool // a client may leave CONNECT out
	HideServer      bool // CONNECTED has no header server
	NackRequeue     bool // for a NACK without the header requeue

	password *string // of stomp.default_pass; nil if it is not set
}

func stompProtocol() []Setting {
	return []Setting{
		{Key: "stomp.default_vhost",
			Doc: "Vhost of a STOMP client that names none. Default: `default_vhost`.",
			Set: text(func(c *Config) *string { return &c.STOMP.DefaultVHost })},
		{Key: "stomp.default_topic_exchange", Default: "amq.topic",
			Doc: "Exchange of the destinations that begin with `/topic/`. It must exist.",
			Set: exchangeName(func(c *Config) *string { return &c.STOMP.TopicExchange })},
		{Key: "stomp.default_user",
			Doc: "User as whom a client without `login` and `passcode` logs in; `none` refuses such a client. " +
				"The back ends and `loopback_users` apply as to any login. Default: `anonymous_login_user`.",
			Set: text(func(c *Config) *string { return &c.STOMP.Anonymous.User })},
		{Key: "stomp.default_pass", Secret: true,
			Doc: "Password of `stomp.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *Config, _, value string) error {
				c.STOMP.password = &value
				return nil
			}},
		{Key: "stomp.ssl_cert_login", Default: "false",
			Doc: "`true`: a client with a verified certificate and without `login` logs in as the user that " +
				"`ssl_cert_login_from` finds in the certificate.",
			Set: boolean(func(c *Config) *bool { return &c.STOMP.CertLogin })},
		{Key: "stomp.implicit_connect", Default: "false",
			Doc: "`true`: a client may leave `CONNECT` out. It then speaks STOMP 1.0, and logs in without a name.",
			Set: boolean(func(c *Config) *bool { return &c.STOMP.ImplicitConnect })},
		{Key: "stomp.hide_server_info", Default: "false",
			Doc: "`true`: `CONNECTED` does not have the header `server`.",
			Set: boolean(func(c *Config) *bool { return &c.STOMP.HideServer })},
		{Key: "stomp.default_nack_requeue", Default: "true",
			Doc: "`false`: a `NACK` without the header `requeue` dead-letters its message, or drops it.",
			Set: boolean(func(c *Config) *bool { return &c.STOMP.NackRequeue })},
		{Key: "stomp.max_frame_size", Default: "4194304",
			Doc: "Maximum size in bytes of a client's frame, with its headers. `max_message_size` applies as well.",
			Set: bytes(64, math.MaxInt32, func(c *Config) *int { return &c.STOMP.FrameMax })},
	}
}

// deriveSTOMP sets the defaults that depend on other settings.
func (c *Config) deriveSTOMP() {
	s := &c.STOMP
	s.DefaultVHost = cmp.Or(s.DefaultVHost, c.DefaultVhost, "/")
	s.Anonymous = c.anonymousLogin(s.Anonymous.User, s.password)
}

// anonymousLogin returns a protocol's login for clients without credentials. user is "" and password nil if the
// protocol's settings do not have them.
func (c *Config) anonymousLogin(user string, password *string) AnonymousLogin {
	login := AnonymousLogin{User: cmp.Or(user, c.Anonymous.User), Password: *cmp.Or(password, &c.Anonymous.Password)}
	if login.User == "none" {
		return AnonymousLogin{}
	}
	return login
}
