package kv

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"

	"github.com/warrenmq/warren/internal/machine"
)

// obsoleteSchema is the layout in which a single node kept one record for each definition. This package cannot read it.
const obsoleteSchema = 1

// ErrObsolete is returned by Open for a store of schema 1.
var ErrObsolete = errors.New("the definitions are in a format that this version no longer reads")

// probeSuffix ends the name of the temporary copy that CheckSchema opens.
const probeSuffix = ".probe"

// CheckSchema returns ErrObsolete if dir has a store of schema 1. Badger writes to every store that it opens, so
// CheckSchema opens a temporary copy. The result is nil if the store is missing or damaged; Open then reports the
// reason.
//
// If the copy cannot be made or opened, as on a nearly full disk, CheckSchema opens the store itself, and returns
// Open's other errors. The files of an obsolete store may then change, but its records do not.
func CheckSchema(dir string) error {
	if _, err := os.Stat(dir); err != nil {
		return nil
	}
	switch obsolete, err := probeCopy(dir); {
	case obsolete:
		return ErrObsolete
	case err == nil:
		return nil
	}
	s, err := Open(machine.OS.Disk, dir, nil)
	if errors.As(err, new(*DamageError)) {
		return nil // the next Open finds the damage again, and its caller may have a repair
	}
	if err != nil {
		return err
	}
	return s.Close()
}

// probeCopy reports whether a temporary copy of the store in dir has schema 1. An error means that the system has
// prevented the answer.
func probeCopy(dir string) (obsolete bool, err error) {
	probe := &Store{disk: machine.OS.Disk, dir: filepath.Clean(dir) + probeSuffix}
	if err := errors.Join(os.RemoveAll(probe.dir), os.Mkdir(probe.dir, 0o700)); err != nil {
		return false, err
	}
	defer os.RemoveAll(probe.dir)
	if err := errors.Join(os.CopyFS(probe.dir, os.DirFS(dir)), probe.room(roomToOpen)); err != nil {
		return false, err
	}
	defer probe.shut()
	err = catchPanic(func() error {
		_, err := probe.openDatabase()
		return err
	})
	if errors.As(err, new(syscall.Errno)) {
		return false, err
	}
	return err == ErrObsolete, nil
}
