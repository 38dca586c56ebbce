package role

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/pattern"
)

// A Permission has regular expressions for names or keys, as in the management API. "" matches nothing.
type Permission struct {
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// Rights are all that a user may do in one vhost.
type Rights struct {
	Tags []string
	Permission
	Keys map[string]Permission // the topic permissions, by exchange. Without one, all keys are allowed
}

// Add returns the rights that allow what r or more allow.
func (r Rights) Add(more Rights) Rights {
	sum := Rights{Tags: slices.Clone(r.Tags), Keys: map[string]Permission{}, Permission: Permission{
		either(r.Configure, more.Configure), either(r.Write, more.Write), either(r.Read, more.Read),
	}}
	for _, tag := range more.Tags {
		if !slices.Contains(sum.Tags, tag) {
			sum.Tags = append(sum.Tags, tag)
		}
	}
	for _, exchange := range slices.AppendSeq(slices.Collect(maps.Keys(r.Keys)), maps.Keys(more.Keys)) {
		a, b := r.keysOf(exchange), more.keysOf(exchange)
		if old, limited := r.Keys[exchange]; limited && b == (Permission{}) {
			sum.Keys[exchange] = old // also a limit that waits for a right to the exchange
		} else if keys := (Permission{Write: either(a.Write, b.Write), Read: either(a.Read, b.Read)}); keys != allKeys {
			sum.Keys[exchange] = keys
		}
	}
	return sum
}

var allKeys = Permission{Write: everything, Read: everything}

// keysOf returns the keys that r allows for an exchange.
func (r Rights) keysOf(exchange string) Permission {
	keys, limited := r.Keys[exchange]
	if !limited {
		keys = allKeys
	}
	if !matches(r.Write, exchange) {
		keys.Write = ""
	}
	if !matches(r.Read, exchange) {
		keys.Read = ""
	}
	return keys
}

func matches(expression, name string) bool {
	p, err := pattern.Compile(expression)
	return expression != "" && err == nil && p.Match(name)
}

// either returns an expression that matches what any of the expressions matches. At most one of them is a person's.
// That one comes last, so that its options, such as (?i), do not reach the others.
func either(expressions ...string) string {
	var all, foreign []string
	for _, e := range expressions {
		own, rest := alternatives(e)
		for _, part := range own {
			if !slices.Contains(all, part) {
				all = append(all, part)
			}
		}
		if rest == everything {
			return everything
		} else if rest != "" {
			foreign = append(foreign, rest)
		}
	}
	return strings.Join(append(all, foreign...), "|")
}

// literal matches the text that regexp.QuoteMeta returns.
const literal = `(?:[^\\.+*?()|\[\]{}^$]|\\[\\.+*?()|\[\]{}^$])`

// ownForm matches an alternative that a role writes, at the beginning of an expression.
var ownForm = regexp.MustCompile(`^(\^(?:` + literal + `|` + regexp.QuoteMeta(oneLevel) + `|` +
	regexp.QuoteMeta(username) + `)+?(?:` + regexp.QuoteMeta(topicEnd) + `|` + regexp.QuoteMeta(sessionEnd) + `|` +
	regexp.QuoteMeta(singleEnd) + `|` + regexp.QuoteMeta(allLevels) + `\$|\$))(?:\||$)`)

// alternatives splits an expression into the alternatives that roles have written, and the rest, which is a person's.
func alternatives(expression string) (own []string, rest string) {
	for rest = expression; rest != "^$"; {
		m := ownForm.FindStringSubmatch(rest)
		if m == nil || m[0] == rest && m[0] != m[1] { // a final | matches everything
			return own, rest
		}
		own, rest = append(own, m[1]), rest[len(m[0]):]
	}
	return own, ""
}

// The three permissions, as Explain words them.
const configure, write, read = "declare and delete", "write to", "read from"

func (p Permission) of(action string) string {
	return map[string]string{configure: p.Configure, write: p.Write, read: p.Read}[action]
}

// Explain says in words what r allows: a line for each of configure, write and read that allows anything.
func (r Rights) Explain() (lines []string) {
	for _, action := range []string{configure, write, read} {
		if objects := r.objects(action); objects != nil {
			lines = append(lines, action+" "+strings.Join(objects, "; "))
		}
	}
	return lines
}

// objects describes the names to which r allows an action. Permissions do not tell queues from exchanges, so a name is
// called what a role would have meant by it.
func (r Rights) objects(action string) (out []string) {
	expression, limits := r.of(action), map[string]string{}
	for exchange, keys := range r.Keys {
		if action != configure && keys.of(action) != everything && matches(expression, exchange) {
			limits[exchange] = cmp.Or(keys.of(action), "^$")
		}
	}
	parts, rest := alternatives(expression)
	queues, _ := alternatives(r.Configure)
	for _, part := range parts {
		if topic, ok := strings.CutSuffix(part, topicEnd); ok {
			out = append(out, "the topic "+unquoted(topic))
		} else if topic, ok := strings.CutSuffix(part, singleEnd); ok {
			out = append(out, "the topic "+unquoted(topic))
		} else if id, ok := strings.CutSuffix(part, sessionEnd); ok && strings.HasPrefix(id, "^"+sessionPrefix) {
			out = append(out, "the MQTT session of the client id "+strings.TrimPrefix(unquoted(id), sessionPrefix))
		} else if name := unquoted(part[:len(part)-1]); limits[name] != "" {
			out = append(out, keysInWords(name, limits[name]))
			delete(limits, name)
		} else if name == DefaultExchange && action == write {
			out = append(out, "every queue")
		} else if slices.Contains(queues, part) {
			out = append(out, "the queue "+name)
		} else if action == write || strings.HasPrefix(name, deadPrefix) {
			out = append(out, "the exchange "+name)
		} else {
			out = append(out, "the group or exchange "+name)
		}
	}
	if rest == everything {
		out = append(out, "everything")
	} else if rest != "" {
		out = append(out, "names that match "+rest)
	}
	for _, exchange := range slices.Sorted(maps.Keys(limits)) {
		out = append(out, "but of "+exchange+" only the keys that match '"+limits[exchange]+"'")
	}
	return out
}

// keysInWords describes the keys of a topic permission.
func keysInWords(exchange, expression string) string {
	parts, rest := alternatives(expression)
	if parts == nil || rest != "" || exchange != DefaultExchange && exchange != MQTTExchange {
		return exchange + " with keys that match " + expression
	}
	for i, part := range parts {
		part = part[:len(part)-1]
		if exchange == MQTTExchange {
			part = strings.NewReplacer(allLevels, "/#", oneLevel, "+", `\.`, "/").Replace(part)
		}
		parts[i] = unquoted(part)
	}
	if exchange == MQTTExchange {
		return "the MQTT topics " + strings.Join(parts, ", ")
	}
	return "the queue " + strings.Join(parts, "; the queue ")
}

var escape = regexp.MustCompile(`\\(.)`)

// unquoted returns the name at the beginning of an alternative.
func unquoted(s string) string { return escape.ReplaceAllString(strings.TrimPrefix(s, "^"), "$1") }
