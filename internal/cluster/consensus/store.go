package consensus

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/longlock"
)

// Folder is the directory for the log, the votes and the snapshot, inside the data folder.
const Folder = "definitions"

// The first byte of a key.
const (
	entryKey    = 'e' // followed by the index
	snapshotKey = 's' // followed by the index of the snapshot's last entry
	stableKey   = 'v' // followed by a name: raft's term and vote, ownID, addressesKey, incomplete
)

func key(kind byte, index uint64) []byte { return binary.BigEndian.AppendUint64([]byte{kind}, index) }

// A logStore keeps the log, the votes and the newest snapshot. It implements raft's LogStore, StableStore and
// SnapshotStore. Each write is on disk when its method returns, with one sync for all entries of a call.
type logStore struct {
	db *kv.Store

	// member means that raft uses the store. A member that cannot append to its log stops serving, even the consumers
	// that would free its disk. So a member may use up the space that the store has allocated.
	member bool

	history *storedIndexes // nil unless the store is a Log's
	failed  func(error)    // called when the store proves damaged; may be nil

	mu          longlock.Mutex // held to write
	first, last atomic.Uint64  // indexes of entries; 0 if there are none
	deletions   atomic.Uint64  // grows before and after entries are deleted, so it is odd meanwhile

	began        atomic.Pointer[time.Time] // of the running write of entries; nil if there is none
	writeTimeout atomic.Int64              // time that a leader is allowed for a write
	hung         atomic.Bool               // the running write has exceeded that time

	awaited atomic.Pointer[chan struct{}] // see nextWrite; nil if nobody has asked since the last write
}

// Bounds of the time that a leader is allowed for writing an entry. The timeout grows after each write that exceeds it:
// otherwise no node could lead if all disks were slow.
const (
	minWriteTimeout = 500 * time.Millisecond
	maxWriteTimeout = 10 * time.Second
)

// hangs reports whether the running write takes so long that another node should lead. It is called while this node
// leads.
func (s *logStore) hangs() bool {
	began := s.began.Load()
	if began == nil || int64(time.Since(*began)) < s.writeTimeout.Load() {
		return false
	}
	s.hung.Store(true)
	return true
}

// nextWrite returns a channel that is closed when a write of entries has ended, successfully or not.
func (s *logStore) nextWrite() <-chan struct{} {
	for {
		if c := s.awaited.Load(); c != nil {
			return *c
		}
		s.awaited.CompareAndSwap(nil, new(make(chan struct{})))
	}
}

func (s *logStore) written() {
	s.began.Store(nil)
	if c := s.awaited.Swap(nil); c != nil {
		close(*c)
	}
	timeout := time.Duration(s.writeTimeout.Load())
	if s.hung.Swap(false) {
		timeout = min(2*timeout, maxWriteTimeout)
	} else {
		timeout = max(timeout-timeout/100, minWriteTimeout)
	}
	s.writeTimeout.Store(int64(timeout))
}

// openLogStore opens the store in a data folder. log may be nil.
func openLogStore(disk machine.Disk, dir string, log *slog.Logger) (*logStore, error) {
	if err := checkNoBoltLog(dir); err != nil {
		return nil, err
	}
	db, err := kv.Open(disk, filepath.Join(dir, Folder), log)
	if err == kv.ErrObsolete {
		return nil, errObsolete(dir)
	}
	if err != nil {
		return nil, err
	}
	s := &logStore{db: db}
	s.writeTimeout.Store(int64(minWriteTimeout))
	if err := s.findEnds(); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return s, nil
}

func (s *logStore) Close() error { return s.db.Close() }

// get is kv.Store.Get, and reports damage.
func (s *logStore) get(key []byte) ([]byte, error) {
	v, err := s.db.Get(key)
	if err != nil && err != kv.ErrNotFound && s.failed != nil {
		s.failed(err)
	}
	return v, err
}

// indexes returns the indexes of the entries, or of the snapshots, in order.
func (s *logStore) indexes(kind byte) (list []uint64, err error) {
	keys, err := s.db.Keys([]byte{kind})
	for _, k := range keys {
		list = append(list, binary.BigEndian.Uint64(k[1:]))
	}
	return list, err
}

func (s *logStore) findEnds() error {
	list, err := s.indexes(entryKey)
	if len(list) == 0 {
		list = []uint64{0}
	}
	s.first.Store(list[0])
	s.last.Store(list[len(list)-1])
	return err
}

func (s *logStore) FirstIndex() (uint64, error) { return s.first.Load(), nil }
func (s *logStore) LastIndex() (uint64, error)  { return s.last.Load(), nil }

// A stored entry consists of term, type, append time, length of the extensions, extensions, and data.
const entryHeader = 8 + 1 + 8 + 4

func putEntry(l *raft.Log) kv.Change {
	v := make([]byte, 0, entryHeader+len(l.Extensions)+len(l.Data))
	v = append(binary.BigEndian.AppendUint64(v, l.Term), byte(l.Type))
	var at int64
	if !l.AppendedAt.IsZero() {
		at = l.AppendedAt.UnixNano()
	}
	v = binary.BigEndian.AppendUint64(v, uint64(at))
	v = binary.BigEndian.AppendUint32(v, uint32(len(l.Extensions)))
	return kv.Change{Key: key(entryKey, l.Index), Value: append(append(v, l.Extensions...), l.Data...)}
}

func (s *logStore) GetLog(index uint64, l *raft.Log) error {
	v, err := s.get(key(entryKey, index))
	switch {
	case err == kv.ErrNotFound:
		return raft.ErrLogNotFound
	case err != nil:
		return err
	case len(v) < entryHeader || uint64(len(v)-entryHeader) < uint64(binary.BigEndian.Uint32(v[17:])):
		return fmt.Errorf("entry %d of the log of definitions is damaged", index)
	}
	*l = raft.Log{Index: index, Term: binary.BigEndian.Uint64(v), Type: raft.LogType(v[8])}
	if at := int64(binary.BigEndian.Uint64(v[9:])); at != 0 {
		l.AppendedAt = time.Unix(0, at)
	}
	rest, extensions := v[entryHeader:], binary.BigEndian.Uint32(v[17:])
	if extensions > 0 {
		l.Extensions = rest[:extensions:extensions]
	}
	l.Data = rest[extensions:]
	return nil
}

func (s *logStore) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *logStore) StoreLogs(logs []*raft.Log) error {
	s.began.Store(new(time.Now()))
	defer s.written()
	changes := make([]kv.Change, len(logs))
	for i, l := range logs {
		changes[i] = putEntry(l)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.write(changes...); err != nil || len(logs) == 0 {
		return err
	}
	s.first.CompareAndSwap(0, logs[0].Index)
	s.last.Store(max(s.last.Load(), logs[len(logs)-1].Index))
	if s.history != nil {
		s.history.addEntries(logs...)
	}
	return nil
}

// write writes changes if the disk has room for them.
func (s *logStore) write(changes ...kv.Change) error {
	size := 0
	for _, c := range changes {
		size += len(c.Value)
	}
	if err := s.db.Ready(size); err != nil && !(s.member && s.db.FitsAllocated(changes...)) {
		return err
	}
	return s.db.Write(changes...)
}

// DeleteRange deletes the entries from first to last, both included. They are at one end of the log. It refuses to
// delete committed entries that no snapshot replaces. Only a leader that has lost those entries asks for that.
func (s *logStore) DeleteRange(first, last uint64) error {
	if h := s.history; h != nil && last > h.newestSnapshot().Index && first <= h.committed() {
		err := errors.Join(fmt.Errorf("%w: entry %d", errDiverged, first), s.markIncomplete())
		s.failed(err)
		return err
	}
	return s.deleteEntries(first, last)
}

func (s *logStore) deleteEntries(first, last uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deletions.Add(1)
	defer s.deletions.Add(1)
	list, err := s.indexes(entryKey)
	if err != nil {
		return err
	}
	var changes []kv.Change
	for _, index := range list {
		if first <= index && index <= last {
			changes = append(changes, kv.Change{Key: key(entryKey, index)})
		}
	}
	if last >= s.last.Load() { // from the end inwards, so that a crash leaves no gap
		slices.Reverse(changes)
	}
	return errors.Join(s.write(changes...), s.findEnds())
}

func putStable(name, value []byte) kv.Change {
	return kv.Change{Key: append([]byte{stableKey}, name...), Value: value}
}

// Set works on a full disk too, because raft panics if it cannot save its term.
func (s *logStore) Set(name, value []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.db.Write(putStable(name, value))
}

func (s *logStore) Get(name []byte) ([]byte, error) { return s.get(putStable(name, nil).Key) }

func (s *logStore) SetUint64(name []byte, n uint64) error {
	return s.Set(name, binary.BigEndian.AppendUint64(nil, n))
}

func (s *logStore) GetUint64(name []byte) (uint64, error) {
	v, err := s.Get(name)
	if err != nil {
		return 0, err
	}
	if len(v) != 8 {
		return 0, fmt.Errorf("%s in the log of definitions is damaged", name)
	}
	return binary.BigEndian.Uint64(v), nil
}

// The names under which raft stores its term and its vote.
var (
	currentTerm   = []byte("CurrentTerm")
	voteTerm      = []byte("LastVoteTerm")
	voteCandidate = []byte("LastVoteCand")
)

// clustered reports whether the log is that of a cluster. A Standalone stores no term.
func (s *logStore) clustered() bool {
	term, err := s.GetUint64(currentTerm)
	return term > 0 || err != nil && err != kv.ErrNotFound
}

// end returns the index of the last entry, and the newest term that the node has seen.
func (s *logStore) end() (index, term uint64, err error) {
	term, err = s.GetUint64(currentTerm)
	if err != nil && err != kv.ErrNotFound {
		return 0, 0, err
	}
	index = s.last.Load()
	list, err := s.List()
	if len(list) > 0 {
		index, term = max(index, list[0].Index), max(term, list[0].Term)
	}
	return index, term, err
}

// A stored snapshot consists of its term, the index of its configuration, the configuration with a length prefix, and
// the state (snapshot.go). Only the newest is kept.

func putSnapshot(m *raft.SnapshotMeta, state []byte) kv.Change {
	v := pack(amqp.AppendUvarints(nil, m.Term, m.ConfigurationIndex), raft.EncodeConfiguration(m.Configuration))
	return kv.Change{Key: key(snapshotKey, m.Index), Value: append(v, state...)}
}

// saveSnapshot replaces the snapshot, unless the stored one is as new.
func (s *logStore) saveSnapshot(m *raft.SnapshotMeta, state []byte) error {
	defer s.db.Compact()
	older, err := s.indexes(snapshotKey)
	if err != nil || len(older) > 0 && slices.Max(older) >= m.Index {
		return err
	}
	changes := []kv.Change{putSnapshot(m, state)}
	for _, index := range older {
		changes = append(changes, kv.Change{Key: key(snapshotKey, index)})
	}
	if err := s.write(changes...); err != nil || s.history == nil {
		return err
	}
	return s.history.addSnapshot(m, state)
}

// snapshot returns the snapshot; m is nil if there is none.
func (s *logStore) snapshot() (m *raft.SnapshotMeta, state []byte, err error) {
	list, err := s.indexes(snapshotKey)
	if len(list) == 0 {
		return nil, nil, err
	}
	m = &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, ID: snapshotID, Index: slices.Max(list)}
	v, err := s.get(key(snapshotKey, m.Index))
	var n uint64
	if err == nil {
		v, err = readUvarints(v, &m.Term, &m.ConfigurationIndex, &n)
	}
	if err == nil && n > uint64(len(v)) {
		err = errDamaged
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the snapshot of the definitions: %w", err)
	}
	m.Configuration, m.Size = raft.DecodeConfiguration(v[:n]), int64(len(v[n:]))
	return m, v[n:], nil
}

const snapshotID = "newest"

func (s *logStore) List() ([]*raft.SnapshotMeta, error) {
	m, _, err := s.snapshot()
	if m == nil {
		return nil, err
	}
	return []*raft.SnapshotMeta{m}, nil
}

func (s *logStore) Open(string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	m, state, err := s.snapshot()
	if m == nil && err == nil {
		err = kv.ErrNotFound
	}
	return m, io.NopCloser(bytes.NewReader(state)), err
}

func (s *logStore) Create(
	_ raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	meta := raft.SnapshotMeta{Index: index, Term: term, Configuration: c, ConfigurationIndex: at}
	return &sink{store: s, meta: meta}, nil
}

// A sink collects a snapshot in memory, and saves it when it is closed for the first time.
type sink struct {
	bytes.Buffer
	store *logStore // nil once it is closed or cancelled
	meta  raft.SnapshotMeta
}

func (*sink) ID() string { return snapshotID }

func (k *sink) Cancel() error {
	k.store = nil
	return nil
}

func (k *sink) Close() error {
	if k.store == nil {
		return nil
	}
	defer k.Cancel()
	return k.store.saveSnapshot(&k.meta, k.Bytes())
}
