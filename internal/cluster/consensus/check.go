package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/machine"
)

// ErrNoIdentity is a fault that Check finds.
var ErrNoIdentity = errors.New("the definitions are those of a cluster, and the node's identity is missing")

// Check returns the fault that a start would find in the log of a stopped node; nil if there is none. It changes
// nothing in the data folder dir: it opens a copy of the log in tempDir. An error means that the log was not checked.
func Check(dir, tempDir string) (fault, err error) {
	if err := checkNoBoltLog(dir); err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, Folder)); errors.Is(err, fs.ErrNotExist) {
		return errLogMissing, nil
	}
	copyDir, err := os.MkdirTemp(tempDir, "")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(copyDir)
	l := &Log{options: LogOptions{Disk: machine.OS.Disk, Dir: copyDir}}
	err = kv.Copy(filepath.Join(copyDir, Folder), filepath.Join(dir, Folder))
	if err == nil {
		err = l.open()
	}
	if damage, ok := errors.AsType[*kv.DamageError](err); ok {
		return errors.New(strings.ReplaceAll(damage.Reason, copyDir, dir)), nil
	} else if err != nil {
		return nil, fmt.Errorf("check a temporary copy of the definitions: %w", err)
	}
	defer l.store.Close()
	l.store.failed = nil // the caller gets the fault
	return l.store.compareWithIdentity(dir), nil
}

// compareWithIdentity returns a fault if the log is not the log that the identity in a data folder expects.
func (s *logStore) compareWithIdentity(dir string) error {
	self, err := cluster.ReadIdentity(machine.OS.Disk, dir)
	if errors.Is(err, fs.ErrNotExist) && s.clustered() {
		return ErrNoIdentity
	}
	checkpoint, _ := cluster.ReadCheckpoint(machine.OS.Disk, dir) // cluster.CheckIdentity reports a damaged identity
	switch {
	case s.isIncomplete():
		return errUnfinished
	case self.Cluster != cluster.ID{} && !s.clustered():
		return errLogMissing
	case s.lastIndex() < checkpoint.Applied:
		return shortened(s.lastIndex(), checkpoint.Applied)
	}
	return nil
}
