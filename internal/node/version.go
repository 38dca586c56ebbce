package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
)

// versionMark begins the name of an empty file in the data folder. The name ends with the cluster.Version that has last
// used the folder; versions before 3 left no such file. Without contents the file cannot be damaged.
const versionMark = "version-"

// peerVersionTimeout is how long a member waits for any other member before it converts its data folder. The wait costs
// nothing, because the member cannot serve alone. It is limited, because the other members may have new addresses.
const peerVersionTimeout = 30 * time.Second

// checkFolderVersion marks the data folder as used by this version. It must succeed before anything in the folder is
// converted. It refuses the folder of a later version, and a folder that is too old to be read. It also refuses that of
// an earlier version while other nodes of the cluster still run that version, so that the operator can go back to it.
func (n *Node) checkFolderVersion(ctx context.Context) error {
	dir := n.cfg.DataDir
	last, err := folderVersion(dir)
	switch {
	case err != nil || last == cluster.Version:
		return err
	case last > cluster.Version:
		return fmt.Errorf("the data folder %s was used by a later version of Warren: start that version", dir)
	case last == 0: // all builds that leave a mark have the current format
		if err := consensus.CheckFormat(dir); err != nil {
			return err
		}
	}
	if n.cfg.Cluster.Secret != "" && exists(dir, consensus.Folder) {
		if err := n.checkPeers(ctx); errors.Is(err, cluster.ErrVersion) {
			return fmt.Errorf("data folder not converted: %w", err)
		} else if err != nil {
			return err
		}
	}
	if err := cluster.WriteFile(filepath.Join(dir, versionMark+strconv.Itoa(cluster.Version)), nil); err != nil {
		return fmt.Errorf("mark the data folder's version: %w", err)
	}
	return nil
}

// folderVersion returns the latest version that has marked a data folder, 0 if none has.
func folderVersion(dir string) (last int, err error) {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if number, ok := strings.CutPrefix(f.Name(), versionMark); ok {
			version, _ := strconv.Atoi(number) // 0 for a file that is not a mark
			last = max(last, version)
		}
	}
	return last, err
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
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
	saved, err := readMembership(dir)
	if err != nil {
		return err
	}
	// The errors of both sources of addresses are ignored: the start reports them if they matter.
	entries := slices.Concat(saved.Join, settings.Seeds)
	named, _ := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	err = cluster.CheckVersions(ctx, keys, settings.Listen, named, 0)
	if err != nil {
		return clusterListenError(settings.Listen, err)
	}
	members, _ := consensus.PeerAddresses(dir)
	if len(members) == 0 {
		return nil
	}
	n.log.Info("asking the other nodes for their version before the data folder is converted")
	addresses := slices.AppendSeq(named, maps.Values(members))
	return cluster.CheckVersions(ctx, keys, settings.Listen, addresses, peerVersionTimeout)
}
