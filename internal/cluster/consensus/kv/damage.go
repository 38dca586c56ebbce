package kv

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// A DamageError reports a damaged store. None of its contents were used.
type DamageError struct {
	Dir    string // directory of the store
	Found  string // directory with the files as they were before this start; "" if no copy could be kept
	Reason string
}

// Error describes the damage, its location and the possible remedies.
func (e *DamageError) Error() string {
	s := fmt.Sprintf("the definitions in %s are damaged: %s. Nothing was loaded. "+
		"Restore that directory from a backup, or move it away to start without definitions; "+
		"the messages are kept, and return when their queues are imported or declared", e.Dir, e.Reason)
	if e.Found != "" {
		s += "; the files as they were found are kept in " + e.Found
	}
	return s
}

// classify turns an error of Open into a DamageError, unless the error has another cause, such as a missing permission,
// a full disk or a newer format.
func (s *Store) classify(err error) error {
	var newer *NewerError
	var errno syscall.Errno
	switch {
	case errors.As(err, &newer) || err == ErrObsolete:
		dropBefore(s.dir)
		return err
	case errors.As(err, &errno) && errno != syscall.EIO:
		dropBefore(s.dir)
		return fmt.Errorf("open the definitions in %s: %w", s.dir, err)
	}
	return &DamageError{Dir: s.dir, Found: keepDamaged(s.dir), Reason: oneLine(err.Error())}
}

// oneLine returns the first line of text, because Badger appends stack traces to its errors.
func oneLine(text string) string {
	text, _, _ = strings.Cut(text, "\n")
	return strings.TrimRight(text, " .")
}

// catchPanic calls f and turns a panic into an error, because Badger panics on some kinds of damage.
func catchPanic(f func() error) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	return f()
}

// When Badger opens a damaged store, it truncates or deletes the invalid parts. The files are therefore copied first,
// and the copy is removed once the store has proved intact. The copy is renamed when it is complete.
const (
	beforeSuffix  = ".before"  // the copy while Open checks the store
	partSuffix    = ".part"    // the copy while it is being created or removed
	damagedSuffix = ".damaged" // the permanent copy of a damaged store
)

// keepBefore creates the copy. Tables never change, so they are hard-linked. Logs are copied; after a clean stop they
// are nearly empty. A copy that a killed start has left is kept, because it has the original state.
func keepBefore(dir string) error {
	if err := os.RemoveAll(dir + partSuffix); err != nil {
		return err
	}
	if _, err := os.Stat(dir + beforeSuffix); err == nil {
		return nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) == 0 {
		return err
	}
	if err := os.Mkdir(dir+partSuffix, 0o700); err != nil {
		return err
	}
	for _, e := range entries {
		from, to := filepath.Join(dir, e.Name()), filepath.Join(dir+partSuffix, e.Name())
		switch {
		case e.Name() == "DISCARD" || !e.Type().IsRegular(): // DISCARD has statistics of the value log, which is empty
		case filepath.Ext(from) == ".sst":
			err = os.Link(from, to)
		default:
			err = copyFile(to, from)
		}
		if err != nil {
			return err
		}
	}
	return os.Rename(dir+partSuffix, dir+beforeSuffix)
}

// removeEmptyLogs removes the log files without contents, which Badger refuses to open. A process leaves one if it is
// killed while Badger creates or deletes the file. If a fault has emptied a file, the witness shows the loss.
func removeEmptyLogs(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); ext == ".mem" || ext == ".vlog" {
			if info, failure := e.Info(); failure == nil && info.Size() == 0 {
				err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
			}
		}
	}
	return err
}

// dropBefore removes the copy.
func dropBefore(dir string) error {
	if err := os.Rename(dir+beforeSuffix, dir+partSuffix); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return os.RemoveAll(dir + partSuffix)
}

// keepDamaged makes the copy permanent and returns its path. An older permanent copy is closer to the original damage,
// so it is kept instead.
func keepDamaged(dir string) string {
	damaged := dir + damagedSuffix
	if _, err := os.Stat(damaged); err == nil {
		dropBefore(dir)
		return damaged
	}
	if err := os.Rename(dir+beforeSuffix, damaged); err != nil {
		return ""
	}
	return damaged
}

func copyFile(to, from string) error {
	r, err := os.Open(from)
	if err != nil {
		return err
	}
	defer r.Close()
	w, err := os.OpenFile(to, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(w, r)
	return errors.Join(err, w.Close())
}
