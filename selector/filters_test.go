package selector

import (
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// entries returns a map of keys and values in turn.
func entries(all ...any) (m amqp10.Map) {
	for i := 0; i < len(all); i += 2 {
		m = append(m, amqp10.Entry{Key: all[i], Value: all[i+1]})
	}
	return m
}

// sections returns the encoding of a message: descriptors and values in turn.
func sections(all ...any) (b []byte) {
	for i := 0; i < len(all); i += 2 {
		b = amqp10.Append(b, amqp10.Described{Descriptor: uint64(all[i].(int)), Value: all[i+1]})
	}
	return b
}

// transferred returns a message as the broker stores it when it has come over a link from a container.
func transferred(t testing.TB, container string, encoded []byte) *Message {
	var m amqp10.Message
	if err := m.ParseTransfer(encoded); err != nil {
		t.Fatal(err)
	}
	extra := amqp.AppendTable(nil, amqp.Table{{Name: ContainerHeader, Value: container}})[4:]
	return &Message{Address: amqp.AppendAddress(nil, "", "q"), Header: m.AppendStoredHeader(nil, extra)}
}

var (
	someUUID = amqp10.UUID([]byte("\x00\x11\x22\x33\x44\x55\x66\x77\x88\x99\xaa\xbb\xcc\xdd\xee\xff"))

	fullMessage = sections(
		0x70, []any{true, uint8(7)},
		0x72, entries(amqp10.Symbol("x-note"), "annotation", amqp10.Symbol("x-own"), "annotation",
			amqp10.Symbol("x-opt-delivery-time"), int64(1700000005000)),
		0x73, []any{uint64(42), []byte("guest"), "/queues/q", "order", "/queues/r%20s", []byte{0xca, 0xfe},
			amqp10.Symbol("text/plain"), amqp10.Symbol("gzip"), amqp10.Timestamp(1800000000456),
			amqp10.Timestamp(1700000000123), "g", uint32(9), "rg"},
		0x74, entries("color", "red", "a b", int8(1), "x[0]", int16(2), "p.subject", uint16(3), "bytes", []byte{0, 255},
			"id", someUUID, "symbol", amqp10.Symbol("sym"), "letter", amqp10.Char('€'), "int", int32(4),
			"time", amqp10.Timestamp(1700000000123), "ubyte", uint8(4), "float", float32(0.5), "flag", true,
			"large", uint64(math.MaxUint64), "x-own", "application", "nothing", nil, "list", []any{}, "digits", "12",
			"odd", "&5%_!'"),
		0x75, []byte("body"))
)

// linkMessages returns the messages of filters.tsv.
func linkMessages(t testing.TB) map[string]*Message {
	basic := func(p amqp.Properties) *Message { return &Message{Header: amqp.AppendHeader(nil, &p, 0)} }
	ids := func(message, correlation string) []any { return []any{message, nil, nil, nil, nil, correlation} }
	return map[string]*Message{
		"full": transferred(t, "sender\xff'", fullMessage),
		"bare": transferred(t, "", sections(0x77, entries())),
		"strings": transferred(t, "",
			sections(0x72, entries(amqp10.Symbol("x-basic-type"), "basic"), 0x73, ids("m", "c"))),
		"prefixed": transferred(t, "", sections(0x73, ids("ID:m", "ID:AMQP_ULONG:1"))),
		"empty":    basic(amqp.Properties{}),
		"grouped": basic(amqp.Properties{
			Flags: amqp.FlagHeaders | amqp.FlagAppID, Headers: amqp.Table{{Name: "JMSXGroupID", Value: "own"}}}),
		"basic": basic(amqp.Properties{
			Flags: amqp.FlagHeaders | amqp.FlagMessageID | amqp.FlagCorrelationID | amqp.FlagReplyTo |
				amqp.FlagTimestamp | amqp.FlagType | amqp.FlagUserID | amqp.FlagAppID,
			MessageID: "urn:uuid:00112233-4455-6677-8899-aabbccddeeff", CorrelationID: "c", ReplyTo: "r s",
			Timestamp: 1700000000, Type: "t", UserID: "guest", AppID: "app",
			Headers: amqp.Table{
				{Name: "color", Value: "red"}, {Name: "n", Value: int16(4)}, {Name: "flag", Value: true},
				{Name: "time", Value: amqp.Timestamp(1700000000)}, {Name: "bytes", Value: []byte{0, 255}},
				{Name: "nothing"}, {Name: "x-note", Value: "header"}, {Name: "list", Value: amqp.Array{}},
				{Name: "cents", Value: amqp.Decimal{Scale: 2, Value: 1}},
			},
		}),
	}
}

func TestFilterTexts(t *testing.T) {
	messages := linkMessages(t)
	for _, r := range ownRows(t, "filters") {
		if got := outcome(t, r["expression"], messages[r["message"]]); got != r["outcome"] {
			t.Errorf("%s: %s is %s, want %s", r["line"], r["expression"], got, r["outcome"])
		}
	}
}

func TestCompile(t *testing.T) {
	m := linkMessages(t)["full"]
	application := func(all ...any) Filters { return Filters{Application: entries(all...)} }
	properties := func(key string, v any) Filters { return Filters{Properties: entries(amqp10.Symbol(key), v)} }
	all := Filters{"JMSType = 'order'", "int > 3", entries("group-id", "g"), entries("color", "red"), "other"}
	with := func(change func(*Filters)) Filters { f := all; change(&f); return f }
	for i, tt := range []struct {
		Filters
		want string // true, false, none, or the start of the error
	}{
		{Filters{}, "none"},
		{Filters{JMS: " ", SQL: "\n", Properties: amqp10.Map{}}, "none"},
		{all, "true"},
		{with(func(f *Filters) { f.JMS = "JMSType = 'other' OR missing" }), "false"},
		{with(func(f *Filters) { f.SQL = "int > 4" }), "false"},
		{with(func(f *Filters) { f.Properties = entries("group-id", "h") }), "false"},
		{with(func(f *Filters) { f.Application = entries("color", "red", "int", int32(5)) }), "false"},
		{with(func(f *Filters) { f.NotFrom = "sender\xff'" }), "false"},
		{Filters{NotFrom: "sender\xff"}, "true"},

		{application("int", int64(4), "ubyte", 4.0, "float", float32(0.5), "flag", true, "a b", uint64(1)), "true"},
		{application("bytes", []byte{0, 255}, "id", someUUID, "symbol", amqp10.Symbol("sym")), "true"},
		{application("time", amqp10.Timestamp(1700000000123), "letter", amqp10.Char('€'), "x[0]", int8(2)), "true"},
		{application("large", uint64(math.MaxUint64), "p.subject", int8(3)), "true"},
		{application("large", int64(-1)), "false"},
		{application("digits", int32(12)), "false"},
		{application("nothing", nil, "color", nil), "true"},
		{application("missing", nil), "false"},
		{application("x-note", "annotation"), "false"},
		{application("color", "&p:re", "color", "&s:ed", "color", "&p:"), "true"},
		{application("color", "&p:r_"), "false"},
		{application("color", "&s:%"), "false"},
		{application("color", amqp10.Symbol("&p:r")), "false"},
		{application("odd", "&&5%_!'", "odd", "&p:&5%_!", "odd", "&s:%_!'"), "true"},
		{properties("subject", "&p:ord"), "true"},
		{properties("message-id", uint64(42)), "true"},
		{properties("message-id", "42"), "false"},
		{properties("user-id", []byte("guest")), "true"},
		{properties("creation-time", amqp10.Timestamp(1700000000123)), "true"},
		{properties("creation-time", amqp10.Timestamp(1700000000000)), "false"},
		{properties("reply-to-group-id", nil), "true"},

		{Filters{JMS: "a = "}, "jms-selector: column 5, at the end"},
		{Filters{JMS: "a) OR (b"}, "jms-selector: column 2"},
		{Filters{JMS: "a; amqp_sql: b"}, "jms-selector: column 2"},
		{Filters{JMS: "amqp_sql: b"}, "jms-selector: column 9"},
		{Filters{SQL: "a == 1"}, "sql-filter: column 3"},
		{Filters{SQL: "a", NotFrom: strings.Repeat("c", maxLength)}, "the filters together"},
		{properties("colour", "red"), `properties-filter: entry "colour": the properties section has no such`},
		{properties("subject", int32(1)), `properties-filter: entry "subject": the field never`},
		{properties("group-sequence", "1"), `properties-filter: entry "group-sequence": the field never`},
		{application("a", "b", int32(1), "b"), "application-properties-filter: entry 2: a key"},
		{application("a", "&x"), `application-properties-filter: entry "a": a string that begins with &`},
		{application("a", "&p:\xff"), `application-properties-filter: entry "a": the string is not UTF-8`},
		{application("a", []any{}), `application-properties-filter: entry "a": decimals, lists`},
		{application("a", math.NaN()), `application-properties-filter: entry "a": the number is not finite`},
	} {
		s, err := tt.Compile()
		got := fmt.Sprint(s.selects(m))
		if err != nil {
			got = err.Error()
		} else if s == nil {
			got = "none"
		}
		if !strings.HasPrefix(got, tt.want) || s.HasFilters() != (s != nil) {
			t.Errorf("case %d, %s: got %s, want %s", i, s, got, tt.want)
		}
		checkAccepted(t, s, m)
	}
}

func TestBudgetOfFilters(t *testing.T) {
	var many, described amqp10.Map
	var headers amqp.Table
	var wrapped any
	for range 100 {
		wrapped = amqp10.Described{Descriptor: true, Value: wrapped}
	}
	for i := range 10_000 {
		many = append(many, amqp10.Entry{Key: fmt.Sprint("h", i)})
		headers = append(headers, amqp.Field{Name: fmt.Sprint("h", i)})
	}
	for _, e := range many[:100] {
		described = append(described, amqp10.Entry{Key: e.Key, Value: wrapped})
	}
	long := transferred(t, "", sections(0x73, []any{make([]byte, 100_000)}))
	basic := &Message{Header: amqp.AppendHeader(nil, &amqp.Properties{Flags: amqp.FlagHeaders, Headers: headers}, 0)}
	for name, tt := range map[string]struct {
		prefix, term string
		m            *Message
	}{
		"many properties":  {"amqp_sql:", "x = 1", transferred(t, "", sections(0x74, many))},
		"many descriptors": {"amqp_sql:", "x = 1", transferred(t, "", sections(0x74, described))},
		"many headers":     {"amqp_sql:", "x = 1", basic},
		"long comparisons": {"amqp_sql:", "p.message_id < p.message_id", long},
		"long ids":         {"amqp_jms:", "JMSMessageID IS NULL", long},
	} {
		s := mustParse(t, tt.prefix+strings.Repeat(tt.term+" OR ", 100)+"FALSE")
		if got, _ := s.Evaluate(tt.m, MaxSteps); got != StepLimit {
			t.Errorf("%s: result %d", name, got)
		}
	}
	ordinary := mustParse(t, "amqp_jms: JMSType = 'order' AND digits = '12'; amqp_sql: p.group_id = 'g' AND large > 1")
	if got, _ := ordinary.Evaluate(linkMessages(t)["full"], FreeSteps); got != Selected {
		t.Errorf("an ordinary filter is not free: result %d", got)
	}
}

// Filters that compile are read back from their text, and an entry of a map matches its own value.
func FuzzCompile(f *testing.F) {
	f.Add("a = 1", "[b] IN (1, 0xFF)", "id'", "key]", []byte("\xa1\x04&p:%"))
	f.Add("", "", "", "utc", []byte("\x80\xff\xff\xff\xff\xff\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, jms, sql, container, key string, encoded []byte) {
		v, _ := amqp10.Decode(encoded)
		m := transferred(t, container, sections(0x74, entries(key, nil)))
		if s, err := (&Filters{Application: entries(key, v)}).Compile(); err == nil {
			m = transferred(t, container, sections(0x74, entries(key, v)))
			if text, _ := v.(string); !s.selects(m) && !strings.HasPrefix(text, "&") {
				t.Errorf("%s does not select %#v", s, v)
			}
		}
		if s, err := (&Filters{jms, sql, entries(key, v), nil, container}).Compile(); err == nil {
			checkAccepted(t, s, m)
			if container != "" && s.selects(m) {
				t.Errorf("%s selects a message of its own container", s)
			}
		}
	})
}

func BenchmarkFilters(b *testing.B) {
	messages := linkMessages(b)
	for _, name := range []string{"full", "basic"} {
		s := mustParse(b, "amqp_sql: color = 'red' AND p.user_id = 'guest'")
		b.Run(name, func(b *testing.B) {
			for m := messages[name]; b.Loop(); {
				s.selects(m)
			}
		})
	}
}
