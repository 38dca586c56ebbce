package config

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

func chainAndCache() []Setting {
	cached := func(role string) setter {
		return func(c *Config, _, value string) error { return c.Backends.Cache.lines.set(role, value) }
	}
	return []Setting{
		{Key: "auth_backends.$n", Default: "1 = internal",
			Doc: "Authentication back ends, tried in the order of $n until a login is accepted: `internal`, `ldap`, " +
				"`http`, `oauth2` or `cache`. " +
				"With `.authn` and `.authz` after $n, one back end checks the credentials and another decides the " +
				"permissions. See [logins](logins.md).",
			Set:   backend,
			Clear: func(c *Config) { c.Backends.links = nil }},
		{Key: "auth_cache.cached_backend",
			Doc: "Back end whose answers the back end `cache` caches. Default: `internal`.",
			Set: cached("")},
		{Key: "auth_cache.cached_backend.authn",
			Doc: "Cached back end for authentication. Use it with `.authz`, instead of `auth_cache.cached_backend`.",
			Set: cached("authn")},
		{Key: "auth_cache.cached_backend.authz",
			Doc: "Cached back end for authorization.",
			Set: cached("authz")},
		{Key: "auth_cache.cache_ttl", Default: "15000",
			Doc: "Milliseconds for which an answer is cached.",
			Set: duration(time.Millisecond, func(c *Config) *time.Duration { return &c.Backends.Cache.TTL })},
		{Key: "auth_cache.cache_refusals", Default: "false",
			Doc: "Cache refusals too. Failures of a back end are never cached.",
			Set: Boolean(func(c *Config) *bool { return &c.Backends.Cache.Refusals })},
	}
}

func httpBackend() []Setting {
	of := func(c *Config) *AuthHTTP { return &c.Backends.HTTP }
	path := func(name, doc string, field func(*AuthHTTP) *string) Setting {
		return Setting{Key: "auth_http." + name + "_path", Default: "http://localhost:8000/auth/" + name, Doc: doc,
			Set: address(func(c *Config, _ string) *string { return field(of(c)) }, "http", "https")}
	}
	return append([]Setting{
		{Key: "auth_http.http_method", Default: "post",
			Doc: "`post` sends the parameters as a form. " +
				"`get`, RabbitMQ's default, sends them in the query string, which puts passwords into the service's " +
				"access log.",
			Set: OneOf(func(c *Config, v string) { of(c).Post = v == "post" }, "get", "post")},
		path("user", "URL that checks credentials.", func(h *AuthHTTP) *string { return &h.User }),
		path("vhost", "URL that decides who may open a vhost.", func(h *AuthHTTP) *string { return &h.Vhost }),
		path("resource", "URL that authorizes access to queues and "+
			"exchanges.", func(h *AuthHTTP) *string { return &h.Resource }),
		path("topic", "URL that authorizes routing keys of topic "+
			"exchanges.", func(h *AuthHTTP) *string { return &h.Topic }),
		{Key: "auth_http.request_timeout", Default: "5000",
			Doc: "Timeout of a request in milliseconds, at most 30 seconds. RabbitMQ's default is 15000.",
			Set: orInfinity(duration(time.Millisecond,
				func(c *Config) *time.Duration { return &of(c).RequestTimeout }))},
		{Key: "auth_http.connection_timeout", Default: "5000",
			Doc: "Timeout for connecting in milliseconds, as part of `auth_http.request_timeout`.",
			Set: orInfinity(duration(time.Millisecond,
				func(c *Config) *time.Duration { return &of(c).ConnectionTimeout }))},
	}, clientTLSOptions("auth_http.ssl_options", "the service",
		func(c *Config, _ string) *ClientTLS { return &of(c).TLS })...)
}

// address accepts a URL with a host and one of the schemes.
func address(field func(c *Config, part string) *string, schemes ...string) setter {
	return func(c *Config, part, value string) error {
		if u, err := url.Parse(value); err == nil && u.Host != "" {
			if slices.Contains(schemes, u.Scheme) {
				*field(c, part) = value
				return nil
			}
		}
		// The error leaves out the value, which may contain a password.
		return fmt.Errorf("it must be a URL that begins with %s://", strings.Join(schemes, ":// or "))
	}
}

// booleanOf is like boolean, for keys with a variable word.
func booleanOf(store func(c *Config, part string, value bool)) setter {
	return func(c *Config, part, value string) error {
		var b bool
		err := Boolean(func(*Config) *bool { return &b })(c, part, value)
		if err == nil {
			store(c, part, b)
		}
		return err
	}
}
