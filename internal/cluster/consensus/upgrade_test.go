package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

// release returns a program that supports n versions more than the first release.
func release(n int) versions.Program {
	return versions.Program{Release: fmt.Sprintf("0.%d.0", n+1), Oldest: versions.First, Newest: versions.First + n}
}

// An upgradeLog applies commands to the state of a cluster with the nodes a and b, which run the first release.
type upgradeLog struct {
	*state
	t     *testing.T
	nodes map[string]cluster.Identity
}

func newUpgradeLog(t *testing.T, reader versions.Program) *upgradeLog {
	l := &upgradeLog{offline(new(list)), t, map[string]cluster.Identity{}}
	l.program = reader
	l.expect("", l.boot("a", release(0)))
	l.expect("", l.boot("b", release(0)))
	return l
}

func (l *upgradeLog) apply(from cluster.Identity, c Command) error {
	l.index++
	_, err := l.command(l.index, from, c, &placement{s: l.state})
	return err
}

func (l *upgradeLog) decide(c Command) error { return l.apply(cluster.Identity{}, c) }

func (l *upgradeLog) boot(name string, p versions.Program) error {
	if _, known := l.nodes[name]; !known {
		l.nodes[name] = cluster.Identity{Node: cluster.NewID()}
	}
	c := newCommand(boot, uint64(mirror.Disk), clean|checked)
	return l.apply(l.nodes[name], pack(c, []byte(name), nil, []byte{0}, encodeProgram(p)))
}

// expect requires an error that contains want, or no error if want is "".
func (l *upgradeLog) expect(want string, err error) {
	l.t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		l.t.Fatalf("the result is %v, want %q", err, want)
	}
}

func (l *upgradeLog) seen() *versions.State { return l.defs.(*list).gate.State() }

// Whichever of a finalisation and the start of an earlier release comes second in the log is refused.
func TestFinalizeAndGoingBack(t *testing.T) {
	l, next := newUpgradeLog(t, release(2)), release(2).Newest // one release is skipped
	l.expect("", l.boot("a", release(2)))
	l.expect("not supported by the Warren of b", l.decide(finalizeTo(next, 0)))
	l.expect("", l.boot("b", release(2)))
	l.expect("", l.decide(newCommand(down, 2)))
	l.expect("all nodes run: start b", l.decide(finalizeTo(next, 0)))
	l.expect("", l.boot("b", release(1)))
	l.expect("not supported by the Warren of b", l.decide(finalizeTo(next, 0)))
	l.expect("", l.decide(newCommand(activate, uint64(next))))
	if s := l.seen(); s.Finalized != versions.First || s.Active != versions.First {
		t.Fatalf("refused commands have led to %+v", s)
	}
	l.expect("", l.boot("b", release(2)))
	l.expect("", l.decide(finalizeTo(next, 0)))
	if s := l.seen(); s.Finalized != next || s.Active != versions.First {
		t.Errorf("before the activation the state is %+v", s)
	}
	l.expect("the cluster has version 13", l.boot("b", release(1)))
	l.expect("the cluster has version 13", l.boot("new", release(0)))
	l.expect("", l.boot("b", release(2)))
}

// The automatic finalisation loses against a hold, and against a restart of its timer.
func TestAutomaticFinalizeIsChecked(t *testing.T) {
	l, next := newUpgradeLog(t, release(1)), release(1).Newest
	l.expect("", errors.Join(l.boot("a", release(1)), l.boot("b", release(1))))
	changed := l.seen().Changed
	l.expect(errNotDue.Error(), l.decide(finalizeTo(next, changed-1)))
	l.expect("", l.decide(holdCommand(true)))
	l.expect(errNotDue.Error(), l.decide(finalizeTo(next, changed)))
	l.expect("", l.decide(holdCommand(false)))
	l.reg.Upgrade.Changed = 1
	l.expect("", l.boot("a", release(1))) // a restart with the same program
	l.expect("", l.decide(finalizeTo(next, 1)))
}

// A program halts at a version that it does not support, in an entry and in a snapshot.
func TestEarlierProgramHalts(t *testing.T) {
	finalized := func(reader versions.Program) (*upgradeLog, error) {
		l := newUpgradeLog(t, reader)
		l.expect("", errors.Join(l.boot("a", release(1)), l.boot("b", release(1))))
		return l, l.decide(finalizeTo(release(1).Newest, 0))
	}
	halts := func(l *upgradeLog, err error) {
		t.Helper()
		l.expect("supports only versions up to 11", err)
		if !errors.Is(err, errors.ErrUnsupported) || l.seen().Finalized != versions.First {
			t.Errorf("the node goes on with %+v", l.seen())
		}
	}
	halts(finalized(release(0)))

	l, err := finalized(release(1))
	l.expect("", err)
	taken, err := l.Snapshot()
	l.expect("", err)
	data := bytes.NewBuffer(taken.(*snapshot).head)
	l.expect("", taken.(*snapshot).write(data))
	old, same := newUpgradeLog(t, release(0)), newUpgradeLog(t, release(1))
	halts(old, old.Restore(io.NopCloser(bytes.NewReader(data.Bytes()))))
	l.expect("", same.Restore(io.NopCloser(data)))
	if got := same.seen(); got.Finalized != release(1).Newest || got.Nodes[1].Program != release(1) {
		t.Errorf("a snapshot has %+v", got)
	}
}

// Finalize needs all nodes, and returns when all of them allow the new features.
func TestFinalize(t *testing.T) { bubble.Run(t, testFinalize) }

func testFinalize(t *testing.T) {
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Witness)
	for _, n := range w.nodes {
		w.stop(n)
		n.program = release(1)
		w.start(n)
		w.until(n, n.group.Load().Valid)
		// There is no gossip, so an address that is saved late would replace the address of the next start.
		for _, other := range w.nodes {
			w.poll(func() bool {
				return other == n || other.stored.Load().peerAddresses()[n.id] == n.net.Addr().String()
			})
		}
	}
	g, away := w.nodes[0].group.Load(), w.nodes[2]
	w.stop(away) // without Retire, so the log may still have the node as running
	if err := g.Finalize(w.ctx, 0); err == nil || !strings.Contains(err.Error(), away.id.String()) {
		t.Fatalf("without a node: %v", err)
	}
	w.start(away)
	w.poll(func() bool { return g.Finalize(w.ctx, 0) == nil })
	for _, n := range w.nodes {
		if s := n.defs.gate.State(); n.group.Load().Valid() && s.Active != release(1).Newest {
			t.Errorf("a node that serves has %+v", s)
		}
	}
}

// Only a new log begins with the newest version. A log of a single node keeps its version until it is finalised.
func TestFirstVersion(t *testing.T) { bubble.Run(t, testFirstVersion) }

func testFirstVersion(t *testing.T) {
	open := func(dir string, p versions.Program, want int) *Standalone {
		t.Helper()
		defs := new(list)
		s, err := OpenStandalone(machine.OS.Disk, dir, defs, quiet)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		if err := s.SetProgram(p); err != nil || defs.gate.State().Active != want {
			t.Fatalf("%s: the state is %+v, %v; want version %d", p.Release, defs.gate.State(), err, want)
		}
		return s
	}
	dir := t.TempDir()
	open(dir, release(1), versions.First+1).Close()
	s := open(dir, release(0), versions.First)
	if _, err := s.Propose(true, Define([]byte("defaults"))); err != nil || !s.Fresh() {
		t.Fatalf("a log without definitions is not fresh: %v", err)
	}
	s.Close()
	open(dir, release(1), versions.First).Close()
	open(dir, release(0), versions.First).Close()
	s = open(dir, release(1), versions.First)
	if err := s.Finalize(t.Context(), 0); err != nil || s.state.reg.Upgrade.Active != release(1).Newest {
		t.Errorf("the finalisation leads to %+v, %v", s.state.reg.Upgrade, err)
	}

	w := newWorld(t, mirror.Disk)
	w.stop(w.nodes[0])
	founder := &node{t: t, dir: t.TempDir(), role: mirror.Disk, program: release(1)}
	w.nodes[0] = founder
	w.start(founder)
	defer w.stop(founder)
	w.propose(founder)
	if got := founder.defs.gate.State().Active; got != release(1).Newest {
		t.Errorf("a new cluster has version %d", got)
	}
	old := &node{t: t, dir: t.TempDir(), role: mirror.Disk, program: release(0)}
	w.nodes = append(w.nodes, old)
	w.start(old)
	defer w.stop(old)
	if err := old.group.Load().Started(w.ctx); !errors.Is(err, cluster.ErrVersion) {
		t.Errorf("an earlier release joins: %v", err)
	}
}
