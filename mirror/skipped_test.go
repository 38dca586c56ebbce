package mirror

import "testing"

func TestIgnoring(t *testing.T) {
	skipped := Epochs{3, 5}
	for _, tt := range []struct {
		name  string
		runs  []Run
		epoch Epoch
		last  Index
	}{
		{"an earlier epoch", []Run{{2, 1}}, 2, 9},
		{"a later epoch behind a skipped one", []Run{{2, 1}, {4, 5}, {6, 8}}, 6, 9},
		{"two skipped epochs", []Run{{1, 1}, {3, 5}, {5, 8}}, 1, 4},
		{"a skipped epoch without entries", []Run{{2, 1}, {4, 10}}, 2, 9},
		{"all earlier entries are settled", []Run{{4, 7}}, 2, 6},
	} {
		p := (&Proof{Runs: tt.runs, Last: 9}).ignoring(skipped)
		if epoch := p.Runs[len(p.Runs)-1].Epoch; epoch != tt.epoch || p.Last != tt.last {
			t.Errorf("%s: ends with entry %d in epoch %d, want %d in %d", tt.name, p.Last, epoch, tt.last, tt.epoch)
		}
	}
}
