package mirror

import (
	"reflect"
	"testing"
)

// Refusals reach the consensus group's log and its snapshots.
func TestRefusalsAreStored(t *testing.T) {
	var table Table
	self, want := Member{1, 1}, []Refusal{{1, Range{From: 4, To: 9}}, {3, Range{From: 12, To: openEnd}}}
	table.Boot(self, Disk, BootInfo{})
	d := table.Create(1, &Policy{}, 1)[0].Decision
	sent := Request{From: self, Epoch: d.Epoch, Version: d.Version, Refused: want}
	r, _, err := ParseRequest(AppendRequest(nil, &sent))
	if err != nil {
		t.Fatal(err)
	}
	table.HandleRequest(1, &r)
	restored, _, err := ParseTable(AppendTable(nil, &table))
	if err != nil {
		t.Fatal(err)
	}
	if got := restored.Decision(1); !reflect.DeepEqual(got.Refused, want) || !got.CanConfirm {
		t.Errorf("got %+v, want an open queue with the refusals %v", got, want)
	}
	// The survivor of a cluster may have confirmed entries from after the end of the open refusal.
	if got := restored.Recover(1)[0].Decision.Refused; !reflect.DeepEqual(got, want[:1]) {
		t.Errorf("after a recovery: got %v, want %v", got, want[:1])
	}
}

// A leader has refused all its entries, and its successor has none of them. The empty run of that epoch begins where
// the successor's confirmed entries do.
func TestRefusalOfEmptyRun(t *testing.T) {
	g := NewGroup(Member{1, 1}, new(Options), []Run{{5, 1}, {6, 44}, {7, 44}}, 97)
	g.decision = &Decision{Refused: []Refusal{{5, Range{From: 42, To: openEnd}}, {6, Range{From: 44, To: openEnd}}}}
	if got, want := g.refused(), []Range{{From: 42, To: 43}}; !reflect.DeepEqual(got, want) {
		t.Errorf("a new leader drops %v, want %v", got, want)
	}
}
