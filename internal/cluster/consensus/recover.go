package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	bolt "go.etcd.io/bbolt"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/mirror"
)

// When most voters are gone for good, one survivor can continue alone with its whole log, committed or not: see
// Recover. It becomes a new cluster with a new ID, so that nodes that were not gone after all can never link with it,
// and neither side changes the other's data. Such nodes detect that their cluster continued without them
// (cluster.ErrRecovered), and join as new nodes.

// A Past is the state that results from a node's whole log, including uncommitted entries.
type Past struct {
	Self  cluster.ID
	Nodes []Node // by number
	Table *mirror.Table
}

// errNoPast is the error for a node that has no record of being in a group.
var errNoPast = errors.New("this node knows of no cluster: there is nothing to recover")

// ReadPast replays the log of a data folder into defs, which must be empty. The folder's node must not be running.
func ReadPast(dir string, defs Definitions) (*Past, error) {
	self, store, snapshots, err := openPast(dir)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	s := &state{defs: defs, table: &mirror.Table{}, done: func(uint64, uint64, []result) {}}
	list, err := snapshots.List()
	if err != nil {
		return nil, err
	}
	index := uint64(0)
	if len(list) > 0 {
		index = list[0].Index
		_, from, err := snapshots.Open(list[0].ID)
		if err == nil {
			err = s.Restore(from)
		}
		if err != nil {
			return nil, err
		}
	}
	last, err := store.LastIndex()
	if err != nil {
		return nil, err
	}
	for i := index + 1; i <= last; i++ {
		var l raft.Log
		if err := store.GetLog(i, &l); err != nil {
			return nil, fmt.Errorf("read entry %d of the consensus group's log: %w", i, err)
		}
		if l.Type == raft.LogCommand {
			s.Apply(&l)
		}
	}
	if s.reg.find(self.Node) == nil {
		return nil, errNoPast
	}
	return &Past{self.Node, s.reg.Nodes, s.table}, nil
}

func openPast(dir string) (self cluster.Identity, s *logStore, snapshots raft.SnapshotStore, err error) {
	if self, err = cluster.ReadIdentity(dir); errors.Is(err, fs.ErrNotExist) {
		return self, nil, nil, errNoPast
	} else if err != nil {
		return self, nil, nil, err
	}
	dir = filepath.Join(dir, Folder)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return self, nil, nil, errNoPast
	}
	if snapshots, err = raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, cluster.LibraryLogger(slog.New(slog.DiscardHandler), "raft")); err != nil {
		return self, nil, nil, fmt.Errorf("open the consensus group's snapshots: %w", err)
	}
	s, err = openLogStore(dir)
	return self, s, snapshots, err
}

// Recover makes the node of a data folder the only member of its cluster. The node must not be running. At its next
// start it elects itself, and its whole log counts as committed. Recover writes everything in one transaction, so it
// can be called again after a crash.
func Recover(dir string) error {
	self, store, snapshots, err := openPast(dir)
	if err != nil {
		return err
	}
	defer store.Close()
	index, term, err := end(store, snapshots)
	if err != nil {
		return err
	}
	if index == 0 {
		return errNoPast
	}
	ids, err := store.Get(ownID)
	if err != nil && self.Cluster != (cluster.ID{}) {
		ids = pastIDs(self.Cluster, self.Former)
	}
	own := cluster.NewID()
	id, _ := self.Node.MarshalText() // never fails
	named, _ := own.MarshalText()
	b := bundle{proposals: [][]byte{pack(nil, pack(Command{recovery}, id, named))}}
	alone := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(id), Address: raft.ServerAddress(id)}}}
	now := time.Now()
	return store.db.Update(func(tx *bolt.Tx) error {
		log, stable := tx.Bucket(logBucket), tx.Bucket(stableBucket)
		return errors.Join(
			log.Put(key(index+1), encodeEntry(&raft.Log{Term: term + 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone), AppendedAt: now})),
			log.Put(key(index+2), encodeEntry(&raft.Log{Term: term + 1, Type: raft.LogCommand, Data: pack(nil, b.encode()), AppendedAt: now})),
			stable.Put(currentTerm, key(term+1)),
			stable.Delete(places),
			stable.Put(ownID, append(own[:], ids...)))
	})
}

// currentTerm is the store key for raft's term.
var currentTerm = []byte("CurrentTerm")

// end returns the index of a node's last entry, and the newest term that it has seen.
func end(store *logStore, snapshots raft.SnapshotStore) (index, term uint64, err error) {
	if index, err = store.LastIndex(); err != nil {
		return 0, 0, err
	}
	if term, err = store.GetUint64(currentTerm); err != nil && err != errNotFound {
		return 0, 0, err
	}
	list, err := snapshots.List()
	if len(list) > 0 {
		index, term = max(index, list[0].Index), max(term, list[0].Term)
	}
	return index, term, err
}

// pastIDs and parseIDs encode and decode, for the store, a cluster's ID and the IDs that it had before its recoveries.
func pastIDs(id cluster.ID, former []cluster.ID) []byte {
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
