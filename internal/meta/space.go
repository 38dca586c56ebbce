package meta

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"time"
)

// space monitors free disk space. Badger writes its log through a memory map, so a full disk would kill the process.
// Changes are therefore refused while there is still room for a log, its table and a merge of tables.
type space struct {
	dir string

	looked atomic.Int64 // time of the last check, in Unix nanoseconds
	free   atomic.Int64 // free bytes at that time
}

const (
	spaceEvery = 100 * time.Millisecond // maximum age of the last check
	roomToPut  = 64 << 20               // free bytes required for a change that puts a record
	roomToDrop = 32 << 20               // for a change that only deletes
	roomToOpen = 16 << 20               // for Open, which turns the last log into a table
)

// check returns an error if there is too little room on the disk.
func (s *space) check(puts bool) error {
	now := time.Now().UnixNano()
	if last := s.looked.Load(); now-last > int64(spaceEvery) && s.looked.CompareAndSwap(last, now) {
		if err := s.look(); err != nil {
			return err
		}
	}
	need := int64(roomToDrop)
	if puts {
		need = roomToPut
	}
	if err := s.room(need); err != nil {
		return fmt.Errorf("definitions cannot be changed: %w", err)
	}
	return nil
}

// room returns an error if fewer than need bytes were free at the last check.
func (s *space) room(need int64) error {
	if free := s.free.Load(); free < need {
		return &noRoomError{fmt.Sprintf("the disk of %s has %d MiB left, and %d MiB are needed", s.dir, free>>20, need>>20)}
	}
	return nil
}

// noRoomError reports that the disk is nearly full. It wraps ENOSPC, although no write has failed yet.
type noRoomError struct{ text string }

func (e *noRoomError) Error() string { return e.text }
func (e *noRoomError) Unwrap() error { return syscall.ENOSPC }

// look queries the free disk space. Open calls it first, so that free is always set.
func (s *space) look() error {
	var st syscall.Statfs_t
	if err := syscall.Statfs(s.dir, &st); err != nil {
		return fmt.Errorf("look for room in %s: %w", s.dir, err)
	}
	s.free.Store(int64(st.Bavail) * int64(st.Bsize))
	s.looked.Store(time.Now().UnixNano())
	return nil
}
