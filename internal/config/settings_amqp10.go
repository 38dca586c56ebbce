package config

import (
	"cmp"
	"math"
)

// AMQP10 configures AMQP 1.0.
type AMQP10 struct {
	SessionMax   int    // per connection, 1 to 65535
	LinkMax      int    // per session, at least 1
	DefaultVHost string // for a client that names no vhost; never ""
}

// AnonymousLogin has the credentials with which the SASL mechanism ANONYMOUS logs in.
type AnonymousLogin struct {
	User     string // "": ANONYMOUS is not offered
	Password string
}

func amqp10Protocol() []Setting {
	anonymousUser := func(c *Config, _, value string) error {
		if value == "none" {
			value = ""
		}
		c.Anonymous.User = value
		return nil
	}
	return []Setting{
		{Key: "session_max_per_connection", Default: "2048",
			Doc: "Maximum number of sessions per AMQP 1.0 connection. A JMS client needs one for each JMS session.",
			Set: limit(1, math.MaxUint16, func(c *Config) *int { return &c.AMQP10.SessionMax })},
		{Key: "link_max_per_session", Default: "1024",
			Doc: "Maximum number of links per AMQP 1.0 session.",
			Set: limit(1, math.MaxInt32, func(c *Config) *int { return &c.AMQP10.LinkMax })},
		{Key: "amqp1_0.default_vhost",
			Doc: "Vhost of an AMQP 1.0 client that names none. Default: `default_vhost`.",
			Set: text(func(c *Config) *string { return &c.AMQP10.DefaultVHost })},
		{Key: "anonymous_login_user", Default: "guest",
			Doc: "User as whom an AMQP 1.0 client logs in with the SASL mechanism `ANONYMOUS`; " +
				"`none` disables the mechanism. The back ends and `loopback_users` apply as to any login.",
			Set: anonymousUser},
		{Key: "anonymous_login_pass", Default: "guest", Secret: true,
			Doc: "Password of `anonymous_login_user`.",
			Set: text(func(c *Config) *string { return &c.Anonymous.Password })},
		{Key: "amqp1_0.default_user",
			Doc: "The older name of `anonymous_login_user`. Unlike RabbitMQ 3.13, Warren needs the password too.",
			Set: anonymousUser},
	}
}

// deriveAMQP10 sets the default that depends on another setting.
func (c *Config) deriveAMQP10() {
	c.AMQP10.DefaultVHost = cmp.Or(c.AMQP10.DefaultVHost, c.DefaultVhost, "/")
}
