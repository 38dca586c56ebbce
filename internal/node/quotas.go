package node

import (
	"context"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// startQuotas makes the broker enforce its quotas until the node stops.
func (n *Node) startQuotas() {
	var others quota.Cluster
	if m := n.member.Load(); m != nil {
		others = quotaCluster{m}
	}
	stop := n.broker.Quotas().Start(others)
	n.tasks.Go(func() { // ends when n.stop is closed
		<-n.stop
		stop()
	})
}

// quotaCluster is quota.Cluster. The name of a peer is its cluster.ID.
type quotaCluster struct{ m *member }

// Peers returns no nodes until an upgrade is finalised, because an earlier release does not know the call.
func (c quotaCluster) Peers() (names []string) {
	m := c.m
	if !m.broker.Gate().Allows(versions.Quotas) {
		return nil
	}
	m.nodes.mu.Lock()
	defer m.nodes.mu.Unlock()
	for id := range m.nodes.linked {
		names = append(names, id.String())
	}
	return names
}

func (c quotaCluster) Call(ctx context.Context, peer string, request []byte) ([]byte, error) {
	var id cluster.ID
	if err := id.UnmarshalText([]byte(peer)); err != nil {
		return nil, err
	}
	return c.m.net.Call(ctx, id, append([]byte{callQuotas}, request...))
}
