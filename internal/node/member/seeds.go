package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/config"
)

// seeds are the result of discovery: the addresses at which the nodes of a cluster may be.
type seeds struct {
	addresses []string // without duplicates
	founders  []string // the first disk node of these founds the cluster if there is none; empty if unsure is set
	unsure    error
	least     int // number of nodes that must have found each other before a cluster is founded
}

// A seedSearch is the state of repeated discovery. It lasts until there is a cluster.
type seedSearch struct {
	last []string // addresses from the last attempt
	same int      // number of consecutive attempts before it with the same result
}

// found records the result of an attempt. It returns the number of directly preceding attempts with the same result.
func (s *seedSearch) found(addresses []string) int {
	s.same++
	if !slices.Equal(addresses, s.last) {
		s.last, s.same = addresses, 0
	}
	return s.same
}

// findSeeds discovers the addresses of other nodes: those that the operator has named, and those from the settings.
func (m *Member) findSeeds(ctx context.Context, s *seedSearch) (seeds, error) {
	if m.settings.ByKubernetes() {
		return m.pods(ctx, s)
	}
	entries := slices.Concat(m.membership.Join, m.settings.Seeds)
	found, err := cluster.Discover(ctx, net.DefaultResolver, entries, config.ClusterPort)
	if err != nil || len(found) == 0 {
		return seeds{}, err
	}
	p, same := seeds{addresses: found, founders: found, least: m.settings.Size}, s.found(found)
	if m.settings.ByDNS() && inPod() && m.Net.Self().Cluster == (cluster.ID{}) {
		founder, err := cluster.FirstOf(ctx, net.DefaultResolver, found, m.settings.Pods.First)
		if err == nil || same < m.settings.RetryLimit { // some networks never answer reverse lookups
			p.founders, p.unsure = nil, err
			if founder != "" && err == nil {
				p.founders = []string{founder}
			}
		}
	}
	return p, nil
}

// inPod reports whether the node runs in a pod: Kubernetes gives each pod the address of its API server.
func inPod() bool { return os.Getenv("KUBERNETES_SERVICE_HOST") != "" }

// pods asks Kubernetes for the addresses of the other nodes.
//
// More than half of the pods must be present before one of them founds a cluster. So a pod that has lost its disk finds
// a member of the existing cluster, provided that this still has a majority.
func (m *Member) pods(ctx context.Context, s *seedSearch) (p seeds, err error) {
	pods, err := m.kubernetes().Pods(ctx)
	if err != nil {
		return p, err
	}
	_, port, err := net.SplitHostPort(m.Net.Addr().String()) // all pods have the same settings
	if err != nil {
		return p, err
	}
	for _, pod := range pods {
		p.addresses = append(p.addresses, net.JoinHostPort(pod.IP, port))
	}
	if len(m.membership.Join) > 0 {
		// The error is ignored: these nodes may have moved.
		named, _ := cluster.Discover(ctx, net.DefaultResolver, m.membership.Join, config.ClusterPort)
		p.addresses = append(p.addresses, named...)
	} else if founder, ok := cluster.Founder(pods, m.settings.Pods.First); ok {
		p.founders = []string{net.JoinHostPort(founder.IP, port)}
	}
	p.least = max(m.settings.Size, len(pods))/2 + 1
	// The second pod may not be started until this one is ready.
	if s.found(p.addresses) >= m.settings.RetryLimit && len(pods) == 1 {
		p.least = 1
	}
	return p, nil
}

func (m *Member) kubernetes() *cluster.Kubernetes {
	k := &m.settings.Pods
	return &cluster.Kubernetes{URL: k.URL(), Service: k.Service, Token: k.Token, Namespace: k.Namespace,
		CA: k.CA(), Cert: k.Cert, Key: k.Key, Insecure: k.Insecure}
}

// noFounder returns an error that says why there are no founders.
func (p *seeds) noFounder() error {
	if p.unsure != nil {
		return fmt.Errorf("founding node not known yet: %w", p.unsure)
	}
	return errors.New("no pod that may found a cluster yet: the first of a StatefulSet, or the service's only one")
}

// ClusterID returns the cluster's permanent ID, and creates it if there is none.
func ClusterID(b *broker.Broker) (string, error) {
	if id, ok := b.GlobalParameter(broker.ClusterIDName); ok {
		if id, ok := id.(string); ok {
			return id, nil
		}
	}
	id := amqp.GeneratedName("rabbitmq-cluster-id-")
	return id, b.SetGlobalParameter(broker.ClusterIDName, id)
}
