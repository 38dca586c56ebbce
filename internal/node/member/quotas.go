package member

import (
	"context"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/cluster/versions"
	"github.com/warrenmq/warren/internal/limits/quota"
)

// quotaCluster is quota.Cluster. The name of a peer is its cluster.ID.
type quotaCluster struct{ m *Member }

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
	return c.m.Net.Call(ctx, id, append([]byte{callQuotas}, request...))
}

// ForQuotas returns the cluster as the registry of quotas sees it.
func (m *Member) ForQuotas() quota.Cluster { return quotaCluster{m} }
