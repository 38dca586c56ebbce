package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

var quiet = slog.New(slog.DiscardHandler)

func openStandalone(t *testing.T, dir string) (*Standalone, *list) {
	t.Helper()
	defs := &list{}
	s, err := OpenStandalone(machine.OS.Disk, dir, defs, quiet)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s, defs
}

func (s *Standalone) define(t *testing.T, durable bool, entry string) {
	t.Helper()
	if _, err := s.Propose(durable, Define([]byte(entry))); err != nil {
		t.Error(err)
	}
}

// killed returns a copy of a data folder, as kill -9 would leave it.
func killed(t *testing.T, dir string) string {
	t.Helper()
	to := t.TempDir()
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// After a kill the log has everything up to its last durable entry, however the entries before that were stored.
func TestStandaloneAfterKill(t *testing.T) {
	large := strings.Repeat("x", snapshotBytes)
	for name, tt := range map[string]struct {
		durable   bool
		entries   []string
		snapshots int
	}{
		"durable":                {true, []string{"a", "b"}, 0},
		"lazy":                   {false, []string{"a", "b"}, 0},
		"large and durable":      {true, []string{large}, 1},
		"large and lazy":         {false, []string{"a", large, "b"}, 1},
		"more than memory keeps": {false, slices.Repeat([]string{large[:maxPostponed/3]}, 10), 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s, defs := openStandalone(t, dir)
			for _, e := range tt.entries {
				s.define(t, tt.durable, e)
			}
			s.work = 0 // whatever the speed of the machine
			s.define(t, true, "last")
			want := defs.all()
			s.define(t, false, "lost")
			again, found := openStandalone(t, killed(t, dir))
			if !slices.Equal(found.all(), want) || found.restored != tt.snapshots || again.Fresh() || !s.Fresh() {
				t.Errorf("%d of %d entries, %d snapshots", len(found.all()), len(want), found.restored)
			}
		})
	}
}

// Entries that could not be written are not kept in memory. A snapshot closes the gap when the disk has room again.
func TestStandaloneGap(t *testing.T) {
	dir := t.TempDir()
	s, defs := openStandalone(t, dir)
	s.define(t, true, "first")
	s.gap, s.limit = true, 1<<60 // no disk has room for such a snapshot
	for range 10 {
		s.define(t, false, strings.Repeat("x", maxPostponed/3))
	}
	if _, err := s.Propose(true, Define([]byte("refused"))); err == nil || len(s.unwritten) > 0 {
		t.Errorf("on a full disk: %v, and %d entries in memory", err, len(s.unwritten))
	}
	s.limit = snapshotBytes
	s.define(t, true, "last")
	if _, found := openStandalone(t, killed(t, dir)); !slices.Equal(found.all(), defs.all()) || len(defs.all()) != 12 {
		t.Errorf("%d of %d entries", len(found.all()), len(defs.all()))
	}
}

// Concurrent proposals get their own results, and are in the same order after a restart.
func TestStandaloneTogether(t *testing.T) {
	dir := t.TempDir()
	s, defs := openStandalone(t, dir)
	var wg sync.WaitGroup
	for i := range 100 {
		wg.Go(func() {
			own := fmt.Sprint("entry ", i)
			results, err := s.Propose(i%2 == 0, Define([]byte(own)), Define([]byte("no")), Define([]byte("skipped")))
			if err == nil || len(results) != 1 || defs.all()[results[0].(int)-1] != own {
				t.Errorf("%s: %v, %v", own, results, err)
			}
		})
	}
	wg.Wait()
	s.define(t, true, "last")
	if _, found := openStandalone(t, killed(t, dir)); !slices.Equal(found.all(), defs.all()) || len(defs.all()) != 101 {
		t.Errorf("%v became %v", defs.all(), found.all())
	}
}

// If the disk fails, durable proposals have no effect, and others still work.
func TestStandaloneWithoutDisk(t *testing.T) {
	s, defs := openStandalone(t, t.TempDir())
	s.store.db.Write(putStable(make([]byte, 1<<16), []byte{0})) // the key is too long, which fails the store
	if _, err := s.Propose(true, Define([]byte("durable"))); err == nil || s.Ready() == nil {
		t.Error("a durable proposal succeeds")
	}
	s.define(t, false, "lazy")
	if !slices.Equal(defs.all(), []string{"lazy"}) {
		t.Errorf("applied are %v", defs.all())
	}
}

// A proposer may get the turn after another has committed its proposal. It then writes nothing.
func TestStandaloneIdleTurn(t *testing.T) {
	s, _ := openStandalone(t, t.TempDir())
	s.postponed = maxPostponed
	s.commit(nil)
	if s.store.last.Load() > s.state.index {
		t.Error("the log has an entry that was never applied")
	}
}

// A node does not start with a part of its definitions: it would delete the messages of the other queues.
func TestStandaloneRefusesUnknownEntry(t *testing.T) {
	dir := t.TempDir()
	s, _ := openStandalone(t, dir)
	s.define(t, true, "new")
	_, err := OpenStandalone(machine.OS.Disk, killed(t, dir), &list{unknown: "new"}, quiet)
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("opened with %v", err)
	}
}

// A Group continues the log of a Standalone, and nodes that join get all of it. There is no way back, and none into
// another cluster.
func TestStandaloneFounds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*Standalone, string) string{
		"from a snapshot": func(s *Standalone, dir string) string { s.Close(); return dir },
		"from entries":    func(_ *Standalone, dir string) string { return killed(t, dir) },
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			dir := t.TempDir()
			s, _ := openStandalone(t, dir)
			s.define(t, true, "alone")
			first := &node{t: t, dir: end(s, dir), role: mirror.Disk}
			if err := MayJoin(machine.OS.Disk, first.dir); err != ErrOwnDefinitions {
				t.Errorf("MayJoin returns %v", err)
			}
			w := &world{t: t, ctx: t.Context(), nodes: []*node{first}}
			w.start(first)
			t.Cleanup(func() { w.stop(first) })
			w.propose(first, Define([]byte("founded")))
			second := w.join(mirror.Disk)
			if got := second.defs.all(); !slices.Equal(got, []string{"alone", "founded"}) {
				t.Errorf("the second node has %v", got)
			}
			w.stop(first)
			if _, err := OpenStandalone(machine.OS.Disk, first.dir, &list{}, quiet); !errors.Is(err, ErrClustered) {
				t.Errorf("OpenSolo returns %v", err)
			}
		})
	}
}
