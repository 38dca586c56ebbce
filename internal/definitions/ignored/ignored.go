// Package ignored lists the arguments, policy keys and keys of links that Warren accepts although they have no effect.
// The broker warns of the keys that promise safety, security or a limit. mqctl lists these keys before a migration.
// docs/reference/differences.md is checked against the same table. Settings have their own list, in internal/config.
//
// The package does not validate anything, and does not know which keys do have an effect.
package ignored

import (
	"net/url"
	"strings"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// A Place is the kind of key, as named in warnings.
type Place string

// The places.
const (
	Queue    Place = "queue argument"
	Exchange Place = "exchange argument"
	Binding  Place = "binding argument"
	Consumer Place = "consumer argument"
	Policy   Place = "policy key"
	Link     Place = "key of a link"
	URI      Place = "option of a link's URI"
)

// An Object is something that has arguments or keys.
type Object struct {
	Place Place
	// Lookup returns the value of a key. Only strings are looked at.
	Lookup func(key string) (value any, ok bool)
	// Type is the type of an exchange, the apply-to of a policy, or the scheme of a URI.
	Type    string
	Durable bool // of an exchange
}

// In returns a Lookup for the members of a JSON object.
func In(members map[string]any) func(string) (any, bool) {
	return func(key string) (any, bool) {
		v, ok := members[key]
		return v, ok
	}
}

func (o *Object) text(key string) string {
	v, _ := o.Lookup(key)
	s, _ := v.(string)
	return s
}

// A Warning names a key that promises something and has no effect. All its fields come from the table, none from a
// client.
type Warning struct {
	Place    Place
	Key, Why string
}

// What returns the warning without its reason.
func (w Warning) What() string { return string(w.Place) + " " + w.Key + " has no effect" }

// String returns the warning with its reason.
func (w Warning) String() string { return w.What() + ": " + w.Why }

// Warnings returns a warning for each key of o that promises safety, security or a limit, and has no effect.
func Warnings(o Object) (out []Warning) {
	for i := range table {
		r := &table[i]
		if r.place != o.Place || !r.promises {
			continue
		}
		for key := range strings.FieldsSeq(r.keys) {
			if _, ok := o.Lookup(key); ok && (r.when == nil || r.when(&o)) {
				out = append(out, Warning{r.place, key, r.why})
			}
		}
	}
	return out
}

// LinkWarnings returns the warnings for the JSON value of a shovel, an upstream or an upstream set, with its URIs.
func LinkWarnings(value any) (out []Warning) {
	if set, ok := value.([]any); ok {
		for _, member := range set {
			out = append(out, LinkWarnings(member)...)
		}
		return out
	}
	members, _ := value.(map[string]any)
	out = Warnings(Object{Place: Link, Lookup: In(members)})
	for _, key := range []string{"uri", "src-uri", "dest-uri"} {
		for _, uri := range term.Items(members[key]) {
			out = append(out, uriWarnings(uri)...)
		}
	}
	return out
}

func uriWarnings(uri any) []Warning {
	text, _ := uri.(string)
	u, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(u.Scheme, "amqp") { // the query of a web server's URL is not for Warren
		return nil
	}
	options := u.Query()
	lookup := func(key string) (any, bool) { return options.Get(key), options.Has(key) }
	return Warnings(Object{Place: URI, Lookup: lookup, Type: u.Scheme})
}
