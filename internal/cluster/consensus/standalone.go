package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/mirror"
)

// A Standalone is the group of a single node. It has the log, the snapshots and the state machine of a Group, so a
// Group can later be opened on the same folder. A lone voter needs no election and no lease: an entry is committed as
// soon as it is on the node's own disk.
//
// Entries that concern transient objects only are applied at once, and written with the next durable one, or when there
// are many. No client can tell, because a restart deletes those objects anyway. So temporary queues cost hardly a sync,
// and work on a full disk.
type Standalone struct {
	store *logStore
	log   *slog.Logger
	fresh bool

	mu      sync.Mutex // guards waiting
	waiting []*localProposal

	turn      chan struct{} // capacity 1; its holder commits, and owns the fields below
	state     *state
	unwritten []*raft.Log // applied entries that are not on disk; they follow the written ones, unless gap is set
	postponed int         // bytes of entries since the last attempt to write
	gap       bool        // unwritten entries were dropped: the log can continue only after a snapshot
	closed    bool

	// Since the last snapshot:
	written bool // there are entries on disk
	bytes   int
	work    time.Duration // for applying entries

	limit int // bytes at which the next snapshot is due
}

// A localProposal is a proposal to a Standalone.
type localProposal struct {
	body    []byte // packed commands
	durable bool
	result
	done chan struct{} // closed when result is set
}

const standaloneTerm = 1

// A snapshot is due when the entries since the last one are larger than that snapshot and than snapshotBytes, or when
// a start would need snapshotWork to apply them again.
const (
	snapshotBytes = 1 << 20
	snapshotWork  = time.Second
)

// ErrClustered is returned by OpenStandalone for the data folder of a node that belongs to a cluster.
var ErrClustered = errors.New("this node belongs to a cluster")

// OpenStandalone opens the log in a data folder, which is locked, and applies it to defs, which must be empty.
func OpenStandalone(disk machine.Disk, dir string, defs Definitions, log *slog.Logger) (*Standalone, error) {
	store, err := openLogStore(disk, dir, log)
	if err != nil {
		return nil, err
	}
	if store.clustered() {
		return nil, errors.Join(ErrClustered, store.Close())
	}
	s := &Standalone{store: store, log: log, turn: make(chan struct{}, 1), state: offline(defs)}
	began := time.Now()
	s.limit, s.bytes, err = s.state.replay(store)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	s.fresh, s.limit = s.state.index == 0, max(s.limit, snapshotBytes)
	s.written = s.bytes > 0
	if s.written {
		s.work = time.Since(began)
	}
	return s, nil
}

// offline returns a state machine that reports to nobody but defs.
func offline(defs Definitions) *state {
	return &state{
		defs: defs, program: versions.This(""), table: &mirror.Table{}, onBundle: func(uint64, uint64, []result) {},
	}
}

// replay restores the snapshot of a store into an empty state, and applies all entries after it, committed or not. It
// returns the sizes of both in bytes.
func (s *state) replay(store *logStore) (snapshot, entries int, err error) {
	m, data, err := store.snapshot()
	if m != nil {
		err = s.restore(bytes.NewReader(data))
		s.index = m.Index // it may end with entries that are raft's own
	}
	for i := s.index + 1; i <= store.last.Load() && err == nil; i++ {
		var l raft.Log
		err = store.GetLog(i, &l)
		if err == nil && l.Type == raft.LogCommand {
			s.Apply(&l)
			entries, err = entries+len(l.Data), s.faulted()
		} else if err != nil {
			err = fmt.Errorf("apply entry %d of the log of definitions: %w", i, err)
		}
	}
	return len(data), entries, err
}

// Fresh reports whether the log was empty when it was opened.
func (s *Standalone) Fresh() bool { return s.fresh }

// Ready returns nil if a durable proposal can be expected to work.
func (s *Standalone) Ready() error { return s.store.db.Ready(0) }

// Verify checks the log on disk; see kv.Store.Verify. It must not be called during or after Close.
func (s *Standalone) Verify() error { return s.store.db.Verify() }

// Propose commits commands together and returns their results, like Group.Propose. If durable is set, they and all
// earlier commands are on disk before they are applied. Proposals that wait at the same time share one entry and one
// sync.
func (s *Standalone) Propose(durable bool, commands ...Command) ([]any, error) {
	m := &localProposal{body: pack(nil, commands...), durable: durable, done: make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, m)
	s.mu.Unlock()
	select {
	case <-m.done:
	case s.turn <- struct{}{}:
		s.mu.Lock()
		list := s.waiting // with m, unless the previous holder of turn has committed m
		s.waiting = nil
		s.mu.Unlock()
		s.commit(list)
		<-s.turn
	}
	return m.values, m.err
}

// commit makes one entry of list. If the entry cannot be written, only the durable proposals fail.
func (s *Standalone) commit(list []*localProposal) {
	fail := func(err error, which func(*localProposal) bool) {
		list = slices.DeleteFunc(list, func(m *localProposal) bool {
			fails := which(m)
			if fails {
				m.err = err
				close(m.done)
			}
			return fails
		})
	}
	durable := func(m *localProposal) bool { return m.durable }
	if s.closed {
		fail(ErrClosed, func(*localProposal) bool { return true })
	} else if err := s.state.faulted(); err != nil {
		fail(err, func(*localProposal) bool { return true })
	}
	if len(list) == 0 {
		return
	}
	b, entry := s.entry(list)
	onDisk := slices.ContainsFunc(list, durable) || s.postponed+len(entry.Data) > maxPostponed
	if onDisk {
		s.postponed = 0
		if err := s.write(entry); err != nil {
			fail(err, durable)
			b, entry = s.entry(list)
			onDisk, s.gap, s.unwritten = false, true, nil // the disk may stay full for long, and memory is limited
		}
	}
	if len(list) == 0 {
		return
	}
	began := time.Now()
	results, err := s.state.bundle(entry.Index, b, &placement{s: s.state})
	if err != nil { // the state's fault: only bundles of a node can be refused
		fail(err, func(*localProposal) bool { return true })
		return
	}
	s.state.index = entry.Index
	s.bytes, s.work = s.bytes+len(entry.Data), s.work+time.Since(began)
	if !onDisk {
		s.postpone(entry)
	}
	for i, m := range list {
		m.result = results[i]
		close(m.done)
	}
}

// entry returns the next entry, for list.
func (s *Standalone) entry(list []*localProposal) (*bundle, *raft.Log) {
	b := new(bundle)
	for _, m := range list {
		b.proposals = append(b.proposals, m.body)
	}
	s.state.defs.Assign(appendDefines(nil, b.proposals))
	data := pack(nil, b.encode())
	return b, &raft.Log{Index: s.state.index + 1, Term: standaloneTerm, Type: raft.LogCommand, Data: data}
}

// maxPostponed is the size of the entries that may wait in memory, in bytes.
const maxPostponed = 64 << 10

// postpone keeps an entry for the next write. After a gap the snapshot will contain it.
func (s *Standalone) postpone(entry *raft.Log) {
	s.postponed += len(entry.Data)
	if !s.gap {
		s.unwritten = append(s.unwritten, entry)
	}
}

// write makes entry and all before it durable.
func (s *Standalone) write(entry *raft.Log) error {
	if s.gap || s.bytes > s.limit || s.work > snapshotWork {
		if err := s.snapshot(); err != nil && s.gap {
			return err
		}
	}
	if err := s.store.StoreLogs(append(s.unwritten, entry)); err != nil {
		return err
	}
	s.unwritten, s.written = nil, true
	return nil
}

// snapshot replaces the log by the current state.
func (s *Standalone) snapshot() error {
	if err := s.store.db.Ready(s.limit); err != nil { // before the work, which would be repeated for each proposal
		return err
	}
	taken, err := s.state.Snapshot()
	if err != nil {
		return err
	}
	to := &sink{store: s.store, meta: raft.SnapshotMeta{Index: s.state.index, Term: standaloneTerm}}
	if err := taken.Persist(to); err != nil {
		return err
	}
	s.unwritten, s.gap = nil, false
	s.written, s.bytes, s.work, s.limit = false, 0, 0, max(to.Len(), snapshotBytes)
	return s.store.DeleteRange(0, s.state.index)
}

// Close ends the log with a snapshot, so that the next start has no entries to apply. Later proposals fail with
// ErrClosed.
func (s *Standalone) Close() error {
	s.turn <- struct{}{}
	defer func() { <-s.turn }()
	if s.closed {
		return nil
	}
	s.closed = true
	if s.written {
		if err := s.snapshot(); err != nil {
			s.log.Warn("snapshot of the definitions not written: the next start reads their log", "error", err)
		}
	}
	return s.store.Close()
}
