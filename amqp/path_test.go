package amqp

import (
	"strings"
	"testing"
)

func TestEscapes(t *testing.T) {
	for name, want := range map[string]string{
		"": "", "aZ09-._~": "aZ09-._~", "a b/%@[`{é": "a%20b%2F%25%40%5B%60%7B%C3%A9",
	} {
		if got := string(AppendPath(nil, "", name)); got != "/queues/"+want {
			t.Errorf("%q has the address %s", name, got)
		}
	}
	const refused = "refused"
	for segment, want := range map[string]string{
		"a+b c": "a+b c", "%2f%2F": "//", "%00": "\x00", strings.Repeat("%41", 255): strings.Repeat("A", 255),
		"a/b": refused, "%": refused, "%4": refused, "%4g": refused, "%g4": refused, strings.Repeat("a", 256): refused,
	} {
		got, ok := AppendUnescaped([]byte("kept"), segment)
		if ok != (want != refused) || ok && string(got) != "kept"+want {
			t.Errorf("%q: got %q, %t", segment, got, ok)
		}
	}
}

func FuzzPath(f *testing.F) {
	f.Add("a/%41 \xff")
	f.Fuzz(func(t *testing.T, name string) {
		if got, ok := AppendUnescaped(nil, name); ok && len(got) > ShortMax {
			t.Fatalf("a name of %d bytes", len(got))
		}
		got, form := ParsePath(nil, AppendPath(nil, "", name))
		ok := name != "" && len(name) <= ShortMax
		if ok != (form == PathQueue) || ok && string(got) != string(AppendAddress(nil, "", name)) {
			t.Fatalf("%q, %d", got, form)
		}
	})
}
