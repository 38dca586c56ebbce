package machine

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/machine/sysmon"
)

// blockSize is the alignment of direct reads and of early writes, in bytes.
const blockSize = 4096

// The store finds these optional interfaces of a File by type assertions.
var (
	_ DirectReader = OSFile{}
	_ EarlyWriter  = OSFile{}
	_ Uncacher     = OSFile{}
)

// Allocate uses fallocate(2), so the blocks are reserved even if other files fill the disk.
func (f OSFile) Allocate(size int64) error {
	return f.control("fallocate", func(fd int) error {
		if lacksSpace(fd, size) {
			return syscall.ENOSPC
		}
		return syscall.Fallocate(fd, 0, 0, size)
	})
}

// lacksSpace reports whether a file certainly cannot grow to a size. A fallocate that fails takes all free space for a
// moment. The store retries again and again, so a change of the definitions that would free the disk could find the
// disk full.
func lacksSpace(fd int, size int64) bool {
	var disk syscall.Statfs_t
	var file syscall.Stat_t
	if syscall.Fstatfs(fd, &disk) != nil || syscall.Fstat(fd, &file) != nil || disk.Blocks == 0 {
		return false
	}
	return int64(disk.Bfree)*int64(disk.Bsize)+file.Blocks*512 < size
}

// Sync uses fdatasync(2), which does not flush timestamps.
func (f OSFile) Sync() error {
	sysmon.Syncing()
	return f.control("fdatasync", syscall.Fdatasync)
}

// StartWriteback implements EarlyWriter. It leaves out the blocks at both ends, which other writes may still change.
// Without a flag that waits, sync_file_range(2) leaves the errors of the disk to the next fdatasync.
func (f OSFile) StartWriteback(from, to int64) {
	from, to = (from+blockSize-1)&^(blockSize-1), to&^(blockSize-1)
	if from < to {
		f.control("sync_file_range", func(fd int) error {
			return unix.SyncFileRange(fd, from, to-from, unix.SYNC_FILE_RANGE_WRITE)
		})
	}
}

// Uncache implements Uncacher. It is only advice, so a failure does not matter.
func (f OSFile) Uncache() {
	f.control("fadvise", func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED) })
}

func (f OSFile) control(name string, call func(fd int) error) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := c.Control(func(fd uintptr) {
		for {
			err = call(int(fd))
			if err != syscall.EINTR {
				return
			}
		}
	}); cerr != nil {
		return cerr
	}
	if err != nil {
		return &os.PathError{Op: name, Path: f.Name(), Err: err}
	}
	return nil
}
