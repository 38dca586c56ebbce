package kv

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/warrenmq/warren/internal/machine"
)

// Badger writes its files through memory maps, where a full disk kills the process. Three measures prevent that:
//
//   - Callers ask Ready before they write much, and it refuses while there is still room for a log and its table.
//   - The current log file is allocated in full, so that small writes, such as a vote, work on a full disk.
//   - A reserve is held while the store is open, and released for the table that Close or the next Open writes.
const (
	roomToWrite  = 16 << 20 // free bytes
	roomToOpen   = 16 << 20
	reserveBytes = 8 << 20

	reserveName = "RESERVE"
)

// room returns an error if fewer than need bytes are free.
func (s *Store) room(need int64) error {
	free, err := s.disk.FreeSpace(s.dir)
	if err != nil {
		return err
	}
	if free < need {
		why := fmt.Sprintf("the disk of %s has %d MiB left, and %d MiB are needed", s.dir, free>>20, need>>20)
		return noRoomError(why)
	}
	return nil
}

// noRoomError reports that the disk is nearly full. It wraps ENOSPC, although no write has failed yet.
type noRoomError string

func (e noRoomError) Error() string { return string(e) }
func (e noRoomError) Unwrap() error { return syscall.ENOSPC }

// A logFile is Badger's newest log file.
type logFile struct {
	name      string
	allocated bool
	used      int // at least the bytes that its transactions take, in the file or in the memtable
}

// Upper bounds for what Badger and the store add to keys and values, on average.
const recordOverhead, commitOverhead = 48, 96

// allocate allocates Badger's newest log file, which is sparse, and records that bytes were just written to it.
func (s *Store) allocate(bytes int) {
	if s.disk.Temporary() {
		return
	}
	l := &s.logFile
	if l.allocated && l.used+bytes < memtableBytes*3/4 { // Badger begins a new file only when this one is full
		l.used += bytes
		return
	}
	var newest string
	files, _ := os.ReadDir(s.dir)
	for _, f := range files { // sorted
		if filepath.Ext(f.Name()) == ".mem" {
			newest = f.Name()
		}
	}
	if newest != "" && newest != l.name {
		*l = logFile{name: newest}
		cacheInPages(filepath.Join(s.dir, newest), memtableBytes)
	}
	l.used += bytes
	if !l.allocated && newest != "" { // after an error the next write tries again
		l.allocated = allocate(s.disk, filepath.Join(s.dir, newest), 2*memtableBytes) == nil
	}
}

// FitsAllocated reports whether changes fit into the allocated log file, and so can be written on a full disk. Some of
// the file is reserved for votes.
func (s *Store) FitsAllocated(changes ...Change) bool {
	const votes = 64 << 10
	s.mu.Lock()
	defer s.mu.Unlock()
	need := s.logFile.used + votes
	for _, c := range changes {
		need += len(c.Key) + len(c.Value) + 2*recordOverhead
	}
	return s.logFile.allocated && need < memtableBytes
}

func (s *Store) makeReserve() {
	if s.disk.Temporary() {
		return
	}
	if s.room(roomToWrite+4*reserveBytes) != nil ||
		allocate(s.disk, filepath.Join(s.dir, reserveName), reserveBytes) != nil {
		s.releaseReserve() // the room is needed more urgently for messages
	}
}

func (s *Store) releaseReserve() { os.Remove(filepath.Join(s.dir, reserveName)) }

func allocate(disk machine.Disk, name string, bytes int64) error {
	f, err := disk.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Allocate(bytes), f.Close())
}
