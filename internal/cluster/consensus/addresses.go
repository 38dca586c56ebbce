package consensus

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/consensus/kv"
	"github.com/warrenmq/warren/internal/machine"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// unlinkDelay is how long the link to a removed node is kept, so that the node can learn that it may stop.
const unlinkDelay = 10 * time.Second

// addressesKey is the store key for the addresses of the other nodes. A starting node must reach these nodes before it
// can receive the group's decisions.
var addressesKey = []byte("places")

// PeerAddresses returns the addresses of the other nodes, as recorded in a data folder. If the log is missing or
// damaged, the addresses come from the checkpoint. The folder's node must not be running.
func PeerAddresses(disk machine.Disk, dir string) (map[cluster.ID]string, error) {
	_, s, err := openOffline(disk, dir)
	if err == errNoCluster || errors.As(err, new(*kv.DamageError)) {
		return checkpointPeers(disk, dir), nil
	} else if err != nil {
		return nil, err
	}
	defer s.Close()
	data, err := s.Get(addressesKey)
	if err != nil {
		return checkpointPeers(disk, dir), nil
	}
	var found map[cluster.ID]string
	err = json.Unmarshal(data, &found)
	return found, err
}

// checkpointPeers returns the addresses in the checkpoint of a data folder, nil if the folder has no identity.
func checkpointPeers(disk machine.Disk, dir string) map[cluster.ID]string {
	c, _ := cluster.ReadCheckpoint(disk, dir)
	return c.Peers
}

func (g *Group) linkPeers() {
	g.addresses = g.options.Stored.peerAddresses()
	for id, address := range g.addresses {
		if g.net.Address(id) == "" {
			g.net.Link(id, address)
		}
	}
}

// updateAddresses links with nodes that are new or have moved. It does nothing until this incarnation is admitted,
// because the old log entries that are replayed after a start contain old addresses.
func (g *Group) updateAddresses() {
	if !g.isReady() || g.refused != nil {
		return
	}
	known := g.registeredAddresses()
	for id, since := range g.gone {
		if g.now()-since > unlinkDelay {
			g.net.Unlink(id)
			delete(g.gone, id)
		}
	}
	if maps.Equal(known, g.addresses) {
		return
	}
	for id, address := range known {
		if g.addresses[id] != address {
			g.net.Link(id, address)
		}
	}
	for id := range g.addresses {
		if known[id] == "" {
			g.gone[id] = g.now()
		}
	}
	g.addresses = known
	data, err := json.Marshal(known)
	if err == nil {
		err = g.store.Set(addressesKey, data)
	}
	if err != nil {
		g.log.Warn("cluster addresses not saved", "error", err)
	}
	g.saveCheckpoint()
}

// registeredAddresses returns the addresses of the other nodes, according to the registry.
func (g *Group) registeredAddresses() map[cluster.ID]string {
	known := map[cluster.ID]string{}
	for _, n := range g.Registry() {
		if n.Address != "" && n.Who.Node != g.self.Node {
			known[n.Who.Node] = n.Address
		}
	}
	return known
}

// saveCheckpoint records the other nodes and the extent of the log beside the node's identity. The node must have been
// admitted.
func (g *Group) saveCheckpoint() {
	disk := g.net.Machine().Disk
	newest := cluster.Checkpoint{
		Applied: g.store.history.committed(), Peers: g.registeredAddresses(), Inode: inode(disk, g.options.Dir),
	}
	if err := cluster.UpdateCheckpoint(disk, g.options.Dir, func(c *cluster.Checkpoint) { *c = newest }); err != nil {
		g.log.Warn("checkpoint of the definitions not saved", "error", err)
	}
}

// watchRefusals asks the other nodes whether they refuse this node, until this node is admitted. If all nodes that
// answer refuse it, watchRefusals calls refuse, which ends the wait. Links do not report why they are refused.
func (g *Group) watchRefusals(ctx context.Context, addresses []string, refuse context.CancelCauseFunc) {
	for pulse.Sleep(ctx.Done(), time.Second) {
		var failures []error
		for _, a := range addresses {
			_, err := g.net.Identify(ctx, a)
			if errors.Is(err, cluster.ErrRecovered) { // final, even if nodes that missed the recovery accept this node
				refuse(err)
				return
			}
			if err != nil {
				failures = append(failures, err)
			}
		}
		if refusal := finalRefusal(failures); refusal != "" && len(failures) == len(addresses) {
			refuse(refusal)
			return
		}
	}
}

// watchOriginal runs until this node is admitted. It calls refuse if other nodes keep a link to another process with
// this node's identity. CatchUp takes a copy for a restored node if the original has no link at that moment. When the
// original has its link again, the other nodes refuse the copy's links, but still answer Identify.
func (g *Group) watchOriginal(ctx context.Context, addresses []string, refuse context.CancelCauseFunc) {
	linked := func(address string) bool {
		_, r, err := g.options.Stored.ask(ctx, address, inquiry{})
		return err == nil && r.Running
	}
	// Only the pauses between the answers count. A node that was frozen answers late, and may still have a dead link.
	var lasted time.Duration
	for lasted <= copiedTimeout && ctx.Err() == nil {
		pulse.Sleep(ctx.Done(), time.Second)
		if slices.ContainsFunc(addresses, linked) {
			lasted += time.Second
		} else {
			lasted = 0
		}
	}
	if ctx.Err() == nil {
		refuse(cluster.Copied(g.self.Node))
	}
}

// finalRefusal returns a refusal among results that makes waiting pointless, or "". The refusal by a node of another
// cluster is not final while other nodes are silent: that node may have lost its data folder, and have founded a new
// cluster at its old address.
func finalRefusal(results []error) (final cluster.Refused) {
	silent := slices.ContainsFunc(results, func(err error) bool {
		return !errors.As(err, new(cluster.Refused)) && !errors.Is(err, cluster.ErrSelf)
	})
	for _, err := range results {
		if !silent || !errors.Is(err, cluster.ErrOtherCluster) {
			errors.As(err, &final)
		}
	}
	return final
}
