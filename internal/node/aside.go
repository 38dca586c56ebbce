package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
)

// contents are the files and directories in the data folder that hold the node's identity and state. Without them it is
// a new node.
var contents = []string{
	consensus.Folder, "messages", overflowDir,
	cluster.IdentityFile, membershipFile, cleanFile, founderFile,
}

// A removal moves the node's contents to a separate folder, on which a broker can be started, and turns the node into a
// new one. It is recorded on disk until it is complete, because the process may be killed halfway.
type removal struct {
	To   string     `json:"to"`   // folder in the data folder
	Then membership `json:"then"` // of the new node
}

const removalFile = "removal.json"

// errForeignMessages means that a new node has a message log from before. The queues of the cluster that it joins would
// take those records for their own.
var errForeignMessages = errors.New("the message log belongs to another broker than the cluster that this node joins")

// leftBehind reports whether an error means that the cluster has continued without this node, which can only join it as
// a new node.
func leftBehind(why error) bool {
	return errors.Is(why, cluster.ErrRecovered) || errors.Is(why, errForgotten) || errors.Is(why, errForeignMessages)
}

// setAside moves the data of a node that was left behind to a separate folder, and prepares the node to join its
// cluster as a new one.
func (n *Node) setAside() error {
	dir := n.Settings().DataDir
	said, err := readMembership(dir)
	if err != nil {
		return err
	}
	others, err := consensus.Places(dir)
	if err != nil {
		return err
	}
	then := membership{Role: said.Role}
	for _, address := range others {
		then.Join = append(then.Join, address)
	}
	slices.Sort(then.Join)
	then.Join = append(then.Join, said.Join...)
	return n.remove(then)
}

// formerPrefix begins the names of the folders with data that was set aside.
const formerPrefix = "former-"

// Former implements mgmt.Application.
func (n *Node) Former() (folders []string) {
	dir := n.Settings().DataDir
	entries, _ := os.ReadDir(dir) // a folder that cannot be read has nothing to show
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), formerPrefix) {
			folders = append(folders, filepath.Join(dir, e.Name()))
		}
	}
	return folders
}

// remove moves the node's contents to a new folder, and gives the new node a membership.
func (n *Node) remove(then membership) error {
	dir, name := n.Settings().DataDir, formerPrefix+time.Now().UTC().Format("20060102-150405")
	r := removal{To: name, Then: then}
	for i := 2; slices.Contains(n.Former(), filepath.Join(dir, r.To)); i++ {
		r.To = fmt.Sprint(name, "-", i)
	}
	data, err := json.Marshal(r)
	if err == nil {
		err = cluster.WriteFile(filepath.Join(dir, removalFile), data)
	}
	if err == nil {
		err = n.finishRemoval()
	}
	if err != nil {
		return fmt.Errorf("set the node's former data aside: %w", err)
	}
	return nil
}

// finishRemoval completes the pending removal, if there is one.
func (n *Node) finishRemoval() error {
	dir := n.Settings().DataDir
	data, err := os.ReadFile(filepath.Join(dir, removalFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var r removal
	if err == nil {
		err = json.Unmarshal(data, &r)
	}
	if err != nil {
		return fmt.Errorf("read which data are to be set aside: %w", err)
	}
	to := filepath.Join(dir, r.To)
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	for _, name := range contents {
		if _, err := os.Lstat(filepath.Join(to, name)); err == nil {
			continue // already moved; a file of this name now belongs to the new node
		}
		err := os.Rename(filepath.Join(dir, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := consensus.Recover(to); err != nil && InCluster(to) { // so that a broker can be started on it
		n.log.Warn("former data not usable as a cluster of its own", "folder", to, "reason", err)
	}
	if err := r.Then.write(dir); err != nil {
		return err
	}
	n.log.Warn("continuing as a new node, former data kept", "folder", to)
	return cluster.RemoveFile(filepath.Join(dir, removalFile))
}
