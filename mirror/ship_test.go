package mirror

import "testing"

// A backfill keeps up to a batch in flight. Only its last batch, with the Keep, waits for all answers.
func TestBackfillOverlapsWithSyncs(t *testing.T) {
	self, other := Member{Node: 1, Boot: 1}, Member{Node: 2, Boot: 1}
	opt := Options{Batch: 10}.WithDefaults()
	g := NewGroup(self, &opt, unshared, 30)
	var out Effects
	g.Decided(0, &Decision{Version: 1, Epoch: 1, Leader: self, Policy: &Policy{}, Targets: []NodeID{1, 2},
		InSync: []Member{self}, CanConfirm: true, Shared: true}, &out)
	for _, step := range []struct {
		kind            Kind
		stored, shipped Index
	}{{Match, 0, 10}, {Ack, 4, 10}, {Ack, 5, 15}, {Ack, 12, 22}, {Ack, 21, 22}, {Ack, 22, 30}} {
		g.Received(0, other, &Message{Kind: step.kind, Epoch: 1, Round: 1, Stored: step.stored}, nil, &out)
		if p := g.peer(2); p.next-1 != step.shipped || (p.mode == settling) != (step.shipped == 30) {
			t.Fatalf("with %d entries stored, %d are shipped in mode %d, want %d",
				step.stored, p.next-1, p.mode, step.shipped)
		}
	}
}
