package mirror

import "testing"

// The leader was elected in epoch 9 as the only complete copy. It may have settled its first runs since then.
func TestEntriesInDoubt(t *testing.T) {
	tests := []struct {
		name    string
		elected history // up to entry 50
		mirror  history
		last    Index // of the mirror
		same    Index
		doubts  bool
	}{
		{"a beginning of the elected log", history{{1, 1}}, history{{1, 1}}, 40, 40, false},
		{"a longer log", history{{1, 1}}, history{{1, 1}}, 55, 50, true},
		{"a shorter log of a later epoch", history{{1, 1}}, history{{1, 1}, {2, 31}}, 40, 30, true},
		{"entries that a leader has given up", history{{1, 1}, {2, 31}}, history{{1, 1}}, 40, 30, false},
		{"a later epoch behind such entries", history{{1, 1}, {2, 21}}, history{{1, 1}, {3, 31}}, 40, 20, true},
		{"entries of the new leader", history{{1, 1}}, history{{1, 1}, {9, 51}}, 55, 55, false},
	}
	for _, tt := range tests {
		doubt := &Doubt{Run: tt.elected[len(tt.elected)-1], Last: 50, Epoch: 9, Sole: true}
		runs := append(tt.elected, Run{9, 51}, Run{10, 61})
		for settled := range runs {
			g := NewGroup(Member{}, nil, tt.mirror, tt.last)
			greeting := &Message{Runs: runs[settled:], Last: 70, Doubt: doubt}
			same := g.commonWith(greeting)
			if doubts := g.doubts(same, greeting, allLive{}); same != tt.same || doubts != tt.doubts {
				t.Errorf("%s, leader's runs %v: same up to %d, in doubt: %v; want %d, %v", tt.name, greeting.Runs,
					same, doubts, tt.same, tt.doubts)
			}
		}
	}
}
