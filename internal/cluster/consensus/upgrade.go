package consensus

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/mirror"
)

// This file takes over the data folders of earlier versions. A single node had one record for each definition, in
// Folder. A member of a cluster had its log and votes in a bbolt file, and its snapshots in raft's files.

// FormerFolder is the directory, inside the data folder, in which earlier versions kept the log of a cluster.
const FormerFolder = "consensus"

func formerLog(dir string) string { return filepath.Join(dir, FormerFolder, "log.db") }

func hasFormerLog(dir string) bool {
	_, err := os.Stat(formerLog(dir))
	return err == nil
}

var errHalfFounded = errors.New("an earlier version of Warren has begun to found a cluster with this node: " +
	"start that version once more, so that it can finish")

// upgradeSingle turns the records of a single node into a snapshot.
func upgradeSingle(f *kv.Former, defs Definitions) ([]kv.Change, error) {
	if len(f.Records) == 0 {
		return nil, nil
	}
	reg, _ := json.Marshal(registry{}) // never fails
	state := bytes.NewBuffer(snapshotHead(1, reg, &mirror.Table{}))
	if err := defs.Upgrade(f.Records, f.Next, state); err != nil {
		return nil, err
	}
	return []kv.Change{putSnapshot(&raft.SnapshotMeta{Index: 1, Term: soloTerm}, state.Bytes())}, nil
}

// upgradeMember moves the log, the votes and the snapshot of a member into s. The removal of the old log completes the
// move; until then each start begins it anew.
func (s *logStore) upgradeMember(dir string) error {
	_, err := s.db.Get(movingKey)
	moving := err == nil
	switch {
	case err != nil && err != kv.ErrNotFound:
		return err
	case hasFormerLog(dir):
		if err := s.moveMember(dir, moving); err != nil {
			return err
		}
	case !moving:
		return nil
	}
	if err := os.RemoveAll(filepath.Join(dir, FormerFolder)); err != nil {
		return err
	}
	return s.db.Write(kv.Change{Key: movingKey})
}

// movingKey exists while the store has nothing but a copy, perhaps incomplete, of the old log. No other contents may be
// replaced: an earlier version that is started on a converted folder creates an old log before it fails.
var movingKey = []byte{'m'}

// moveMember copies the old log into s, and removes it. again means that a former start has begun to do so.
func (s *logStore) moveMember(dir string, again bool) error {
	former := filepath.Join(dir, FormerFolder)
	changes, err := readMember(dir)
	if err != nil {
		return fmt.Errorf("read the log of an earlier version in %s: %w", former, err)
	}
	keys, err := s.db.Keys(nil)
	if err != nil {
		return err
	}
	if len(changes) == 0 {
		return cluster.RemoveFile(formerLog(dir))
	}
	if len(keys) > 0 && !again {
		return fmt.Errorf("an earlier version of Warren has used this data folder after its conversion, so there are "+
			"two logs of definitions. To continue with %s, move %s away, and %s too if this was a single node. "+
			"To continue with the other, move the first away",
			filepath.Join(dir, Folder), former, filepath.Join(dir, cluster.IdentityFile))
	}
	first := []kv.Change{{Key: movingKey, Value: []byte{1}}}
	for _, k := range keys {
		if !bytes.Equal(k, movingKey) {
			first = append(first, kv.Change{Key: k})
		}
	}
	if err := s.write(first...); err != nil {
		return err
	}
	if err := s.write(changes...); err != nil {
		return err
	}
	return cluster.RemoveFile(formerLog(dir))
}

// readMember returns the changes that store a member's files. Entries and votes have kept their format.
func readMember(dir string) (changes []kv.Change, err error) {
	file, err := os.ReadFile(formerLog(dir))
	if err != nil {
		return nil, err
	}
	kinds := map[string]byte{"log": entryKey, "stable": stableKey}
	err = readBolt(file, func(bucket string, k, v []byte) {
		changes = append(changes, kv.Change{Key: append([]byte{kinds[bucket]}, k...), Value: v})
	})
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(filepath.Join(dir, FormerFolder), 1, io.Discard)
	if err != nil {
		return nil, err
	}
	list, err := snapshots.List()
	if len(list) == 0 {
		return changes, err
	}
	m, from, err := snapshots.Open(list[0].ID)
	if err != nil {
		return nil, err
	}
	defer from.Close()
	state, err := io.ReadAll(from)
	return append(changes, putSnapshot(m, state)), err
}

// readBolt calls f with every key of a bbolt file (format version 2, little-endian) whose buckets are not nested.
//
// The file is an array of pages. A page has a header of 16 bytes (number, flags at 8, count of elements at 10) and
// elements of 16 bytes. Pages 0 and 1 describe the last two transactions, and name the root of the tree of buckets.
func readBolt(file []byte, f func(bucket string, k, v []byte)) (err error) {
	defer func() {
		if recover() != nil { // an offset is out of range
			err = errBolt
		}
	}()
	le := binary.LittleEndian
	file = file[:len(file):len(file)]
	size := uint64(le.Uint32(file[24:]))
	var root, newest uint64
	for i := range uint64(2) {
		meta, sum := file[i*size+16:], fnv.New64a()
		sum.Write(meta[:56])
		if id := le.Uint64(meta[48:]); sum.Sum64() == le.Uint64(meta[56:]) && le.Uint32(meta[4:]) == 2 && id >= newest {
			root, newest = le.Uint64(meta[16:]), id
		}
	}
	if root == 0 {
		return errBolt
	}
	b := bolt{file: file, size: size, left: len(file) / 16}
	b.walk(file[root*size:], func(name, bucket []byte) {
		page := bucket[16:] // a small bucket has its page inline
		if root := le.Uint64(bucket); root != 0 {
			page = file[root*size:]
		}
		b.walk(page, func(k, v []byte) { f(string(name), k, v) })
	})
	return b.err
}

var errBolt = errors.New("the file log.db is damaged")

// A bolt is a bbolt file that is being read.
type bolt struct {
	file  []byte
	size  uint64 // of a page
	left  int    // pages that may still be visited; with depth it ends a walk in circles
	depth int
	err   error
}

// walk calls f with the keys and values of the tree below page, in order.
func (b *bolt) walk(page []byte, f func(k, v []byte)) {
	const branch, leaf = 1, 2
	le := binary.LittleEndian
	kind := le.Uint16(page[8:])
	b.left, b.depth = b.left-1, b.depth+1
	defer func() { b.depth-- }()
	if b.left < 0 || b.depth > 32 || kind != branch && kind != leaf {
		b.err = errBolt
	}
	for i := 0; i < int(le.Uint16(page[10:])) && b.err == nil; i++ {
		e := page[16+16*i:]
		if kind == branch { // position and length of the key, number of the page
			b.walk(b.file[le.Uint64(e[8:])*b.size:], f)
			continue
		}
		data, k, v := e[le.Uint32(e[4:]):], le.Uint32(e[8:]), le.Uint32(e[12:]) // flags, position, two lengths
		f(data[:k], data[k:][:v])
	}
}
