// Package simdisk is the disk of a simulated node: it is slow, fails, fills up, and loses unsynced data at a power cut.
//
// The files are real, because Badger maps its files into memory. The Disk never syncs them. Instead it remembers how to
// undo each change that the node has not synced. Badger syncs each commit, so a power cut leaves its files as they are;
// they get no I/O errors either.
//
// The package has no locks, and draws from math/rand: it is for the scheduler of internal/sim.
package simdisk

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/warrenmq/warren/internal/machine"
)

const sector = 512

// A Disk implements machine.Disk for one folder. The caller may change the exported fields at any time.
type Disk struct {
	machine.Disk

	SyncTime                time.Duration // the most that a sync or a read takes. It is positive
	Full                    bool          // no file can grow
	ReadErrors, WriteErrors float64       // probabilities. Syncs count as writes
	Syncing                 func()        // called when a sync begins; may be nil
	WriteFailed             func()        // called before a write or a sync fails by WriteErrors; may be nil

	root    string
	inodes  map[string]*inode // by name
	renamed []nameChange      // not synced, oldest first
	changes int               // counts writes and changes of names. A sync covers only those before its start
	kept    int               // names that keepName has made
}

// An inode has the durable contents of a file, where they differ from the real file.
type inode struct {
	size  int64
	dirty []write          // not synced, oldest first
	doubt map[int64][]byte // sectors whose sync has failed, by offset. As on Linux, later syncs leave them out
}

// A write is a change of one sector.
type write struct {
	change int
	at     int64
	old    []byte
}

// A nameChange is the creation, renaming or removal of a file.
type nameChange struct {
	change int
	dir    string
	undo   func()
}

// New returns a disk for the folder root. It keeps copies beside that folder.
func New(root string) *Disk {
	return &Disk{Disk: machine.OS.Disk, SyncTime: time.Millisecond, root: root, inodes: map[string]*inode{}}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func fails(probability float64, op, name string) error {
	if probability > 0 && rand.Float64() < probability {
		return &fs.PathError{Op: op, Path: name, Err: syscall.EIO}
	}
	return nil
}

func (d *Disk) failWrite(op, name string) error {
	err := fails(d.WriteErrors, op, name)
	if err != nil && d.WriteFailed != nil {
		d.WriteFailed()
	}
	if err != nil && rand.N(4) == 0 { // a disk may retry before it gives up
		time.Sleep(rand.N(20 * d.SyncTime))
	}
	return err
}

// keepName returns an unused path beside the folder.
func (d *Disk) keepName() string {
	d.kept++
	return fmt.Sprint(d.root, ".", d.kept)
}

func (d *Disk) MkdirAll(dir string) error { return os.MkdirAll(dir, 0o700) }

func (d *Disk) FreeSpace(string) (int64, error) {
	if d.Full {
		return 0, nil
	}
	return 100 << 30, nil
}

func (d *Disk) ReadFile(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	if err := cmp.Or(err, fails(d.ReadErrors, "read", name)); err != nil {
		return nil, err
	}
	return data, nil
}

func (d *Disk) Open(name string) (machine.File, error) {
	info, missing := os.Stat(name)
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if missing != nil {
		d.inodes[name] = newInode(0)
		d.changeName(name, func() { os.Remove(name) })
	} else if d.inodes[name] == nil {
		d.inodes[name] = newInode(info.Size())
	}
	return &file{d, machine.OSFile{File: f}, d.inodes[name]}, nil
}

func newInode(size int64) *inode { return &inode{size: size, doubt: map[int64][]byte{}} }

func (d *Disk) changeName(name string, undo func()) {
	d.changes++
	d.renamed = append(d.renamed, nameChange{d.changes, filepath.Dir(name), undo})
}

func (d *Disk) Remove(name string) error { return d.Rename(name, d.keepName()) }

// RemoveAll is durable at once.
func (d *Disk) RemoveAll(name string) error {
	d.forget(name)
	return os.RemoveAll(name)
}

// Rename is durable at once for a folder.
func (d *Disk) Rename(from, to string) error {
	if info, err := os.Stat(from); err != nil || info.IsDir() {
		d.forget(from)
		return os.Rename(from, to)
	}
	replaced := d.keepName()
	d.move(to, replaced) // fails if nothing is replaced
	d.changeName(from, func() {
		d.move(to, from)
		d.move(replaced, to)
	})
	return d.move(from, to)
}

func (d *Disk) move(from, to string) error {
	delete(d.inodes, to)
	if i := d.inodes[from]; i != nil {
		d.inodes[to] = i
		delete(d.inodes, from)
	}
	return os.Rename(from, to)
}

// forget takes all at and below a path for durable.
func (d *Disk) forget(path string) {
	below := func(name string) bool { return strings.HasPrefix(name+"/", path+"/") }
	maps.DeleteFunc(d.inodes, func(name string, _ *inode) bool { return below(name) })
	d.renamed = slices.DeleteFunc(d.renamed, func(c nameChange) bool { return below(c.dir) })
}

func (d *Disk) SyncDir(dir string) error {
	covered := d.changes
	err := d.sync(dir)
	if err == nil {
		d.renamed = slices.DeleteFunc(d.renamed, func(c nameChange) bool { return c.dir == dir && c.change <= covered })
	}
	return err
}

func (d *Disk) sync(name string) error {
	if d.Syncing != nil {
		d.Syncing()
	}
	time.Sleep(1 + rand.N(d.SyncTime))
	return d.failWrite("sync", name)
}

// CutPower loses some or all of what is not synced: any sectors, and the latest changes of names. The node's process
// must have ended.
func (d *Disk) CutPower() {
	for _, c := range slices.Backward(d.renamed[rand.N(len(d.renamed)+1):]) {
		c.undo()
	}
	loss := []float64{1, 1, 0.5, 0.1}[rand.N(4)]
	for name, i := range d.inodes {
		if len(i.dirty)+len(i.doubt) > 0 {
			i.tear(name, loss)
		}
	}
	d.forget(d.root)
}

// tear takes each unsynced sector of a file back, with the probability loss. So it does with the file's size.
func (i *inode) tear(name string, loss float64) {
	data, err := os.ReadFile(name)
	if err != nil {
		return // the name is lost too
	}
	for _, w := range i.dirty {
		i.addDoubt(w)
	}
	for at, old := range i.doubt {
		if rand.Float64() < loss && at < int64(len(data)) {
			copy(data[at:], old)
		}
	}
	if rand.Float64() < loss {
		data = data[:min(i.size, int64(len(data)))]
	}
	must(os.WriteFile(name, data, 0o600))
}

func (i *inode) addDoubt(w write) {
	if i.doubt[w.at] == nil {
		i.doubt[w.at] = w.old
	}
}

// ReleaseLocks ends all locks of flock(2) in the folder, as the end of the node's process does. That includes Badger's.
func (d *Disk) ReleaseLocks() {
	inodes := map[uint64]bool{}
	filepath.Walk(d.root, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			inodes[info.Sys().(*syscall.Stat_t).Ino] = true
		}
		return nil
	})
	open, err := os.ReadDir("/dev/fd")
	must(err)
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		var info syscall.Stat_t
		if syscall.Fstat(fd, &info) == nil && inodes[info.Ino] {
			syscall.Flock(fd, syscall.LOCK_UN)
		}
	}
}

type file struct {
	disk *Disk
	real machine.OSFile
	*inode
}

func (f *file) Size() (int64, error) { return f.real.Size() }
func (f *file) Unlinked() bool       { return f.real.Unlinked() }
func (f *file) Close() error         { return f.real.Close() }

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if rand.N(4) == 0 { // the page cache lacks the data
		time.Sleep(rand.N(f.disk.SyncTime))
	}
	if err := fails(f.disk.ReadErrors, "read", f.real.Name()); err != nil {
		return 0, err
	}
	return f.real.ReadAt(p, off)
}

// WriteAt writes some of the sectors even if it fails.
func (f *file) WriteAt(p []byte, off int64) (int, error) {
	if err := f.Allocate(off + int64(len(p))); err != nil {
		return 0, err
	}
	failure := f.disk.failWrite("write", f.real.Name())
	if failure != nil {
		p = p[:rand.N(len(p)+1)/sector*sector]
	}
	at := off / sector * sector
	before := make([]byte, (off-at+int64(len(p))+sector-1)/sector*sector)
	f.real.ReadAt(before, at) // zeros beyond the end
	f.disk.changes++
	for old := range slices.Chunk(before, sector) {
		f.dirty = append(f.dirty, write{f.disk.changes, at, old})
		at += sector
	}
	n, err := f.real.WriteAt(p, off)
	return n, cmp.Or(failure, err)
}

func (f *file) Allocate(size int64) error {
	switch has, err := f.Size(); {
	case err != nil || has >= size:
		return err
	case f.disk.Full:
		return &fs.PathError{Op: "allocate", Path: f.real.Name(), Err: syscall.ENOSPC}
	}
	return f.real.Truncate(size)
}

func (f *file) Sync() error {
	covered := f.disk.changes
	size, err := f.Size()
	err = cmp.Or(err, f.disk.sync(f.real.Name()))
	for ; len(f.dirty) > 0 && f.dirty[0].change <= covered; f.dirty = f.dirty[1:] {
		if err == nil {
			delete(f.doubt, f.dirty[0].at)
		} else {
			f.addDoubt(f.dirty[0])
		}
	}
	if err == nil {
		f.size = max(f.size, size)
	}
	return err
}
