package config

import "strings"

// definitionsFiles returns the settings for definitions that a node imports at start.
func definitionsFiles() []Setting {
	path := func(c *Config) *string { return &c.Definitions.Path }
	return []Setting{
		{Key: "load_definitions",
			Doc: "File with [definitions](definitions.md) to import at each start, " +
				"or a directory whose `*.json` files are imported in order of their names. " +
				"A new node then gets no default user and vhost.",
			Set: Text(path)},
		{Key: "management.load_definitions",
			Doc: "Older name of `load_definitions`.",
			Set: Text(path)},
		{Key: "definitions.local.path",
			Doc: "Newer name of `load_definitions`.",
			Set: Text(path)},
		{Key: "definitions.import_backend", Default: "local_filesystem",
			Doc: "`https`: download the definitions from `definitions.https.url` instead.",
			Set: OneOf(func(c *Config, v string) { c.Definitions.Remote = strings.Contains(v, "http") },
				"local_filesystem", "local", "https", "http",
				"rabbit_definitions_import_local_filesystem", "rabbitmq_definitions_import_local_filesystem",
				"rabbit_definitions_import_https", "rabbitmq_definitions_import_http")},
		{Key: "definitions.https.url",
			Doc: "URL of the definitions for `https`.",
			Set: Text(func(c *Config) *string { return &c.Definitions.URL })},
		{Key: "definitions.tls.cacertfile",
			Doc: "PEM file with the certificate authorities for the server of `definitions.https.url`. " +
				"Default: the system's authorities.",
			Set: Text(func(c *Config) *string { return &c.Definitions.TLS.CAFile })},
		{Key: "definitions.tls.certfile",
			Doc: "PEM file with the client certificate for the server of `definitions.https.url`.",
			Set: Text(func(c *Config) *string { return &c.Definitions.TLS.CertFile })},
		{Key: "definitions.tls.keyfile",
			Doc: "PEM file with the private key of `definitions.tls.certfile`.",
			Set: Text(func(c *Config) *string { return &c.Definitions.TLS.KeyFile })},
		{Key: "definitions.tls.verify", Default: "verify_peer",
			Doc: "`verify_none`: do not verify the server's certificate.",
			Set: OneOf(func(c *Config, v string) { c.Definitions.TLS.VerifyPeer = v == "verify_peer" },
				"verify_peer", "verify_none")},
		{Key: "definitions.skip_if_unchanged", Default: "false",
			Doc: "Skip the import if the definitions have not changed since the last start.",
			Set: Boolean(func(c *Config) *bool { return &c.Definitions.SkipUnchanged })},
		{Key: "warren.strict_definitions", Default: "false",
			Doc: "`true`: an invalid entry in the file prevents the start. " +
				"`false`: the entry is skipped, and the reason is logged.",
			Set: Boolean(func(c *Config) *bool { return &c.Definitions.Strict })},
	}
}
