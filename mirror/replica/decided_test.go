package replica

import (
	"testing"
	"unsafe"

	"github.com/warrenmq/warren/mirror"
)

// A replica goes by the newest decision that it was told of, also if an older one comes after it.
func TestOldDecisionComesLate(t *testing.T) {
	self, leader := mirror.Member{Node: 1, Boot: 1}, mirror.Member{Node: 2, Boot: 1}
	p := &replica{r: New(Options{})}
	p.group = *mirror.NewGroup(self, &p.r.opt.Mirror, []mirror.Run{{Epoch: 1, First: 1}}, 0)
	for _, version := range []uint64{2, 1} {
		d := &mirror.Decision{Version: version, Epoch: 1, Leader: leader, Policy: &mirror.Policy{},
			Targets: []mirror.NodeID{1, 2}, Replicated: true}
		p.decided(d, new(work))
	}
	if v := p.decision.Version; v != 2 {
		t.Errorf("it goes by version %d", v)
	}
}

// A node may have very many idle parts. The allocator rounds each up to 384 bytes.
func TestIdleReplicaIsSmall(t *testing.T) {
	p := &replica{r: New(Options{}), gone: true}
	p.post(event{kind: ticked})
	if size := unsafe.Sizeof(replica{}); size > 384 || p.pending != nil {
		t.Errorf("an idle part has %d bytes, and %v", size, p.pending)
	}
}
