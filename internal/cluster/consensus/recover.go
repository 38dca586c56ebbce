package consensus

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/mirror"
)

// When most voters are gone for good, one survivor can continue alone with its whole log, committed or not: see
// Recover. The survivor becomes a new cluster with a new ID. So nodes that were not gone after all can never link with
// it, and neither side changes the other's data. Such nodes detect that their cluster has continued without them
// (cluster.ErrRecovered), and join as new nodes.

// An OfflineState is the state that results from a node's whole log, including uncommitted entries.
type OfflineState struct {
	Self  cluster.ID
	Nodes []Node // by number
	Table *mirror.Table
}

// errNoCluster is the error for a node that has no record of being in a group.
var errNoCluster = errors.New("this node knows of no cluster: there is nothing to recover")

// ReadOffline replays the log of a data folder into defs, which must be empty. The folder's node must not be running.
func ReadOffline(disk machine.Disk, dir string, defs Definitions) (*OfflineState, error) {
	self, store, err := openOffline(disk, dir)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	s := offline(defs)
	if _, _, err := s.replay(store); err != nil {
		return nil, err
	}
	if s.reg.find(self.Node) == nil {
		return nil, errNoCluster
	}
	return &OfflineState{self.Node, s.reg.Nodes, s.table}, nil
}

// openOffline opens the log of a node that is not running. The error is errNoCluster if the node was never in a group.
func openOffline(disk machine.Disk, dir string) (self cluster.Identity, s *logStore, err error) {
	self, err = cluster.ReadIdentity(disk, dir)
	if err == nil {
		err = checkNoBoltLog(dir)
	}
	if err == nil {
		_, err = disk.Stat(filepath.Join(dir, Folder))
	}
	if err == nil {
		s, err = openLogStore(disk, dir, nil)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return self, nil, errNoCluster
	case err == nil && !s.clustered():
		s.Close()
		return self, nil, errNoCluster
	}
	return self, s, err
}

// Recover makes the node of a data folder the only member of its cluster. The node must not be running. At its next
// start it elects itself, and its whole log counts as committed. Recover writes everything in one transaction, so it
// can be called again after a crash.
func Recover(disk machine.Disk, dir string) error {
	self, store, err := openOffline(disk, dir)
	if err != nil {
		return err
	}
	defer store.Close()
	if index, _, err := store.end(); err != nil || index == 0 {
		return cmp.Or(err, errNoCluster)
	}
	ids, err := store.Get(ownID)
	if err != nil && self.Cluster != (cluster.ID{}) {
		ids = encodeIDs(self.Cluster, self.Former)
	}
	// The log is complete from now on, whatever it lacks.
	err = cluster.UpdateCheckpoint(disk, dir, func(c *cluster.Checkpoint) { *c = cluster.Checkpoint{} })
	if err != nil {
		return err
	}
	own := cluster.NewID()
	id, _ := self.Node.MarshalText() // never fails
	named, _ := own.MarshalText()
	b := bundle{proposals: [][]byte{pack(nil, pack(Command{recovery}, id, named))}}
	return store.leadAlone(self.Node, append(own[:], ids...), pack(nil, b.encode()))
}

// leadAlone appends a configuration in which node is the only voter, in a new term, and then the given entries. ids are
// the IDs of the resulting cluster, see ownID. All is written in one transaction.
func (s *logStore) leadAlone(node cluster.ID, ids []byte, entries ...[]byte) error {
	index, term, err := s.end()
	if err != nil {
		return err
	}
	term = max(term, standaloneTerm) + 1
	changes := []kv.Change{
		putStable(currentTerm, binary.BigEndian.AppendUint64(nil, term)), putStable(addressesKey, nil),
		putStable(ownID, ids), putStable(incomplete, nil),
	}
	add := func(kind raft.LogType, data []byte) {
		index++
		changes = append(changes, putEntry(&raft.Log{Index: index, Term: term, Type: kind, Data: data}))
	}
	voter := raft.Server{ID: raft.ServerID(node.String()), Address: raft.ServerAddress(node.String())}
	add(raft.LogConfiguration, raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{voter}}))
	for _, e := range entries {
		add(raft.LogCommand, e)
	}
	return errors.Join(s.write(changes...), s.findEnds())
}

// InCluster reports whether the node with its data in dir has founded or joined a cluster. The node may be running.
func InCluster(disk machine.Disk, dir string) bool {
	self, err := cluster.ReadIdentity(disk, dir)
	return err == nil && self.Cluster != (cluster.ID{})
}

// encodeIDs and parseIDs encode and decode, for the store, a cluster's ID and the IDs that it had before its
// recoveries.
func encodeIDs(id cluster.ID, former []cluster.ID) []byte {
	b := bytes.Clone(id[:])
	for _, f := range former {
		b = append(b, f[:]...)
	}
	return b
}

func parseIDs(b []byte) (id cluster.ID, former []cluster.ID) {
	b = b[copy(id[:], b):]
	for len(b) > 0 {
		var f cluster.ID
		b = b[copy(f[:], b):]
		former = append(former, f)
	}
	return id, former
}
