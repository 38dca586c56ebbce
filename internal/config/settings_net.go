package config

import (
	"strings"
	"time"
)

// The settings are defined in the settings_*.go files, with a function for each heading. Keys that exist in RabbitMQ
// have RabbitMQ's name, default and unit. Warren's own keys begin with "warren.".

func listeners() (out []Setting) {
	for _, p := range PortSets() {
		out = append(out, p.settings()...)
	}
	return append(out, sockets()...)
}

// sockets are what the connections of all protocols have in common.
func sockets() []Setting {
	return []Setting{
		{Key: "handshake_timeout", Default: "10000",
			Doc: "Milliseconds from a connection's start until its vhost is open; `infinity` is no limit.",
			Set: orInfinity(duration(time.Millisecond, func(c *Config) *time.Duration { return &c.HandshakeTimeout }))},
		{Key: "ssl_handshake_timeout", Default: "5000",
			Doc: "Milliseconds for the TLS handshake, as part of `handshake_timeout`.",
			Set: duration(time.Millisecond, func(c *Config) *time.Duration { return &c.TLSHandshakeTimeout })},
		proxyProtocol("", "AMQP or stream connection", func(c *Config) *bool { return &c.ProxyProtocol }),
		{Key: "warren.proxy_protocol.trusted.$n",
			Doc: "Address or network of trusted load balancers, such as `10.0.0.0/8`. " +
				"Their connections may start with a PROXY protocol header. The header is refused from other addresses.",
			Set: network(func(c *Config) *[]string { return &c.ProxyTrusted })},
	}
}

// tlsOptions returns the TLS settings, which are the same for clients and for each HTTP service.
func tlsOptions(prefix, what string, field func(*Config) *TLS) []Setting {
	own := ""
	if prefix != "ssl_options" {
		own = " Default: the file from `ssl_options`."
	}
	return []Setting{
		{Key: prefix + ".cacertfile", Live: true,
			Doc: "PEM file with the certificate authorities for client certificates." + own,
			Set: Text(func(c *Config) *string { return &field(c).CAFile })},
		{Key: prefix + ".certfile", Live: true,
			Doc: "PEM file with the certificate for " + what + ", followed by its intermediates." + own,
			Set: Text(func(c *Config) *string { return &field(c).CertFile })},
		{Key: prefix + ".keyfile", Live: true,
			Doc: "PEM file with the private key of `" + prefix + ".certfile`." + own,
			Set: Text(func(c *Config) *string { return &field(c).KeyFile })},
		{Key: prefix + ".password", Live: true, Secret: true,
			Doc: "Password of `" + prefix + ".keyfile`, if it is encrypted.",
			Set: Text(func(c *Config) *string { return &field(c).Password })},
		{Key: prefix + ".verify", Default: "verify_none", Live: true,
			Doc: "`verify_peer`: request and verify client certificates; `verify_none`: do not request them.",
			Set: OneOf(func(c *Config, v string) { field(c).VerifyPeer = v == "verify_peer" },
				"verify_none", "verify_peer")},
		{Key: prefix + ".fail_if_no_peer_cert", Default: "false", Live: true,
			Doc: "With `verify_peer`, refuse clients without a certificate.",
			Set: Boolean(func(c *Config) *bool { return &field(c).RequirePeerCert })},
		{Key: prefix + ".depth", Default: "1", Live: true,
			Doc: "Maximum number of intermediate certificates between a client's certificate and its authority.",
			Set: Number(0, 255, func(c *Config) *int { return &field(c).Depth })},
		{Key: prefix + ".versions.$n", Default: "1 = tlsv1.3, 2 = tlsv1.2", Live: true,
			Doc:   "Supported TLS versions, `tlsv1.2` or `tlsv1.3`, in any order.",
			Set:   tlsVersion(field),
			Clear: func(c *Config) { field(c).MinVersion, field(c).MaxVersion = 0, 0 }},
		{Key: prefix + ".ciphers.$n", Live: true,
			Doc: "Cipher suites for TLS 1.2, with OpenSSL's or IANA's names. " +
				"If unset, the Go runtime chooses them, as it always does for TLS 1.3.",
			Set: cipher(field)},
		{Key: prefix + ".crl_check", Default: "false",
			Doc: "Revocation lists are not supported. `false` and `best_effort` ignore them. " +
				"Any other value prevents the start.",
			Set: OneOf(func(*Config, string) {}, "false", "best_effort")},
	}
}

func tlsLogins() []Setting {
	return []Setting{
		{Key: "ssl_cert_login_from", Default: "distinguished_name",
			Doc: "Field of the certificate with the user's name for `EXTERNAL`: " +
				"`distinguished_name` (such as `CN=app,O=Example`), `common_name` or `subject_alternative_name`.",
			Set: OneOf(func(c *Config, v string) { c.CertLogin.From = v },
				"distinguished_name", "common_name", "subject_alternative_name", "subject_alt_name")},
		{Key: "ssl_cert_login_san_type", Default: "dns",
			Doc: "Type of the alternative name: `dns`, `ip`, `email`, `uri` or `other_name`, " +
				"such as a user principal name.",
			Set: OneOf(func(c *Config, v string) { c.CertLogin.SANType = v },
				"dns", "ip", "email", "uri", "other_name")},
		{Key: "ssl_cert_login_san_index", Default: "0",
			Doc: "Index of the alternative name among the names of that type, counted from 0.",
			Set: Number(0, 1000, func(c *Config) *int { return &c.CertLogin.SANIndex })},
	}
}

// services returns the settings of the HTTP services.
func services() []Setting {
	management := func(c *Config) *HTTP { return &c.Management }
	out := append(service("management", "the management API", "15672", "15671", management), oldListener(management)...)
	prometheus := func(c *Config) *HTTP { return &c.Prometheus }
	out = append(out, service("prometheus", "the metrics for Prometheus", "15692", "15691", prometheus)...)
	return append(out,
		Setting{Key: "prometheus.path", Default: "/metrics",
			Doc: "Path of the metrics. Metrics per object are at paths below this path: see " +
				"[monitoring](../guides/monitoring.md).",
			Set: Text(func(c *Config) *string { return &c.Metrics.Path })},
		Setting{Key: "prometheus.return_per_object_metrics", Default: "false",
			Doc: "Show metrics of each queue, connection and channel at `prometheus.path` instead of totals.",
			Set: Boolean(func(c *Config) *bool { return &c.Metrics.PerObject })},
		Setting{Key: "prometheus.authentication.enabled", Default: "false",
			Doc: "Must be `false`: metrics need no login. Restrict access with `prometheus.tcp.ip` and a firewall.",
			Set: OneOf(func(*Config, string) {}, "false")},
		Setting{Key: "warren.health.port", Default: "15673",
			Doc: "Port of `/healthz` and `/readyz`, which need no login; `none` disables them.",
			Set: Port(func(c *Config) *string { return &c.Health.Port })},
		Setting{Key: "warren.health.ip",
			Doc: "Address for this port. Default: all interfaces.",
			Set: ip(func(c *Config) *string { return &c.Health.IP })},
	)
}

// oldListener returns the keys that management.tcp and management.ssl had before RabbitMQ 3.8. The TLS options are
// stored as those of management.ssl.
func oldListener(field func(*Config) *HTTP) []Setting {
	out := []Setting{
		{Key: "management.listener.port",
			Doc: "Older name of `management.tcp.port`, " +
				"or of `management.ssl.port` if `management.listener.ssl` is `true`.",
			Set: Port(func(c *Config) *string { return &field(c).old.port })},
		{Key: "management.listener.ip",
			Doc: "Older name of `management.tcp.ip`, or of `management.ssl.ip`.",
			Set: ip(func(c *Config) *string { return &field(c).old.ip })},
		{Key: "management.listener.ssl",
			Doc: "`true`: `management.listener.port` uses TLS.",
			Set: Boolean(func(c *Config) *bool { return &field(c).old.secure })},
	}
	tlsOf := func(c *Config) *TLS { return &field(c).TLS }
	for _, s := range tlsOptions("management.listener.ssl_opts", "the management API", tlsOf) {
		s.Default, s.Doc = "", "The older name of `"+strings.Replace(s.Key, "listener.ssl_opts", "ssl", 1)+"`."
		out = append(out, s)
	}
	return out
}

func service(prefix, what, defaultPort, tlsPort string, field func(*Config) *HTTP) []Setting {
	out := []Setting{
		{Key: prefix + ".tcp.port", Default: defaultPort,
			Doc: "Port of " + what + "; `none` disables the port. " +
				"If `" + prefix + ".ssl` is configured, the port is open only if this setting or its `ip` is set.",
			Set: Port(func(c *Config) *string { return &field(c).Port })},
		{Key: prefix + ".tcp.ip",
			Doc: "Address for this port. Default: all interfaces.",
			Set: ip(func(c *Config) *string { return &field(c).IP })},
		{Key: prefix + ".ssl.port",
			Doc: "Port of " + what + " over TLS. Default: " + tlsPort + " if `" + prefix + ".ssl.certfile` is set.",
			Set: Port(func(c *Config) *string { return &field(c).TLSPort })},
		{Key: prefix + ".ssl.ip",
			Doc: "Address for this port. Default: all interfaces.",
			Set: ip(func(c *Config) *string { return &field(c).TLSIP })},
	}
	return append(out, tlsOptions(prefix+".ssl", what, func(c *Config) *TLS { return &field(c).TLS })...)
}
