package transfer

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions"
)

// TestReview checks that a review lists additions, changes, existing definitions that the import would not change, and
// all faults.
func TestReview(t *testing.T) {
	b := broker.New(broker.Options{})
	const before = `{"vhosts": [{"name": "v"}], "users": [{"name": "u", "password": "p", "tags": ["monitoring"]}],
		"permissions": [{"user": "u", "vhost": "v", "configure": "", "write": ".*", "read": ".*"}],
		"queues": [{"name": "q", "vhost": "v", "durable": true, "arguments": {"x-max-length": 7}}],
		"exchanges": [{"name": "x", "vhost": "v", "type": "topic", "durable": true}],
		"bindings": [{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue",
			"routing_key": "k"}],
		"global_parameters": [{"name": "g", "value": {"a": 1}}],
		"policies": [{"vhost": "v", "name": "p", "pattern": "^q", "definition": {"max-length": 5}, "priority": 1}]}`
	if _, err := Import(b, parse(t, before), "", true); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ doc, want string }{
		{exportedText(t, b), ""},
		{`{"vhosts": [{"name": "v", "description": "d"}, {"name": "w"}],
			"users": [{"name": "u", "password": "other", "tags": []}, {"name": "n", "tags": ["a"]}],
			"permissions": [{"user": "u", "vhost": "v", "configure": "", "write": ".*", "read": "^q"}],
			"queues": [{"name": "q", "vhost": "v", "durable": false, "arguments": {"x-max-length": 8}},
				{"name": "r", "vhost": "w", "durable": true}],
			"exchanges": [{"name": "x", "vhost": "v", "type": "fanout", "durable": true}],
			"bindings": [{"source": "x", "vhost": "v", "destination": "q", "destination_type": "queue",
				"routing_key": "k2"}],
			"global_parameters": [{"name": "g", "value": {"a": 2}}],
			"policies": [{"vhost": "v", "name": "p", "pattern": "^q", "definition": {"max-length": 5, "expires": 9},
				"priority": 2}]}`,
			`changed user u: password <nil> <nil>, tags [monitoring] <nil>
changed permission v/u: read .* ^q
changed vhost v: description <nil> d
changed global parameter g: a 1 2
changed policy v/p: definition.expires <nil> 9, priority 1 2
kept exchange v/x: type topic fanout
kept queue v/q: arguments.x-max-length 7 8, durable true false
new user n: tags <nil> [a]
new vhost w:
new queue w/r: durable <nil> true
new binding v/x → q: routing_key <nil> k2`},
		{`{"queues": [{"name": "a", "vhost": "no"}, {"name": "b", "vhost": "v"},
			{"name": "c", "vhost": "v", "arguments": {"x-expires": 0}}]}`,
			`queue 'a' in vhost 'no': vhost 'no' does not exist
queue 'c' in vhost 'v': PRECONDITION_FAILED - invalid arg 'x-expires' for queue 'c' in vhost 'v': {value_zero,0}
new queue v/b: durable <nil> true`},
	} {
		r, err := ReviewImport(b, nil, parse(t, tt.doc), "")
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, err := range r.Refused {
			got = append(got, err.Error())
		}
		for _, l := range []struct {
			name string
			all  []Difference
		}{{"changed", r.Changed}, {"kept", r.Conflicting}, {"new", r.New}} {
			for _, d := range l.all {
				var all []string
				for _, m := range d.Members {
					all = append(all, fmt.Sprint(" ", m.Name, " ", m.From, " ", m.To))
				}
				name := strings.TrimPrefix(d.VHost+"/", "/") + d.Name
				got = append(got, l.name+" "+d.Kind+" "+name+":"+strings.Join(all, ","))
			}
		}
		if text := strings.Join(got, "\n"); text != tt.want {
			t.Errorf("%s\nis reviewed as\n%s\nwant\n%s", tt.doc, text, tt.want)
		}
	}
}

func parse(t testing.TB, data string) *definitions.Document {
	t.Helper()
	doc, err := definitions.Parse([]byte(data))
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func exportedText(t *testing.T, b *broker.Broker) string {
	t.Helper()
	text, err := json.Marshal(Export(b))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
