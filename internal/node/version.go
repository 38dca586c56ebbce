package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
)

// versionMark begins the name of an empty file in the data folder. The name ends with a cluster version. Only programs
// that support the highest of these versions may open the folder. Versions before 3 left no such file. Without contents
// the file cannot be damaged.
const versionMark = "version-"

// peerVersionTimeout is how long a member waits for any other member before it converts its data folder. The wait costs
// nothing, because the member cannot serve alone. It is limited, because the other members may have new addresses.
const peerVersionTimeout = 30 * time.Second

// checkFolderVersion must succeed before anything in the data folder is read. It refuses a folder whose version this
// program does not support. It marks a new folder, or a folder from before the first release, with versions.First. It
// refuses the latter while other nodes of the cluster still run the old build, so that the operator can go back to it.
func (n *Node) checkFolderVersion(ctx context.Context) error {
	dir := n.cfg.DataDir
	last, err := readableVersion(n.machine.Disk, dir)
	n.wasMarked.Store(last >= versions.First)
	switch {
	case err != nil || last >= versions.First:
		return err
	case last == 0: // all builds that leave a mark have the current format
		if err := consensus.CheckFormat(dir); err != nil {
			return err
		}
	}
	if n.cfg.Cluster.Secret != "" && exists(n.machine.Disk, dir, consensus.Folder) {
		if err := n.checkPeers(ctx); errors.Is(err, cluster.ErrVersion) {
			return fmt.Errorf("data folder not converted: %w", err)
		} else if err != nil {
			return err
		}
	}
	return markVersion(n.machine.Disk, dir, versions.First)
}

func markVersion(disk machine.Disk, dir string, version int) error {
	if err := machine.WriteFile(disk, filepath.Join(dir, versionMark+strconv.Itoa(version)), nil); err != nil {
		return fmt.Errorf("mark the data folder's version: %w", err)
	}
	return nil
}

// readableVersion returns the version of a data folder, 0 if it has no mark. A version that is too new is an error.
func readableVersion(disk machine.Disk, dir string) (last int, err error) {
	marks, err := versionMarks(disk, dir)
	for _, version := range marks {
		last = max(last, version)
	}
	if last > versions.Newest() {
		return last, fmt.Errorf("the data folder %s was used by a later version of Warren, and is unchanged: "+
			"it has cluster version %d, and this Warren supports only versions up to %d. Start the later release",
			dir, last, versions.Newest())
	}
	return last, err
}

// versionMarks returns the versions of a data folder's marks, by the names of the files.
func versionMarks(disk machine.Disk, dir string) (map[string]int, error) {
	marks := map[string]int{}
	files, err := disk.ReadDir(dir)
	for _, f := range files {
		number, isMark := strings.CutPrefix(f.Name(), versionMark)
		if version, err := strconv.Atoi(number); isMark && err == nil {
			marks[f.Name()] = version
		}
	}
	return marks, err
}

// A markingStateMachine is the broker's state machine, and keeps the data folder's mark at the cluster version.
type markingStateMachine struct {
	broker.StateMachine
	node *Node
}

func (n *Node) stateMachine() markingStateMachine {
	return markingStateMachine{n.broker.StateMachine(), n}
}

// SetVersion implements consensus.Definitions.
func (d markingStateMachine) SetVersion(s *versions.State) error {
	dir := d.node.cfg.DataDir
	if s.Finalized > versions.First && !exists(d.node.machine.Disk, dir, versionMark+strconv.Itoa(s.Finalized)) {
		if err := markVersion(d.node.machine.Disk, dir, s.Finalized); err != nil {
			if d.node.member.Load() == nil { // a member ends, see consensus.Options.Halted
				d.node.restart(err)
			}
			return err
		}
		if d.node.wasMarked.Load() { // a new folder has no earlier release to go back to
			d.node.log.Info("cluster version finalised: releases without it can no longer start on this data folder",
				"category", "upgrade", "version", s.Finalized)
		}
	}
	return d.StateMachine.SetVersion(s)
}

func exists(disk machine.Disk, dir, name string) bool {
	_, err := disk.Stat(filepath.Join(dir, name))
	return err == nil
}

// checkPeers returns cluster.ErrVersion if another node of the cluster runs another version. It asks the nodes of the
// settings first, because the addresses of the others are in a store that cannot be read without writing to it.
func (n *Node) checkPeers(ctx context.Context) error {
	dir, settings := n.cfg.DataDir, &n.cfg.Cluster
	keys, err := clusterKeys(n.cfg)
	if err != nil {
		return err
	}
	saved, err := readMembership(n.machine.Disk, dir)
	if err != nil {
		return err
	}
	// The errors of both sources of addresses are ignored: the start reports them if they matter.
	entries := slices.Concat(saved.Join, settings.Seeds)
	named, _ := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	err = cluster.CheckVersions(ctx, n.machine.Network, keys, settings.Listen, named, 0)
	if err != nil {
		return clusterListenError(settings.Listen, err)
	}
	members, _ := consensus.PeerAddresses(n.machine.Disk, dir)
	if len(members) == 0 {
		return nil
	}
	n.log.Info("asking the other nodes for their version before the data folder is converted")
	addresses := slices.AppendSeq(named, maps.Values(members))
	return cluster.CheckVersions(ctx, n.machine.Network, keys, settings.Listen, addresses, peerVersionTimeout)
}
