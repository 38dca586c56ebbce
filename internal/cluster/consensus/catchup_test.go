package consensus

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/mirror"
)

// An incomplete log is repaired only from nodes among which each majority has a member.
func TestRepairable(t *testing.T) {
	for _, tt := range []struct {
		others string // a letter for each other voter: complete, incomplete, absent, follower of the last node
		want   bool
	}{
		{"", true},
		{"a", false}, {"c", true},
		{"ca", false}, {"cc", true}, {"ci", true}, {"ia", false},
		{"caa", false}, {"cca", true},
		{"ccaa", false}, {"ccca", true}, {"ccia", false}, {"ccii", true}, {"ccfa", false}, {"cafc", true},
	} {
		c := reportSet{self: cluster.ID{1}, reports: map[cluster.ID]*report{}}
		var servers []raft.Server
		for i := range len(tt.others) + 1 {
			servers = append(servers, raft.Server{ID: raft.ServerID(cluster.ID{byte(i + 1)}.String())})
		}
		for i, kind := range "i" + tt.others {
			r := &report{Last: position{1, 1}, Servers: servers, Incomplete: kind == 'i'}
			if kind == 'f' {
				r.Leader = cluster.ID{byte(len(servers))}
			}
			if kind != 'a' {
				c.reports[cluster.ID{byte(i + 1)}] = r
			}
		}
		if got := c.countVoters().repairable(); got != tt.want {
			t.Errorf("with the others %q: %v", tt.others, got)
		}
	}
}

// storeWith returns a store whose entries have the given terms.
func storeWith(t *testing.T, terms ...uint64) *logStore {
	s, err := openLogStore(machine.OS.Disk, t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	var entries []*raft.Log
	for i, term := range terms {
		entries = append(entries, &raft.Log{Index: uint64(i + 1), Term: term, Type: raft.LogNoop})
	}
	err = s.StoreLogs(entries)
	s.history = new(storedIndexes)
	if err := errors.Join(err, s.loadHistory()); err != nil {
		t.Fatal(err)
	}
	return s
}

// A copy replaces uncommitted entries, but never committed entries.
func TestAdopt(t *testing.T) {
	source := storeWith(t, 1, 1, 3)
	for _, tt := range []struct {
		terms     []uint64
		committed uint64
		want      error
	}{
		{nil, 0, nil},
		{[]uint64{1}, 1, nil},
		{[]uint64{1, 2, 2, 2}, 1, nil},
		{[]uint64{1, 2}, 2, errDiverged},
		{[]uint64{1, 1, 2, 2}, 4, errDiverged},
	} {
		s, r := storeWith(t, tt.terms...), &report{Last: position{3, 3}}
		if err := source.copyTo(r, tt.committed); err != nil {
			t.Fatal(err)
		}
		err := s.adopt(r, tt.committed)
		var got []uint64
		for i := range s.last.Load() {
			term, _ := s.termAt(i + 1)
			got = append(got, term)
		}
		want := []uint64{1, 1, 3}
		if tt.want != nil {
			want = tt.terms
		}
		if err != tt.want || !slices.Equal(got, want) {
			t.Errorf("%v becomes %v, %v", tt.terms, got, err)
		}
	}
}

// A leader that has lost a committed entry cannot delete it here in silence.
func TestCommittedEntryIsKept(t *testing.T) {
	s := storeWith(t, 1, 1, 1)
	var failure error
	s.failed = func(err error) { failure = err }
	s.history.noteStored(cluster.ID{1}, 2)
	if err := s.DeleteRange(3, 3); err != nil || failure != nil {
		t.Errorf("an uncommitted entry: %v, %v", err, failure)
	}
	if err := s.DeleteRange(2, 2); err == nil || !errors.Is(failure, errDiverged) || s.last.Load() != 2 {
		t.Errorf("a committed entry: %v, %v", err, failure)
	}
}

// A node that has lost its log copies a snapshot, although the leader remembers it as far behind. It does not vote
// again in the term in which it may have voted.
func TestRepairFromSnapshot(t *testing.T) { bubble.Run(t, testRepairFromSnapshot) }

func testRepairFromSnapshot(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster")
	}
	w := newWorld(t, mirror.Disk, mirror.Disk, mirror.Disk)
	lost := w.nodes[2]
	w.until(lost, func() bool { return len(checkpointPeers(machine.OS.Disk, lost.dir)) == 2 })
	w.stop(lost)
	for _, n := range w.nodes[:2] {
		w.propose(n, Define([]byte("a")))
		r := n.group.Load().raft
		c := r.ReloadableConfig()
		c.TrailingLogs = 0
		if err := errors.Join(r.ReloadConfig(c), r.Snapshot().Error()); err != nil {
			t.Fatal(err)
		}
	}
	w.propose(w.nodes[0], Define([]byte("b")))
	if err := os.RemoveAll(filepath.Join(lost.dir, Folder)); err != nil {
		t.Fatal(err)
	}
	term := w.leader().group.Load().raft.CurrentTerm()
	lost.checks = true
	w.start(lost)
	w.propose(lost, Define([]byte("c")))
	lost.defs.mu.Lock()
	if got := lost.defs.entries; !slices.Equal(got, []string{"a", "a", "b", "c"}) || lost.defs.restored != 1 {
		t.Errorf("the definitions are %q, after %d snapshots", got, lost.defs.restored)
	}
	lost.defs.mu.Unlock()

	other := w.nodes[0].group.Load()
	ask := raft.RequestVoteRequest{
		RPCHeader: other.header(), Term: term, LastLogIndex: 1 << 40, LastLogTerm: term, LeadershipTransfer: true,
	}
	var answer raft.RequestVoteResponse
	to := lost.id.String()
	w.poll(func() bool { // a node that does not lead may still have idle connections to the previous process
		return other.streams.RequestVote(raft.ServerID(to), raft.ServerAddress(to), &ask, &answer) == nil
	})
	if answer.Granted {
		t.Errorf("a second vote in term %d", term)
	}
}

// Of the nodes that continue without a leader and without all voters, only the voters skip terms.
func TestOnlyVotersSkipTerms(t *testing.T) {
	for _, suffrage := range []raft.ServerSuffrage{raft.Voter, raft.Nonvoter} {
		self := cluster.ID{1}
		own := &report{Term: 5, Servers: []raft.Server{
			{ID: raft.ServerID(self.String()), Suffrage: suffrage}, {ID: raft.ServerID(cluster.ID{2}.String())},
		}}
		c := catchUp{
			Log:       &Log{options: LogOptions{Log: slog.New(slog.DiscardHandler)}, store: storeWith(t, 1)},
			reportSet: reportSet{self, map[cluster.ID]*report{self: own}},
		}
		if _, err := c.finish(t.Context(), c.countVoters()); err != nil {
			t.Fatal(err)
		}
		if term, err := c.store.GetUint64(currentTerm); err != nil || (term > 1000) != (suffrage == raft.Voter) {
			t.Errorf("a %v has the term %d, %v", suffrage, term, err)
		}
	}
}
