// Package folder knows the layout of a node's data folder. It marks the folder with its cluster version, checks the
// folder of a stopped node, and sets a node's data aside so that the node can begin anew.
package folder

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/store"
)

// LockFile is the file in the data folder that a node locks for as long as its process runs.
const LockFile = "lock"

// OverflowDir is the directory, inside the data folder, for a RAM node's messages that do not fit into memory.
const OverflowDir = "overflow"

// DamageFile is the file in the data folder with the entries of integrity.Recorder. A reset keeps it: only an operator
// who has seen a loss dismisses it.
const DamageFile = "damage.json"

// ScrubFile is the file in the data folder with the progress of the background scrub.
const ScrubFile = "scrub.json"

// CleanFile exists in the data folder while the node is stopped after a clean shutdown.
const CleanFile = "clean"

// FounderFile exists in the founder's data folder until the cluster has its definitions. The node's number does not
// identify the founder: others may be admitted before it.
const FounderFile = "founder"

// MembershipFile is a state file; see cluster.ReadState.
const MembershipFile = "membership.json"

// CatalogFile returns the file that names the owners of the messages in a data folder.
func CatalogFile(dir string) string { return filepath.Join(dir, "messages", "catalog") }

// smallFiles is empty, except in programs that tests build with the linker's flag -X. There a few megabytes of messages
// fill segments and make extents.
var smallFiles string

// StoreOptions returns the options with which a machine's message logs are opened.
func StoreOptions(m machine.Machine) store.Options {
	opt := store.Options{
		SegmentSize: m.SegmentSize, LogMax: m.LogMax,
		NewBuffer: func(size int) store.Buffer { return amqp.TightBuffer(size) },
	}
	if smallFiles != "" {
		opt.SegmentSize, opt.LogMax = 1<<20, 4<<20
	}
	return opt
}

// Exists reports whether dir has a file or a folder with a name.
func Exists(disk machine.Disk, dir, name string) bool {
	_, err := disk.Stat(filepath.Join(dir, name))
	return err == nil
}

// A Membership holds the effects of the operator's commands on the node's place in its cluster. It overrides the
// settings.
type Membership struct {
	Join []string `json:"join,omitempty"` // nodes whose cluster to join, in the format of cluster.Discover
	Role string   `json:"role,omitempty"` // in the format of config
	Lost []string `json:"lost,omitempty"` // names of nodes that are gone for good and must be removed
}

// ReadMembership returns the membership in dir, which is zero if there is none.
func ReadMembership(disk machine.Disk, dir string) (m Membership, err error) {
	m, err = cluster.ReadState[Membership](disk, dir, MembershipFile)
	switch {
	case err == nil || errors.Is(err, fs.ErrNotExist):
		return m, nil
	case errors.Is(err, fs.ErrPermission):
		return m, fmt.Errorf("read the node's membership: %w", err)
	}
	return m, fmt.Errorf("read the node's membership: %w: remove the file, and set cluster_formation.node_type "+
		"if a command has changed the node's type", err)
}

// Write stores m in dir.
func (m Membership) Write(disk machine.Disk, dir string) error {
	if err := cluster.WriteState(disk, dir, MembershipFile, m); err != nil {
		return fmt.Errorf("write the node's membership: %w", err)
	}
	return nil
}
