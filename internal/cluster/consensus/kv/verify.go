package kv

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	badger "github.com/dgraph-io/badger/v4"
)

// ErrDamaged is wrapped by the error of Verify if the store is damaged.
var ErrDamaged = errors.New("the definitions are damaged")

// Verify checks the files and the checksums of an open store, while other calls continue. It takes about as long as
// Open. The newest records are checked in memory, because Badger reads their log file only when it opens the store.
func (s *Store) Verify() error {
	s.compacting.Lock()
	defer s.compacting.Unlock()
	err := checkFiles(s.dir)
	if err == nil {
		err = catchPanic(func() error { return checkTables(s.dir) })
	}
	if err == nil {
		_, err = s.checkRecords()
	}
	var errno syscall.Errno
	switch {
	case err == nil:
		return nil
	case errors.As(err, &errno) && errno != syscall.EIO:
		return fmt.Errorf("verify the definitions in %s: %w", s.dir, err)
	}
	return fmt.Errorf("%w in %s: %s", ErrDamaged, s.dir, oneLine(err.Error()))
}

// checkFiles looks for the files whose loss checkTables does not notice.
func checkFiles(dir string) error {
	for _, name := range []string{badger.ManifestFilename, witnessName} {
		if _, err := os.Stat(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("the file %s is missing", name)
		}
	}
	return nil
}

// Copy copies the closed store in the directory from to the new directory to. Badger writes to every store that it
// recovers, so a check that must not write opens a copy. The error is a *DamageError if a file is missing or the disk
// cannot read a file.
func Copy(to, from string) error {
	if err := checkFiles(from); err != nil {
		return &DamageError{Dir: from, Reason: err.Error()}
	}
	err := os.CopyFS(to, os.DirFS(from))
	if errors.Is(err, syscall.EIO) {
		return &DamageError{Dir: from, Reason: err.Error()}
	}
	return err
}
