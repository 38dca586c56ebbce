// Package storetest provides a disk for durability tests: an in-memory machine.FS that loses unsynced data at a
// simulated power cut, and that fails, fills up or stalls on request. All its random choices derive from a seed.
//
// A file's unsynced blocks of 4 KiB are kept separately from its synced data. For each unsynced block Crash randomly
// keeps the old or the new content, like a disk that reorders writes. A new file is certain to survive only if its
// directory was synced. A failed sync leaves its blocks in doubt, as on Linux: reads return the new data and later
// syncs succeed, but a power cut may lose the blocks.
package storetest

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/warrenmq/warren/internal/machine"
)

const block = 4096

// ErrInjected is the error of an injected failure.
var ErrInjected = errors.New("storetest: injected error")

// Op describes a file operation that is about to run.
type Op struct {
	Kind string // open, read, write, sync, allocate, syncdir, remove
	Name string
	Off  int64 // of a read
	Len  int
}

// A Disk is a machine.FS in memory. Its methods may be called by any goroutine.
type Disk struct {
	mu       sync.Mutex // guards everything below
	rng      *rand.Rand
	files    map[string]*file
	used     int64
	capacity int64
	hook     func(Op) error
	down     bool
}

type file struct {
	disk    *Disk
	name    string
	synced  []byte         // content that survives a power cut
	dirty   map[int][]byte // unsynced blocks
	doubt   map[int][]byte // blocks whose sync failed: visible to reads, but may be lost
	size    int64
	alloc   int64
	named   bool // its directory entry is durable
	removed bool
}

// New returns an empty disk.
func New(seed uint64) *Disk {
	return &Disk{rng: rand.New(rand.NewPCG(seed, 0)), files: map[string]*file{}}
}

// Hook sets a function that is called before each operation, with no lock held. It can stall the operation, or fail it
// by returning an error. A failed write may have written some of its blocks.
func (d *Disk) Hook(h func(Op) error) {
	d.mu.Lock()
	d.hook = h
	d.mu.Unlock()
}

// Limit sets the capacity of the disk in bytes; 0 means no limit.
func (d *Disk) Limit(bytes int64) {
	d.mu.Lock()
	d.capacity = bytes
	d.mu.Unlock()
}

// Used returns the bytes that count towards the Limit.
func (d *Disk) Used() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.used
}

// Stop makes all further operations fail, as after a power cut, so that goroutines that still run cannot change the
// disk.
func (d *Disk) Stop() {
	d.mu.Lock()
	d.down = true
	d.mu.Unlock()
}

// Crash returns a copy of the disk as it would be after a power cut now. d is not changed.
func (d *Disk) Crash(seed uint64) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := New(seed)
	c.capacity = d.capacity
	for _, name := range slices.Sorted(maps.Keys(d.files)) { // sorted, so that the result depends only on the seed
		f := d.files[name]
		if !f.named && c.rng.IntN(2) == 0 {
			continue
		}
		g := &file{disk: c, name: name, synced: append([]byte(nil), f.synced...), named: true}
		for _, blocks := range []map[int][]byte{f.doubt, f.dirty} {
			for i := range int((f.size + block - 1) / block) {
				if b, ok := blocks[i]; ok && c.rng.IntN(2) == 0 {
					g.persist(i, b)
				}
			}
		}
		g.size = max(int64(len(g.synced)), f.alloc)
		g.alloc = f.alloc
		c.used += g.alloc
		c.files[name] = g
	}
	return c
}

// Names returns the files' paths, sorted.
func (d *Disk) Names() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Sorted(maps.Keys(d.files))
}

// Flip inverts one bit of a file, whether it is synced or not.
func (d *Disk) Flip(name string, bit int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[name]
	if f == nil || bit/8 >= f.size {
		return
	}
	b := append([]byte(nil), f.block(int(bit/8/block))...)
	b[bit/8%block] ^= 1 << (bit % 8)
	i := int(bit / 8 / block)
	delete(f.dirty, i)
	delete(f.doubt, i)
	f.persist(i, b)
}

func (d *Disk) before(kind, name string) error { return d.beforeOp(Op{Kind: kind, Name: name}) }

func (d *Disk) beforeOp(op Op) error {
	d.mu.Lock()
	h, down := d.hook, d.down
	d.mu.Unlock()
	if down {
		return fmt.Errorf("%s %s: no power: %w", op.Kind, op.Name, ErrInjected)
	}
	if h != nil {
		if err := h(op); err != nil {
			return fmt.Errorf("%s %s: %w", op.Kind, op.Name, err)
		}
	}
	return nil
}

// MkdirAll implements machine.FS. It does nothing: directories are implicit.
func (d *Disk) MkdirAll(string) error { return nil }

// List implements machine.FS.
func (d *Disk) List(dir string) ([]string, error) {
	var names []string
	for _, n := range d.Names() {
		if path.Dir(n) == dir {
			names = append(names, path.Base(n))
		}
	}
	return names, nil
}

// Open implements machine.FS.
func (d *Disk) Open(name string) (machine.File, error) {
	if err := d.before("open", name); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.files[name]
	if f == nil {
		f = &file{disk: d, name: name}
		d.files[name] = f
	}
	return f, nil
}

// Remove implements machine.FS. It is durable at once.
func (d *Disk) Remove(name string) error {
	if err := d.before("remove", name); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if f := d.files[name]; f != nil {
		d.used -= f.alloc
		f.alloc, f.removed = 0, true
		delete(d.files, name)
	}
	return nil
}

// SyncDir implements machine.FS.
func (d *Disk) SyncDir(dir string) error {
	if err := d.before("syncdir", dir); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, f := range d.files {
		if path.Dir(name) == dir {
			f.named = true
		}
	}
	return nil
}

// block returns the content of block i as reads see it.
func (f *file) block(i int) []byte {
	if b, ok := f.dirty[i]; ok {
		return b
	}
	if b, ok := f.doubt[i]; ok {
		return b
	}
	b := make([]byte, block)
	if off := i * block; off < len(f.synced) {
		copy(b, f.synced[off:])
	}
	return b
}

// persist makes b the durable content of block i.
func (f *file) persist(i int, b []byte) {
	if end := (i + 1) * block; len(f.synced) < end {
		if cap(f.synced) < end { // doubling: append grows by a quarter, and copies are slow under the race detector
			f.synced = append(make([]byte, 0, 2*end), f.synced...)
		}
		f.synced = f.synced[:end]
	}
	copy(f.synced[i*block:], b)
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if err := f.disk.beforeOp(Op{"read", f.name, off, len(p)}); err != nil {
		return 0, err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	n := 0
	for n < len(p) && off < f.size {
		b := f.block(int(off / block))[off%block:]
		b = b[:min(int64(len(b)), f.size-off)]
		k := copy(p[n:], b)
		n += k
		off += int64(k)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *file) WriteAt(p []byte, off int64) (int, error) {
	err := f.disk.before("write", f.name)
	d := f.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.down {
		return 0, err
	}
	if end := off + int64(len(p)); end > f.alloc {
		if aerr := f.grow((end + block - 1) &^ (block - 1)); aerr != nil {
			return 0, aerr
		}
	}
	if f.dirty == nil {
		f.dirty = map[int][]byte{}
	}
	n := 0
	for n < len(p) {
		i := int(off / block)
		k := min(block-int(off%block), len(p)-n)
		if err == nil || d.rng.IntN(2) == 0 {
			var b []byte
			if k == block {
				b = slices.Clone(p[n : n+k])
			} else {
				b = slices.Clone(f.block(i))
				copy(b[off%block:], p[n:n+k])
			}
			f.dirty[i] = b
			f.size = max(f.size, off+int64(k))
		}
		n += k
		off += int64(k)
	}
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *file) Sync() error {
	err := f.disk.before("sync", f.name)
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.disk.down {
		return err
	}
	for i, b := range f.dirty {
		if err == nil {
			delete(f.doubt, i)
			f.persist(i, b)
			continue
		}
		if f.doubt == nil {
			f.doubt = map[int][]byte{}
		}
		f.doubt[i] = b
	}
	clear(f.dirty)
	return err
}

// grow extends the file's allocation to size bytes.
func (f *file) grow(size int64) error {
	d := f.disk
	if size <= f.alloc {
		return nil
	}
	if d.capacity > 0 && d.used+size-f.alloc > d.capacity {
		return fmt.Errorf("allocate %s: %w", f.name, syscall.ENOSPC)
	}
	d.used += size - f.alloc
	f.alloc = size
	return nil
}

func (f *file) Allocate(size int64) error {
	if err := f.disk.before("allocate", f.name); err != nil {
		return err
	}
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if err := f.grow(size); err != nil {
		return err
	}
	f.size = max(f.size, size)
	return nil
}

func (f *file) Size() (int64, error) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	return f.size, nil
}

func (f *file) Close() error {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	if f.removed { // data written after Remove has used space until now
		f.disk.used -= f.alloc
		f.alloc = 0
	}
	return nil
}
