package amqp10

import (
	"encoding/hex"
	"math"
	"strings"

	"github.com/warrenmq/warren/amqp"
)

// table returns a Table of names and values in turn.
func table(fields ...any) (t amqp.Table) {
	for i := 0; i < len(fields); i += 2 {
		t = append(t, amqp.Field{Name: fields[i].(string), Value: fields[i+1]})
	}
	return t
}

func withHeaders(fields ...any) amqp.Properties {
	return amqp.Properties{Flags: amqp.FlagHeaders, Headers: table(fields...)}
}

func withIDs(message, correlation string) amqp.Properties {
	const flags = amqp.FlagMessageID | amqp.FlagCorrelationID
	return amqp.Properties{Flags: flags, MessageID: message, CorrelationID: correlation}
}

// simpleValues returns a header of each simple type, with names that have a prefix.
func simpleValues(prefix string) amqp.Properties {
	p := withHeaders("true", true, "false", false, "b", int8(-2), "B", uint8(200), "s", int16(-300), "u", uint16(60000),
		"I", int32(-70000), "I small", int32(-1), "i", uint32(math.MaxUint32), "i zero", uint32(0),
		"l", int64(math.MinInt64), "l small", int64(5), "f", float32(1.5), "d", -2.25, "S", "grüß", "S empty", "",
		"x", []byte{0, 255}, "T", amqp.Timestamp(1700000000), "V", nil)
	for i := range p.Headers {
		p.Headers[i].Name = prefix + p.Headers[i].Name
	}
	return p
}

const (
	uuidText = "urn:uuid:00112233-4455-6677-8899-aabbccddeeff"
	uuid     = "98 00112233445566778899aabbccddeeff"
)

var allProperties = amqp.Properties{
	Flags: 0xfffc &^ amqp.FlagHeaders, ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 7,
	CorrelationID: "c", ReplyTo: "r", Expiration: "60000", MessageID: "m", Timestamp: 1700000000, Type: "t",
	UserID: "guest", AppID: "a", ClusterID: "lost",
}

// A published is a message of AMQP 0-9-1, sent to the default exchange with the routing key "s".
type published struct {
	amqp.Properties
	body string
}

// publishedCases are the messages whose entries in RabbitMQ are in testdata/published.txt.
var publishedCases = map[string]published{
	"nothing":         {},
	"long body":       {body: strings.Repeat("b", 256)},
	"all properties":  {allProperties, "body"},
	"empty strings":   {Properties: amqp.Properties{Flags: 0xc6a8}},
	"zeros":           {Properties: amqp.Properties{Flags: 0x1940, DeliveryMode: 1, Expiration: "0"}},
	"uuids":           {Properties: withIDs(uuidText, uuidPrefix+strings.ToUpper(uuidText[len(uuidPrefix):]))},
	"no headers":      {Properties: withHeaders()},
	"simple headers":  {Properties: simpleValues("")},
	"simple x-":       {Properties: simpleValues("x-")},
	"not text":        {Properties: withHeaders("a", "\xff", "x-a", "\xff")},
	"zero byte":       {Properties: withHeaders("a", "a\x00b")},
	"long strings":    {Properties: withHeaders("a", strings.Repeat("a", 4096), "b", strings.Repeat("b", 4097))},
	"nested headers":  {Properties: withHeaders("a", amqp.Array{"a"}, "f", table("a", "b"), "kept", true)},
	"x- array":        {Properties: withHeaders("x-a", amqp.Array{"a", int32(1), amqp.Array{}, nil})},
	"x- table":        {Properties: withHeaders("x-f", table("a", "b", "f", table("n", int64(1))))},
	"x- array tables": {Properties: withHeaders("x-a", amqp.Array{table("a", "b")})},
	"CC":              {Properties: withHeaders("CC", amqp.Array{"k1", "k2"})},
	"names twice":     {Properties: withHeaders("a", true, "a", false, "x-a", true, "x-a", false)},
	"x-basic-":        {Properties: withHeaders("x-basic-type", "t", "x-basic-priority", uint8(1))},
	"own offset":      {Properties: withHeaders("x-stream-offset", int64(9), "x-stream-filter-value", "f")},
	"own address":     {Properties: withHeaders("x-exchange", "e", "x-routing-key", "k")},
	"encoded body":    {amqp.Properties{Flags: amqp.FlagType, Type: "amqp-1.0"}, string(encoded("005377 a101 'v'"))},
}

// encoded returns the bytes for hexadecimal digits and 'text', separated by spaces. ( and ) enclose the count and the
// elements of a list, a map or an array, and stand for its size of four bytes.
func encoded(notation string) (b []byte) {
	var open []int
	for word := range strings.FieldsSeq(notation) {
		switch word[0] {
		case '\'':
			b = append(b, word[1:len(word)-1]...)
		case '(':
			b, open = append(b, 0, 0, 0, 0), append(open, len(b))
		case ')':
			at := open[len(open)-1]
			be.PutUint32(b[at:], uint32(len(b)-at-4))
			open = open[:len(open)-1]
		default:
			var err error
			b, err = hex.AppendDecode(b, []byte(word))
			if err != nil {
				panic(word + ": " + err.Error())
			}
		}
	}
	return b
}

// The functions below return the notation of encoded.

func text(code, s string) string {
	return code + hex.EncodeToString(be.AppendUint32(nil, uint32(len(s)))) + " '" + s + "'"
}

func str(s string) string { return text("b1", s) }
func sym(s string) string { return text("b3", s) }

func compound(code string, elements []string) string {
	count := hex.EncodeToString(be.AppendUint32(nil, uint32(len(elements))))
	return code + " ( " + count + " " + strings.Join(elements, " ") + " ) "
}

func list(elements ...string) string     { return compound("d0", elements) }
func mapOf(entries ...string) string     { return compound("d1", entries) }
func header(fields ...string) string     { return "005370 " + list(fields...) }
func annotations(e ...string) string     { return "005372 " + mapOf(e...) }
func properties(fields ...string) string { return "005373 " + list(fields...) }
func application(e ...string) string     { return "005374 " + mapOf(e...) }
func ids(message, correlation string) string {
	return properties(message, "40", "40", "40", "40", correlation)
}

const data = "005375 a004 'body' "

// simpleEntries returns the entries of a map with each encoding of the simple types, named for their bytes.
func simpleEntries(key func(string) string, prefix string) (entries []string) {
	for _, v := range []string{
		"40", "41", "42", "5601", "5600", "50c8", "51fe", "60ea60", "61fed4", "43", "52c8", "70ffffffff", "54ff",
		"71fffeee90", "44", "53c8", "800000000100000000", "55ff", "818000000000000000", "723fc00000",
		"82c002000000000000", "830000018bcfe56be7", "a00200ff", "a100", "a10161", "b10000000161", "a30161",
	} {
		entries = append(entries, key(prefix+v), v)
	}
	return entries
}

var allFields = properties(str("m"), "a005 'guest'", str("to"), str("subject"), str("r"), str("c"), sym("text/plain"),
	sym("gzip"), "830000018bcfe56be7", "830000018bcfe56be7", str("a"), "5201", str("group"))

// storedCases are the entries of the stream "s" whose deliveries by RabbitMQ are in testdata/stored.txt.
var storedCases = map[string]string{
	"data":              data,
	"empty data":        "005375 a000",
	"wide data":         "005375 b000000004 'body'",
	"long descriptor":   "00800000000000000075 a004 'body'",
	"named descriptor":  "00 a310 'amqp:data:binary' a004 'body'",
	"value":             "005377 a101 'v'",
	"sequences":         "005376 c00201 41 005376 45",
	"value with type":   annotations(sym("x-basic-type"), str("t")) + "005377 a101 'v'",
	"no body":           properties(str("m")),
	"header":            header("41", "5007", "700000ea60", "41", "5202") + data,
	"header of zeros":   header("42", "5000", "43") + data,
	"empty header":      "005370 45 " + data,
	"only priority":     header("40", "5007") + data,
	"all fields":        allFields + data,
	"numbers as ids":    ids("80ffffffffffffffff", "44") + data,
	"uuids":             ids(uuid, uuid) + data,
	"binary ids":        ids("a00200ff", "a001 'c'") + data,
	"long ids":          ids(str(strings.Repeat("m", 256)), str(strings.Repeat("c", 255))) + data,
	"long reply-to":     properties("40", "40", "40", "40", str(strings.Repeat("r", 256))) + data,
	"binary user":       properties("40", "a00200ff") + data,
	"simple properties": application(simpleEntries(str, "")...) + data,
	"simple x-":         annotations(simpleEntries(sym, "x-")...) + data,
	"largest ulong":     application(str("a"), "80ffffffffffffffff") + data,
	"nested properties": application(str("l"), list("41"), str("m"), mapOf(str("a"), "41")) + data,
	"received time":     annotations(sym("x-opt-rabbitmq-received-time"), "830000018bcfe56be7") + data,
	"long name":         application(str(strings.Repeat("n", 256)), "41", str("kept"), "41") + data,
	"x- list":           annotations(sym("x-l"), list(str("a"), "5401", "45", "40")) + data,
	"x- map":            annotations(sym("x-m"), mapOf(sym("a"), str("b"), str("m"), mapOf())) + data,
	"x-cc":              annotations(sym("x-routing-key"), str("k"), sym("x-cc"), list(str("c"))) + data,
	"not x-":            annotations(sym("a"), "41", "5301", "41") + data,
	"address":           annotations(sym("x-exchange"), str("e"), sym("x-routing-key"), str("k")) + data,
	"only exchange":     annotations(sym("x-exchange"), str("e")) + data,
	"type":              annotations(sym("x-basic-type"), str("t")) + data,
	"x-basic-": annotations(sym("x-basic-delivery-mode"), "5002", sym("x-basic-priority"), "5003",
		sym("x-basic-expiration"), str("5"), sym("x-basic-other"), "41") + data,
	"own offset":     annotations(sym("x-stream-offset"), "5509") + data,
	"offset as well": application(str("x-stream-offset"), "5509") + data,
	"lost sections":  "005371 " + mapOf(sym("x-d"), "41") + data + "005378 " + mapOf(sym("x-f"), "41"),
	"late sections":  data + application(str("a"), "41") + properties(str("m")),
}
