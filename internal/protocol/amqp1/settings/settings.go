// Package settings has the settings of AMQP 1.0, and registers them with package config. It is apart from package amqp1
// because mqctl reads settings too, and links no broker.
package settings

import (
	"cmp"
	"math"
	"slices"

	"github.com/warrenmq/warren/internal/config"
)

// Name is the protocol's name among the plugins.
const Name = "amqp1_0"

// Config configures AMQP 1.0.
type Config struct {
	SessionMax   int    // per connection, 1 to 65535
	LinkMax      int    // per session, at least 1
	DefaultVHost string // for a client that names no vhost; never ""
}

// Of returns the part of c that configures AMQP 1.0.
func Of(c *config.Config) *Config { return config.Section[Config](c) }

func init() {
	config.Register(&config.Protocol{
		Name: Name, Title: "AMQP 1.0",
		WebSocket: &config.WebProtocol{Prefix: "web_amqp", Port: "15678", TLSPort: "15677"},
		Settings:  table(), Derive: derive, Anonymous: anonymous,
	})
}

func table() []config.Setting {
	return []config.Setting{
		{Key: "session_max_per_connection", Default: "2048",
			Doc: "Maximum number of sessions per AMQP 1.0 connection. A JMS client needs one for each JMS session.",
			Set: config.Number(1, math.MaxUint16, func(c *config.Config) *int { return &Of(c).SessionMax })},
		{Key: "link_max_per_session", Default: "1024",
			Doc: "Maximum number of links per AMQP 1.0 session.",
			Set: config.Number(1, math.MaxInt32, func(c *config.Config) *int { return &Of(c).LinkMax })},
		{Key: "amqp1_0.default_vhost",
			Doc: "Vhost of an AMQP 1.0 client that names none. Default: `default_vhost`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).DefaultVHost })},
		{Key: "amqp1_0.default_user",
			Doc: "The older name of `anonymous_login_user`. Unlike RabbitMQ 3.13, Warren needs the password too.",
			Set: config.SetAnonymousUser},
	}
}

// derive sets the default that depends on another setting.
func derive(c *config.Config) {
	Of(c).DefaultVHost = cmp.Or(Of(c).DefaultVHost, c.DefaultVhost, "/")
}

func anonymous(c *config.Config) config.AnonymousLogin {
	if !slices.Contains(c.Mechanisms, "ANONYMOUS") {
		return config.AnonymousLogin{}
	}
	return c.Anonymous
}
