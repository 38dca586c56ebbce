package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine"
)

// A membership holds the effects of the operator's commands on the node's place in its cluster. It overrides the
// settings.
type membership struct {
	Join []string `json:"join,omitempty"` // nodes whose cluster to join, in the format of cluster.Discover
	Role string   `json:"role,omitempty"` // in the format of config
	Lost []string `json:"lost,omitempty"` // names of nodes that are gone for good and must be removed
}

// membershipFile is a state file; see cluster.ReadState.
const membershipFile = "membership.json"

func readMembership(disk machine.Disk, dir string) (m membership, err error) {
	m, err = cluster.ReadState[membership](disk, dir, membershipFile)
	switch {
	case err == nil || errors.Is(err, fs.ErrNotExist):
		return m, nil
	case errors.Is(err, fs.ErrPermission):
		return m, fmt.Errorf("read the node's membership: %w", err)
	}
	return m, fmt.Errorf("read the node's membership: %w: remove the file, and set cluster_formation.node_type "+
		"if a command has changed the node's type", err)
}

func (m membership) write(disk machine.Disk, dir string) error {
	if err := cluster.WriteState(disk, dir, membershipFile, m); err != nil {
		return fmt.Errorf("write the node's membership: %w", err)
	}
	return nil
}

var errRuns = errors.New("the application runs")

// expelled reports whether the node at address refuses this node's identity, in which case the two are not in one
// cluster. An error means that their secrets or versions differ.
func expelled(ctx context.Context, port *cluster.Net, address string) (bool, error) {
	_, err := port.Identify(ctx, address)
	if incompatible(err) {
		return false, err
	}
	return errors.As(err, new(cluster.Refused)) && !errors.Is(err, cluster.Restored(port.Self().Node)), nil
}

// dialOnly returns a Net for outgoing requests while the application is stopped. It serves no requests of other nodes.
func (n *Node) dialOnly(cfg *config.Config, self cluster.Identity) (*cluster.Net, error) {
	keys, err := clusterKeys(cfg)
	if err != nil {
		return nil, err
	}
	return cluster.Listen(cluster.Options{
		Machine: n.machine, Self: self, Keys: keys, Listen: ":0", Handler: noHandler{}, Log: n.log, Preauth: n.preauth,
	})
}

// noHandler is a cluster.Handler that ignores all events and fails all calls.
type noHandler struct{}

func (noHandler) Linked(cluster.Identity)                                    {}
func (noHandler) Unlinked(cluster.Identity, error)                           {}
func (noHandler) Received(cluster.ID, cluster.Kind, []byte, *amqp.Buffer)    {}
func (noHandler) Called(context.Context, cluster.ID, []byte) ([]byte, error) { return nil, errNotYet }

var errNoSecret = errors.New("this node has no warren.cluster_secret: set that of the cluster, and restart the process")

// mayChangeMembership returns an error unless the application is stopped, and the node has a cluster secret.
func (n *Node) mayChangeMembership(cfg *config.Config) error {
	switch {
	case n.api.Load() != nil:
		return errRuns
	case cfg.Cluster.Secret == "":
		return errNoSecret
	}
	return nil
}

// Join implements control.Application.
func (n *Node) Join(ctx context.Context, node, kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	if err := n.mayChangeMembership(cfg); err != nil {
		return err
	}
	if kind != "" && !config.IsNodeType(kind) {
		return errNoType(kind)
	}
	address, err := find(ctx, node)
	if err != nil {
		return err
	}
	if err := n.mayJoin(ctx, cfg, node, address); err != nil {
		return err
	}
	if err := n.reset(ctx, false); err != nil {
		return err
	}
	return membership{Join: []string{address}, Role: kind}.write(n.machine.Disk, cfg.DataDir)
}

// mayJoin checks, under a temporary identity, that the node at address has a cluster that this node can join. The
// node is reset only after this check.
func (n *Node) mayJoin(ctx context.Context, cfg *config.Config, node, address string) error {
	port, err := n.dialOnly(cfg, cluster.Identity{Node: cluster.NewID()})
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
	if own, err := cluster.ReadIdentity(n.machine.Disk, cfg.DataDir); err != nil || own.Cluster != who.Cluster {
		return nil
	}
	port.Close()
	self, err := cluster.OpenIdentity(n.machine.Disk, cfg.DataDir)
	if err != nil {
		return err
	}
	port, err = n.dialOnly(cfg, self)
	if err != nil {
		return err
	}
	defer port.Close()
	if out, err := expelled(ctx, port, address); out || err != nil {
		return err
	}
	return errors.New("this node is a member of that cluster already")
}

// SetNodeType implements control.Application.
func (n *Node) SetNodeType(kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	if err := n.mayChangeMembership(cfg); err != nil {
		return err
	}
	if !config.IsNodeType(kind) {
		return errNoType(kind)
	}
	saved, err := readMembership(n.machine.Disk, cfg.DataDir)
	if err != nil {
		return err
	}
	saved.Role = kind
	return saved.write(n.machine.Disk, cfg.DataDir)
}

func errNoType(kind string) error {
	return fmt.Errorf("a node is of the type disc, ram or witness, not %q", kind)
}

// incompatible reports whether a refusal came before the other node knew this node's identity. Such a refusal says
// nothing about this node's membership.
func incompatible(err error) bool {
	return errors.Is(err, cluster.ErrSecret) || errors.Is(err, cluster.ErrVersion)
}
