package amqp

import (
	"bytes"
	"reflect"
	"testing"
)

func TestSections(t *testing.T) {
	plain := Properties{Flags: FlagHeaders | FlagAppID, Headers: Table{{Name: "a", Value: "b"}}, AppID: "app"}
	for _, sections := range []string{"", "sections"} {
		p := plain
		p.Flags, p.Sections = p.Flags|FlagSections, sections
		header := AppendHeader([]byte("kept"), &p, 7)[4:]
		if got, err := ParseProperties(header); err != nil || !reflect.DeepEqual(got, p) {
			t.Errorf("%q came back as %+v, %v", sections, got, err)
		}
		for _, h := range [][]byte{header, AppendHeaderWith(nil, header, "n", 1)} {
			_, err := ParseRawProperties(h)
			if _, got := CutSections(h); got == nil || string(got) != sections || err != nil {
				t.Errorf("%q: got %q, %v", h, got, err)
			}
		}
		want := AppendFrame([]byte("kept"), FrameHeader, 1, AppendHeader(nil, &plain, 7))
		if got := AppendHeaderFrame([]byte("kept"), 1, header); !bytes.Equal(got, want) || !HasSections(header) {
			t.Errorf("a client gets %q, want %q", got, want)
		}
	}
}

func TestMalformedSections(t *testing.T) {
	for name, tail := range map[string]string{
		"no length":              "\x00\x02",
		"short length":           "\x00\x02\x00\x00\x00",
		"over the flags":         "\x00\x02s\x00\x00\x00\x02",
		"huge length":            "\x00\x02s\xff\xff\xff\xff",
		"bytes before them":      "\x00\x02?s\x00\x00\x00\x01",
		"over a property":        "\x80\x02\x01t\x00\x00\x00\x01",
		"with continuation flag": "\x00\x03s\x00\x00\x00\x01",
	} {
		header := append(make([]byte, headFixed), tail...)
		_, err := ParseProperties(header)
		if _, rawErr := ParseRawProperties(header); err == nil || rawErr == nil {
			t.Errorf("%s: %v, %v", name, err, rawErr)
		}
	}
}
