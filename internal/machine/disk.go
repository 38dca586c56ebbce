package machine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// A Disk holds a node's data folder. Names are paths of the operating system, because Badger opens its files itself.
// Methods without a comment behave like the functions of package os.
type Disk interface {
	FS
	ReadFile(name string) ([]byte, error)
	ReadDir(dir string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	Rename(from, to string) error
	RemoveAll(name string) error
	// Touch sets a file's modification time to now.
	Touch(name string) error
	// Lock creates a file if necessary, and locks it until the result is closed. The error may be ErrLocked.
	Lock(name string) (io.Closer, error)
	// FreeSpace returns the bytes that are free for dir.
	FreeSpace(dir string) (int64, error)
	// Temporary reports that the data is deleted before the process ends, so that syncs and reserves are useless.
	Temporary() bool
}

// ErrLocked means that another process has the lock.
var ErrLocked = errors.New("the file is locked")

// FS is the part of a Disk that the message log uses.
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

// An EarlyWriter is a File that can pass written data to the disk before a Sync.
type EarlyWriter interface {
	// StartWriteback begins to write the bytes from the offset from to the offset to, and does not wait for the disk.
	// Only Sync makes the bytes durable, and reports errors.
	StartWriteback(from, to int64)
}

// A DirectReader is a File that can be read without the system's cache.
type DirectReader interface {
	// ReadDirect is like ReadAt. It neither uses nor fills the cache, if the file system allows that.
	ReadDirect(p []byte, off int64) (int, error)
}

// An Uncacher is a File whose pages can be dropped from the system's cache.
type Uncacher interface{ Uncache() }

// A NamedFile is a File that can tell whether it still has its name.
type NamedFile interface {
	// Unlinked reports whether the file was deleted or replaced. After a failed system call the result is false.
	Unlinked() bool
}

// WriteFile atomically replaces a small file. When it returns, the new contents survive a power failure.
func WriteFile(d Disk, name string, data []byte) error {
	next := name + ".new"
	if err := d.Remove(next); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := d.Open(next)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := d.Rename(next, name); err != nil {
		return err
	}
	return d.SyncDir(filepath.Dir(name))
}

// RemoveFile deletes a file. When it returns, the deletion survives a power failure.
func RemoveFile(d Disk, name string) error {
	if err := d.Remove(name); err != nil {
		return err
	}
	return d.SyncDir(filepath.Dir(name))
}

type osDisk struct{}

func (osDisk) MkdirAll(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return osDisk{}.SyncDir(filepath.Dir(filepath.Clean(dir)))
}

func (osDisk) List(dir string) ([]string, error) {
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

func (osDisk) Open(name string) (File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	return OSFile{f}, nil
}

func (osDisk) Remove(name string) error                  { return os.Remove(name) }
func (osDisk) RemoveAll(name string) error               { return os.RemoveAll(name) }
func (osDisk) Rename(from, to string) error              { return os.Rename(from, to) }
func (osDisk) ReadFile(name string) ([]byte, error)      { return os.ReadFile(name) }
func (osDisk) ReadDir(dir string) ([]fs.DirEntry, error) { return os.ReadDir(dir) }
func (osDisk) Stat(name string) (fs.FileInfo, error)     { return os.Stat(name) }
func (osDisk) Touch(name string) error                   { return os.Chtimes(name, time.Time{}, time.Now()) }
func (osDisk) Temporary() bool                           { return false }

func (osDisk) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		f.Close()
		return nil, ErrLocked
	}
	return f, nil
}

func (osDisk) FreeSpace(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("look at the disk of %s: %w", dir, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}

func (osDisk) SyncDir(dir string) error {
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

// An OSFile is a File of the operating system. It implements NamedFile, and on Linux all optional interfaces.
type OSFile struct{ *os.File }

var _ syscall.Conn = OSFile{} // the store finds the file descriptor by a type assertion

func (f OSFile) Unlinked() bool {
	open, err := f.Stat()
	named, nerr := os.Stat(f.Name())
	return errors.Is(nerr, fs.ErrNotExist) || err == nil && nerr == nil && !os.SameFile(open, named)
}

func (f OSFile) Size() (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, fmt.Errorf("size of %s: %w", f.Name(), err)
	}
	return fi.Size(), nil
}
