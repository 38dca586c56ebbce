package codeblock

import "strings"

// RunBy returns the blocks of a page that are below a comment "run by TEST: NAME", by their names.
func RunBy(page, test string) map[string]string {
	named := map[string]string{}
	for _, b := range blocks(page) {
		if name, ok := strings.CutPrefix(b.note, "run by "+test+": "); ok {
			named[name] = b.text
		}
	}
	return named
}
