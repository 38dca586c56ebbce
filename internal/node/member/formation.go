package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/mirror"
)

var roles = map[string]mirror.Role{
	config.DiskNode:    mirror.Disk,
	config.RAMNode:     mirror.RAM,
	config.WitnessNode: mirror.Witness,
}

// form finds the cluster for a node that has none yet: the node either founds one, or joins that of the returned nodes.
// It searches until it has a result, ctx ends, the node is refused, or the lookup of pods keeps failing.
func (m *Member) form(ctx context.Context) (founds bool, join []cluster.ID, err error) {
	if m.Net.Self().Cluster != (cluster.ID{}) {
		return false, nil, nil
	}
	if len(m.membership.Join) == 0 && !m.settings.Discovers() {
		return true, nil, nil
	}
	logged, failures := "", 0
	var s seedSearch
	for {
		p, why := m.findSeeds(ctx, &s)
		if why == nil {
			failures = 0
			founds, join, why = m.findCluster(ctx, p)
		} else {
			failures++
			if m.settings.ByKubernetes() && failures > m.settings.RetryLimit {
				return false, nil, why // continuing alone would create a second cluster
			}
		}
		if founds || len(join) > 0 {
			return founds, join, nil
		}
		if refusal := cluster.Refused(""); errors.As(why, &refusal) {
			return false, nil, refusal
		}
		if why.Error() != logged && ctx.Err() == nil {
			logged = why.Error()
			m.log.Info("looking for the other nodes of the cluster", "reason", logged)
		}
		if !pulse.Sleep(ctx.Done(), time.Duration(m.settings.RetryInterval)*time.Millisecond) {
			return false, nil, context.Cause(ctx)
		}
	}
}

// findCluster asks the nodes at p for their clusters. If none has one yet, the founder creates it and the others wait
// for that, so there are never two. why describes what the node is waiting for.
func (m *Member) findCluster(ctx context.Context, p seeds) (founds bool, join []cluster.ID, why error) {
	there := 0
	for _, a := range p.addresses {
		who, err := m.identify(ctx, a)
		switch {
		case errors.Is(err, cluster.ErrSelf):
			there++
		case err != nil:
			why = errors.Join(why, fmt.Errorf("%s: %w", a, err))
		default:
			there++
			if who.Cluster != (cluster.ID{}) {
				m.Net.Link(who.Node, a)
				join = append(join, who.Node)
			}
		}
	}
	switch {
	case len(join) > 0:
		return false, join, nil
	case there < p.least:
		return false, nil, errors.Join(fmt.Errorf("%d of %d nodes are there", there, p.least), why)
	case len(p.founders) == 0:
		return false, nil, cmp.Or(why, p.noFounder())
	}
	why = m.mayFound(ctx, p.founders)
	return why == nil, nil, why
}

// mayFound returns nil if this node is the first disk node among founders. RAM nodes and witnesses cannot found a
// cluster. A node is passed over only if it says so itself, because a silent node may be founding a cluster.
func (m *Member) mayFound(ctx context.Context, founders []string) error {
	for _, a := range founders {
		role, err := m.Net.Role(ctx, a)
		switch {
		case errors.Is(err, cluster.ErrSelf):
			if m.Role() == config.DiskNode {
				return nil
			}
		case err != nil:
			return fmt.Errorf("%s: %w", a, err)
		case role == config.DiskNode:
			return fmt.Errorf("the node at %s has founded no cluster yet", a)
		}
	}
	return fmt.Errorf("the first node of a cluster must be a disk node, and there is none at %s",
		strings.Join(founders, ", "))
}
