package amqp10

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
)

func view(header, body []byte) *amqp.Message {
	return &amqp.Message{Address: amqp.AppendAddress(nil, "e", "k"), Header: header, Body: body, Size: len(body)}
}

// store returns a message that has come over a link, as the broker stores it.
func store(t testing.TB, b []byte) *amqp.Message {
	t.Helper()
	var m Message
	if err := m.ParseTransfer(b); err != nil {
		t.Fatalf("%x: %v", b, err)
	}
	return view(m.AppendStoredHeader(nil, nil), m.AppendBody(nil))
}

// bare returns the bare message and the footer of a valid message.
func bare(b []byte) []byte {
	for len(b) > 0 {
		section, _, rest := cutSection(b)
		if section > sectionAnnotations {
			break
		}
		b = rest
	}
	return b
}

// annotationsOf returns the message annotations of a delivery, as dump does.
func annotationsOf(t *testing.T, m *amqp.Message) string {
	t.Helper()
	var delivered Message
	if err := delivered.ParseTransfer(AppendDelivery(nil, m, History{}, Receiver{})); err != nil {
		t.Fatal(err)
	}
	return dumpValue(delivered.annotations)
}

var footer = "005378 " + mapOf(sym("x-sum"), "5201")

// transferCases are valid messages, with what a reader of AMQP 0-9-1 gets of them. The body "encoded" stands for the
// encoding of the body sections.
var transferCases = []struct {
	notation, body string
	want           amqp.Properties
}{
	{"", "", amqp.Properties{}},
	{footer, "", amqp.Properties{}},
	{"005371 " + mapOf(sym("x-hop"), "41") + data + footer, "body", amqp.Properties{}},
	{data + "005375 40 005375 b000000001 '!' " + footer, "body!", amqp.Properties{}},
	{"00 " + sym("amqp:amqp-value:*") + " a104 'text' " + footer, "text", withHeaders(amqp.BodyTypeHeader, "text")},
	{"005377 40", "encoded", encodedProperties},
	{"005377 a001 'b'", "encoded", encodedProperties},
	{"005377 005301 a101 's'", "encoded", encodedProperties},
	{"005376 45 005376 " + list("41"), "encoded", encodedProperties},
	{header("41", "5007", "5264") + data, "body", amqp.Properties{
		Flags: amqp.FlagDeliveryMode | amqp.FlagPriority | amqp.FlagExpiration, DeliveryMode: 2, Priority: 7,
		Expiration: "100"}},
	{properties("40", "a001ff", "40", "40", str("/queues/a%20b")) + data, "body",
		amqp.Properties{Flags: amqp.FlagUserID | amqp.FlagReplyTo, UserID: "\xff", ReplyTo: "a b"}},
	{properties("40", "40", "40", "40", str("/exchanges/e"), "40", "40", "40", "40", "40", str("g")) + data, "body",
		amqp.Properties{Flags: amqp.FlagReplyTo | amqp.FlagAppID | amqp.FlagHeaders, ReplyTo: "/exchanges/e",
			AppID: "g", Headers: table(GroupHeader, "g")}},
	{annotations(sym("x-cc"), list(str("k")), "5301", "41") + application(str("CC"), str("no"), str("BCC"), str("no")),
		"", withHeaders("CC", amqp.Array{"k"})},
	{application(str("large"), str(strings.Repeat("a", maxHeaders)), str("b"), "41"), "", withHeaders("b", true)},
}

var encodedProperties = amqp.Properties{
	Flags: amqp.FlagContentType | amqp.FlagType, ContentType: encodedContentType, Type: amqp.EncodedType,
}

func TestTransferAsAMQP091(t *testing.T) {
	for _, tt := range transferCases {
		b := encoded(tt.notation)
		m, body := store(t, b), []byte(tt.body)
		if tt.body == "encoded" {
			body = b
		}
		want := amqp.AppendFrame(nil, amqp.FrameHeader, 1, amqp.AppendHeader(nil, &tt.want, uint64(len(body))))
		if got := amqp.AppendHeaderFrame(nil, 1, m.Header); !bytes.Equal(got, want) || !bytes.Equal(m.Body, body) {
			t.Errorf("%.100s:\n got %q %q\nwant %q %q", tt.notation, got, m.Body, want, body)
		}
	}
}

func TestInvalidTransfers(t *testing.T) {
	for notation, want := range map[string]string{
		"'hello'":                   "no format code",
		"41":                        "this value is none",
		"005379 45":                 "this value is none",
		data + "005375 a005":        "ends early",
		application("41") + data:    "a key without a value",
		data + header():             "the section 0x70 cannot follow the section 0x75",
		properties() + properties(): "the section 0x73 cannot follow the section 0x73",
		data + "005376 45":          "cannot follow",
		"005377 40 005377 40":       "cannot follow",
		footer + data:               "the section 0x75 cannot follow the section 0x78",
		"005370 40":                 "the section 0x70 has a value of the wrong type",
		"005374 45":                 "wrong type",
		"005375 a100":               "wrong type",
		"005375 005301 a000":        "wrong type",
		"005376 40":                 "wrong type",
		properties("40", "5201"):    "user-id",
		properties("40", str(strings.Repeat("u", 256))): "user-id",
	} {
		var m Message
		b := encoded(notation)
		if err := m.ParseTransfer(b); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", notation, err, want)
		}
		if n := testing.AllocsPerRun(5, func() { m.ParseWithSections(b) }); n > 0 {
			t.Errorf("%s: %v allocations", notation, n)
		}
	}
}

func addTransfers(f *testing.F) {
	for _, tt := range transferCases {
		if len(tt.notation) < 1000 { // the fuzzer is slow with large inputs
			f.Add(encoded(tt.notation))
		}
	}
	for _, notation := range storedCases {
		f.Add(encoded(notation))
	}
}

// checkDelivery checks that links and stream clients get a valid message, with the bare message and the footer of sent.
func checkDelivery(t *testing.T, m *amqp.Message, sent []byte) {
	t.Helper()
	onLink := AppendDelivery(nil, m, History{}, Receiver{})
	for _, got := range [][]byte{onLink, AppendMessage(nil, m.Address, m.Header, m.Body)} {
		// The allowance of empty elements depends on the size, and a delivery can be smaller than the transfer.
		if err := new(Message).ParseTransfer(got); err != nil && err != errEmptiness {
			t.Fatalf("the delivery %x: %v", got, err)
		}
		if !bytes.Equal(bare(got), bare(sent)) {
			t.Fatalf("the delivery %x, want %x at its end", got, bare(sent))
		}
	}
}

// Each message that a link accepts can be read by both protocols, also after the broker has changed its headers.
func FuzzTransfer(f *testing.F) {
	addTransfers(f)
	reads := newClient(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		b = slices.Clip(b)
		if new(Message).ParseTransfer(b) != nil {
			return
		}
		m := store(t, b)
		_, err := amqp.ParseProperties(m.Header)
		_, rawErr := amqp.ParseRawProperties(m.Header)
		_, size, _ := amqp.BodySize(m.Header)
		if err != nil || rawErr != nil || size != uint64(m.Size) || len(amqp.Headers(m.Header)) > maxHeaders ||
			!reads(m) {
			t.Fatalf("%q: %v, %v", m.Header, err, rawErr)
		}
		checkDelivery(t, m, b)
		checkDelivery(t, view(amqp.AppendHeaderWith(nil, m.Header, "x-stream-offset", 1), m.Body), b)
		checkDelivery(t, view(AppendAnnotated(nil, m.Header, encoded(mapOf(sym("x-a"), "41"))), m.Body), b)
	})
}

// The sections of a stream client's message make no difference to a reader of AMQP 0-9-1.
func FuzzParseWithSections(f *testing.F) {
	addTransfers(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		var m Message
		valid := m.ParseWithSections(slices.Clip(b))
		got := view(m.AppendHeader(nil), m.AppendBody(nil))
		if valid {
			got.Header = m.AppendStoredHeader(nil, nil)
			checkDelivery(t, got, b)
		}
		address, header, body := convert(b)
		frame := amqp.AppendFrame(nil, amqp.FrameHeader, 1, header)
		if !bytes.Equal(amqp.AppendHeaderFrame(nil, 1, got.Header), frame) || !bytes.Equal(got.Body, body) ||
			!bytes.Equal(m.AppendAddress(nil, "s"), address) || m.BodySize() != len(body) {
			t.Fatalf("got %q %q, want %q %q", got.Header, got.Body, header, body)
		}
	})
}

func TestLargeSectionsOfStreamClients(t *testing.T) {
	large := make([]byte, maxSections)
	for section, v := range map[uint64]any{sectionData: large, sectionFooter: Map{{Symbol("x-a"), large}}} {
		kept := new(Message).ParseWithSections(Append(nil, Described{section, v}))
		if kept != (section == sectionData) {
			t.Errorf("section %#x: kept is %t", section, kept)
		}
	}
}

// Each valid content header gives a valid delivery, and a View shows the fields of that delivery. No header panics.
func FuzzDelivery(f *testing.F) {
	for _, p := range publishedCases {
		_, header, body := p.parts()
		f.Add(header, body)
	}
	for _, notation := range []string{allFields + application(simpleEntries(str, "")...) + data + data + footer, ""} {
		m := store(f, encoded(notation))
		f.Add(m.Header, m.Body)
	}
	f.Fuzz(func(t *testing.T, header, body []byte) {
		b := AppendDelivery(nil, view(slices.Clip(header), body), History{}, Receiver{})
		var v View
		v.Reset(header)
		v.Property(ReplyToGroupID)
		v.Application("a", len(header))
		p, err := amqp.ParseProperties(header)
		if err != nil || amqp.HasSections(header) { // only the broker makes sections
			return
		}
		var m Message
		if err := m.ParseTransfer(b); err != nil {
			t.Fatalf("%x: %v", b, err)
		}
		same := func(a, b Scalar) bool {
			x, aText := a.Text()
			y, bText := b.Text()
			return aText && bText && bytes.Equal(x, y) || bytes.Equal(a.Raw(), b.Raw())
		}
		for i := range ReplyToGroupID + 1 {
			if got, _ := v.Property(i); !same(got, m.Property(i)) {
				t.Fatalf("property %d is %x, and %x in the delivery", i, got.Raw(), m.Property(i).Raw())
			}
		}
		for _, field := range p.Headers {
			want := Scalar{m.application.entry(field.Name)}
			if got, _ := v.Application(field.Name, len(header)); !same(got, want) && utf8.ValidString(field.Name) {
				t.Fatalf("%q is %x, and %x in the delivery", field.Name, got.Raw(), want.Raw())
			}
		}
	})
}

func TestDeliveryOfAMQP091(t *testing.T) {
	for want, p := range map[string]amqp.Properties{
		`70:[false null null false 70(00000003)] `: {},
		`null "/queues/a%20b" null`:                {Flags: amqp.FlagReplyTo, ReplyTo: "a b"},
		`null "/exchanges/e" null`:                 {Flags: amqp.FlagReplyTo, ReplyTo: "/exchanges/e"},
		`72:{:x-exchange="e" :x-routing-key="k"} `: withHeaders("x-\xff", true, "x-exchange", "other"),
		`72:{:x-cc=["a"] :x-exchange=`:             withHeaders("CC", amqp.Array{"a"}, "x-cc", "own"),
	} {
		m := view(amqp.AppendHeader(nil, &p, 0), nil)
		got := dump(AppendDelivery(nil, m, History{Redelivered: true, Failures: 3}, Receiver{}))
		if !strings.Contains(got, want) {
			t.Errorf("%+v became %s, want %s in it", p, got, want)
		}
	}
}

// Sections that do not fit their body give way to the conversion of the content header.
func TestDeliveryWithAnotherBody(t *testing.T) {
	m := store(t, encoded(data+data+footer))
	m = view(m.Header, []byte("b"))
	if got := dump(AppendDelivery(nil, m, History{}, Receiver{})); !strings.HasSuffix(got, `} 75:binary"b"`) {
		t.Error(got)
	}
}

// Expire returns the dead letter of m. An external test sets it, because package deadletter imports this package.
var Expire func(t *testing.T, m *amqp.Message) *amqp.Message

func TestDeadLetters(t *testing.T) {
	sent := encoded(header("41", "40", "5264") + annotations(sym("x-a"), "41", sym(annotationDeaths), "41") +
		allFields + data)
	basic := amqp.Properties{Flags: amqp.FlagExpiration, Expiration: "100"}
	want := Array{Map{
		{Symbol("queue"), "q"}, {Symbol("reason"), Symbol("expired")}, {Symbol("exchange"), "e"},
		{Symbol("count"), uint64(1)}, {Symbol("first-time"), Timestamp(5000)}, {Symbol("last-time"), Timestamp(5000)},
		{Symbol("routing-keys"), Array{"k"}}, {Symbol("ttl"), uint32(100)},
	}}
	for _, m := range []*amqp.Message{store(t, sent), view(amqp.AppendHeader(nil, &basic, 0), nil)} {
		p, _ := amqp.ParseProperties(m.Header)
		m = amqp.Compose("e", "k", &p, m.Body)
		letter := Expire(t, m)
		var got Message
		err := got.ParseTransfer(AppendDelivery(nil, letter, History{}, Receiver{}))
		deaths, _ := Decode(got.Annotation(annotationDeaths).Raw())
		all := dumpValue(got.annotations)
		if err != nil || !reflect.DeepEqual(deaths, want) || strings.Count(all, annotationDeaths) != 1 ||
			strings.Contains(all, headerDeaths+"=") || !strings.Contains(all, `:x-first-death-queue="q"`) ||
			got.header.element(2).code != codeNull || !got.Property(AbsoluteExpiryTime).IsNull() {
			t.Errorf("%v: %#v in %s", err, deaths, all)
		}
		if amqp.HasSections(m.Header) {
			unlimited := Changes{Properties: map[Property]any{AbsoluteExpiryTime: nil}}
			checkDelivery(t, letter, AppendForwarded(nil, sent, &unlimited))
		}
		letter.Release(1)
		m.Release(1)
	}
}

func TestAppendAnnotated(t *testing.T) {
	added := encoded(mapOf(sym("x-a"), str("new"), sym("x-c"), "41"))
	basic := withHeaders("x-a", "old", "x-b", false)
	const want = `{:x-a="new" :x-b=false :x-c=true :x-exchange="e" :x-routing-key="k"}`
	for _, m := range []*amqp.Message{
		store(t, encoded(annotations(sym("x-a"), str("old"), sym("x-b"), "42"))),
		view(amqp.AppendHeader(nil, &basic, 0), nil),
	} {
		m.Header = AppendAnnotated([]byte("kept"), m.Header, added)[4:]
		header, _ := amqp.Headers(m.Header).Value("x-a")
		if got := annotationsOf(t, m); got != want || header != "new" {
			t.Errorf("got %s and the header %v", got, header)
		}
	}
}

func TestCheckAnnotations(t *testing.T) {
	many := slices.Repeat([]string{sym("x-a"), "41"}, annotationsMax)
	for notation, want := range map[string]string{
		mapOf(): "", mapOf(many...): "", mapOf(str("x-a"), list("41")): "",
		"45": "must be a map", mapOf(append(many, sym("x-b"), "41")...): "at most 64",
		mapOf(sym("x-a"), "41", sym("a"), "41"): "does not begin", mapOf("5301", "41"): "does not begin",
		mapOf(sym("x-cc"), "41"): "cannot be changed", mapOf(sym("x-death"), "41"): "cannot be changed",
		mapOf(sym("x-basic-priority"), "41"): "cannot be changed", mapOf(sym("x-delay"), "41"): "cannot be changed",
	} {
		err := CheckAnnotations(encoded(notation))
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.60s: got %v, want %q", notation, err, want)
		}
	}
}

func TestLinksDoNotAllocate(t *testing.T) {
	out := make([]byte, 0, 1<<20)
	notations := slices.Collect(maps.Values(storedCases))
	for _, tt := range transferCases {
		notations = append(notations, tt.notation)
	}
	for _, notation := range notations {
		b := encoded(notation)
		if new(Message).ParseTransfer(b) != nil {
			continue
		}
		stored := store(t, b)
		if n := testing.AllocsPerRun(5, func() {
			var m Message
			m.ParseTransfer(b)
			m.AppendBody(m.AppendStoredHeader(out, nil))
			AppendDelivery(out, stored, History{}, Receiver{})
		}); n > 0 {
			t.Errorf("%.100s: %v allocations", notation, n)
		}
	}
	for name, p := range publishedCases {
		_, header, body := p.parts()
		m := view(header, body)
		if n := testing.AllocsPerRun(5, func() { AppendDelivery(out, m, History{}, Receiver{}) }); n > 0 {
			t.Errorf("%s: %v allocations", name, n)
		}
	}
}
