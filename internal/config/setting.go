package config

import (
	"slices"
	"strings"
)

// A Setting is an entry in the table of settings.
type Setting struct {
	// Key is the name in the file. One word of it may begin with $: then the setting is a list, and the word stands for
	// any text. listeners.tcp.$name has an entry for each key listeners.tcp.something. A list within a list has two
	// such words.
	Key string
	// Default is the default value as written in the file. For a list it is "part = value" pairs, separated by commas,
	// or "".
	Default string
	// Doc describes the setting in full sentences, with the unit.
	Doc string
	// Set stores value. part is the key's variable word, or "". Two variable words are joined by wordBreak. The error
	// describes valid values; the caller adds the place.
	Set func(c *Config, part, value string) error
	// Clear, if not nil, removes the default of a list. Clear is called before the first entry is set.
	Clear func(c *Config)
	// Words are the allowed values of the variable word; nil: any.
	Words []string
	// Live settings take effect at a reload, other settings at the next start.
	Live bool
	// Secret values are never displayed.
	Secret bool
}

// A group is a heading of the documentation, with its settings.
type group struct {
	Title    string
	Settings []Setting
}

// groups returns the table, for documentation.
func groups() []group {
	list := []group{
		{"Listeners", listeners()},
		{"TLS", append(tlsOptions("ssl_options", "clients", func(c *Config) *TLS { return &c.TLS }), tlsLogins()...)},
		{"Protocol limits", protocolLimits()},
		{"Stream protocol", streamProtocol()},
	}
	for _, p := range registered {
		list = append(list, group{p.Title, p.Settings})
	}
	return append(list, []group{
		{"WebSocket", webSockets()},
		{"Limits of the node", nodeLimits()},
		{"Users and logins", append(logins(), anonymousLogins()...)},
		{"Back ends for logins", chainAndCache()},
		{"LDAP", ldapBackend()},
		{"OAuth 2", oauthBackend()},
		{"HTTP service for logins", httpBackend()},
		{"What a new vhost gets", vhostDefaults()},
		{"Definitions", definitionsFiles()},
		{"Management, metrics and health", append(services(), managementAPI()...)},
		{"Diagnosis", doctor()},
		{"Backups", backups()},
		{"Schema registry", schemaRegistry()},
		{"OpenTelemetry", spans()},
		{"Single sign-on", singleSignOn()},
		{"Memory and disk", resources()},
		{"Shovels", shovels()},
		{"Node", node()},
		{"Cluster", append(clustering(), kubernetes()...)},
		{"Logs", logs()},
		{"Encrypted values", decoding()},
	}...)
}

// all returns the settings of all groups, in the table's order.
func all() []Setting {
	var out []Setting
	for _, g := range groups() {
		out = append(out, g.Settings...)
	}
	return out
}

// List reports whether the key has a variable word.
func (s *Setting) List() bool { return strings.Contains(s.Key, ".$") }

type entry struct{ part, value string }

// defaults parses Default. A setting that is not a list has one entry, without a part.
func (s *Setting) defaults() []entry {
	if !s.List() {
		return []entry{{value: s.Default}}
	}
	var out []entry
	for d := range strings.SplitSeq(s.Default, ",") {
		part, value, _ := strings.Cut(d, "=")
		out = append(out, entry{strings.TrimSpace(part), strings.TrimSpace(value)})
	}
	return out
}

// with returns the key with part as the variable word.
func (s *Setting) with(part string) string {
	before, after, list := s.around()
	if !list {
		return s.Key
	}
	return before + part + after
}

// around returns the parts of the key before and after the variable word.
func (s *Setting) around() (before, after string, list bool) {
	before, rest, list := strings.Cut(s.Key, "$")
	if dot := strings.IndexByte(rest, '.'); dot >= 0 {
		after = rest[dot:]
	}
	return before, after, list
}

// wordBreak separates the two variable words of a key. No key contains it.
const wordBreak = "\n"

// match reports whether key belongs to this setting, and returns the variable word.
func (s *Setting) match(key string) (part string, ok bool) {
	before, after, list := s.around()
	if !list {
		return "", s.Key == key
	}
	part, ok = strings.CutPrefix(key, before)
	if between, _, two := strings.Cut(after, ".$"); ok && two {
		first, rest, found := strings.Cut(part, between+".")
		second, ok := (&Setting{Key: after}).match(between + "." + rest)
		return first + wordBreak + second, found && ok && first != ""
	}
	if ok && after != "" {
		part, ok = strings.CutSuffix(part, after)
	}
	return part, ok && part != "" && (s.Words == nil || slices.Contains(s.Words, part))
}
