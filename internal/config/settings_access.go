package config

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/container"
	regular "github.com/warrenmq/warren/internal/definitions/pattern"
)

// BackupUser is the user of warren.backup_password, and the tag that lets a user make backups.
const BackupUser = "warren-backup"

func logins() []Setting {
	return []Setting{
		{Key: "default_user", Default: "guest",
			Doc: "User that a node creates at its start if it has no users.",
			Set: Text(func(c *Config) *string { return &c.DefaultUser })},
		{Key: "default_pass", Default: "guest", Live: true, Secret: true,
			Doc: "Password of the default user. Put it in single quotes if it contains a `#`. " +
				"If it is changed, a reload changes the user's password.",
			Set: Text(func(c *Config) *string { return &c.DefaultPass })},
		{Key: "default_user_tags.$tag", Default: "administrator = true",
			Doc: "Tags of the default user: `true` sets the tag at the end of the key. " +
				"Setting any tag replaces the default tags.",
			Set:   names(func(c *Config) *[]string { return &c.DefaultUserTags }),
			Clear: func(c *Config) { c.DefaultUserTags = nil }},
		{Key: "default_vhost", Default: "/",
			Doc: "Vhost that a node creates at its start if it has no vhosts.",
			Set: Text(func(c *Config) *string { return &c.DefaultVhost })},
		{Key: "default_permissions.configure", Default: ".*",
			Doc: "Names that the default user may declare and delete in the default vhost, as a regular expression.",
			Set: Text(func(c *Config) *string { return &c.DefaultPermissions.Configure })},
		{Key: "default_permissions.write", Default: ".*",
			Doc: "Names that the default user may write to.",
			Set: Text(func(c *Config) *string { return &c.DefaultPermissions.Write })},
		{Key: "default_permissions.read", Default: ".*",
			Doc: "Names that the default user may read from.",
			Set: Text(func(c *Config) *string { return &c.DefaultPermissions.Read })},
		{Key: "warren.backup_password", Secret: true,
			Doc: "Password of the user `" + BackupUser + "`, who [can only make backups](../guides/backup.md). " +
				"If it is set, each start creates that user, or resets its password and its tags.",
			Set: Text(func(c *Config) *string { return &c.BackupPassword })},
		{Key: "loopback_users.$user", Default: "guest = true", Live: true,
			Doc: "`true`: $user may log in only from this machine. `false`: $user may log in from anywhere. " +
				"`guest` remains `true` unless set to `false`. " +
				"Other values have no effect; in RabbitMQ they mean `false`.",
			Set: names(func(c *Config) *[]string { return &c.LoopbackUsers })},
		{Key: "loopback_users", Live: true,
			Doc: "`none` lets every user log in from anywhere.",
			Set: none(func(c *Config) { c.LoopbackUsers = nil })},
		{Key: "auth_mechanisms.$n", Default: "1 = PLAIN, 2 = AMQPLAIN, 3 = ANONYMOUS",
			Doc: "SASL mechanisms offered to clients: `PLAIN`, `AMQPLAIN`, `EXTERNAL`, `ANONYMOUS`. " +
				"`EXTERNAL` uses client certificates, and is offered only over TLS. " +
				"`ANONYMOUS` is offered only over AMQP 1.0: see `anonymous_login_user`.",
			Set:   mechanism,
			Clear: func(c *Config) { c.Mechanisms = nil }},
		{Key: "credential_validator.validation_backend",
			Default: "rabbit_credential_validator_accept_everything", Live: true,
			Doc: "Validator for new passwords: `rabbit_credential_validator_min_password_length`, " +
				"`rabbit_credential_validator_password_regexp`, or none.",
			Set: OneOf(func(c *Config, v string) { c.Credentials.Validator = v },
				ValidateNothing, ValidateLength, ValidateRegexp)},
		{Key: "credential_validator.min_length", Live: true,
			Doc: "Minimum number of characters, for `rabbit_credential_validator_min_password_length`.",
			Set: Number(0, 1024, func(c *Config) *int { return &c.Credentials.MinLength })},
		{Key: "credential_validator.regexp", Live: true,
			Doc: "Regular expression that new passwords must match, for `rabbit_credential_validator_password_regexp`.",
			Set: pattern(func(c *Config) *string { return &c.Credentials.Regexp })},
	}
}

// RabbitMQ's validators of credentials, by their names in its configuration.
const (
	ValidateNothing = "rabbit_credential_validator_accept_everything"
	ValidateLength  = "rabbit_credential_validator_min_password_length"
	ValidateRegexp  = "rabbit_credential_validator_password_regexp"
)

// vhostDefaults returns the settings that are applied once, when a vhost is created.
func vhostDefaults() []Setting {
	user := func(c *Config, name string) *DefaultUser {
		return named(&c.DefaultUsers, name, func(u *DefaultUser) *string { return &u.Name },
			DefaultUser{Permissions: Permissions{".*", ".*", ".*"}})
	}
	limits := func(c *Config, name string) *DefaultLimits {
		return named(&c.DefaultLimits, name, func(l *DefaultLimits) *string { return &l.Name },
			DefaultLimits{MaxConnections: -1, MaxQueues: -1})
	}
	out := []Setting{
		{Key: "default_users.$name.vhost_pattern", Live: true,
			Doc: "Regular expression for new vhosts in which the user $name gets permissions. Default: all. " +
				"The user is created if necessary.",
			Set: patternOf(func(c *Config, name string) *string { return &user(c, name).VhostPattern })},
		{Key: "default_users.$name.password", Live: true, Secret: true,
			Doc: "Password of the user. If unset, the user can log in only with a certificate.",
			Set: textOf(func(c *Config, name string) *string { return &user(c, name).Password })},
		{Key: "default_users.$name.configure", Live: true,
			Doc: "Regular expression for names that the user may configure. Default: all.",
			Set: patternOf(func(c *Config, name string) *string { return &user(c, name).Permissions.Configure })},
		{Key: "default_users.$name.write", Live: true,
			Doc: "Names that the user may write to. Default: all.",
			Set: patternOf(func(c *Config, name string) *string { return &user(c, name).Permissions.Write })},
		{Key: "default_users.$name.read", Live: true,
			Doc: "Names that the user may read from. Default: all.",
			Set: patternOf(func(c *Config, name string) *string { return &user(c, name).Permissions.Read })},
		{Key: "default_users.$name.tags", Live: true,
			Doc: "Tags of the user, separated by commas.",
			Set: func(c *Config, name, value string) error {
				user(c, name).Tags = words(value)
				return nil
			}},
		{Key: "default_limits.vhosts.$id.pattern",
			Doc: "Regular expression for new vhosts that get these limits. The first match applies. Default: all.",
			Set: patternOf(func(c *Config, id string) *string { return &limits(c, id).Pattern })},
		{Key: "default_limits.vhosts.$id.max_connections",
			Doc: "The limit `max-connections` of these vhosts.",
			Set: func(c *Config, id, value string) error {
				field := func(c *Config) *int { return &limits(c, id).MaxConnections }
				return Number(0, math.MaxInt32, field)(c, "", value)
			}},
		{Key: "default_limits.vhosts.$id.max_queues",
			Doc: "The limit `max-queues` of these vhosts.",
			Set: func(c *Config, id, value string) error {
				return Number(0, math.MaxInt32, func(c *Config) *int { return &limits(c, id).MaxQueues })(c, "", value)
			}},
	}
	return slices.Concat(out, defaultQuotas(limits), defaultPolicies())
}

// defaultQuotas returns the settings for the limits that RabbitMQ does not have. limits finds the entry with an id.
func defaultQuotas(limits func(c *Config, id string) *DefaultLimits) []Setting {
	quota := func(key, unit string, least int64, read func(int64, int64, func(*Config) *int64) setter) Setting {
		name := strings.ReplaceAll(key, "_", "-")
		return Setting{Key: "default_limits.vhosts.$id." + key,
			Doc: "The limit `" + name + "` of these vhosts" + unit + ".",
			Set: func(c *Config, id, value string) error {
				var n int64
				if err := read(least, math.MaxInt64, func(*Config) *int64 { return &n })(c, "", value); err != nil {
					return err
				}
				l := limits(c, id)
				container.Put(&l.Quotas, name, n)
				return nil
			}}
	}
	return []Setting{
		quota("max_channels", "", 0, Number),
		quota("max_publish_rate", ", in messages a second", 1, Number),
		quota("max_publish_bytes_rate", ": a size such as `10MB`, for each second", 1, Bytes),
		quota("max_deliver_rate", ", in messages a second", 1, Number),
		quota("max_bytes", ": a size such as `10GB`", 0, Bytes),
	}
}

func defaultPolicies() []Setting {
	policy := func(c *Config, name string) *DefaultPolicy {
		return named(&c.DefaultPolicies, name, func(p *DefaultPolicy) *string { return &p.Name },
			DefaultPolicy{QueuePattern: ".*", ApplyTo: "all", Definition: map[string]any{}})
	}
	const prefix = "default_policies.operator.$id."
	out := []Setting{
		{Key: prefix + "vhost_pattern",
			Doc: "Regular expression for new vhosts that get the operator policy $id. Default: all.",
			Set: patternOf(func(c *Config, id string) *string { return &policy(c, id).VhostPattern })},
		{Key: prefix + "queue_pattern",
			Doc: "Regular expression for queues to which the policy applies. Default: all.",
			Set: patternOf(func(c *Config, id string) *string { return &policy(c, id).QueuePattern })},
		{Key: prefix + "apply_to",
			Doc: "The policy's `apply-to`: `all`, `queues`, `classic_queues`, `quorum_queues` or `streams`.",
			Set: func(c *Config, id, value string) error {
				return OneOf(func(c *Config, v string) { policy(c, id).ApplyTo = v },
					"all", "queues", "classic_queues", "quorum_queues", "streams")(c, "", value)
			}},
	}
	// number defines a key of the definition whose value read parses.
	number := func(name, doc string, read func(field func(*Config) *int64) setter) {
		out = append(out, Setting{Key: prefix + name, Doc: doc, Set: func(c *Config, id, value string) error {
			var n int64
			if err := read(func(*Config) *int64 { return &n })(c, "", value); err != nil {
				return err
			}
			name := name[strings.LastIndexByte(name, '.')+1:]
			policy(c, id).Definition[strings.ReplaceAll(name, "_", "-")] = n
			return nil
		}})
	}
	count := func(field func(*Config) *int64) setter { return Number(1, math.MaxInt64, field) }
	size := func(field func(*Config) *int64) setter { return Bytes(1, math.MaxInt64, field) }
	number("expires", "The policy's `expires`, milliseconds or a duration such as `1h`.", milliseconds)
	number("message_ttl", "The policy's `message-ttl`, milliseconds or a duration.", milliseconds)
	number("max_length", "The policy's `max-length`.", count)
	number("max_length_bytes", "The policy's `max-length-bytes`.", size)
	number("max_in_memory_length", "The policy's `max-in-memory-length`.", count)
	number("max_in_memory_bytes", "The policy's `max-in-memory-bytes`.", size)
	number("max_deliver_rate", "The policy's `max-deliver-rate`.", count)
	number("delivery_limit", "The policy's `delivery-limit`.", count)
	number("classic_queues.queue_version", "The policy's `queue-version`.", count)
	for _, key := range []string{"ha_mode", "ha_sync_mode"} {
		dashed := strings.ReplaceAll(key, "_", "-")
		out = append(out, Setting{Key: prefix + "classic_queues." + key, Doc: "The policy's `" + dashed + "`.",
			Set: func(c *Config, id, value string) error {
				policy(c, id).Definition[dashed] = value
				return nil
			}})
	}
	return append(out, Setting{Key: prefix + "classic_queues.ha_params",
		Doc: "The policy's `ha-params`: a number, or names of nodes, separated by commas.",
		Set: func(c *Config, id, value string) error {
			var n int64
			if Number(1, math.MaxInt32, func(*Config) *int64 { return &n })(c, "", value) == nil {
				policy(c, id).Definition["ha-params"] = n
				return nil
			}
			nodes := []any{}
			for _, w := range words(value) {
				nodes = append(nodes, w)
			}
			policy(c, id).Definition["ha-params"] = nodes
			return nil
		}})
}

// named returns the entry of a list with the given name. If there is no such entry, named appends a copy of blank.
func named[T any](list *[]T, name string, of func(*T) *string, blank T) *T {
	for i := range *list {
		if *of(&(*list)[i]) == name {
			return &(*list)[i]
		}
	}
	*list = append(*list, blank)
	last := &(*list)[len(*list)-1]
	*of(last) = name
	return last
}

func words(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
}

// pattern accepts a regular expression.
func pattern(field func(*Config) *string) setter {
	return patternOf(func(c *Config, _ string) *string { return field(c) })
}

func patternOf(field func(c *Config, part string) *string) setter {
	return func(c *Config, part, value string) error {
		_, err := regular.Compile(value)
		if fault, ok := errors.AsType[*regular.Error](err); ok { // its own text is an Erlang term
			err = fmt.Errorf("%s at byte %d", fault.Reason, fault.Position)
		}
		if err != nil {
			return fmt.Errorf("%q is not a regular expression: %w", value, err)
		}
		*field(c, part) = value
		return nil
	}
}

func textOf(field func(c *Config, part string) *string) setter {
	return func(c *Config, part, value string) error {
		*field(c, part) = value
		return nil
	}
}

func mechanism(c *Config, _, value string) error {
	known := []string{"PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS"}
	if !slices.Contains(known, value) {
		return ignoredValue{fmt.Errorf("%q is not one of PLAIN, AMQPLAIN, EXTERNAL, ANONYMOUS", value)}
	}
	if !slices.Contains(c.Mechanisms, value) {
		c.Mechanisms = append(c.Mechanisms, value)
	}
	return nil
}

// AnonymousLogin has the credentials with which the SASL mechanism ANONYMOUS logs in.
type AnonymousLogin struct {
	User     string // "": ANONYMOUS is not offered
	Password string
}

func anonymousLogins() []Setting {
	return []Setting{
		{Key: "anonymous_login_user", Default: "guest",
			Doc: "User as whom an AMQP 1.0 client logs in with the SASL mechanism `ANONYMOUS`; " +
				"`none` disables the mechanism. The back ends and `loopback_users` apply as to any login.",
			Set: SetAnonymousUser},
		{Key: "anonymous_login_pass", Default: "guest", Secret: true,
			Doc: "Password of `anonymous_login_user`.",
			Set: Text(func(c *Config) *string { return &c.Anonymous.Password })},
	}
}

// SetAnonymousUser is the Setting.Set of anonymous_login_user.
var SetAnonymousUser = Synonym("none", "", Text(func(c *Config) *string { return &c.Anonymous.User }))
