package member

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/limits/preauth"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/node/folder"
)

// A Host is a node's process. Its methods work without a Member, while the application is stopped.
type Host struct {
	Machine       machine.Machine
	Settings      func() *config.Config
	Log           *slog.Logger
	Preauth       *preauth.Pool         // may be nil
	OfflineBroker func() *broker.Broker // returns an empty broker that can only show definitions
}

// expelled reports whether the node at address refuses this node's identity, in which case the two are not in one
// cluster. An error means that their secrets or versions differ.
func expelled(ctx context.Context, port *cluster.Net, address string) (bool, error) {
	_, err := port.Identify(ctx, address)
	if Incompatible(err) {
		return false, err
	}
	return errors.As(err, new(cluster.Refused)) && !errors.Is(err, cluster.Restored(port.Self().Node)), nil
}

// dialOnly returns a Net for outgoing requests while the application is stopped. It serves no requests of other nodes.
func (h *Host) dialOnly(cfg *config.Config, self cluster.Identity) (*cluster.Net, error) {
	keys, err := clusterKeys(cfg)
	if err != nil {
		return nil, err
	}
	return cluster.Listen(cluster.Options{
		Machine: h.Machine, Self: self, Keys: keys, Listen: ":0", Handler: noHandler{}, Log: h.Log, Preauth: h.Preauth,
	})
}

// noHandler is a cluster.Handler that ignores all events and fails all calls.
type noHandler struct{}

func (noHandler) Linked(cluster.Identity) {}

func (noHandler) Unlinked(cluster.Identity, error) {}

func (noHandler) Received(cluster.ID, cluster.Kind, []byte, *amqp.Buffer) {}

func (noHandler) Called(context.Context, cluster.ID, []byte) ([]byte, error) { return nil, ErrNotYet }

// MayJoin checks, under a temporary identity, that the node at address has a cluster that this node can join. The
// node is reset only after this check.
func (h *Host) MayJoin(ctx context.Context, cfg *config.Config, node, address string) error {
	port, err := h.dialOnly(cfg, cluster.Identity{Node: cluster.NewID()})
	if err != nil {
		return err
	}
	defer port.Close()
	who, err := port.Identify(ctx, address)
	if refused := cluster.Refused(""); errors.As(err, &refused) {
		return refused
	} else if err != nil {
		return fmt.Errorf("node %s does not answer: %w", node, err)
	}
	if who.Cluster == (cluster.ID{}) {
		return fmt.Errorf("node %s is in no cluster yet", node)
	}
	if own, err := cluster.ReadIdentity(h.Machine.Disk, cfg.DataDir); err != nil || own.Cluster != who.Cluster {
		return nil
	}
	port.Close()
	self, err := cluster.OpenIdentity(h.Machine.Disk, cfg.DataDir)
	if err != nil {
		return err
	}
	port, err = h.dialOnly(cfg, self)
	if err != nil {
		return err
	}
	defer port.Close()
	if out, err := expelled(ctx, port, address); out || err != nil {
		return err
	}
	return errors.New("this node is a member of that cluster already")
}

// Incompatible reports whether a refusal came before the other node knew this node's identity. Such a refusal says
// nothing about this node's membership.
func Incompatible(err error) bool {
	return errors.Is(err, cluster.ErrSecret) || errors.Is(err, cluster.ErrVersion)
}

// CheckPeers returns cluster.ErrVersion if another node of the cluster runs another version. It asks the nodes of the
// settings first, because the addresses of the others are in a store that cannot be read without writing to it.
func (h *Host) CheckPeers(ctx context.Context) error {
	cfg := h.Settings()
	dir, settings := cfg.DataDir, &cfg.Cluster
	keys, err := clusterKeys(cfg)
	if err != nil {
		return err
	}
	saved, err := folder.ReadMembership(h.Machine.Disk, dir)
	if err != nil {
		return err
	}
	// The errors of both sources of addresses are ignored: the start reports them if they matter.
	entries := slices.Concat(saved.Join, settings.Seeds)
	named, _ := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	err = cluster.CheckVersions(ctx, h.Machine.Network, keys, settings.Listen, named, 0)
	if err != nil {
		return clusterListenError(settings.Listen, err)
	}
	members, _ := consensus.PeerAddresses(h.Machine.Disk, dir)
	if len(members) == 0 {
		return nil
	}
	h.Log.Info("asking the other nodes for their version before the data folder is converted")
	addresses := slices.AppendSeq(named, maps.Values(members))
	return cluster.CheckVersions(ctx, h.Machine.Network, keys, settings.Listen, addresses, peerVersionTimeout)
}

// peerVersionTimeout is how long a member waits for any other member before it converts its data folder. The wait costs
// nothing, because the member cannot serve alone. It is limited, because the other members may have new addresses.
const peerVersionTimeout = 30 * time.Second

// PreflightPeers makes a handshake with each node that the folder or the settings name. It uses a temporary identity,
// because the other nodes would take a second process with the node's own identity for a copy.
func (h *Host) PreflightPeers(ctx context.Context) (findings []string, err error) {
	cfg := h.Settings()
	own, err := cluster.ReadIdentity(h.Machine.Disk, cfg.DataDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	saved, err := folder.ReadMembership(h.Machine.Disk, cfg.DataDir)
	if err != nil {
		return nil, err
	}
	port, err := h.dialOnly(cfg, cluster.Identity{Node: cluster.NewID(), Cluster: own.Cluster})
	if err != nil {
		return nil, err
	}
	defer port.Close()
	entries := slices.Concat(saved.Join, cfg.Cluster.Seeds)
	addresses, err := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	if err != nil {
		findings = append(findings, fmt.Sprintf("The nodes of the settings were not found: %v.", err))
	}
	checkpoint, _ := cluster.ReadCheckpoint(h.Machine.Disk, cfg.DataDir) // ReadIdentity has reported the error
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
