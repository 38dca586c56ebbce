package consensus

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
)

// A position is the end of a log.
type position struct{ Term, Index uint64 }

// compare orders logs as raft's elections do. If any of several logs has a committed entry, the greatest log has the
// entry too.
func (p position) compare(other position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// storedIndexes are what a member's log proves about the nodes: how often each node has started, and how much of the
// log it has had. The log need not be applied for that, so they are known before there is a leader. A node that
// returns with less than another node's storedIndexes say has an outdated folder.
//
// The group's leader learns how much of the committed log each node has stored. The leader puts these indexes into the
// extensions of each entry, so that all nodes have them on disk without a further write.
type storedIndexes struct {
	mu       sync.Mutex // guards the fields below
	starts   map[cluster.ID]uint32
	stored   map[cluster.ID]uint64 // indexes of entries that are committed, and that this log has too
	snapshot position
	servers  []raft.Server // the newest configuration; not reliable while raft runs, which may truncate the log
}

// lookBack is how many entries before the snapshot are read for their extensions. Raft's own entries have none.
const lookBack = 16

// loadHistory reads the history of a store that raft does not use yet.
func (s *logStore) loadHistory() error {
	h := s.history
	h.mu.Lock()
	h.starts, h.stored, h.snapshot, h.servers = map[cluster.ID]uint32{}, map[cluster.ID]uint64{}, position{}, nil
	h.mu.Unlock()
	m, state, err := s.snapshot()
	if m != nil {
		err = h.addSnapshot(m, state)
	}
	if err != nil {
		return err
	}
	after := h.newestSnapshot().Index
	for i := max(s.first.Load(), after-min(after, lookBack), 1); i <= s.last.Load(); i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err == nil {
			h.addEntries(&l)
		} else if i > after {
			return err
		}
	}
	return nil
}

func (h *storedIndexes) addSnapshot(m *raft.SnapshotMeta, state []byte) error {
	_, reg, err := readRegistry(bufio.NewReader(bytes.NewReader(state)))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.snapshot, h.servers = position{m.Term, m.Index}, m.Configuration.Servers
	for _, n := range reg.Nodes {
		h.starts[n.Who.Node] = max(h.starts[n.Who.Node], n.Who.Start)
	}
	return err
}

func (h *storedIndexes) addEntries(entries ...*raft.Log) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range entries {
		switch {
		case l.Type == raft.LogConfiguration && l.Index > h.snapshot.Index:
			h.servers = raft.DecodeConfiguration(l.Data).Servers
		case l.Type == raft.LogCommand:
			h.addStored(l.Extensions)
			h.addStarts(l.Data)
		}
	}
}

// addStarts notes the proposers of an entry. Applying the entry reports what is malformed. The caller holds the mutex.
func (h *storedIndexes) addStarts(entry []byte) {
	bundles, _ := unpack(entry)
	for _, data := range bundles {
		if b, err := parseBundle(data); err == nil {
			h.starts[b.from.Node] = max(h.starts[b.from.Node], b.from.Start)
		}
	}
}

// addStored decodes the output of encodeStored. The caller holds the mutex.
func (h *storedIndexes) addStored(b []byte) {
	for len(b) > len(cluster.ID{}) {
		id := cluster.ID(b)
		var index uint64
		b, _ = readUvarints(b[len(id):], &index)
		h.stored[id] = max(h.stored[id], index)
	}
}

// encodeStored returns the extensions for a new entry.
func (h *storedIndexes) encodeStored(nodes []Node) (b []byte) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range nodes {
		b = binary.AppendUvarint(append(b, n.Who.Node[:]...), h.stored[n.Who.Node])
	}
	return b
}

// noteStored records that a node has the entry at index on disk. The entry must be committed, and be in this log.
func (h *storedIndexes) noteStored(node cluster.ID, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stored[node] = max(h.stored[node], index)
}

// of returns the highest number of starts of a node, and an index up to which the node has had the log.
func (h *storedIndexes) of(node cluster.ID) (start uint32, stored uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.starts[node], h.stored[node]
}

// committed returns an index up to which the log is known to be committed.
func (h *storedIndexes) committed() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	index := h.snapshot.Index
	for _, stored := range h.stored {
		index = max(index, stored)
	}
	return index
}

func (h *storedIndexes) newestSnapshot() position {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.snapshot
}

func (h *storedIndexes) configuration() []raft.Server {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.servers
}
