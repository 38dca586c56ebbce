package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
)

// A membership holds the effects of the operator's commands on the node's place in its cluster. It overrides the
// settings.
type membership struct {
	Join []string `json:"join,omitempty"` // nodes whose cluster to join, in the format of cluster.Discover
	Role string   `json:"role,omitempty"` // in the format of config
	Lost []string `json:"lost,omitempty"` // names of nodes that are gone for good and must be removed
}

const membershipFile = "membership.json"

func readMembership(dir string) (m membership, err error) {
	data, err := os.ReadFile(filepath.Join(dir, membershipFile))
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &m)
	}
	if err != nil {
		return m, fmt.Errorf("read the node's membership: %w", err)
	}
	return m, nil
}

func (m membership) write(dir string) error {
	data, err := json.Marshal(m)
	if err == nil {
		err = cluster.WriteFile(filepath.Join(dir, membershipFile), append(data, '\n'))
	}
	if err != nil {
		return fmt.Errorf("write the node's membership: %w", err)
	}
	return nil
}

const leaveTimeout = 20 * time.Second // for the other nodes to remove this one

var errRuns = errors.New("the application runs")

// Reset implements mgmt.Application.
func (n *Node) Reset(ctx context.Context, force bool) error {
	n.change.Lock()
	defer n.change.Unlock()
	if n.api.Load() != nil {
		return errRuns
	}
	return n.reset(ctx, force)
}

func (n *Node) reset(ctx context.Context, force bool) error {
	dir := n.Settings().DataDir
	if !force {
		if err := n.leave(ctx); err != nil {
			return fmt.Errorf("%w ('mqctl force_reset' does not ask the other nodes)", err)
		}
	}
	n.log.Warn("deleting all definitions and messages")
	var faults []error
	for _, name := range contents {
		faults = append(faults, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(faults...)
}

// leave removes the node from its cluster, if that has other nodes. To do so it rejoins once more, without clients,
// because a cluster of two cannot decide anything while one node is stopped.
func (n *Node) leave(ctx context.Context) error {
	others, err := consensus.Places(n.Settings().DataDir)
	if err != nil || len(others) == 0 {
		return err
	}
	n.cfg = n.now.Load()
	for err = n.tryLeave(ctx); errors.Is(err, errOutdated); {
		err = n.tryLeave(ctx)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New("no quorum: the node cannot leave its cluster without a majority of the voters")
	case errors.As(err, new(cluster.Refused)) && !incompatible(err):
		return nil // the others have already removed it
	}
	return err
}

// incompatible reports whether a refusal came before the other node knew who this one is. Such a refusal says nothing
// about this node's membership.
func incompatible(err error) bool {
	return errors.Is(err, cluster.ErrSecret) || errors.Is(err, cluster.ErrVersion)
}

// tryLeave makes one attempt to leave. errOutdated means that the node had to catch up first; the caller should retry.
func (n *Node) tryLeave(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, leaveTimeout)
	defer stop()
	defer n.release(false)
	if err := n.openBroker(ctx, nodeName(n.cfg), auth.New(n.cfg)); err != nil {
		return err
	}
	return n.member.Load().group.Leave(ctx)
}

// expelled reports whether the node at address refuses this node's identity, in which case the two are not in one
// cluster. An error means that their secrets or versions differ.
func expelled(ctx context.Context, port *cluster.Net, address string) (bool, error) {
	_, err := port.Ask(ctx, address)
	if incompatible(err) {
		return false, err
	}
	return errors.As(err, new(cluster.Refused)), nil
}

// dialOnly returns a Net for outgoing requests while the application is stopped. It serves no requests of other nodes.
func (n *Node) dialOnly(cfg *config.Config, self cluster.Identity) (*cluster.Net, error) {
	keys, err := clusterKeys(cfg)
	if err != nil {
		return nil, err
	}
	return cluster.Listen(cluster.Options{
		Self: self, Keys: keys, Listen: ":0", Handler: mute{}, Log: n.log,
	})
}

// mute is a cluster.Handler that ignores all events and fails all calls.
type mute struct{}

func (mute) Linked(cluster.Identity)                                    {}
func (mute) Unlinked(cluster.Identity, error)                           {}
func (mute) Received(cluster.ID, cluster.Kind, []byte, *amqp.Buffer)    {}
func (mute) Called(context.Context, cluster.ID, []byte) ([]byte, error) { return nil, errNotYet }

var errNoSecret = errors.New("this node has no warren.cluster_secret: set that of the cluster, and restart the process")

// Join implements mgmt.Application.
func (n *Node) Join(ctx context.Context, node, kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	switch {
	case n.api.Load() != nil:
		return errRuns
	case cfg.Cluster.Secret == "":
		return errNoSecret
	case kind != "" && !config.IsNodeType(kind):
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
	return membership{Join: []string{address}, Role: kind}.write(cfg.DataDir)
}

// mayJoin checks, under a temporary identity, that the node at address has a cluster that this node can join. The
// node's data is deleted only after this check.
func (n *Node) mayJoin(ctx context.Context, cfg *config.Config, node, address string) error {
	port, err := n.dialOnly(cfg, cluster.Identity{Node: cluster.NewID()})
	if err != nil {
		return err
	}
	defer port.Close()
	who, err := port.Ask(ctx, address)
	if refused := cluster.Refused(""); errors.As(err, &refused) {
		return refused
	} else if err != nil {
		return fmt.Errorf("node %s does not answer: %w", node, err)
	}
	if who.Cluster == (cluster.ID{}) {
		return fmt.Errorf("node %s is in no cluster yet", node)
	}
	if own, err := cluster.ReadIdentity(cfg.DataDir); err != nil || own.Cluster != who.Cluster {
		return nil
	}
	port.Close()
	self, err := cluster.OpenIdentity(cfg.DataDir)
	if err != nil {
		return err
	}
	if port, err = n.dialOnly(cfg, self); err != nil {
		return err
	}
	defer port.Close()
	if out, err := expelled(ctx, port, address); out || err != nil {
		return err
	}
	return errors.New("this node is a member of that cluster already")
}

// Become implements mgmt.Application.
func (n *Node) Become(kind string) error {
	n.change.Lock()
	defer n.change.Unlock()
	cfg := n.Settings()
	switch {
	case n.api.Load() != nil:
		return errRuns
	case cfg.Cluster.Secret == "":
		return errNoSecret
	case !config.IsNodeType(kind):
		return errNoType(kind)
	}
	said, err := readMembership(cfg.DataDir)
	if err != nil {
		return err
	}
	said.Role = kind
	return said.write(cfg.DataDir)
}

func errNoType(kind string) error {
	return fmt.Errorf("a node is of the type disc, ram or witness, not %q", kind)
}
