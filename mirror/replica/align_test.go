package replica

import (
	"testing"

	"github.com/warrenmq/warren/mirror"
)

// A copy is a text with a character for each index: a letter is a message, "." is settled, "?" is missing and "!" is
// unreadable. The result has a character for each index of the damaged copy: "=" is redundant, "r" is replacing, "o" is
// overhanging and "u" is unplaced.
func TestAlign(t *testing.T) {
	parse := func(text string) *inventory {
		inv := &inventory{last: mirror.Index(len(text))}
		for k, c := range text {
			switch i := mirror.Index(k + 1); c {
			case '.':
			case '?':
				inv.missing = append(inv.missing, mirror.Range{From: i, To: i})
			case '!':
				inv.unreadable = append(inv.unreadable, i)
			default:
				inv.entries = append(inv.entries, fingerprint{i, uint64(c)})
			}
		}
		return inv
	}
	for _, tt := range []struct {
		name               string
		own, damaged, want string
		secondRun          mirror.Index
	}{
		{name: "a gap", own: "ab??ef", damaged: "abcdef", want: "==oo=="},
		{name: "a lost mark", own: "abc??fg", damaged: "???cdefg", want: "...=oo=="},
		{name: "settled here", own: "..cd", damaged: "abcd", want: "===="},
		{name: "settled or missing", own: ".?cd", damaged: "abcd", want: "oo=="},
		{name: "a mark may be in between", own: "..cd", damaged: "a.cd", want: "u.=="},
		{name: "unreadable", own: "a!cd", damaged: "??bcd", want: "..r=="},
		{name: "unreadable in another epoch", own: "ab!", damaged: "abx", want: "==o", secondRun: 3},
		{name: "behind the end", own: "ab", damaged: "abc", want: "==o"},
		{name: "equal messages go by their places", own: "xx??x", damaged: "?xxxx", want: ".=uu="},
		{name: "a lone twin is no anchor", own: "??..xb", damaged: "ax", want: "uu"},
		{name: "an entry matches once", own: "abxcd", damaged: "abxxcd", want: "===u=="},
	} {
		inv, records := parse(tt.own), parse(tt.damaged).entries
		inv.runs = []mirror.Run{{First: tt.secondRun}}
		got := make([]byte, len(tt.damaged))
		for k := range got {
			got[k] = '.'
		}
		for k, m := range inv.align(records) {
			got[records[k].index-1] = "uor="[m.kind]
		}
		if string(got) != tt.want {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
