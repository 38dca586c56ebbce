package storetest

import (
	"bytes"
	"io"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/warrenmq/warren/internal/machine"
)

// A BadBlockDisk is a Disk on which one block of 4 KiB can fail all reads, like a bad sector.
type BadBlockDisk struct {
	machine.Disk
	bad atomic.Pointer[Op]
}

// Break makes the first block fail that has some bytes. It searches the first MiB of each file in a folder, and reports
// whether it has found the bytes.
func (d *BadBlockDisk) Break(dir string, part []byte) bool {
	names, _ := d.List(dir)
	for _, name := range names {
		name = filepath.Join(dir, name)
		f, err := d.Disk.Open(name)
		if err != nil {
			continue
		}
		data, _ := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		f.Close()
		if at := bytes.Index(data, part); at >= 0 {
			d.bad.Store(&Op{Name: name, Off: int64(at - at%4096)})
			return true
		}
	}
	return false
}

// Open implements machine.FS.
func (d *BadBlockDisk) Open(name string) (machine.File, error) {
	f, err := d.Disk.Open(name)
	if err != nil {
		return nil, err
	}
	return badBlockFile{f, d, name}, nil
}

type badBlockFile struct {
	machine.File
	disk *BadBlockDisk
	name string
}

func (f badBlockFile) ReadAt(p []byte, off int64) (int, error) {
	if b := f.disk.bad.Load(); b != nil && b.Name == f.name && off < b.Off+4096 && off+int64(len(p)) > b.Off {
		return 0, syscall.EIO
	}
	return f.File.ReadAt(p, off)
}

// Mend makes all blocks readable again.
func (d *BadBlockDisk) Mend() { d.bad.Store(nil) }
