package inspect

import (
	"strings"
	"testing"
)

// TestPartsContain compares the search in a body of four parts with the search in the whole body, for all ways to
// divide the body.
func TestPartsContain(t *testing.T) {
	const body = "abacabad"
	for _, text := range []string{"a", "d", "ab", "acab", "abad", body, "x", "aa", "abab", "bc", body + "a"} {
		for i := range len(body) + 1 {
			for j := i; j <= len(body); j++ {
				for k := j; k <= len(body); k++ {
					more := [][]byte{[]byte(body[i:j]), []byte(body[j:k]), []byte(body[k:])}
					if got := partsContain([]byte(body[:i]), more, []byte(text)); got != strings.Contains(body, text) {
						t.Fatalf("%q in %q and %q: %v", text, body[:i], more, got)
					}
				}
			}
		}
	}
}
