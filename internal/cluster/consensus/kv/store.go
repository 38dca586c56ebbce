package kv

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	badger "github.com/dgraph-io/badger/v4"

	"github.com/warrenmq/warren/internal/machine"
)

// A Store is an open database. Its methods may be called from any goroutine.
type Store struct {
	// immutable
	disk    machine.Disk
	dir     string
	log     *slog.Logger
	db      *badger.DB
	folder  *os.File // dir, opened for syncing
	witness *witness

	err atomic.Pointer[error] // prevents further writes; nil: none

	compacting sync.Mutex // held to merge tables, and to verify them

	mu       sync.Mutex // held to write; guards the fields below
	progress progress
	logFile  logFile
}

// ErrClosed is returned once the Store is closed.
var ErrClosed = errors.New("the definitions are closed")

// Open opens the store in dir, or creates one. If the store is damaged, the error is a *DamageError. log may be nil.
//
// On a temporary disk the files are small, no space is reserved, and commits are not synced. The store must then be
// closed before it is opened again.
func Open(disk machine.Disk, dir string, log *slog.Logger) (*Store, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Store{dir: filepath.Clean(dir), log: log, disk: disk}
	err := os.MkdirAll(s.dir, 0o700)
	if err == nil {
		s.releaseReserve()
		err = s.room(roomToOpen)
	}
	if err == nil {
		err = keepBefore(s.dir)
	}
	if err == nil {
		err = catchPanic(s.open)
	}
	if err != nil {
		s.shut()
		return nil, s.classify(err)
	}
	if err := dropBefore(s.dir); err != nil {
		s.log.Warn("copy of the definitions not removed", "error", err)
	}
	s.Compact()
	s.makeReserve()
	return s, nil
}

// openDatabase opens Badger, and returns the store's schema; 0 for a new store.
func (s *Store) openDatabase() (found uint32, err error) {
	err = errors.Join(checkTables(s.dir), removeEmptyLogs(s.dir))
	if err != nil {
		return 0, err
	}
	s.db, err = badger.Open(s.badgerOptions())
	if err != nil {
		return 0, err
	}
	return s.readSchema()
}

// open opens and checks the store.
func (s *Store) open() error {
	found, err := s.openDatabase()
	if err != nil {
		return err
	}
	s.folder, err = os.Open(s.dir)
	if err != nil {
		return err
	}
	s.progress, err = s.checkWrites()
	if err != nil {
		return err
	}
	var seen uint64
	s.witness, seen, err = openWitness(s.dir, s.progress.at > 0)
	if err != nil {
		return err
	}
	if at := s.progress.at; seen > at {
		return fmt.Errorf("changes up to number %d were made, and only those up to %d are there", seen, at)
	}
	if err := errors.Join(s.witness.set(s.progress.at), s.witness.sync()); err != nil {
		return err
	}
	s.allocate(0)
	if found == 0 {
		return s.write([]record{schemaRecord()})
	}
	garbage, err := s.checkRecords()
	if err != nil {
		return err
	}
	return s.write(garbage)
}

// A Change puts or deletes the value of a key.
type Change struct {
	Key   []byte
	Value []byte // nil deletes
}

// Write applies changes in order, and returns when they are on disk. Each change is atomic. Together they are atomic
// if they have less than 256 KiB; otherwise a crash may leave only the first of them. A key may occur only once.
//
// Write does not check the free space: see Ready. After an error the store accepts no further writes, because no result
// that follows a failed sync could be trusted. The next start shows what reached the disk.
func (s *Store) Write(changes ...Change) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.err.Load(); err != nil {
		return *err
	}
	err := catchPanic(func() error {
		records, err := s.records(changes)
		if err != nil {
			return err
		}
		return s.write(records)
	})
	if err != nil {
		s.log.Error("definitions are read-only until a restart", "error", err)
		err = fmt.Errorf("definitions cannot be changed any more, because writing to %s failed: %w", s.dir, err)
		s.err.Store(&err)
	}
	return err
}

// Ready returns nil if the store can be written and the disk has room for that many more bytes.
func (s *Store) Ready(bytes int) error {
	if err := s.err.Load(); err != nil {
		return *err
	}
	if err := s.room(roomToWrite + 2*int64(bytes)); err != nil { // once in the log, once in a table
		return fmt.Errorf("definitions cannot be changed: %w", err)
	}
	return nil
}

// write makes records durable, in as few transactions as possible.
func (s *Store) write(records []record) error {
	for len(records) > 0 {
		n := s.fit(records)
		if err := s.commit(records[:n]); err != nil {
			return err
		}
		records = records[n:]
	}
	return nil
}

// commit makes records and the store's progress durable in one transaction.
func (s *Store) commit(records []record) error {
	bytes := commitOverhead
	next := progress{at: s.progress.at + 1, ceiling: s.progress.ceiling, writes: s.progress.writes + 1}
	err := s.db.Update(func(tx *badger.Txn) error {
		for _, r := range records {
			bytes += len(r.key) + len(r.value) + recordOverhead
			if err := r.set(tx); err != nil {
				return err
			}
		}
		return tx.Set(progressKey, next.encode())
	})
	if err != nil {
		return err
	}
	s.allocate(bytes)
	// Badger syncs a new log file, but not its directory. If the directory is unchanged, this sync costs nothing.
	if !s.disk.Temporary() {
		if err := s.folder.Sync(); err != nil {
			return fmt.Errorf("sync the directory: %w", err)
		}
	}
	s.progress = next
	if err := s.witness.set(next.at); err != nil { // it only helps to detect damage: the commit is valid without it
		s.log.Error("witness of the definitions not written", "directory", s.dir, "error", err)
	}
	return nil
}

// closeTimeout limits the wait for Badger, which retries forever if it cannot write its last table. Every write is
// already synced, so nothing is lost without that table.
const closeTimeout = 10 * time.Second

// Close closes the store. It must be called once, after all other calls have returned.
func (s *Store) Close() error {
	s.err.Store(&ErrClosed)
	s.releaseReserve()
	done := make(chan error, 1)
	go func() { done <- s.shut() }() // ends when Badger does, or with the process
	select {
	case err := <-done:
		return err
	case <-time.After(closeTimeout):
		return errors.New("the disk is not writable")
	}
}

// shut closes the files.
func (s *Store) shut() error {
	var err error
	if s.db != nil {
		err = catchPanic(s.db.Close)
	}
	if s.folder != nil {
		err = errors.Join(err, s.folder.Close())
	}
	if s.witness != nil {
		err = errors.Join(err, s.witness.sync(), s.witness.close())
	}
	return err
}
