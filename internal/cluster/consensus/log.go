package consensus

import (
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/machine"
)

// ReplacedFolder is the directory, inside the data folder, that keeps the last log that a repair has replaced.
const ReplacedFolder = Folder + ".replaced"

// ErrRepair is wrapped by errors after which the node must close its Group and start again. That start repairs the log.
var ErrRepair = errors.New("the node restarts to repair its definitions")

// Faults of a log.
var (
	errLogMissing = errors.New("the log of definitions is missing")
	errUnfinished = errors.New("an earlier repair was not finished")
	errRestored   = errors.New("the data folder is older than the node's last start")
	errDiverged   = errors.New("the cluster has lost an agreed change that this node has")
)

// incomplete is the store key that exists while the log may lack entries or votes that the node has acknowledged.
var incomplete = []byte("incomplete")

func (s *logStore) markIncomplete() error { return s.Set(incomplete, []byte{1}) }

// LogOptions are the parameters of OpenLog.
type LogOptions struct {
	Disk machine.Disk
	Dir  string       // the data folder, which is locked
	Net  *cluster.Net // its Options.Repair must forward to Serve
	Log  *slog.Logger

	// Failed is called, at most once, when the open log proves damaged. The error wraps ErrRepair. It must not block.
	Failed func(error)
}

// A Log is a member's store of entries, snapshot and votes. It is opened before the Group, because raft must not use
// the store before CatchUp has compared it with those of the other nodes.
type Log struct {
	options    LogOptions
	checkpoint cluster.Checkpoint        // as OpenLog has found it
	raft       atomic.Pointer[raft.Raft] // nil until the Group runs
	failure    sync.Once

	fault error // why the log is incomplete, nil if it is not; owned by OpenLog and CatchUp

	mu    sync.RWMutex // held to close, replace or repair the store, and read-held by Serve and Verify
	store *logStore    // nil once it is closed
}

// OpenLog opens the log of a node that belongs to a cluster, or is about to. A member's damaged log is moved to
// ReplacedFolder, and the repair is left to CatchUp. For any other node the error is a *kv.DamageError.
func OpenLog(o LogOptions) (*Log, error) {
	l := &Log{options: o}
	checkpoint, err := cluster.ReadCheckpoint(o.Disk, o.Dir)
	if err != nil {
		return nil, err
	}
	l.checkpoint = checkpoint
	member := o.Net.Self().Cluster != cluster.ID{}
	err = l.open()
	var damage *kv.DamageError
	switch {
	case errors.As(err, &damage) && member:
		err = l.replace(fmt.Errorf("%w: %s", kv.ErrDamaged, damage.Reason))
	case err != nil:
	case member && l.predatesCluster():
		err = l.replace(errors.New("the log of definitions is older than the node's cluster"))
	case member && !l.store.clustered():
		err = l.markIncomplete(errLogMissing)
	case l.store.isIncomplete():
		err = l.markIncomplete(errUnfinished)
	case l.store.lastIndex() < checkpoint.Applied:
		err = l.markIncomplete(shortened(l.store.lastIndex(), checkpoint.Applied))
	}
	if err == nil && l.store.lastIndex() >= checkpoint.Applied {
		l.store.history.noteStored(o.Net.Self().Node, checkpoint.Applied)
	}
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

func shortened(last, had uint64) error {
	return fmt.Errorf("the log of definitions is an older one: it ends with entry %d, and has had entry %d", last, had)
}

func (s *logStore) isIncomplete() bool {
	_, err := s.Get(incomplete)
	return err != kv.ErrNotFound
}

func (s *logStore) lastIndex() uint64 { return max(s.last.Load(), s.history.newestSnapshot().Index) }

// inode returns the inode number of the log's folder in a data folder, 0 if it is unknown.
func inode(disk machine.Disk, dir string) uint64 {
	info, err := disk.Stat(filepath.Join(dir, Folder))
	if err != nil {
		return 0
	}
	return info.Sys().(*syscall.Stat_t).Ino
}

// open opens the store and reads its history. The caller holds the mutex, or the Log is new.
func (l *Log) open() error {
	s, err := openLogStore(l.options.Disk, l.options.Dir, l.options.Log)
	if err != nil {
		return err
	}
	s.history = new(storedIndexes)
	if err := s.loadHistory(); err != nil {
		s.Close()
		return &kv.DamageError{Dir: filepath.Join(l.options.Dir, Folder), Reason: err.Error()}
	}
	s.member, s.failed = true, l.fail
	l.store = s
	return nil
}

// predatesCluster reports whether the log is from the node's time as a single node, or from before a recovery.
func (l *Log) predatesCluster() bool {
	if !l.store.clustered() {
		return l.store.lastIndex() > 0
	}
	return slices.Contains(l.options.Net.Self().Former, l.store.ownCluster())
}

// ownCluster returns the ID of the cluster that the node has founded or recovered last, zero if there is none.
func (s *logStore) ownCluster() cluster.ID {
	ids, _ := s.Get(ownID)
	id, _ := parseIDs(ids)
	return id
}

// replace moves the store to ReplacedFolder, and continues with an empty store.
func (l *Log) replace(fault error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.store != nil {
		l.store.Close() // its contents no longer matter
		l.store = nil
	}
	to := filepath.Join(l.options.Dir, ReplacedFolder)
	err := l.options.Disk.RemoveAll(to)
	if err == nil {
		err = l.options.Disk.Rename(filepath.Join(l.options.Dir, Folder), to)
	}
	if err == nil {
		err = l.open()
	}
	if err != nil {
		return fmt.Errorf("%v, and cannot be replaced: %w", fault, err)
	}
	l.fault = nil
	return l.markIncomplete(fmt.Errorf("%w; the files are kept in %s", fault, to))
}

// markIncomplete records on disk that the log is incomplete, and logs the first reason.
func (l *Log) markIncomplete(fault error) error {
	if l.fault != nil {
		return nil
	}
	l.fault = fault
	l.options.Log.Error("definitions damaged or outdated: the node takes no part until it has repaired them",
		"reason", fault)
	return l.store.markIncomplete()
}

// fail reports damage of the open log.
func (l *Log) fail(fault error) {
	l.failure.Do(func() {
		l.options.Log.Error("definitions unusable", "reason", fault)
		l.options.Failed(fmt.Errorf("%w: %w", ErrRepair, fault))
	})
}

// ErrCorrupt is wrapped by the error of Log.Verify and Standalone.Verify if the log on disk is damaged.
var ErrCorrupt = kv.ErrDamaged

// Verify checks the log on disk; see kv.Store.Verify. Damage is also reported to LogOptions.Failed.
func (l *Log) Verify() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.store == nil {
		return ErrClosed
	}
	err := l.store.db.Verify()
	if errors.Is(err, kv.ErrDamaged) {
		l.fail(err)
	}
	return err
}

// Close closes the log. It may be called more than once.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.store
	l.store = nil
	if s == nil {
		return nil
	}
	return s.Close()
}

// peerAddresses returns the addresses of the other nodes: those in the store, or else those of the checkpoint.
func (l *Log) peerAddresses() (found map[cluster.ID]string) {
	if data, err := l.store.Get(addressesKey); err == nil && json.Unmarshal(data, &found) == nil {
		return found
	}
	return l.checkpoint.Peers
}

// An inquiry is a starting node's question to another node. The answer is a report.
type inquiry struct {
	Copy bool   // the entries are wanted too
	From uint64 // index of the first entry that is wanted
}

// A report describes a node's log.
type report struct {
	Term       uint64 // the newest that the node has seen
	Last       position
	Incomplete bool
	Servers    []raft.Server // the newest configuration
	Leader     cluster.ID    // zero if the node knows of none

	// About the node that asks:
	Start   uint32 // highest number of starts of its earlier processes
	Stored  uint64 // index up to which it has had the log
	Running bool   // an earlier process still has a link

	// For inquiry.Copy. If the log does not reach back to inquiry.From, there are the snapshot and all entries.
	Snapshot *raft.SnapshotMeta
	State    []byte
	Entries  []*raft.Log
}

// Serve answers one inquiry of a starting node; see cluster.Options.Repair. After an error the node asks again.
func (l *Log) Serve(from cluster.Identity, conn net.Conn) {
	conn = idleLimited{conn}
	var q inquiry
	err := gob.NewDecoder(conn).Decode(&q)
	var r *report
	if err == nil {
		r, err = l.report(from, q)
	}
	if err == nil {
		err = gob.NewEncoder(conn).Encode(r)
	}
	if err != nil {
		l.options.Log.Debug("inquiry of a starting node not answered", "node", from.Node.String(), "error", err)
	}
}

// report describes this log for the process who.
func (l *Log) report(who cluster.Identity, q inquiry) (r *report, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	s := l.store
	if s == nil {
		return nil, ErrClosed
	}
	r = &report{Incomplete: s.isIncomplete()}
	if !s.clustered() {
		return r, nil
	}
	deletions := s.deletions.Load() // the store's mutex would make the group wait for this copy
	r.Start, r.Stored = s.history.of(who.Node)
	linked, running := l.options.Net.Predecessor(who)
	r.Start, r.Running = max(r.Start, linked), running
	r.Servers = s.history.configuration()
	if group := l.raft.Load(); group != nil {
		r.Servers = group.GetConfiguration().Configuration().Servers
		_, leader := group.LeaderWithID()
		r.Leader.UnmarshalText([]byte(leader)) // stays zero if there is none
	}
	r.Last, err = s.lastPosition()
	if err == nil {
		r.Term, err = s.GetUint64(currentTerm)
	}
	if err == nil && q.Copy {
		err = s.copyTo(r, q.From)
	}
	if err == nil && (deletions%2 == 1 || deletions != s.deletions.Load()) {
		err = errors.New("entries were deleted meanwhile")
	}
	return r, err
}

func (s *logStore) lastPosition() (position, error) {
	snapshot, last := s.history.newestSnapshot(), s.last.Load()
	if last <= snapshot.Index {
		return snapshot, nil
	}
	var l raft.Log
	err := s.GetLog(last, &l)
	return position{l.Term, last}, err
}

// ask sends an inquiry to the node at an address.
func (l *Log) ask(ctx context.Context, address string, q inquiry) (cluster.ID, *report, error) {
	conn, who, err := l.options.Net.DialRepair(ctx, address)
	if err != nil {
		return cluster.ID{}, nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	r := new(report)
	err = gob.NewEncoder(idleLimited{conn}).Encode(q)
	if err == nil {
		err = gob.NewDecoder(idleLimited{conn}).Decode(r)
	}
	return who.Node, r, err
}

// An idleLimited is a connection that fails if it makes no progress for idleLimit. A copy on a slow line may take long.
type idleLimited struct{ net.Conn }

const (
	idleLimit  = 10 * time.Second
	writeBytes = 16 << 10 // progress of a write
)

func (c idleLimited) Read(b []byte) (int, error) {
	c.SetReadDeadline(time.Now().Add(idleLimit))
	return c.Conn.Read(b)
}

func (c idleLimited) Write(b []byte) (written int, err error) {
	for part := range slices.Chunk(b, writeBytes) {
		c.SetWriteDeadline(time.Now().Add(idleLimit))
		n, err := c.Conn.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (l *Log) now() time.Duration { return l.options.Net.Machine().BootTime() }
