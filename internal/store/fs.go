package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// FS is the file system that the store uses. Names are paths.
type FS interface {
	// MkdirAll makes a directory and its parents, durably.
	MkdirAll(dir string) error
	// List returns the base names of the files in dir.
	List(dir string) ([]string, error)
	// Open opens a file for reading and writing, and creates it if necessary. A new file's name is durable after
	// SyncDir.
	Open(name string) (File, error)
	Remove(name string) error
	SyncDir(dir string) error
}

// File is an open file. Its methods may be called concurrently for different parts of it.
type File interface {
	// ReadAt and WriteAt behave as in io.ReaderAt and io.WriterAt.
	ReadAt(p []byte, off int64) (int, error)
	WriteAt(p []byte, off int64) (int, error)
	// Sync makes the written data durable, with the metadata needed to read it. After an error, the state of all data
	// written since the previous Sync is unknown.
	Sync() error
	// Allocate reserves disk space for the first size bytes, and extends the file if it is shorter.
	Allocate(size int64) error
	Size() (int64, error)
	Close() error
}

// An earlyWriter is a File that can pass written data to the disk before a Sync.
type earlyWriter interface {
	// StartWriteback begins to write the bytes from the offset from to the offset to, and does not wait for the disk.
	// Only Sync makes the bytes durable, and reports errors.
	StartWriteback(from, to int64)
}

// OS is the operating system's file system.
var OS FS = osFS{}

type osFS struct{}

func (osFS) MkdirAll(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return osFS{}.SyncDir(filepath.Dir(filepath.Clean(dir)))
}

func (osFS) List(dir string) ([]string, error) {
	es, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range es {
		if e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, err
}

func (osFS) Open(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error { return os.Remove(name) }

func (osFS) SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = d.Sync()
	if cerr := d.Close(); err == nil {
		err = cerr
	}
	return err
}

type osFile struct{ *os.File }

var _ syscall.Conn = osFile{} // ReadRegions finds the file descriptor by a type assertion

func (f osFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("size of %s: %w", f.Name(), err)
	}
	return fi.Size(), nil
}
