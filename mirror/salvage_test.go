package mirror

import "testing"

// The leader changes while a mirror copies entries out of its log. The mirror has not answered the new leader's
// handshake, and must ask for another one. The copy counts only for the leader that has caused it.
func TestSalvageOutlastsLeader(t *testing.T) {
	for name, end := range map[string]func(*Group, Epoch, *Effects){
		"Salvaged": (*Group).Salvaged, "Quarantined": (*Group).Quarantined,
	} {
		g, out := NewGroup(Member{1, 1}, new(Options), []Run{{1, 1}}, 5), Effects{}
		g.epoch, g.leader, g.round, g.committed = 3, 2, 1, 5
		end(g, 2, &out)
		if len(out.List) != 1 || out.List[0].Message.Kind != Resync || g.quarantined || g.committed != 5 {
			t.Errorf("%s: the effects are %+v, and the group is %+v", name, out, g)
		}
	}
}
