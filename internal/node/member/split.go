package member

import (
	"errors"
	"time"

	"github.com/warrenmq/warren/internal/cluster"
	"github.com/warrenmq/warren/internal/machine/pulse"
)

// The first node of a cluster cannot tell a first start from a start after the loss of its data folder. If no other
// node answers, the node founds a second cluster, and confirms messages there. Two clusters cannot be merged. So both
// clusters report the split when they meet, and the second cluster stops serving.

// splitAdvice is the same in both clusters, because only the operator can be sure which one is the second.
const splitAdvice = "Find the node that has lost its data folder and founded a second cluster. " +
	"Run 'mqctl stop_app' and 'mqctl reset' on it: its messages are kept in a former-… folder. " +
	"Run 'mqctl forget_cluster_node' with its name on another node, and then 'mqctl start_app' on it. " +
	"Then move the messages in the former-… folder to the cluster: they do not return by themselves. " +
	"See \"A second cluster by accident\" in docs/guides/clustering.md"

// splitPause is the least time between two checks. The check of one cluster causes a check in the other.
const splitPause = time.Second

// RefusedOtherCluster is cluster.Options.OtherCluster.
func (m *Member) RefusedOtherCluster() { pulse.Signal(m.otherCluster) }

// watchSplit checks the configured nodes whenever a node of another cluster has connected. A node that has just founded
// or joined its cluster has asked them already; any other node also checks them at once.
func (m *Member) watchSplit(isNew bool) {
	reported := map[string]cluster.Refused{}
	if !isNew {
		m.checkConfigured(reported)
	}
	for drained := false; ; {
		select {
		case <-m.ctx.Done():
			return
		case <-m.otherCluster:
		}
		// A cluster that has had other nodes was not founded by accident. It may be a recovered one.
		if m.checkConfigured(reported) && !drained && m.Group.AlwaysAlone() {
			drained = true // only once, so that the operator can overrule it
			m.stopServing()
		}
		if !pulse.Sleep(m.ctx.Done(), splitPause) {
			return
		}
	}
}

// checkConfigured logs the configured nodes that refuse this node, and reports whether any of them belongs to another
// cluster. reported has the latest refusal from each address, which is not logged again.
func (m *Member) checkConfigured(reported map[string]cluster.Refused) (split bool) {
	p, err := m.findSeeds(m.ctx, new(seedSearch))
	if err != nil {
		return false // a member does not depend on discovery
	}
	for _, a := range p.addresses {
		var refusal cluster.Refused
		if _, err := m.Net.Identify(m.ctx, a); !errors.As(err, &refusal) {
			continue
		}
		other := errors.Is(refusal, cluster.ErrOtherCluster)
		switch {
		case refusal == reported[a]:
		case other:
			m.log.Error("configured node belongs to another cluster",
				"address", a, "reason", refusal, "advice", splitAdvice)
		default:
			m.log.Error("configured node refuses this one", "address", a, "reason", refusal)
		}
		split, reported[a] = split || other, refusal
	}
	return split
}

// stopServing puts the only node of a second cluster into maintenance mode.
func (m *Member) stopServing() {
	if m.await(func() bool { return m.opt.Node.API() != nil }) != nil {
		return
	}
	m.log.Error("second cluster: this node has founded a cluster beside that of its configured nodes, " +
		"and stops serving clients. 'mqctl revive' overrules that")
	m.opt.Node.Drain(m.ctx) // it logs its own failure
}
