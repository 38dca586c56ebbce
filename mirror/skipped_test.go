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
		p := (&LogInfo{Runs: tt.runs, Last: 9}).ignoring(skipped)
		if epoch := p.Runs[len(p.Runs)-1].Epoch; epoch != tt.epoch || p.Last != tt.last {
			t.Errorf("%s: ends with entry %d in epoch %d, want %d in %d", tt.name, p.Last, epoch, tt.last, tt.epoch)
		}
	}
}

// The only complete copy came from a snapshot, recorded skipped epochs, and is lost. A partial copy has entries that
// were confirmed in these epochs.
func TestPartialCopiesKeepSkippedEpochs(t *testing.T) {
	c := cluster(3, 1, &Policy{Mode: All})
	id := c.groups[0].id
	c.groups[0].d = &Decision{Epoch: 3, Policy: &Policy{Mode: All}, Targets: []NodeID{2, 3}, Skipped: Epochs{2, 2}}
	best, _ := c.Choose(id, []LogInfo{
		{Member: Member{2, 1}, Runs: []Run{{1, 1}}, Last: 5, Live: 5},
		{Member: Member{3, 1}, Runs: []Run{{1, 1}, {2, 6}}, Last: 9, Live: 9},
	})
	if best.Member.Node != 3 {
		t.Errorf("%v leads, and node 3 has more", best)
	}
}
