package kv

import (
	"errors"
	"os"
	"path/filepath"
)

// obsoleteSchema is the layout in which a single node kept one record for each definition. This package cannot read it.
const obsoleteSchema = 1

// ErrObsolete is returned by Open for a store of schema 1.
var ErrObsolete = errors.New("the definitions are in a format that this version no longer reads")

// probeSuffix ends the name of the temporary copy that IsObsolete opens.
const probeSuffix = ".probe"

// IsObsolete reports whether dir has a store of schema 1. It does not change the store: Badger writes to every store
// that it opens, so IsObsolete opens a temporary copy. The result is false if the store is missing or cannot be read;
// Open then reports the reason.
func IsObsolete(dir string) bool {
	probe := &Store{dir: filepath.Clean(dir) + probeSuffix}
	if _, err := os.Stat(dir); err != nil || os.RemoveAll(probe.dir) != nil || os.Mkdir(probe.dir, 0o700) != nil {
		return false
	}
	defer os.RemoveAll(probe.dir)
	if os.CopyFS(probe.dir, os.DirFS(dir)) != nil || probe.room(roomToOpen) != nil {
		return false
	}
	defer probe.shut()
	err := catchPanic(func() error {
		_, err := probe.openDatabase()
		return err
	})
	return err == ErrObsolete
}
