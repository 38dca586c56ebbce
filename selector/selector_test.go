package selector

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

var moreCases = flag.String("cases", "", "a further `file` in the shape of testdata/selectors/match.tsv")

// A row is one line of a file of cases, by the names in the file's first line.
type row map[string]string

// rows reads a file of cases. An expression is a JSON string, so that it can have any character, or else plain text.
func rows(t testing.TB, path string) (out []row) {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var columns []string
	for i, line := range strings.Split(string(data), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		cells := strings.Split(line, "\t")
		if columns == nil {
			columns = cells
			continue
		}
		if len(cells) != len(columns) {
			t.Fatalf("%s:%d has %d columns, want %d", path, i+1, len(cells), len(columns))
		}
		r := row{"line": fmt.Sprintf("%s:%d", path, i+1)}
		for i, name := range columns {
			r[name] = cells[i]
		}
		var unquoted string
		if json.Unmarshal([]byte(r["expression"]), &unquoted) == nil && r["expression"] != "null" {
			r["expression"] = unquoted
		}
		out = append(out, r)
	}
	if len(out) == 0 {
		t.Fatalf("%s has no cases", path)
	}
	return out
}

func ownRows(t testing.TB, name string) []row { return rows(t, "../testdata/selectors/"+name+".tsv") }

// messageOf builds a message from the JSON that match.tsv describes.
func messageOf(t testing.TB, text string) *Message {
	t.Helper()
	var in struct {
		Exchange    string
		RoutingKey  string `json:"routing_key"`
		Redelivered bool
		Deliveries  uint32
		Properties  map[string]any
		Headers     map[string]any
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	var p amqp.Properties
	for name, v := range in.Properties {
		s, _ := v.(string)
		n, _ := fieldOf(t, v).(int64)
		var flag uint16
		switch name {
		case "content_type":
			flag, p.ContentType = amqp.FlagContentType, s
		case "content_encoding":
			flag, p.ContentEncoding = amqp.FlagContentEncoding, s
		case "delivery_mode":
			flag, p.DeliveryMode = amqp.FlagDeliveryMode, uint8(n)
		case "priority":
			flag, p.Priority = amqp.FlagPriority, uint8(n)
		case "correlation_id":
			flag, p.CorrelationID = amqp.FlagCorrelationID, s
		case "reply_to":
			flag, p.ReplyTo = amqp.FlagReplyTo, s
		case "expiration":
			flag, p.Expiration = amqp.FlagExpiration, s
		case "message_id":
			flag, p.MessageID = amqp.FlagMessageID, s
		case "timestamp":
			flag, p.Timestamp = amqp.FlagTimestamp, amqp.Timestamp(n)
		case "type":
			flag, p.Type = amqp.FlagType, s
		case "user_id":
			flag, p.UserID = amqp.FlagUserID, s
		case "app_id":
			flag, p.AppID = amqp.FlagAppID, s
		default:
			t.Fatalf("unknown property %s", name)
		}
		p.Flags |= flag
	}
	for _, name := range slices.Sorted(maps.Keys(in.Headers)) {
		p.Flags |= amqp.FlagHeaders
		p.Headers = append(p.Headers, amqp.Field{Name: name, Value: fieldOf(t, in.Headers[name])})
	}
	address := append([]byte{byte(len(in.Exchange))}, in.Exchange...)
	address = append(append(address, byte(len(in.RoutingKey))), in.RoutingKey...)
	return &Message{address, amqp.AppendHeader(nil, &p, 0), in.Redelivered, in.Deliveries}
}

func fieldOf(t testing.TB, v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64()
		return f
	case []any:
		return amqp.Array{}
	case map[string]any:
		for name, inner := range v {
			n, _ := inner.(json.Number).Int64()
			f, _ := inner.(json.Number).Float64()
			field, ok := map[string]any{
				"byte": int8(n), "ubyte": uint8(n), "short": int16(n), "ushort": uint16(n), "int": int32(n),
				"uint": uint32(n), "float": float32(f), "cents": amqp.Decimal{Scale: 2, Value: int32(n)},
				"time": amqp.Timestamp(n), "bytes": make([]byte, n&7),
			}[name]
			if !ok {
				t.Fatalf("unknown type %s", name)
			}
			return field
		}
		return amqp.Table{}
	}
	return v
}

var leadingPrefixes = regexp.MustCompile(`^([a-z_]+: ?)*`)

// outcome tells false from unknown by the selector's negation.
func outcome(t *testing.T, expression string, m *Message) string {
	s, err := Parse(expression)
	if err != nil {
		return "refused"
	}
	checkAccepted(t, s, m)
	if n := testing.AllocsPerRun(20, func() { onStack := *m; s.Evaluate(&onStack, MaxSteps) }); n > 0 {
		t.Errorf("%s allocates", s)
	}
	if s.selects(m) {
		return "true"
	}
	prefix := leadingPrefixes.FindString(expression)
	if mustParse(t, prefix+"NOT ("+expression[len(prefix):]+")").selects(m) {
		return "false"
	}
	return "unknown"
}

func mustParse(t testing.TB, text string) *Selector {
	t.Helper()
	s, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return s
}

// checkAccepted checks that the canonical text of s is read as the same selector.
func checkAccepted(t *testing.T, s *Selector, m *Message) {
	t.Helper()
	again := mustParse(t, s.String())
	if again.String() != s.String() || again.selects(m) != s.selects(m) && !s.UsesTime() ||
		again.UsesDeliveryState() != s.UsesDeliveryState() {
		t.Errorf("%s is read back as %s, or with another meaning", s, again)
	}
}

func TestMatch(t *testing.T) {
	cases := ownRows(t, "match")
	if *moreCases != "" {
		cases = append(cases, rows(t, *moreCases)...)
	}
	var m *Message
	for _, r := range cases {
		if r["message"] != "same" {
			m = messageOf(t, r["message"])
		}
		want := r["outcome"] + r["warren"] // a file that compares brokers has a column for each
		if got := outcome(t, r["expression"], m); got != want {
			t.Errorf("%s: %s is %s, want %s", r["line"], r["expression"], got, want)
		}
	}
	t.Logf("%d cases", len(cases))
}

func TestReading(t *testing.T) {
	for name, parse := range map[string]func(string) (*Selector, error){
		"sql": Parse, "terms": ParseTerm, "filter-texts": Parse,
	} {
		for _, r := range ownRows(t, name) {
			s, err := parse(r["expression"])
			got := s.String()
			if err != nil {
				got = err.Error()
			}
			if got != r["result"] {
				t.Errorf("%s: %s\n got %s\nwant %s", r["line"], r["expression"], got, r["result"])
			}
			checkAccepted(t, s, &Message{})
		}
	}
}

func TestUsesDeliveryState(t *testing.T) {
	for text, want := range map[string]bool{
		"": false, "a = 'JMSRedelivered'": false, "JMSPriority > 4": false,
		"JMSRedelivered": true, "a OR NOT (1 + JMSXDeliveryCount > 3)": true,
	} {
		if got := mustParse(t, text).UsesDeliveryState(); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestLimits(t *testing.T) {
	r := strings.Repeat
	for _, c := range []struct {
		name  string
		parse func(string) (*Selector, error)
		text  string
		want  string // in the error
	}{
		{"long run", Parse, r("a = 1 OR ", 5000) + "b", ""},
		{"deepest", Parse, r("NOT (a AND ", maxDepth/2) + "b" + r(")", maxDepth/2), ""},
		{"negations", Parse, r("NOT ", maxDepth+1) + "b", "nested too deeply"},
		{"parentheses", Parse, r("(", 30000), "nested too deeply"},
		{"signs", Parse, r("-", 30000), "nested too deeply"},
		{"sum", Parse, r("a + ", maxDepth) + "1 = 2", "nested too deeply"},
		{"long", Parse, r(" ", maxLength) + "a", "it has 65537 bytes"},
		{"long when canonical", Parse, r("a=1 OR ", 9000) + "b", "canonical form"},
		{"long name", Parse, r("a", 256), "1 to 255 bytes"},
		{"not UTF-8", Parse, "a = '\xff'", `column 6, at "\xff'": this is not UTF-8`},
		{"long run of terms", ParseTerm, r("{'or','true',", 1000) + "'true'" + r("}", 1000) + ".", ""},
		{"tuples", ParseTerm, r("{'not',", 9000), "nested too deeply"},
	} {
		s, err := c.parse(c.text)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
		checkAccepted(t, s, &Message{})
	}
}

// All short patterns and strings agree with regular expressions.
func TestLike(t *testing.T) {
	words := func(letters string, most int) []string {
		all := []string{""}
		for i := 0; len([]rune(all[i])) < most; i++ {
			for _, r := range letters {
				all = append(all, all[i]+string(r))
			}
		}
		return all
	}
	texts := words("aé", 4)
	for _, like := range words("aé%_", 5) {
		p := newPattern(like, noEscape)
		re := regexp.MustCompile("^" + strings.NewReplacer("%", ".*", "_", ".").Replace(like) + "$")
		for _, s := range texts {
			if got := p.matches([]byte(s), new(stepBudget(MaxSteps))); got != re.MatchString(s) {
				t.Fatalf("%q LIKE %q is %v", s, like, got)
			}
		}
	}
	// With backtracking this would not end.
	left := stepBudget(MaxSteps)
	p := newPattern(strings.Repeat("%a_", 200)+"%b%", noEscape)
	if p.matches([]byte(strings.Repeat("a", 5000)), &left) || left.empty() {
		t.Error("a string without b matches")
	}
}

func fuzz(f *testing.F, parse func(string) (*Selector, error), files ...string) {
	m := messageOf(f, `{"properties":{"content_type":"t","priority":1,"timestamp":2},"headers":{"a":1,"b":"x"}}`)
	for _, name := range files {
		for _, r := range ownRows(f, name) {
			if text := r["message"]; name == "filters" {
				m = linkMessages(f)[text]
			} else if text != "" && text != "same" {
				m = messageOf(f, text)
			}
			f.Add(r["expression"], m.Address, m.Header)
		}
	}
	f.Fuzz(func(t *testing.T, text string, address, header []byte) {
		if s, err := parse(text); err == nil {
			checkAccepted(t, s, &Message{Address: address, Header: header})
		}
	})
}

func FuzzParse(f *testing.F)     { fuzz(f, Parse, "sql", "match", "filters") }
func FuzzParseTerm(f *testing.F) { fuzz(f, ParseTerm, "terms") }

func BenchmarkMatch(b *testing.B) {
	m := messageOf(b, `{"properties":{"delivery_mode":2},"headers":{"amount":12,"region":"eu-west","tag":"t7"}}`)
	long := "tag IN ('t0'"
	for i := range 1000 {
		long += fmt.Sprintf(", 't%d'", i)
	}
	for _, c := range [][2]string{
		{"equal", "tag = 't7'"}, {"in", "tag IN ('t5', 't6', 't7')"}, {"in 1000", long + ")"},
		{"like", "region LIKE 'eu%'"}, {"three", "tag = 't7' AND amount > 10 AND JMSDeliveryMode = 'PERSISTENT'"},
	} {
		s := mustParse(b, c[1])
		b.Run(c[0], func(b *testing.B) {
			for b.Loop() {
				if !s.selects(m) {
					b.Fatal("no match")
				}
			}
		})
	}
}
