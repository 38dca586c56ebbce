package ram

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
)

// A Store holds the logs of one node. Its methods may be called by any goroutine.
type Store struct {
	limit int64 // bytes of messages in memory before new ones go to files
	files *store.Store
	used  atomic.Int64
}

// Open creates an empty Store. Messages beyond limit bytes go to files in dir, with the options opt. Open first removes
// all files in dir.
func Open(fs machine.FS, dir string, limit int64, opt store.Options) (*Store, error) {
	if err := removeFiles(fs, dir); err != nil {
		return nil, fmt.Errorf("empty %s: %w", dir, err)
	}
	files, _, err := store.Open(fs, dir, opt)
	if err != nil {
		return nil, err
	}
	return &Store{limit: limit, files: files}, nil
}

func removeFiles(fs machine.FS, dir string) error {
	names, err := fs.List(dir)
	errs := []error{err}
	for _, name := range names {
		errs = append(errs, fs.Remove(dir+"/"+name))
	}
	return errors.Join(errs...)
}

// Log returns a new log. Each id may be used only once.
func (s *Store) Log(id uint64) *Log { return &Log{s: s, id: id} }

// Used returns how many bytes of messages are in memory.
func (s *Store) Used() int64 { return s.used.Load() }

// Close closes the files.
func (s *Store) Close() error { return s.files.Close() }
