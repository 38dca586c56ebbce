package policy

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/definitions/term"
)

// different are the responses that differ from those of RabbitMQ 3.13.7, by the beginning of the question.
var different = map[string]string{
	// RabbitMQ answers these with status 500.
	`policy {"definition":{"max-age":-1}}`:                "-1 is not a valid max age",
	`policy {"definition":{"max-age":0}}`:                 "0 is not a valid max age",
	`policy {"definition":{"max-age":1.5}}`:               "1.5 is not a valid max age",
	`policy {"definition":{"max-age":"x"}}`:               "<<\"x\">> is not a valid max age",
	`policy {"definition":{"max-age":null}}`:              "null is not a valid max age",
	`policy {"definition":{"max-age":{"a":1}}}`:           "#{<<\"a\">> => 1} is not a valid max age",
	`policy {"definition":[]}`:                            "definition must be a dictionary: []",
	`policy {"definition":null}`:                          "definition must be a dictionary: null",
	`policy {"definition":"x"}`:                           "definition must be a dictionary: <<\"x\">>",
	`policy {"definition":1}`:                             "definition must be a dictionary: 1",
	`policy {"definition":{"max-length":1},"apply-to":1}`: unrecognised("1"),
	`operator {"definition":{"ha-mode":1}}`:               "1 is not a valid ha-mode value",

	// Later versions accept a negative delivery limit, which means none.
	`policy {"definition":{"delivery-limit":-1}}`:   "ok",
	`operator {"definition":{"delivery-limit":-1}}`: "ok",

	// A priority has to be an integer.
	`policy {"definition":{"max-length":1},"priority":1.5}`:   "priority should be an integer, actually was 1.5",
	`operator {"definition":{"max-length":1},"priority":1.5}`: "priority should be an integer, actually was 1.5",
}

func unrecognised(to string) string {
	return "apply-to '" + to + "' unrecognised; should be one of: " +
		"'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges', or 'all'"
}

// TestCheck compares Check with the responses of RabbitMQ 3.13.7 to all kinds of definitions, except for those in
// different.
func TestCheck(t *testing.T) {
	data, err := os.ReadFile("testdata/rabbitmq-3.13.7.txt")
	if err != nil {
		t.Fatal(err)
	}
	left := maps.Clone(different)
	for entry := range strings.SplitSeq(strings.TrimSpace(string(data)), "\n\n") {
		question, want, _ := strings.Cut(entry, "\n")
		for begin, ours := range different {
			if strings.HasPrefix(question, begin) {
				if want == ours {
					t.Errorf("%s: the answer is not different", begin)
				}
				delete(left, begin)
				want = ours
			}
		}
		kind, body, _ := strings.Cut(question, " ")
		v, err := term.Parse([]byte(body))
		if err != nil {
			t.Fatal(err)
		}
		m := map[string]any{"pattern": "zz", "priority": int64(0)} // added by the management API
		maps.Copy(m, v.(map[string]any))
		delete(m, "foo") // removed by the management API
		_, err = FromParameter("/", "p", m, kind == "operator")
		got := "ok"
		if err != nil {
			got = strings.TrimSuffix(strings.TrimPrefix(err.Error(), "Validation failed\n\n"), "\n")
		}
		if strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") { // RabbitMQ breaks long lines
			t.Errorf("%s\n got %s\nwant %s", question, got, want)
		}
	}
	for begin := range left {
		t.Errorf("nobody asks %s", begin)
	}
}

// TestKeysAreDocumented checks that docs/reference/policies.md lists every key.
func TestKeysAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/policies.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range slices.Concat(slices.Collect(maps.Keys(keys)), mirrorKeys, federationKeys) {
		if !strings.Contains(string(page), "`"+key+"`") {
			t.Errorf("docs/reference/policies.md does not say what %s is", key)
		}
	}
}

// TestOwnKeys checks the keys that only Warren has.
func TestOwnKeys(t *testing.T) {
	for _, tt := range []struct{ definition, want string }{
		{`{"max-age":"12D","flush":"interval","expire-anywhere":true,"min-in-sync":2,` +
			`"ha-disk-sync":"required","consumer-timeout":0}`, ""},
		{`{"flush":"often"}`, `<<"often">> is not a valid flush value`},
		{`{"expire-anywhere":1}`, `1 is not true or false`},
		{`{"min-in-sync":0}`, `0 is not a valid number of mirrors in sync`},
		{`{"ha-disk-sync":true}`, `true is not a valid ha-disk-sync value`},
	} {
		v, err := term.Parse([]byte(tt.definition))
		if err != nil {
			t.Fatal(err)
		}
		for _, operator := range []bool{false, !strings.Contains(tt.definition, "max-age")} {
			p := Policy{Name: "p", ApplyTo: "all", Definition: v.(map[string]any)}
			_, err := FromParameter(p.VHost, p.Name, p.Parameter(), operator)
			if tt.want == "" && err != nil || tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("%s: %v, want %s", tt.definition, err, tt.want)
			}
		}
	}
}

func TestFind(t *testing.T) {
	s := setOf(t, []Policy{
		{Name: "b", Pattern: "^x", ApplyTo: "all"},
		{Name: "a", Pattern: "^x", ApplyTo: "all"},
		{Name: "high", Pattern: "^xy$", ApplyTo: "queues", Priority: 5},
		{Name: "quorum", Pattern: "y", ApplyTo: "quorum_queues", Priority: 9},
		{Name: "classic", Pattern: "^c", ApplyTo: "classic_queues"},
		{Name: "stream", Pattern: "^c", ApplyTo: "streams"},
		{Name: "exchange", Pattern: "", ApplyTo: "exchanges", Priority: -1},
	}...)
	for _, tt := range []struct {
		name string
		kind Kind
		want string
	}{
		{"x", Classic, "a"}, // equal ones are ordered by name
		{"xy", Classic, "high"},
		{"xyz", Classic, "a"},
		{"xy", Exchange, "a"},
		{"xy", Quorum, "quorum"},
		{"c", Classic, "classic"},
		{"c", Quorum, ""},
		{"c", Stream, "stream"},
		{"c", Exchange, "exchange"},
	} {
		got := ""
		if p := s.Match(tt.name, tt.kind, nil).Effective; p != nil {
			got = p.Name
		}
		if got != tt.want {
			t.Errorf("for %s %s: %q, want %q", tt.kind, tt.name, got, tt.want)
		}
	}
	s = s.Without("a")
	if s.Match("x", Classic, nil).Effective.Name != "b" ||
		len(s.All()) != 6 || s.Named("a") != nil {
		t.Errorf("without a: %v", s.All())
	}
}

func TestMerge(t *testing.T) {
	for _, tt := range []struct{ user, operator, want string }{
		{`{"max-length":5}`, `{"max-length":3}`, `{"max-length":3}`},
		{`{"max-length":2}`, `{"max-length":3,"expires":1}`, `{"expires":1,"max-length":2}`},
		{`{"overflow":"drop-head"}`, `{"overflow":"reject-publish"}`, `{"overflow":"reject-publish"}`},
		{`{"queue-version":1}`, `{"queue-version":2}`, `{"queue-version":2}`},
		{`{"expire-anywhere":true}`, `{"expire-anywhere":false}`, `{"expire-anywhere":false}`},
		{`{"delivery-limit":-1}`, `{"delivery-limit":4}`, `{"delivery-limit":4}`},
		{`{"delivery-limit":7}`, `{"delivery-limit":4}`, `{"delivery-limit":4}`},
		{`{"target-group-size":3}`, `{"target-group-size":5}`, `{"target-group-size":5}`},
		{`{"ha-mode":"exactly","ha-params":2}`, `{"ha-mode":"all"}`, `{"ha-mode":"all"}`},
		{`{"ha-mode":"nodes","ha-params":["a"]}`, `{"ha-mode":"exactly","ha-params":2}`,
			`{"ha-mode":"exactly","ha-params":2}`},
		{`{"ha-mode":"exactly","ha-params":2}`, `{"ha-mode":"nodes","ha-params":["a"]}`,
			`{"ha-mode":"exactly","ha-params":2}`},
		{`{"ha-mode":"exactly","ha-params":2}`, `{"ha-mode":"exactly","ha-params":3}`,
			`{"ha-mode":"exactly","ha-params":3}`},
		{`{"dead-letter-exchange":"x"}`, `null`, `{"dead-letter-exchange":"x"}`},
		{`null`, `{"max-length":3}`, `{"max-length":3}`},
	} {
		var p [2]*Policy
		for i, text := range []string{tt.user, tt.operator} {
			if v, err := term.Parse([]byte(text)); err != nil {
				t.Fatal(err)
			} else if v != nil {
				p[i] = &Policy{Definition: v.(map[string]any)}
			}
		}
		if got := term.JSON(Merge(p[0], p[1])); got != tt.want {
			t.Errorf("%s and operator's %s: %s, want %s", tt.user, tt.operator, got, tt.want)
		}
	}
}
