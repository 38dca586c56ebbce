package mirror

import "testing"

// A backfill keeps up to a batch in flight. Only its last batch, with the Keep, waits for all answers.
func TestBackfillOverlapsWithSyncs(t *testing.T) {
	self, other := Member{Node: 1, Boot: 1}, Member{Node: 2, Boot: 1}
	opt := Options{Batch: 10}.WithDefaults()
	g := NewGroup(self, &opt, unreplicated, 30)
	var out Effects
	g.Decided(0, &Decision{Version: 1, Epoch: 1, Leader: self, Policy: &Policy{}, Targets: []NodeID{1, 2},
		InSync: []Member{self}, CanConfirm: true, Replicated: true}, &out)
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

// The mirror leaves the in-sync set after the leader has failed to read an entry for it.
func TestUnreadableEntryIsNotCommittedAlone(t *testing.T) {
	self, other := Member{Node: 1, Boot: 1}, Member{Node: 2, Boot: 1}
	opt := Options{}.WithDefaults()
	for _, unreadable := range []bool{false, true} {
		g := NewGroup(self, &opt, unreplicated, 0)
		var out Effects
		both := Decision{Version: 1, Epoch: 1, Leader: self, Policy: &Policy{}, Targets: []NodeID{1, 2},
			InSync: []Member{self, other}, CanConfirm: true, Replicated: true}
		g.Decided(0, &both, &out)
		g.Appended(0, Batch{Last: 1, Of: 1}, &out)
		g.Stored(0, 1, 1, &out)
		if unreadable {
			g.Unreadable(0, 1, &out)
		}
		alone := both
		alone.Version, alone.InSync = 2, []Member{self}
		g.Decided(0, &alone, &out)
		if (g.Committed() == 0) != unreadable {
			t.Errorf("unreadable: %v; the commit index is %d", unreadable, g.Committed())
		}
	}
}
