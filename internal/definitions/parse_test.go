package definitions

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestParseRefuses(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"", "the definitions are not JSON: line 1: unexpected end of JSON input"},
		{"{\"users\": [\n{\"name\": \"gr\xfcn\"}]}", "the definitions are not UTF-8: line 2"},
		{"{\n\"users\": [], /*\n*/\n]",
			"the definitions are not JSON: line 4: invalid character ']' after object key:value pair"},
		{"{\"users\": []} /*", "the definitions are not JSON: line 1: invalid character '/' after top-level value"},
		{"[]", "the definitions are not a JSON object"},
	} {
		if _, err := Parse([]byte(tt.text)); err == nil || err.Error() != tt.want {
			t.Errorf("%s\n got %v\nwant %s", tt.text, err, tt.want)
		}
	}
}

// TestParseSkipsInvalidEntries checks that an invalid entry is skipped, and the rest of the document is read.
func TestParseSkipsInvalidEntries(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{`"users": {}`, "users: it is not a list"},
		{`"rabbit_version": 3`, "rabbit_version: a number stands where a string belongs"},
		{`"queues": [{"name": "a"}, {"name": "b", "durable": "yes"}, {"name": "c"}]`,
			`queues[1] 'b': durable is a string and not true or false`},
		{`"queues": [{"name": "a", "arguments": 5}, {"name": "a"}, {"name": "c"}]`,
			`queues[0] 'a': arguments is a number and not an object`},
		{`"queues": [{"name": "a"}, {"nam": "b", "durable": true}, {"name": "c"}]`, "queues[1]: it has no name"},
		{`"users": [{"name": "", "tags": []}]`, "users[0]: it has no name"},
		{`"queues": [5, {"name": "a"}, {"name": "c"}]`, "queues[0]: a number stands where an object belongs"},
		{`"policies": [{"name": "p", "definition": {"max-length": 1}}]`, "policies[0] 'p': it has no pattern"},
		{`"permissions": [{"user": "u", "configure": "", "write": null, "read": ""}]`,
			"permissions[0]: it has no write"},
		{`"topic_permissions": [{"user": "u", "write": ""}]`, "topic_permissions[0]: it has no read"},
		{`"users": [{"name": "a", "password": "secret", "tags": 5}]`, `users[0] 'a': tags is a number and not a list`},
	} {
		doc, err := Parse([]byte("{" + tt.text + `, "vhosts": [{"name": "v"}]}`))
		if err != nil || len(doc.Skipped) != 1 || doc.Skipped[0].Error() != tt.want {
			t.Errorf("%s\n got %v, %v\nwant %s", tt.text, doc.Skipped, err, tt.want)
		}
		if len(doc.VHosts) != 1 || len(doc.Users) > 0 ||
			strings.Contains(tt.text, "queues") &&
				(len(doc.Queues) != 2 || doc.Queues[0].Name != "a" || doc.Queues[1].Name != "c") {
			t.Errorf("%s is read as %+v", tt.text, doc)
		}
	}
}

// TestParseAccepts checks the notations of other versions and of files written by hand.
func TestParseAccepts(t *testing.T) {
	const want = `"name":"it's \"a\""`
	for _, text := range []string{
		`{"vhosts": [{"name": "it's \"a\"", "limits": {"max-queues": 9}}]}`,
		`{"vhosts": [{"name": "it's \"a\"", "limits": [["max-queues", 9]]}]}`,
		`{"vhosts": [{"name": "it's \"a\"", "limits": [{"name": "max-queues", "value": 9}]}]}`,
		"\xef\xbb\xbf" + `{"vhosts": [{"name": "it's \"a\"", "limits": {"max-queues": 9}}]}`,
		`{"vhosts": [{"name": "it's \"a\"", "limits": {"max-queues": 9, }, } , /* , */ ] , // the last
		}`,
		`{'vhosts': [{'name': 'it\'s "a"', 'limits': {'max-queues': 9}}]}`,
	} {
		doc, err := Parse([]byte(text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		got, _ := json.Marshal(doc.VHosts)
		if !strings.Contains(string(got), want) || !strings.Contains(string(got), `"limits":{"max-queues":9}`) {
			t.Errorf("%s is read as %s", text, got)
		}
	}
}

// TestParseFillsIn checks that omitted fields get the defaults that RabbitMQ uses.
func TestParseFillsIn(t *testing.T) {
	doc, err := Parse([]byte(`{"queues": [{"name": "a"}, {"name": "b", "durable": false}],
		"exchanges": [{"name": "a"}, {"name": "b", "durable": false}]}`))
	if err != nil || !doc.Queues[0].Durable || doc.Queues[1].Durable ||
		!doc.Exchanges[0].Durable || doc.Exchanges[1].Durable {
		t.Errorf("%+v, %v", doc, err)
	}
}

// FuzzParse checks that any text is either refused, or gives definitions that can be written and read again without a
// change.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		`{"users":[{"name":"a","tags":"b, c","limits":[]}]}`,
		`{"vhosts":[{"name":"a","metadata":{"tags":[],"tracing":true},"limits":[{"name":"n","value":1}]}]}`,
		`{"queues":[{"name":"a","arguments":{"b":[1,2.5,null]}}],"policies":[{"definition":{},"priority":0}]}`,
		`{"parameters":[{"value":{"a":1e400}}]}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		doc, err := Parse(data)
		if err != nil {
			return
		}
		once, err := json.Marshal(doc)
		if err != nil {
			t.Fatal(err)
		}
		again, err := Parse(once)
		if err != nil {
			t.Fatalf("%s is refused: %v", once, err)
		}
		if twice, _ := json.Marshal(again); string(twice) != string(once) {
			t.Errorf("%s\nbecomes\n%s", once, twice)
		}
	})
}
