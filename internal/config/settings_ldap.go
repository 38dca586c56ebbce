package config

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/warrenmq/warren/internal/config/query"
)

// LDAP configures the back end that asks a directory.
type LDAP struct {
	Servers     Numbered // host names or addresses
	Port        uint16
	Timeout     time.Duration // for connecting, and for each answer; 0: no limit of its own
	PoolSize    int           // connections
	IdleTimeout time.Duration // after which an unused connection is closed; 0: never

	UseTLS, StartTLS bool
	TLS              ClientTLS

	UserDNPattern   string
	UserBindPattern string // "": UserDNPattern
	LookupAttribute string // "": the user's DN is UserDNPattern, and not searched for
	LookupBase      string
	LookupBind      Bind   // for that search
	OtherBind       Bind   // for the queries
	GroupBase       string // "": LookupBase

	Tags                   []query.Tag
	Vhost, Resource, Topic *query.Query
}

// A Bind names the account with which the broker reads the directory.
type Bind struct {
	Anonymous    bool
	DN, Password string // of a service account
}

// AsUser reports whether the account is that of the user who logs in.
func (b Bind) AsUser() bool { return !b.Anonymous && b.DN == "" }

func ldapBackend() []Setting {
	of := func(c *Config) *LDAP { return &c.Backends.LDAP }
	optional := func(field func(*LDAP) *string) setter {
		return Synonym("none", "", Text(func(c *Config) *string { return field(of(c)) }))
	}
	out := []Setting{
		{Key: "auth_ldap.servers.$n",
			Doc: "Host names of the directory's servers, tried in the order of $n. See [LDAP](../guides/ldap.md).",
			Set: func(c *Config, n, value string) error {
				put(&of(c).Servers, n, value)
				return nil
			}},
		{Key: "auth_ldap.servers",
			Doc: "`none`: there are no servers.",
			Set: none(func(c *Config) { of(c).Servers = nil })},
		{Key: "auth_ldap.port", Default: "389",
			Doc: "Port of the servers. It is usually 636 with `auth_ldap.use_ssl`.",
			Set: Number(1, math.MaxUint16, func(c *Config) *uint16 { return &of(c).Port })},
		{Key: "auth_ldap.timeout", Default: "5000",
			Doc: "Timeout in milliseconds for connecting, and for each answer. " +
				"A whole login or permission check may take at most 30 seconds, even with `infinity`, RabbitMQ's " +
				"default.",
			Set: orInfinity(duration(time.Millisecond, func(c *Config) *time.Duration { return &of(c).Timeout }))},
		{Key: "auth_ldap.connection_pool_size", Default: "64",
			Doc: "Maximum number of connections to the directory.",
			Set: Number(1, 4096, func(c *Config) *int { return &of(c).PoolSize })},
		{Key: "auth_ldap.idle_timeout", Default: "300000",
			Doc: "Milliseconds after which an unused connection is closed, or `infinity`.",
			Set: orInfinity(duration(time.Millisecond, func(c *Config) *time.Duration { return &of(c).IdleTimeout }))},
		{Key: "auth_ldap.user_dn_pattern", Default: "${username}",
			Doc: "The user's DN, such as `uid=${username},ou=people,dc=example,dc=org`. " +
				"With `auth_ldap.dn_lookup_attribute`, the value to search for.",
			Set: Text(func(c *Config) *string { return &of(c).UserDNPattern })},
		{Key: "auth_ldap.user_bind_pattern",
			Doc: "Name with which the user binds, if that is not the DN, such as `${username}@example.org`.",
			Set: optional(func(l *LDAP) *string { return &l.UserBindPattern })},
		{Key: "auth_ldap.dn_lookup_attribute",
			Doc: "Attribute by which the user's entry is searched for, such as `sAMAccountName`.",
			Set: optional(func(l *LDAP) *string { return &l.LookupAttribute })},
		{Key: "auth_ldap.dn_lookup_base",
			Doc: "DN below which the entry is searched for.",
			Set: optional(func(l *LDAP) *string { return &l.LookupBase })},
		{Key: "auth_ldap.group_lookup_base",
			Doc: "DN below which `in_group_nested` searches. Default: `auth_ldap.dn_lookup_base`.",
			Set: optional(func(l *LDAP) *string { return &l.GroupBase })},
	}
	out = append(out, bindSettings("auth_ldap.dn_lookup_bind", "searches for the user's entry",
		func(c *Config) *Bind { return &of(c).LookupBind })...)
	out = append(out, bindSettings("auth_ldap.other_bind", "runs the queries",
		func(c *Config) *Bind { return &of(c).OtherBind })...)
	out = append(out, ldapQueries(of)...)
	out = append(out, []Setting{
		{Key: "auth_ldap.use_ssl", Default: "false",
			Doc: "Connect with TLS.",
			Set: Boolean(func(c *Config) *bool { return &of(c).UseTLS })},
		{Key: "auth_ldap.use_starttls", Default: "false",
			Doc: "Connect without TLS, and switch to TLS before anything else is sent.",
			Set: Boolean(func(c *Config) *bool { return &of(c).StartTLS })},
	}...)
	return append(out, clientTLSOptions("auth_ldap.ssl_options", "the directory",
		func(c *Config, _ string) *ClientTLS { return &of(c).TLS })...)
}

func bindSettings(key, task string, field func(*Config) *Bind) []Setting {
	return []Setting{
		{Key: key, Default: "as_user",
			Doc: "Account that " + task + ". `as_user` is the user who logs in. `anon` binds anonymously.",
			Set: OneOf(func(c *Config, v string) { field(c).Anonymous = v == "anon" }, "as_user", "anon")},
		{Key: key + ".user_dn",
			Doc: "DN of a service account to bind with instead.",
			Set: Text(func(c *Config) *string { return &field(c).DN })},
		{Key: key + ".password", Secret: true,
			Doc: "Password of the service account.",
			Set: Text(func(c *Config) *string { return &field(c).Password })},
	}
}

func ldapQueries(of func(*Config) *LDAP) []Setting {
	const prefix = "auth_ldap.queries."
	access := func(name, doc string, field func(*LDAP) **query.Query) Setting {
		return Setting{Key: prefix + name, Default: "{constant, true}", Doc: doc,
			Set: func(c *Config, _, value string) (err error) {
				*field(of(c)), err = query.Parse(value)
				return err
			}}
	}
	return []Setting{
		{Key: prefix + "tags",
			Doc: "Tags, each with the [query](../guides/ldap.md#queries) that decides whether a user has it: `[{TAG, " +
				"QUERY}, ...]`. Put a value of several lines between two lines of `'''`. Default: no tags.",
			Set: func(c *Config, _, value string) (err error) {
				of(c).Tags, err = query.ParseTags(value)
				return err
			}},
		access("vhost_access", "Query that decides whether a user may open a vhost.",
			func(l *LDAP) **query.Query { return &l.Vhost }),
		access("resource_access", "Query that authorizes access to queues and exchanges.",
			func(l *LDAP) **query.Query { return &l.Resource }),
		access("topic_access", "Query that authorizes routing keys of topic exchanges.",
			func(l *LDAP) **query.Query { return &l.Topic }),
	}
}

func (l *loader) checkLDAP() {
	c := &l.c.Backends.LDAP
	if c.LookupAttribute != "" && c.LookupBase == "" {
		l.fault(l.where("auth_ldap.dn_lookup_attribute"), errors.New("needs auth_ldap.dn_lookup_base"))
	}
	if c.UseTLS && c.StartTLS {
		l.fault(l.where("auth_ldap.use_starttls"), errors.New("it cannot be combined with auth_ldap.use_ssl"))
	}
	for key, b := range map[string]Bind{"auth_ldap.dn_lookup_bind": c.LookupBind, "auth_ldap.other_bind": c.OtherBind} {
		if (b.DN == "") != (b.Password == "") { // a directory treats an empty password as an anonymous login
			l.fault(key, fmt.Errorf("needs both %s.user_dn and %s.password", key, key))
		}
	}
	nested := c.Vhost.Nested() || c.Resource.Nested() || c.Topic.Nested()
	for _, t := range c.Tags {
		nested = nested || t.Query.Nested()
	}
	if nested && c.GroupBase+c.LookupBase == "" {
		l.fault("auth_ldap.queries", errors.New("in_group_nested needs auth_ldap.group_lookup_base"))
	}
}
