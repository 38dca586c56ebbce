package config

import "cmp"

// Kafka configures Kafka's protocol, apart from its ports.
type Kafka struct {
	DefaultVHost string         // for a client that names no vhost; never ""
	Anonymous    AnonymousLogin // for a client without SASL; User "": such a client is refused
	CertLogin    bool           // a client with a verified certificate and without SASL logs in by its certificate

	Advertised, AdvertisedTLS Advertised

	AutoCreate bool // Metadata may create topics
	Partitions int  // of a topic whose creator names no number

	password *string // of kafka.default_pass; nil if it is not set
}

func kafkaProtocol() []Setting {
	const partitionsMax = 2048
	return []Setting{
		{Key: "kafka.default_vhost",
			Doc: "Vhost of a Kafka client that names none. Default: `default_vhost`.",
			Set: text(func(c *Config) *string { return &c.Kafka.DefaultVHost })},
		{Key: "kafka.default_user",
			Doc: "User as whom a client without SASL logs in; `none` refuses such a client. " +
				"The back ends and `loopback_users` apply as to any login. Default: `anonymous_login_user`.",
			Set: text(func(c *Config) *string { return &c.Kafka.Anonymous.User })},
		{Key: "kafka.default_pass", Secret: true,
			Doc: "Password of `kafka.default_user`. Default: `anonymous_login_pass`.",
			Set: func(c *Config, _, value string) error {
				c.Kafka.password = &value
				return nil
			}},
		{Key: "kafka.ssl_cert_login", Default: "false",
			Doc: "`true`: a client with a verified certificate and without SASL logs in as the user that " +
				"`ssl_cert_login_from` finds in the certificate.",
			Set: boolean(func(c *Config) *bool { return &c.Kafka.CertLogin })},
		{Key: "kafka.auto_create_topics", Default: "true",
			Doc: "`false`: a client that asks for a missing topic does not create it.",
			Set: boolean(func(c *Config) *bool { return &c.Kafka.AutoCreate })},
		{Key: "kafka.num_partitions", Default: "1",
			Doc: "Partitions of a topic that is created on demand, or without a number.",
			Set: limit(1, partitionsMax, func(c *Config) *int { return &c.Kafka.Partitions })},
		{Key: "kafka.advertised_host",
			Doc: "Host name or address at which Kafka clients are told to reach this node. " +
				"The default [depends on how the client connects](../kafka.md#addresses).",
			Set: advertisedHost(func(c *Config) *string { return &c.Kafka.Advertised.Host })},
		{Key: "kafka.advertised_port",
			Doc: "Port at which Kafka clients are told to reach this node. Default: the listener's port.",
			Set: advertisedPort(func(c *Config) *int { return &c.Kafka.Advertised.Port })},
		{Key: "kafka.advertised_tls_host",
			Doc: "Advertised host for clients with TLS. Default: `kafka.advertised_host`.",
			Set: advertisedHost(func(c *Config) *string { return &c.Kafka.AdvertisedTLS.Host })},
		{Key: "kafka.advertised_tls_port",
			Doc: "Advertised port for clients with TLS. Default: the TLS listener's port.",
			Set: advertisedPort(func(c *Config) *int { return &c.Kafka.AdvertisedTLS.Port })},
	}
}

// deriveKafka sets the defaults that depend on other settings.
func (c *Config) deriveKafka() {
	k := &c.Kafka
	k.DefaultVHost = cmp.Or(k.DefaultVHost, c.DefaultVhost, "/")
	k.Anonymous = c.anonymousLogin(k.Anonymous.User, k.password)
}
