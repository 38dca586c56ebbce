// Package settings has the settings of RocketMQ's protocol, and registers them with package config. It is apart from
// package rocketmq because mqctl reads settings too, and links no broker.
package settings

import (
	"cmp"

	"github.com/warrenmq/warren/internal/config"
)

// Config configures RocketMQ's protocol, apart from its ports.
type Config struct {
	DefaultVHost string                // for a client that does not sign its requests; never ""
	Anonymous    config.AnonymousLogin // for such a client; User "": it is refused

	AutoCreate bool // a send may create its topic
	BodyMax    int  // bytes of a body without compression, and of a batch

	password *string // of rocketmq.default_pass; nil if it is not set
}

// Of returns the part of c that configures RocketMQ's protocol.
func Of(c *config.Config) *Config { return config.Section[Config](c) }

func init() {
	config.Register(&config.Protocol{
		Name: "rocketmq", Title: "RocketMQ", Port: "9876", TLSPort: "9876", KeepAlive: true, DetectsTLS: true,
		Settings: table(), Derive: derive,
		Anonymous: func(c *config.Config) config.AnonymousLogin { return Of(c).Anonymous },
	})
}

func table() []config.Setting {
	const bodyMax = 15 << 20 // the Java client reads frames of up to 16 MiB
	ports := func(c *config.Config) *config.Ports { return c.PortsOf("rocketmq") }
	return []config.Setting{
		{Key: "rocketmq.default_vhost",
			Doc: "Vhost of a RocketMQ client that does not sign its requests. Default: `default_vhost`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).DefaultVHost })},
		{Key: "rocketmq.default_user",
			Doc: "User as whom a client without an access key logs in; `none` refuses such a client. " +
				"The back ends and `loopback_users` apply as to any login. Default: `anonymous_login_user`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).Anonymous.User })},
		{Key: "rocketmq.default_pass", Secret: true,
			Doc: "Password of `rocketmq.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *config.Config, _, value string) error {
				Of(c).password = &value
				return nil
			}},
		{Key: "rocketmq.auto_create_topics", Default: "true",
			Doc: "`false`: a send to a missing topic does not create it. " +
				"The topics for a group's retries and dead letters are still created.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).AutoCreate })},
		{Key: "rocketmq.max_message_size", Default: "4194304",
			Doc: "Most bytes of a batch, and of a body without compression. `max_message_size` applies too.",
			Set: config.Bytes(1, bodyMax, func(c *config.Config) *int { return &Of(c).BodyMax })},
		{Key: "rocketmq.advertised_host",
			Doc: "Host name or address at which RocketMQ clients are told to reach this node. " +
				"The default [depends on how the client connects](rocketmq.md#addresses).",
			Set: config.AdvertisedHost(func(c *config.Config) *string { return &ports(c).Advertised.Host })},
		{Key: "rocketmq.advertised_port",
			Doc: "Port at which RocketMQ clients are told to reach this node. Default: the listener's port.",
			Set: config.AdvertisedPort(func(c *config.Config) *int { return &ports(c).Advertised.Port })},
	}
}

// derive sets the defaults that depend on other settings.
func derive(c *config.Config) {
	r := Of(c)
	r.DefaultVHost = cmp.Or(r.DefaultVHost, c.DefaultVhost, "/")
	r.Anonymous = c.ProtocolLogin(r.Anonymous.User, r.password)
}
