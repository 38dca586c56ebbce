package kv

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/warrenmq/warren/internal/store"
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
	var st syscall.Statfs_t
	if err := syscall.Statfs(s.dir, &st); err != nil {
		return fmt.Errorf("look for room in %s: %w", s.dir, err)
	}
	if free := int64(st.Bavail) * int64(st.Bsize); free < need {
		return noRoomError(fmt.Sprintf("the disk of %s has %d MiB left, and %d MiB are needed", s.dir, free>>20, need>>20))
	}
	return nil
}

// noRoomError reports that the disk is nearly full. It wraps ENOSPC, although no write has failed yet.
type noRoomError string

func (e noRoomError) Error() string { return string(e) }
func (e noRoomError) Unwrap() error { return syscall.ENOSPC }

// allocate allocates Badger's newest log file, which is sparse, if the one that it has allocated before is gone.
func (s *Store) allocate() {
	if _, err := os.Stat(s.allocated); err == nil {
		return
	}
	logs, _ := filepath.Glob(filepath.Join(s.dir, "*.mem"))
	if len(logs) > 0 && allocate(slices.Max(logs), 2*memtableBytes) == nil { // otherwise the next write tries again
		s.allocated = slices.Max(logs)
	}
}

func (s *Store) makeReserve() {
	if s.room(roomToWrite+4*reserveBytes) != nil || allocate(filepath.Join(s.dir, reserveName), reserveBytes) != nil {
		s.releaseReserve() // the room is needed more urgently for messages
	}
}

func (s *Store) releaseReserve() { os.Remove(filepath.Join(s.dir, reserveName)) }

func allocate(name string, bytes int64) error {
	f, err := store.OS.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(f.Allocate(bytes), f.Close())
}
