package consensus

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

// The last node of three continues alone with its whole log, and others join it. Former members are recognised.
func TestRecover(t *testing.T) {
	t.Parallel()
	for _, compact := range []bool{false, true} {
		bubble.Subtest(t, fmt.Sprintf("snapshot=%v", compact), func(t *testing.T) { testRecover(t, compact) })
	}
}

func testRecover(t *testing.T, compact bool) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	survivor, away := w.nodes[0], w.nodes[1]
	w.propose(away, Define([]byte("a")), create(1, mirror.All, 2), create(2, mirror.Single, 2))
	w.propose(survivor)
	if compact {
		r := survivor.group.Load().raft
		c := r.ReloadableConfig()
		c.TrailingLogs = 0
		if err := errors.Join(r.ReloadConfig(c), r.Snapshot().Error()); err != nil {
			t.Fatal(err)
		}
	}
	w.stop(survivor)
	w.propose(away, Define([]byte("unheard"))) // the survivor does without it
	for _, n := range w.nodes {
		w.stop(n)
	}
	defs := &list{}
	past, err := ReadOffline(machine.OS.Disk, survivor.dir, defs)
	if err != nil {
		t.Fatal(err)
	}
	if len(past.Nodes) != 3 || past.Self != survivor.id || !past.Table.Decision(1).Has(1) ||
		past.Table.Decision(2).Has(1) {
		t.Errorf("the log says %+v", past)
	}
	want := []string{"a", "create 1 1 2", "create 2 0 2"}
	if got := defs.all(); !slices.Equal(got, want) {
		t.Errorf("the definitions are %q", got)
	}
	for range 2 { // the first call may have been interrupted before it returned
		if err := Recover(machine.OS.Disk, survivor.dir); err != nil {
			t.Fatal(err)
		}
	}
	w.start(survivor)
	w.propose(survivor, Define([]byte("b")))
	if got := survivor.defs.all(); !slices.Equal(got, append(want, "b")) {
		t.Errorf("after the recovery the definitions are %q", got)
	}
	survivor.defs.mu.Lock()
	wantEvents := []string{"restarted 2.0", "restarted 3.0", "recovered", "recovered", "restarted 1.2"}
	got := survivor.defs.nodeEvents
	if len(got) < len(wantEvents) || !slices.Equal(got[len(got)-len(wantEvents):], wantEvents) {
		t.Errorf("definitions were told %q, want %q", got, wantEvents)
	}

	survivor.defs.mu.Unlock()
	g := survivor.group.Load()
	for q := mirror.GroupID(1); q <= 2; q++ {
		if d := g.Decision(q); d.Leader.Node != 1 || len(d.Targets) != 1 || !d.CanConfirm {
			t.Errorf("queue %d: %+v", q, d)
		}
	}
	if all := g.Nodes(); len(all) != 1 || !all[0].Voter {
		t.Errorf("the cluster has the nodes %+v", all)
	}

	w.start(away)
	if err := away.group.Load().Started(w.ctx); !errors.Is(err, cluster.ErrRecovered) {
		t.Errorf("a node of before the recovery hears: %v", err)
	}
	w.stop(away)

	fresh := w.join(mirror.Disk)
	w.until(fresh, func() bool { return fresh.group.Load().Votes() })
	w.propose(fresh, Define([]byte("c")))
	if got := fresh.defs.all(); !slices.Equal(got, append(want, "b", "c")) {
		t.Errorf("a new node has the definitions %q", got)
	}
	w.stop(survivor)
	w.start(away) // any node reports the recovery to it
	if err := away.group.Load().Started(w.ctx); !errors.Is(err, cluster.ErrRecovered) {
		t.Errorf("a node of before the recovery hears from a new one: %v", err)
	}
}

// A node that was never in a cluster has nothing to recover.
func TestRecoverNothing(t *testing.T) {
	dir := t.TempDir()
	if err := Recover(machine.OS.Disk, dir); err != errNoCluster {
		t.Errorf("error %v", err)
	}
	if _, err := cluster.OpenIdentity(machine.OS.Disk, dir); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadOffline(machine.OS.Disk, dir, &list{}); err != errNoCluster {
		t.Errorf("error %v", err)
	}
}
