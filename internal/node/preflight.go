package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/machine"
)

// Preflight returns the reason why this program would not start with cfg, or nil. findings are lines for the operator,
// about what was checked so far. Preflight writes nothing to the data folder and does not lock the folder, so a node
// may be running there. That node has the ports too, so they are not checked.
func Preflight(ctx context.Context, cfg *config.Config) (findings []string, err error) {
	if _, err := new(certificates).read(cfg); err != nil {
		return nil, err
	}
	if err := preflightDefinitions(cfg); err != nil {
		return nil, fmt.Errorf("load_definitions: %w", err)
	}
	folder, err := preflightFolder(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	findings = []string{folder}
	if cfg.Cluster.Secret == "" && InCluster(machine.OS.Disk, cfg.DataDir) {
		return findings, fmt.Errorf("%w: set warren.cluster_secret as on the other nodes", consensus.ErrClustered)
	} else if cfg.Cluster.Secret == "" {
		return findings, nil
	}
	peers, err := preflightPeers(ctx, cfg)
	return append(findings, peers...), err
}

// preflightDefinitions checks that the local files which a start imports can be parsed.
func preflightDefinitions(cfg *config.Config) error {
	if cfg.Definitions.Remote || cfg.Definitions.Path == "" {
		return nil
	}
	names, err := definitionFiles(cfg.Definitions.Path)
	if err != nil {
		return err
	}
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err == nil && len(text) > 0 {
			_, err = definitions.Parse(text)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// preflightFolder checks the data folder's permissions and its version.
func preflightFolder(dir string) (finding string, err error) {
	mark, err := readableVersion(machine.OS.Disk, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Sprintf("The data folder %s does not exist: the node would start empty.", dir), nil
	} else if err != nil {
		return "", err
	}
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return "", fmt.Errorf("the data folder %s is not writable: %w; run as the folder's owner", dir, err)
	}
	if mark >= versions.First {
		return fmt.Sprintf("The data folder %s has cluster version %d.", dir, mark), nil
	}
	if mark == 0 {
		err = consensus.CheckFormatOfCopy(dir)
	}
	if !exists(machine.OS.Disk, dir, consensus.Folder) {
		return fmt.Sprintf("The data folder %s has no definitions: the node would start empty.", dir), err
	}
	return fmt.Sprintf("The data folder %s is from before the first release. A start converts it for good.", dir), err
}

// preflightPeers makes a handshake with each node that the folder or the settings name. It uses a temporary identity,
// because the other nodes would take a second process with the node's own identity for a copy.
func preflightPeers(ctx context.Context, cfg *config.Config) (findings []string, err error) {
	own, err := cluster.ReadIdentity(machine.OS.Disk, cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	saved, err := readMembership(machine.OS.Disk, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	quiet := &Node{machine: machine.OS, log: slog.New(slog.DiscardHandler)}
	port, err := quiet.dialOnly(cfg, cluster.Identity{Node: cluster.NewID(), Cluster: own.Cluster})
	if err != nil {
		return nil, err
	}
	defer port.Close()
	entries := slices.Concat(saved.Join, cfg.Cluster.Seeds)
	addresses, err := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	if err != nil {
		findings = append(findings, fmt.Sprintf("The nodes of the settings were not found: %v.", err))
	}
	checkpoint, _ := cluster.ReadCheckpoint(machine.OS.Disk, cfg.DataDir) // ReadIdentity has reported the error
	addresses = slices.AppendSeq(addresses, maps.Values(checkpoint.Peers))
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)

	answers := make([]error, len(addresses))
	var asked sync.WaitGroup
	for i, address := range addresses {
		asked.Go(func() { _, answers[i] = port.Identify(ctx, address) }) // ends with the handshake's timeout
	}
	asked.Wait()
	for i, err := range answers {
		switch {
		case errors.As(err, new(cluster.Refused)):
			return findings, fmt.Errorf("the node at %s: %w", addresses[i], err)
		case err != nil:
			findings = append(findings, fmt.Sprintf("The node at %s was not checked: %v.", addresses[i], err))
		default:
			findings = append(findings, fmt.Sprintf("The node at %s accepts this program.", addresses[i]))
		}
	}
	return findings, nil
}
