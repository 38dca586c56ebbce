package amqp

import (
	"slices"
	"strings"
	"testing"
	"unsafe"
)

func TestAnnotationsEncoding(t *testing.T) {
	a := Annotations{}.With(200, "?").WithBCC([]string{"a", ""}).With(AnnotationTrace, "old").With(AnnotationTrace, "t")
	const want = "\x01\x01t" + "\x04\x03\x01a\x00" + "\xc8\x01?"
	if got := string(a.Append(nil)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got, err := ParseAnnotations([]byte(want)); got != a || err != nil {
		t.Errorf("got %q, %v, want %q", got, err, a)
	}
	if a.Get(200) != "?" || a.Get(AnnotationUser) != "" || !slices.Equal(a.BCC(), []string{"a", ""}) {
		t.Errorf("wrong values in %q", a)
	}
	if got := a.Without(AnnotationTrace, AnnotationUser).WithBCC(nil); got != (Annotations{}).With(200, "?") {
		t.Errorf("%q is left, want the unknown type", got)
	}
	for _, bad := range []string{
		"\x01", "\x01\x00", "\x01\x02t", "\x00\x01t", "\x02\x01a\x01\x01b", "\x01\x01a\x01\x01b",
	} {
		if _, err := ParseAnnotations([]byte(bad)); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}

// The keys of BCC make way for all other annotations.
func TestAnnotationsFit(t *testing.T) {
	others := Annotations{}.With(AnnotationIdempotencyKey, "key").With(200, "?")
	a := others.WithBCC([]string{"a", strings.Repeat("b", 50), "c"})
	for limit, want := range map[int]Annotations{
		a.Size():      a,
		30:            others.WithBCC([]string{"a", "c"}),
		others.Size(): others,
		4:             others.Without(AnnotationIdempotencyKey),
		0:             {},
	} {
		if got := a.Fit(limit); got != want {
			t.Errorf("in %d bytes: got %q, want %q", limit, got, want)
		}
	}
}

// The inputs have the form that earlier versions stored.
func TestParseLegacyAnnotations(t *testing.T) {
	var none Annotations
	ann := NewUserID("ann").annotation
	for stored, want := range map[string]Annotations{
		"":                                    none,
		"\x01a\x00\x01b":                      none.WithBCC([]string{"a", "", "b"}),
		"\t\x00trace:t1":                      none.With(AnnotationTrace, "t1"),
		"\x1c\x00user:SZFeDX1LQC4wF9AQvBwOgw": ann,
		"\x0b\x00stamp:a2V5":                  none.With(AnnotationIdempotencyKey, "key"),
		"\x10\x00stamp:a2V5:Ym9i":             none.With(AnnotationIdempotencyKey, "keybob"),
		"\x08\x00stamp:?":                     none,
		// In another position a prefix had no meaning.
		"\x0b\x00stamp:a2V5\t\x00trace:t1": none.WithBCC([]string{"\x00stamp:a2V5", "\x00trace:t1"}),
	} {
		if got := ParseLegacyAnnotations([]byte(stored)); got != want {
			t.Errorf("%q: got %q, want %q", stored, got, want)
		}
	}
}

func TestAnnotator(t *testing.T) {
	var an Annotator
	list := make([]Message, 100)
	for i := range list {
		if i%3 == 0 {
			list[i].SetTrace("t")
		}
		an.Set(&list[i], AnnotationIdempotencyKey, []byte("replaced"))
		an.Set(&list[i], AnnotationIdempotencyKey, pattern(1+i, 1))
	}
	for i := range list {
		m := &list[i]
		key := m.Annotations().Get(AnnotationIdempotencyKey)
		if key != string(pattern(1+i, 1)) || (m.Trace() == "t") != (i%3 == 0) {
			t.Errorf("message %d has %q", i, m.Annotations())
		}
	}
}

func TestAnnotationsCostLittle(t *testing.T) {
	if size := unsafe.Sizeof(Message{}); size > 136 {
		t.Errorf("a message has %d bytes", size)
	}
	var an Annotator
	var m Message
	ann := NewUserID("ann")
	allocs := testing.AllocsPerRun(100, func() {
		none, _ := ParseAnnotations(nil)
		m.SetAnnotations(none.Without(AnnotationUser).WithBCC(none.BCC()).Fit(100))
		m.SetTrace(m.Trace())
		m.SetUser(ann)
		m.User()
		m.SetAnnotations(none)
		key := [20]byte{1}
		an.Set(&m, AnnotationIdempotencyKey, key[:])
	})
	if allocs > 0 {
		t.Errorf("%v allocations per message", allocs)
	}
}

// No input makes the decoders panic, and no change of one annotation affects another.
func FuzzAnnotations(f *testing.F) {
	f.Add([]byte("\x01\x01t\x04\x03\x01a\x00\xc8\x01?"), "\x01\x01u", uint16(9))
	f.Add([]byte("\t\x00trace:t1\x01a\x10\x00stamp:a2V5:Ym9i"), "", uint16(300))
	f.Add([]byte("\x04\xff\xff\xff\xff\xff\x01"), "k", uint16(0))
	f.Fuzz(func(t *testing.T, data []byte, key string, limit uint16) {
		parsed, err := ParseAnnotations(data)
		if err == nil && string(parsed.Append(nil)) != string(data) {
			t.Errorf("%q has become %q", data, parsed)
		}
		for _, a := range []Annotations{parsed, ParseLegacyAnnotations(data)} {
			changed, fitted := a.WithBCC([]string{key}), a.Fit(int(limit))
			for _, b := range []Annotations{a, changed, fitted} {
				if again, err := ParseAnnotations(b.Append(nil)); again != b || err != nil {
					t.Errorf("%q is read as %q, %v", b, again, err)
				}
			}
			if changed.Without(AnnotationBCC) != a.Without(AnnotationBCC) ||
				!slices.Equal(changed.BCC(), []string{key}) {
				t.Errorf("%q with the key %q is %q", a, key, changed)
			}
			if fitted.Size() > int(limit) {
				t.Errorf("%d bytes, and the limit is %d", fitted.Size(), limit)
			}
		}
	})
}
