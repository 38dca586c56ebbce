package node

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// reserveSize is the size in bytes of the reserve, a file in the data directory that is deleted if the node has to
// start on a full disk. It is enough to open the definitions and the message log, so that consumers can make room.
const reserveSize = 32 << 20

func (n *Node) reserve() string { return filepath.Join(n.cfg.DataDir, "reserve") }

// releaseReserve deletes the reserve if the node starts on a full disk.
func (n *Node) releaseReserve() error {
	free, err := n.machine.Disk.FreeSpace(n.cfg.DataDir)
	if err != nil || free >= 2*reserveSize {
		return err
	}
	err = n.machine.Disk.Remove(n.reserve())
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
	free, err := n.machine.Disk.FreeSpace(n.cfg.DataDir)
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
	if free > resources.DiskLimit+8*reserveSize && !n.reserved && !n.machine.Disk.Temporary() {
		n.reserved = n.makeReserve() == nil
	}
}

func (n *Node) makeReserve() error {
	if _, err := n.machine.Disk.Stat(n.reserve()); err == nil {
		return nil
	}
	f, err := n.machine.Disk.Open(n.reserve())
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Allocate(reserveSize)
}
