package definitions

import (
	"testing"
	"unicode/utf8"
)

func FuzzEscape(f *testing.F) {
	for _, s := range []string{"", "plain é \uFFFD", "x\xff\xc3", "\U0010FE41", "\xf4\x8f\xb9"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		if escaped := Escape(s); !utf8.ValidString(escaped) || Unescape(escaped) != s {
			t.Errorf("%q becomes %q, and then %q", s, escaped, Unescape(escaped))
		}
	})
}
