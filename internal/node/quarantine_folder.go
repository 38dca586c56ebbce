package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/machine"
)

// contents are the files and directories in the data folder that hold the node's identity and state. Without them the
// node is a new node.
var contents = []string{
	consensus.Folder, "messages", overflowDir,
	cluster.IdentityFile, membershipFile, cleanFile, founderFile,
}

// contentsOf returns contents, followed by the folder's marks of finalised upgrades. These marks describe the contents,
// and a new node may join a cluster of an earlier version.
func contentsOf(disk machine.Disk, dir string) []string {
	names := slices.Clone(contents)
	marks, _ := versionMarks(disk, dir) // the caller fails too if the folder cannot be read
	for name, version := range marks {
		if version > versions.First {
			names = append(names, name)
		}
	}
	return names
}

// A folderMove quarantines the node's contents: it moves them to a separate folder, on which a broker can be started.
// The node then becomes a new node. The move is recorded on disk until it is complete, because the process may be
// killed halfway.
type folderMove struct {
	To   string     `json:"to"`   // folder in the data folder
	Then membership `json:"then"` // of the new node
}

const folderMoveFile = "removal.json"

// errForeignMessages means that a new node has an old message log. The queues of the cluster that the node joins would
// mistake those records for their own.
var errForeignMessages = errors.New("the message log belongs to another broker than the cluster that this node joins")

// mustJoinAsNew reports whether an error means that the cluster has continued without this node.
func mustJoinAsNew(why error) bool {
	return errors.Is(why, cluster.ErrRecovered) || errors.Is(why, errForgotten) || errors.Is(why, errForeignMessages)
}

// quarantineFolder moves the node's data to a separate folder, and prepares the node to join its cluster as a new node.
func (n *Node) quarantineFolder() error {
	dir := n.Settings().DataDir
	saved, err := readMembership(n.machine.Disk, dir)
	if err != nil {
		return err
	}
	others, err := consensus.PeerAddresses(n.machine.Disk, dir)
	if err != nil {
		return err
	}
	then := membership{Role: saved.Role}
	for _, address := range others {
		then.Join = append(then.Join, address)
	}
	slices.Sort(then.Join)
	then.Join = append(then.Join, saved.Join...)
	return n.moveFolder(then)
}

// formerPrefix begins the names of quarantined data folders.
const formerPrefix = "former-"

// QuarantinedFolders implements control.Application.
func (n *Node) QuarantinedFolders() (folders []string) {
	dir := n.Settings().DataDir
	entries, _ := n.machine.Disk.ReadDir(dir) // a folder that cannot be read has nothing to show
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), formerPrefix) {
			folders = append(folders, filepath.Join(dir, e.Name()))
		}
	}
	return folders
}

// moveFolder moves the node's contents to a new folder, and gives the new node a membership.
func (n *Node) moveFolder(then membership) error {
	dir, name := n.Settings().DataDir, formerPrefix+time.Now().UTC().Format("20060102-150405")
	r := folderMove{To: name, Then: then}
	for i := 2; slices.Contains(n.QuarantinedFolders(), filepath.Join(dir, r.To)); i++ {
		r.To = fmt.Sprint(name, "-", i)
	}
	data, err := json.Marshal(r)
	if err == nil {
		err = machine.WriteFile(n.machine.Disk, filepath.Join(dir, folderMoveFile), data)
	}
	if err == nil {
		err = n.finishFolderMove()
	}
	if err != nil {
		return fmt.Errorf("set the node's former data aside: %w", err)
	}
	return nil
}

// finishFolderMove completes the pending removal, if there is one.
func (n *Node) finishFolderMove() error {
	dir := n.Settings().DataDir
	data, err := n.machine.Disk.ReadFile(filepath.Join(dir, folderMoveFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var r folderMove
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return fmt.Errorf("read which data are to be set aside: %w", err)
	}
	to := filepath.Join(dir, r.To)
	if err := n.machine.Disk.MkdirAll(to); err != nil {
		return err
	}
	for _, name := range contentsOf(n.machine.Disk, dir) {
		if _, err := n.machine.Disk.Stat(filepath.Join(to, name)); err == nil {
			continue // already moved; a file of this name now belongs to the new node
		}
		err := n.machine.Disk.Rename(filepath.Join(dir, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// So that a broker can be started on it.
	if err := consensus.Recover(n.machine.Disk, to); err != nil && InCluster(n.machine.Disk, to) {
		n.log.Warn("former data not usable as a cluster of its own", "folder", to, "reason", err)
	}
	if err := r.Then.write(n.machine.Disk, dir); err != nil {
		return err
	}
	n.log.Warn("continuing as a new node, former data kept", "folder", to)
	return machine.RemoveFile(n.machine.Disk, filepath.Join(dir, folderMoveFile))
}
