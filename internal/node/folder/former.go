package folder

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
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
	consensus.Folder, "messages", OverflowDir,
	cluster.IdentityFile, MembershipFile, CleanFile, FounderFile,
}

// ContentsOf returns contents, followed by the folder's marks of finalised upgrades. These marks describe the contents,
// and a new node may join a cluster of an earlier version.
func ContentsOf(disk machine.Disk, dir string) []string {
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
	Then Membership `json:"then"` // of the new node
}

const folderMoveFile = "removal.json"

// Quarantine moves the node's data to a separate folder, and prepares the node to join its cluster as a new node.
func Quarantine(disk machine.Disk, dir string, log *slog.Logger) error {
	saved, err := ReadMembership(disk, dir)
	if err != nil {
		return err
	}
	others, err := consensus.PeerAddresses(disk, dir)
	if err != nil {
		return err
	}
	then := Membership{Role: saved.Role}
	for _, address := range others {
		then.Join = append(then.Join, address)
	}
	slices.Sort(then.Join)
	then.Join = append(then.Join, saved.Join...)
	return Move(disk, dir, log, then)
}

// formerPrefix begins the names of quarantined data folders.
const formerPrefix = "former-"

// Former returns the paths of the quarantined folders in dir.
func Former(disk machine.Disk, dir string) (folders []string) {
	entries, _ := disk.ReadDir(dir) // a folder that cannot be read has nothing to show
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), formerPrefix) {
			folders = append(folders, filepath.Join(dir, e.Name()))
		}
	}
	return folders
}

// Move moves the node's contents to a new folder, and gives the new node a membership.
func Move(disk machine.Disk, dir string, log *slog.Logger, then Membership) error {
	name := formerPrefix + time.Now().UTC().Format("20060102-150405")
	r := folderMove{To: name, Then: then}
	for i := 2; slices.Contains(Former(disk, dir), filepath.Join(dir, r.To)); i++ {
		r.To = fmt.Sprint(name, "-", i)
	}
	data, err := json.Marshal(r)
	if err == nil {
		err = machine.WriteFile(disk, filepath.Join(dir, folderMoveFile), data)
	}
	if err == nil {
		err = FinishMove(disk, dir, log)
	}
	if err != nil {
		return fmt.Errorf("set the node's former data aside: %w", err)
	}
	return nil
}

// FinishMove completes the pending removal, if there is one.
func FinishMove(disk machine.Disk, dir string, log *slog.Logger) error {
	data, err := disk.ReadFile(filepath.Join(dir, folderMoveFile))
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
	if err := disk.MkdirAll(to); err != nil {
		return err
	}
	for _, name := range ContentsOf(disk, dir) {
		if _, err := disk.Stat(filepath.Join(to, name)); err == nil {
			continue // already moved; a file of this name now belongs to the new node
		}
		err := disk.Rename(filepath.Join(dir, name), filepath.Join(to, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	// So that a broker can be started on it.
	if err := consensus.Recover(disk, to); err != nil && consensus.InCluster(disk, to) {
		log.Warn("former data not usable as a cluster of its own", "folder", to, "reason", err)
	}
	if err := r.Then.Write(disk, dir); err != nil {
		return err
	}
	log.Warn("continuing as a new node, former data kept", "folder", to)
	return machine.RemoveFile(disk, filepath.Join(dir, folderMoveFile))
}
