package policy

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestWebPagesOfferTheKeys checks that the form for policies offers each key that has an effect, with valid words, and
// that the form for operator policies offers exactly their keys.
func TestWebPagesOfferTheKeys(t *testing.T) {
	text, err := os.ReadFile("../../mgmt/ui/web/policykeys.js")
	if err != nil {
		t.Fatal(err)
	}
	notOffered := []string{ // these keys have no effect, or are older names
		"ha-promote-on-shutdown", "ha-sync-batch-size", "queue-mode", "queue-version", "max-in-memory-length",
		"max-in-memory-bytes", "stream-filter-size-bytes", "consumer-disconnected-timeout", "queue-master-locator",
	}
	for _, name := range slices.Concat(slices.Collect(maps.Keys(keys)), mirrorKeys, federationKeys) {
		line := regexp.MustCompile(`\{ key: '` + name + `',.*`).FindString(string(text))
		if (line == "") != slices.Contains(notOffered, name) {
			t.Errorf("the form has %q for the key %s", line, name)
		}
		if line == "" {
			continue
		}
		k, independent := keys[name]
		if want := k.operator || slices.Contains(operatorMirrorKeys, name); strings.Contains(line, "operator") != want {
			t.Errorf("operator policies may have %s: %v, but the form has %s", name, want, line)
		}
		_, words, _ := strings.Cut(line, "words: ['")
		words, _, hasWords := strings.Cut(words, "']")
		for word := range strings.SplitSeq(words, "', '") {
			if hasWords && independent && !k.valid(word) {
				t.Errorf("the form offers the invalid value %s for %s", word, name)
			}
		}
	}
}
