package config

import (
	"errors"
	"net/url"
)

// SchemaRegistry names the server from which the management API gets the schemas of message bodies.
type SchemaRegistry struct {
	URL            string // "": there is none
	User, Password string
	CAFile         string // "": the system's authorities
}

func schemaRegistry() []Setting {
	return []Setting{
		{Key: "warren.schema_registry.url",
			Doc: "Address of a server with the API of Confluent's Schema Registry. The web pages and `mqctl` then " +
				"show bodies in Avro and Protobuf by their schemas. Whoever may read a message sees its field names.",
			Set: httpURL("http://registry:8081", func(c *Config) *string { return &c.SchemaRegistry.URL })},
		{Key: "warren.schema_registry.username", Doc: "User for basic authentication at the registry.",
			Set: Text(func(c *Config) *string { return &c.SchemaRegistry.User })},
		{Key: "warren.schema_registry.password", Secret: true, Doc: "Password of that user.",
			Set: Text(func(c *Config) *string { return &c.SchemaRegistry.Password })},
		{Key: "warren.schema_registry.cacertfile",
			Doc: "File with the authorities for the registry's certificate, in place of the system's.",
			Set: Text(func(c *Config) *string { return &c.SchemaRegistry.CAFile })},
	}
}

func spans() []Setting {
	return []Setting{
		{Key: "warren.otlp.endpoint",
			Doc: "Address to which the node [sends spans](tracing.md#spans-for-opentelemetry) by OTLP over HTTP, " +
				"such as `http://collector:4318`. If it is not set, the node makes no spans.",
			Set: httpURL("http://collector:4318", func(c *Config) *string { return &c.OTLPEndpoint })},
	}
}

// httpURL accepts the address of an HTTP server, or nothing.
func httpURL(example string, field func(*Config) *string) setter {
	return func(c *Config, _, value string) error {
		u, err := url.Parse(value)
		if value != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil) {
			return errors.New("it must be an address such as " + example + ", without a user or a password")
		}
		*field(c) = value
		return nil
	}
}
