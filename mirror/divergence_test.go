package mirror

import "testing"

// The leader was elected in epoch 9 as the only complete copy. It may have settled its first runs since then.
func TestDivergentEntries(t *testing.T) {
	tests := []struct {
		name        string
		elected     runList // up to entry 50
		mirror      runList
		last        Index // of the mirror
		same        Index
		divergences bool
	}{
		{"a beginning of the elected log", runList{{1, 1}}, runList{{1, 1}}, 40, 40, false},
		{"a longer log", runList{{1, 1}}, runList{{1, 1}}, 55, 50, true},
		{"a shorter log of a later epoch", runList{{1, 1}}, runList{{1, 1}, {2, 31}}, 40, 30, true},
		{"entries that a leader has given up", runList{{1, 1}, {2, 31}}, runList{{1, 1}}, 40, 30, false},
		{"a later epoch behind such entries", runList{{1, 1}, {2, 21}}, runList{{1, 1}, {3, 31}}, 40, 20, true},
		{"entries of the new leader", runList{{1, 1}}, runList{{1, 1}, {9, 51}}, 55, 55, false},
	}
	for _, tt := range tests {
		divergence := &Divergence{Run: tt.elected[len(tt.elected)-1], Last: 50, Epoch: 9, Sole: true}
		runs := append(tt.elected, Run{9, 51}, Run{10, 61})
		for settled := range runs {
			g := NewGroup(Member{}, nil, tt.mirror, tt.last)
			hs := &Message{Runs: runs[settled:], Last: 70, Divergence: divergence}
			same := g.commonWith(hs)
			if divergences := g.diverges(same, hs, allLive{}); same != tt.same || divergences != tt.divergences {
				t.Errorf("%s, leader's runs %v: same up to %d as divergent: %v; want %d, %v", tt.name, hs.Runs,
					same, divergences, tt.same, tt.divergences)
			}
		}
	}
}

// Node 3 misses an election, is replaced, and is removed. A replay must give each decision its former version, or the
// table would ignore the leader's later requests. The legacy figures were measured with version 5 between nodes.
func TestReplayOfElection(t *testing.T) {
	for _, tt := range []struct {
		legacy, damaged bool
		partial         int // copies that are kept after the replacement
		version         uint64
	}{{true, false, 0, 5}, {true, true, 0, 5}, {false, false, 1, 6}, {false, true, 1, 6}} {
		c := cluster(3, 1, &Policy{Mode: All})
		c.Down(1, 2, 3)
		set := []Member{{1, 2}, {2, 2}}
		for _, m := range set {
			c.Boot(m, Disk, BootInfo{})
		}
		c.Promote(1, set[0], LogEnd{Run: Run{1, 1}, Last: 5, Damaged: tt.damaged, Legacy: tt.legacy}, 0)
		d := c.Decision(1)
		c.HandleRequest(1, &Request{From: d.Leader, Epoch: d.Epoch, Version: d.Version, InSync: set})
		c.SetPolicy(1, &Policy{Mode: Nodes, Nodes: []NodeID{1, 2}})
		partial := len(c.Decision(1).Partial)
		c.Remove(3)
		if version := c.Decision(1).Version; partial != tt.partial || version != tt.version {
			t.Errorf("%+v: %d copies are kept, and the version is %d", tt, partial, version)
		}
	}
}

// The leader changes while a mirror copies entries out of its log. The mirror has not answered the new leader's
// handshake, and must ask for another one. The copy counts only for the leader that has caused it.
func TestQuarantineOutlastsLeader(t *testing.T) {
	g, out := NewGroup(Member{1, 1}, new(Options), []Run{{1, 1}}, 5), Effects{}
	g.epoch, g.leader, g.round, g.committed = 3, 2, 1, 5
	g.Quarantined(2, &out)
	if len(out.List) != 1 || out.List[0].Message.Kind != Resync || g.quarantined || g.committed != 5 {
		t.Errorf("the effects are %+v, and the group is %+v", out, g)
	}
}
