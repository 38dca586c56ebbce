// Package settings has the settings of Kafka's protocol, and registers them with package config. It is apart from
// package kafka because mqctl reads settings too, and links no broker.
package settings

import (
	"cmp"

	"github.com/warrenmq/warren/internal/config"
)

// Config configures Kafka's protocol, apart from its ports.
type Config struct {
	DefaultVHost string                // for a client that names no vhost; never ""
	Anonymous    config.AnonymousLogin // for a client without SASL; User "": such a client is refused
	// A client with a verified certificate and without SASL logs in by its certificate.
	CertLogin bool

	AutoCreate bool // Metadata may create topics
	Partitions int  // of a topic whose creator names no number

	password *string // of kafka.default_pass; nil if it is not set
}

// Of returns the part of c that configures Kafka's protocol.
func Of(c *config.Config) *Config { return config.Section[Config](c) }

func init() {
	config.Register(&config.Protocol{
		Name: "kafka", Title: "Kafka", Port: "9092", TLSPort: "9093", KeepAlive: true,
		Settings: table(), Derive: derive,
		Anonymous: func(c *config.Config) config.AnonymousLogin { return Of(c).Anonymous },
	})
}

func table() []config.Setting {
	const partitionsMax = 2048
	return []config.Setting{
		{Key: "kafka.default_vhost",
			Doc: "Vhost of a Kafka client that names none. Default: `default_vhost`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).DefaultVHost })},
		{Key: "kafka.default_user",
			Doc: "User as whom a client without SASL logs in; `none` refuses such a client. " +
				"The back ends and `loopback_users` apply as to any login. Default: `anonymous_login_user`.",
			Set: config.Text(func(c *config.Config) *string { return &Of(c).Anonymous.User })},
		{Key: "kafka.default_pass", Secret: true,
			Doc: "Password of `kafka.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *config.Config, _, value string) error {
				Of(c).password = &value
				return nil
			}},
		{Key: "kafka.ssl_cert_login", Default: "false",
			Doc: "`true`: a client with a verified certificate and without SASL logs in as the user that " +
				"`ssl_cert_login_from` finds in the certificate.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).CertLogin })},
		{Key: "kafka.auto_create_topics", Default: "true",
			Doc: "`false`: a client that asks for a missing topic does not create it.",
			Set: config.Boolean(func(c *config.Config) *bool { return &Of(c).AutoCreate })},
		{Key: "kafka.num_partitions", Default: "1",
			Doc: "Partitions of a topic that is created on demand, or without a number.",
			Set: config.Number(1, partitionsMax, func(c *config.Config) *int { return &Of(c).Partitions })},
		{Key: "kafka.advertised_host",
			Doc: "Host name or address at which Kafka clients are told to reach this node. " +
				"The default [depends on how the client connects](kafka.md#addresses).",
			Set: config.AdvertisedHost(func(c *config.Config) *string { return &c.PortsOf("kafka").Advertised.Host })},
		{Key: "kafka.advertised_port",
			Doc: "Port at which Kafka clients are told to reach this node. Default: the listener's port.",
			Set: config.AdvertisedPort(func(c *config.Config) *int { return &c.PortsOf("kafka").Advertised.Port })},
		{Key: "kafka.advertised_tls_host",
			Doc: "Advertised host for clients with TLS. Default: `kafka.advertised_host`.",
			Set: config.AdvertisedHost(func(c *config.Config) *string {
				return &c.PortsOf("kafka").AdvertisedTLS.Host
			})},
		{Key: "kafka.advertised_tls_port",
			Doc: "Advertised port for clients with TLS. Default: the TLS listener's port.",
			Set: config.AdvertisedPort(func(c *config.Config) *int { return &c.PortsOf("kafka").AdvertisedTLS.Port })},
	}
}

// derive sets the defaults that depend on other settings.
func derive(c *config.Config) {
	k := Of(c)
	k.DefaultVHost = cmp.Or(k.DefaultVHost, c.DefaultVhost, "/")
	k.Anonymous = c.ProtocolLogin(k.Anonymous.User, k.password)
}
