package amqp10

import (
	"bytes"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// The tests in this file are for Warren's own rules; those in golden_test.go compare it with RabbitMQ.

func TestBodies(t *testing.T) {
	for _, tt := range []struct{ name, entry, body string }{ // no body: the entry itself
		{"data sections are joined", data + "005375 a000 005375 b000000001 '!' 005378 c10100", "body!"},
		{"no bytes", "", ""},
		{"text", "'hello'", ""},
		{"section cut short", "005375 a005 'body'", ""},
		{"bytes after the sections", data + "'!'", ""},
		{"unknown section", "005379 45 " + data, ""},
		{"section of the wrong type", "005373 a000 " + data, ""},
		{"body in two places", data + header() + data, ""},
	} {
		entry, want := encoded(tt.entry), published{body: tt.body}
		if tt.body == "" {
			want.body = string(entry)
		}
		if got, want := describe(convert(entry)), describe(want.parts()); got != want {
			t.Errorf("%s:\n got %s\nwant %s", tt.name, got, want)
		}
	}
}

func TestValuesToFields(t *testing.T) {
	for notation, want := range map[string]any{
		uuid:                             uuidText,
		"73000020ac":                     "€",
		"7400000001":                     nil,               // decimal32
		"83ffffffffffff0000":             amqp.Timestamp(0), // before 1970
		"00 5301 41":                     true,              // described
		"e0 04 02 54 01 ff":              amqp.Array{int32(1), int32(-1)},
		"e0 02 02 41":                    amqp.Array{true, true},
		"f0 ( 00000001 a1 01 'a' )":      amqp.Array{"a"},
		"c0 02 05 41":                    amqp.Array{true, nil}, // fewer elements than declared
		mapOf("41", "41", sym(""), "42"): table("", false),
	} {
		v, _ := cut(encoded(notation))
		w := headerWriter{room: 100}
		w.field([]byte("a"), v, 0)
		if got, ok := amqp.RawTable(w.b).Value("a"); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("%s became %#v, want %#v", notation, got, want)
		}
	}
}

func TestLimitsOfAMQP10(t *testing.T) {
	for want, p := range map[string]amqp.Properties{
		"70:[false null 70(ffffffff) ": {Flags: amqp.FlagExpiration, Expiration: "5000000000"},
		" 83(7ffffffffffffcd8) ":       {Flags: amqp.FlagTimestamp, Timestamp: math.MaxUint64},
		`73:[binary"\xff" null null null null null `: {
			Flags: amqp.FlagMessageID | amqp.FlagReplyTo, MessageID: "\xff", ReplyTo: "\xff"},
		`"s"} 75:`: withHeaders("\xff", true),
		`"amqp-1.0" :x-exchange="" :x-routing-key="s"} 75:binary""`: {Flags: amqp.FlagType, Type: amqp.EncodedType},
	} {
		if got := dump(published{Properties: p}.convert()); !strings.Contains(got, want) {
			t.Errorf("%+v became %s, want %s in it", p, got, want)
		}
	}
	if got := appendValue(nil, 'D', make([]byte, 5), 0); !bytes.Equal(got, []byte{codeNull}) {
		t.Errorf("a decimal became %x", got)
	}
}

// Headers are left out, one by one, so that the content header fits in a frame with all other properties at their
// largest.
func TestHeaderFitsInAFrame(t *testing.T) {
	const defaultFrameMax = 131072
	long := str(strings.Repeat("p", amqp.ShortMax))
	for size, kept := range map[int]bool{maxHeaders - 7: true, maxHeaders - 6: false, 1 << 20: false} {
		_, h, _ := convert(encoded(header("41", "5001", "70ffffffff") + annotations(sym(annotationType), long) +
			properties(long, long, "40", "40", long, long, long, long, "40", "830000018bcfe56be7", long) +
			application(str("a"), str(strings.Repeat("a", size)), str("b"), "41") + data))
		h = amqp.AppendHeaderWith(nil, h, "x-stream-offset", 0)
		_, a := amqp.Headers(h).Value("a")
		_, b := amqp.Headers(h).Value("b")
		if len(h)+amqp.FrameOverhead > defaultFrameMax || a != kept || b == kept {
			t.Errorf("header of %d bytes: content header of %d, has it: %t, has the next: %t", size, len(h), a, b)
		}
	}
}

func TestDepthIsBounded(t *testing.T) {
	for _, wrap := range []func(string) string{
		func(v string) string { return list(v) },
		func(v string) string { return mapOf(str("k"), v) },
	} {
		v := "41"
		for depth := 1; depth < 2*amqp.MaxTableDepth; depth++ {
			v = wrap(v)
			_, h, _ := convert(encoded(application(str("a"), v) + data))
			_, err := amqp.ParseRawProperties(h)
			if whole := bytes.HasSuffix(h, []byte("t\x01")); err != nil || whole != (depth <= amqp.MaxTableDepth) {
				t.Fatalf("depth %d: whole: %t, %v", depth, whole, err)
			}
		}
	}
}

// The elements of an array need no bytes if their format code has none.
func TestGrowthIsBounded(t *testing.T) {
	entry := encoded(application(str("a"), "f0 ( 000003e8 44 )") + data)
	if _, h, _ := convert(entry); amqp.Headers(h) != nil {
		t.Errorf("%d bytes became a content header of %d", len(entry), len(h))
	}
}

func TestRoundTrip(t *testing.T) {
	p := published{allProperties, "body"}
	p.Flags = p.Flags&^amqp.FlagClusterID | amqp.FlagHeaders
	p.MessageID = uuidText
	p.Headers = append(simpleValues("").Headers.Without("x"), simpleValues("x-").Headers.Without("x-x")...)
	p.Headers = p.Headers.With("CC", amqp.Array{"k"}).With("x-f", table("a", amqp.Array{strings.Repeat("a", 300)}))
	if got, want := describe(convert(p.convert())), describe(p.parts()); got != want {
		t.Errorf("\n got %s\nwant %s", got, want)
	}
}

// Sizes around the largest narrow encodings.
func TestWidths(t *testing.T) {
	for size := 230; size < 270; size++ {
		s := strings.Repeat("a", size)
		p := published{withHeaders("a", s), s}
		p.Flags, p.DeliveryMode = p.Flags|amqp.FlagDeliveryMode, 1
		if got, want := describe(convert(p.convert())), describe(p.parts()); got != want {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

func TestNoAllocations(t *testing.T) {
	b := make([]byte, 0, 1<<16)
	for name, p := range publishedCases {
		address, header, body := p.parts()
		if n := testing.AllocsPerRun(5, func() { AppendMessage(b, address, header, body) }); n > 0 {
			t.Errorf("published %s: %v allocations", name, n)
		}
	}
	for name, notation := range storedCases {
		entry := encoded(notation)
		if n := testing.AllocsPerRun(5, func() {
			var m Message
			m.Parse(entry)
			m.AppendBody(m.AppendHeader(m.AppendAddress(b, "s")))
		}); n > 0 {
			t.Errorf("stored %s: %v allocations", name, n)
		}
	}
}

// Any bytes become a valid message of bounded size.
func FuzzMessage(f *testing.F) {
	for _, notation := range storedCases {
		f.Add(encoded(notation))
	}
	f.Fuzz(func(t *testing.T, entry []byte) {
		address, header, body := convert(slices.Clip(entry))
		exchange, key := amqp.SplitAddress(address)
		_, size, _ := amqp.BodySize(header)
		if _, err := amqp.ParseRawProperties(header); err != nil || size != uint64(len(body)) ||
			len(address) != 2+len(exchange)+len(key) || len(header)+len(body) > (maxGrowth+3)*len(entry)+32 {
			t.Fatalf("%q %q %q: %v", address, header, body, err)
		}
	})
}

// Any address and content header become a message of AMQP 1.0 of bounded size, from which the body comes back.
func FuzzAppendMessage(f *testing.F) {
	for _, p := range publishedCases {
		address, header, body := p.parts()
		f.Add(address, header, body)
	}
	f.Fuzz(func(t *testing.T, address, header, body []byte) {
		entry := AppendMessage(nil, address, header, body)
		// Only the broker writes sections, and only for a body that it has checked. FuzzTransfer covers those.
		if amqp.HasSections(header) {
			return
		}
		var m Message
		m.Parse(entry)
		kept := bytes.Equal(m.AppendBody(nil), body) || bytes.Contains(header, []byte(amqp.EncodedType))
		if m.plain || !kept || len(entry) > len(address)+3*len(header)+len(body)+128 {
			t.Fatalf("%x", entry)
		}
	})
}
