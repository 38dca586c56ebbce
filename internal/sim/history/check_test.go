package history

import (
	"strings"
	"testing"
	"time"
)

// play builds a history with an event each second. A word is a letter for the kind, a message's number, and then any
// of ' for a retry and * for the mark of a redelivery.
func play(p Promise, script string) *History {
	kinds := map[byte]Kind{'s': Sent, 'c': Confirmed, 'a': Aborted, 'd': Delivered, 'q': Requeued, 'r': Rewound,
		'i': Idle}
	h := &History{Promises: []Promise{p}}
	for i, word := range strings.Fields(script) {
		m := Message{ID{"p", int(word[1] - '0')}, strings.Count(word, "'")}
		h.events = append(h.events, Event{
			At: time.Duration(i+1) * time.Second, Kind: kinds[word[0]], Message: m, Marked: strings.Contains(word, "*"),
		})
	}
	return h
}

func TestCheck(t *testing.T) {
	for _, tt := range []struct {
		rule      string
		promise   Promise
		good, bad string
	}{
		{"lost", Promise{}, "s1 s2 c1 d1", "s1 s2 c1 d2 q1"},
		{"lost", Promise{}, "s1 c1 d1 r0 d1", "s1 c1 d1 r0"},
		{"lost", Promise{Compacted: true}, "s1 s4 c1 c4 d4", "s1 s4 c1 c4 d1"},
		{"lost", Promise{Before: 3 * time.Second}, "s1 s2 c1", "s1 c1"},
		{"changed", Promise{}, "s1 d1", "s1 d2"},
		{"aborted", Promise{}, "s1 a1", "s1 d1 a1"},
		{"early", Promise{Delay: 2 * time.Second}, "s1 c1 d1", "s1 d1"},
		{"duplicate", Promise{Deduplicated: true}, "s1 s1' d1 d1*", "s1 s1' d1 d1'*"},
		{"duplicate", Promise{Repeats: Never}, "s1 q1 d1*", "s1 d1 d1*"},
		{"unmarked", Promise{Repeats: Marked}, "s1 s1' d1 d1* d1'", "s1 d1 d1"},
		{"unsettled", Promise{Settles: true}, "s1 d1 d1* i0", "s1 d1 i0 d1*"},
		{"offset", Promise{Offsets: true, Repeats: Never}, "s1 d1 d1", "s1 s2 d1 d2"},
		{"order", Promise{Order: UnlessMarked}, "s1 s2 c1 d2 d1*", "s1 s2 c1 d2 d1"},
		{"order", Promise{Order: ByKey}, "s1 s2 c1 d2 d1", "s1 s4 c1 q1 d4 d1*"},
		{"order", Promise{Order: Strict}, "s1 s2 c1 d2 d1* d2*", "s1 s2 c1 d2 d1*"},
		{"order", Promise{Order: Strict}, "s1 s2 s1' c1' d2 d1'", "s1 s1' c1' s2 d2 d1'"},
	} {
		if err := play(tt.promise, tt.good).Check(); err != nil {
			t.Errorf("%s: %v", tt.good, err)
		}
		if v, _ := play(tt.promise, tt.bad).Check().(*Violation); v == nil || v.Rule != tt.rule {
			t.Errorf("%s: got %v, want the rule %s", tt.bad, v, tt.rule)
		}
	}
}

// No flipped bit leaves a message what it was.
func TestParse(t *testing.T) {
	m := Message{ID{"p", 1}, 2}
	if got := Parse(m.Body()); got != m {
		t.Errorf("got %v", got)
	}
	for bit := range 8 * len(m.Body()) {
		body := m.Body()
		body[bit/8] ^= 1 << (bit % 8)
		if Parse(body) != (Message{}) {
			t.Errorf("%q is accepted", body)
		}
	}
}
