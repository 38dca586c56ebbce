package node

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/warrenmq/warren/internal/store"
)

// reserveSize is the size in bytes of the reserve, a file in the data directory that is deleted if the node has to
// start on a full disk. It is enough to open the definitions and the message log, so that consumers can make room.
const reserveSize = 32 << 20

func (n *Node) reserve() string { return filepath.Join(n.cfg.DataDir, "reserve") }

// releaseReserve deletes the reserve if the node starts on a full disk.
func (n *Node) releaseReserve() error {
	free, err := freeSpace(n.cfg.DataDir)
	if err != nil || free >= 2*reserveSize {
		return err
	}
	err = os.Remove(n.reserve())
	if err == nil {
		n.log.Warn("disk full: reserve released", "free", free)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// checkDisk compares the free space of the data directory's disk with the limit. During an alarm it has the message log
// reclaim space. It also creates the reserve, if that is missing and there is plenty of room.
func (n *Node) checkDisk() {
	free, err := freeSpace(n.cfg.DataDir)
	if err != nil {
		n.log.Error("free disk space unknown", "error", err)
		return
	}
	fault := ""
	if n.failed.Load() {
		fault = "it cannot be written"
	} else if n.full.Load() {
		fault = "there is no room for another file of messages"
	}
	n.broker.Alarms.CheckDisk(free, fault, n.slow.Load())
	resources := n.broker.Alarms.Resources()
	n.store.SetReclaim(resources.DiskAlarm)
	if free > resources.DiskLimit+8*reserveSize && !n.reserved && n.embedded == nil {
		n.reserved = n.makeReserve() == nil
	}
}

func (n *Node) makeReserve() error {
	if _, err := os.Stat(n.reserve()); err == nil {
		return nil
	}
	f, err := store.OS.Open(n.reserve())
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Allocate(reserveSize)
}

// freeSpace returns the bytes that are free on dir's disk.
func freeSpace(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("look at the disk of %s: %w", dir, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}
