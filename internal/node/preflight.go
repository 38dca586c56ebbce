package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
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
	finding, err := preflightFolder(cfg.DataDir)
	if err != nil {
		return nil, err
	}
	findings = []string{finding}
	if cfg.Cluster.Secret == "" && InCluster(machine.OS.Disk, cfg.DataDir) {
		return findings, fmt.Errorf("%w: set warren.cluster_secret as on the other nodes", consensus.ErrClustered)
	} else if cfg.Cluster.Secret == "" {
		return findings, nil
	}
	quiet := member.Host{Machine: machine.OS, Settings: func() *config.Config { return cfg },
		Log: slog.New(slog.DiscardHandler)}
	peers, err := quiet.PreflightPeers(ctx)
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
	mark, err := folder.ReadableVersion(machine.OS.Disk, dir)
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
	if !folder.Exists(machine.OS.Disk, dir, consensus.Folder) {
		return fmt.Sprintf("The data folder %s has no definitions: the node would start empty.", dir), err
	}
	return fmt.Sprintf("The data folder %s is from before the first release. A start converts it for good.", dir), err
}
