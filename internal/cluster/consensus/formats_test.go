package consensus

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/mirror"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "consensus")
	g.Constants("calls", CallPrefix, callBundle, callRenewal, callRemoved, callLogInfo, callHandOver, callApplied,
		callBalance, callProgress, forwarded)
	g.Constants("statuses", statusDone, statusRetry, statusDown, statusRefused)
	g.Constants("commands", define, boot, forget, removed, down, markGone, drain, queueRequest, promote, recovery,
		silent, removable, program, finalize, activate, hold)
	g.Constants("ends of a run", unclean, clean, wiped, checked)
	// These two travel as gob. It matches fields by name as JSON does, but its bytes vary from process to process.
	formats.JSON[inquiry](g, "fields of an inquiry")
	formats.JSON[report](g, "fields of a report")

	who := cluster.Identity{Node: cluster.ID{1}, Cluster: cluster.ID{2}, Start: 3}
	g.Skip(cluster.Identity{Former: []cluster.ID{}})
	formats.Check(g, "bundle", bundle{from: who, number: 300, proposals: [][]byte{pack(nil, Define([]byte("change")))}},
		(*bundle).encode, parseBundle)
	formats.Check(g, "receipt", receipt{took: 300, everywhere: true}, (*receipt).encode,
		func(b []byte) (receipt, error) { return parseReceipt(b), nil })
	formats.Check(g, "stored indexes", map[cluster.ID]uint64{who.Node: 300},
		func(m *map[cluster.ID]uint64) []byte {
			return (&storedIndexes{stored: *m}).encodeStored([]Node{{Who: who}})
		},
		func(b []byte) (map[cluster.ID]uint64, error) {
			h := storedIndexes{stored: map[cluster.ID]uint64{}}
			h.addStored(b)
			return h.stored, nil
		})
	synctest.Test(t, func(t *testing.T) { goldenCommands(t, g, who) }) // so that no renewal becomes due
	goldenLog(t, g)

	// The encoders of these requests need a running group, so only the receiver's side is checked.
	from, _ := who.MarshalText()
	sender, applied, has, missing, err := parseRenewal(pack(nil, from, []byte{1, 2, 3, 4}))
	g.Equal("renewal", sender, who)
	g.Text("decoded renewal", applied, has, missing, err)
	receiver := Group{options: Options{Queues: sampleQueues{}}}
	b, err := receiver.handOver([]byte{1, 2, 2, 1}, true)
	g.NoError(err)
	g.Bytes("answer to a hand-over", b)
	b, err = receiver.logInfos([]byte{1, 2})
	g.NoError(err)
	g.Bytes("log infos", b)
}

type sampleQueues struct{ Queues }

func (sampleQueues) LogInfo(mirror.GroupID) (mirror.LogInfo, bool) {
	return mirror.LogInfo{Last: 3}, true
}

func (sampleQueues) HandOver(q mirror.GroupID, to mirror.NodeID, _ bool) bool {
	return q == 1 && to == 2
}

// goldenCommands has no decoder to call, so it applies the commands, and records the state that results.
func goldenCommands(t *testing.T, g *formats.Golden, who cluster.Identity) {
	s := &state{table: &mirror.Table{}}
	apply := func(name string, c []byte) {
		g.Bytes(name, c)
		_, err := s.decide(4, who, c[0], c[1:])
		g.NoError(err)
	}
	proposed := func(propose func(*Group)) [][]byte {
		group := &Group{ctx: t.Context(), proposals: make(chan *proposal), ready: make(chan struct{}),
			options: Options{Name: "name", Address: "address", ClosedBy: mirror.Member{Node: 5, Boot: 6},
				Program: versions.Program{Release: "release", Oldest: 11, Newest: 12}}}
		close(group.ready)
		go propose(group)
		p := <-group.proposals
		p.done <- result{}
		commands, err := unpack(p.body)
		g.NoError(err)
		return commands
	}
	c := proposed(func(group *Group) { group.boot(t.Context(), clean) })[0]
	items, err := unpack(c[3:])
	g.NoError(err)
	_, size := binary.Uvarint(items[3])
	items[3] = append([]byte{7}, items[3][size:]...) // the time
	apply("boot", pack(c[:3:3], items...))
	apply("drain", Drain(1, true))
	apply("finalize", finalizeTo(12, 7))
	apply("activate", firstCommands(versions.Program{Newest: 12})[2])
	apply("hold", holdCommand(true))
	apply("queue requests", QueueRequests([]mirror.GroupRequest{{Group: 1}, {Group: 300}})[0])
	end := mirror.LogEnd{Run: mirror.Run{Epoch: 4, First: 5}, Last: 6, Damaged: true}
	apply("promote", promoteTo(promote, 300, mirror.Member{Node: 2, Boot: 3}, end, 7))
	g.Bytes("force", promoteTo(force, 300, mirror.Member{Node: 2, Boot: 3}, end, 7))
	for _, c := range proposed(func(group *Group) { group.forget(t.Context(), who.Node, []mirror.GroupID{300}) }) {
		g.Bytes("forget", c)
	}

	formats.JSON[registry](g, "registry")
	text, err := json.Marshal(s.reg)
	g.NoError(err)
	head := snapshotHead(8, text, s.table)
	g.Bytes("head of a snapshot", head)
	index, reg, err := readRegistry(bufio.NewReader(bytes.NewReader(head)))
	g.Equal("head of a snapshot", []any{index, reg, err}, []any{uint64(8), s.reg, nil})
}

func goldenLog(t *testing.T, g *formats.Golden) {
	g.Constants("key kinds", entryKey, snapshotKey, stableKey)
	g.Text("keys", fmt.Sprintf("%s", [][]byte{addressesKey, ownID, incomplete, currentTerm, voteTerm, voteCandidate}))
	g.Text("folder and standalone term", Folder, standaloneTerm)
	s, err := openLogStore(machine.OS.Disk, t.TempDir(), nil)
	g.NoError(err)
	defer s.Close()
	write := func(name string, c kv.Change) {
		g.Text(name, fmt.Sprintf("%x %x", c.Key, c.Value))
		g.NoError(s.db.Write(c))
	}
	write("cluster ids", putStable(ownID, encodeIDs(cluster.ID{1}, []cluster.ID{{2}})))
	g.NoError(s.SetUint64(currentTerm, 300))
	term, err := s.Get(currentTerm)
	g.NoError(err)
	g.Bytes("term", term)

	var got raft.Log
	entry := raft.Log{Index: 1, Term: 2, Type: raft.LogBarrier, Data: []byte("data"), Extensions: []byte("more"),
		AppendedAt: time.Unix(3, 4)}
	write("entry", putEntry(&entry))
	g.NoError(s.GetLog(1, &got))
	g.Equal("entry", got, entry)

	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: snapshotID, Index: 1, Term: 2, Size: 5,
		ConfigurationIndex: 3, Configuration: formats.Filled[raft.Configuration]()}
	write("snapshot", putSnapshot(meta, []byte("state")))
	read, state, err := s.snapshot()
	g.Equal("snapshot", []any{read, string(state), err}, []any{meta, "state", nil})
}
