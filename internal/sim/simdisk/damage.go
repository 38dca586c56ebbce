package simdisk

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The methods of this file take paths that are relative to the Disk's folder.

// A Snapshot is an earlier state of all files, by path.
type Snapshot map[string]contents

type contents struct {
	data []byte // without the zeros at the end
	size int64
}

// buffer spares read the memory for the large, almost empty files of Badger.
var buffer []byte

func read(name string) contents {
	f, err := os.Open(name)
	must(err)
	defer f.Close()
	info, err := f.Stat()
	must(err)
	buffer = slices.Grow(buffer[:0], int(info.Size()))[:info.Size()]
	_, err = io.ReadFull(f, buffer)
	must(err)
	var zeros [sector]byte
	for bytes.HasSuffix(buffer, zeros[:]) {
		buffer = buffer[:len(buffer)-sector]
	}
	return contents{bytes.Clone(bytes.TrimRight(buffer, "\x00")), info.Size()}
}

// Files returns the files at and below a path, sorted. It leaves out the reserves, which are large and hold nothing.
func (d *Disk) Files(path string) (names []string) {
	fs.WalkDir(os.DirFS(d.root), path, func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() && !strings.EqualFold(e.Name(), "reserve") {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// Snapshot returns all files as a kill would leave them now.
func (d *Disk) Snapshot() Snapshot {
	s := Snapshot{}
	for _, name := range d.Files(".") {
		s[name] = read(filepath.Join(d.root, name))
	}
	return s
}

// Restore replaces a file or a folder with what a snapshot has there. An empty snapshot deletes it.
func (d *Disk) Restore(s Snapshot, path string) {
	whole := filepath.Join(d.root, path)
	d.forget(whole)
	os.Rename(whole, d.keepName()) // a deletion would let the file system choose whether to reuse the inodes
	for name, c := range s {
		if name := filepath.Join(d.root, name); strings.HasPrefix(name+"/", whole+"/") {
			must(errors.Join(d.MkdirAll(filepath.Dir(name)), os.WriteFile(name, c.data, 0o600),
				os.Truncate(name, c.size)))
		}
	}
}

// Flip inverts one bit of a file, and returns its offset. Like the next two methods it aims at a byte that is not zero.
func (d *Disk) Flip(name string) int64 {
	return d.damage(name, func(f *os.File, data []byte, at int64) error {
		_, err := f.WriteAt([]byte{data[at] ^ 1<<rand.N(8)}, at)
		return err
	})
}

// Zero erases some sectors of a file.
func (d *Disk) Zero(name string) int64 {
	return d.damage(name, func(f *os.File, data []byte, at int64) error {
		at -= at % sector
		_, err := f.WriteAt(make([]byte, min(len(data[at:]), sector<<rand.N(7))), at)
		return err
	})
}

// Shorten cuts off the end of a file.
func (d *Disk) Shorten(name string) int64 {
	return d.damage(name, func(f *os.File, _ []byte, at int64) error { return f.Truncate(at) })
}

func (d *Disk) damage(name string, change func(f *os.File, data []byte, at int64) error) (at int64) {
	name = filepath.Join(d.root, name)
	data := read(name).data
	if len(data) == 0 {
		return 0
	}
	anywhere := func() int64 { // the first and the last records of a log have rules of their own
		near := rand.N(min(len(data), 4*sector))
		return int64([]int{near, len(data) - 1 - near, rand.N(len(data)), rand.N(len(data))}[rand.N(4)])
	}
	for at = anywhere(); data[at] == 0; {
		at = anywhere()
	}
	f, err := os.OpenFile(name, os.O_WRONLY, 0)
	must(err)
	must(errors.Join(change(f, data, at), f.Close()))
	return at
}
