package perf

import (
	"os"
	"syscall"
)

// syncData waits until the data written to f are on disk. The file's timestamps may be older there.
func syncData(f *os.File) error {
	c, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if cerr := c.Control(func(fd uintptr) { err = syscall.Fdatasync(int(fd)) }); cerr != nil {
		return cerr
	}
	return err
}
