package node

import "github.com/warrenmq/warren/internal/limits/quota"

// startQuotas makes the broker enforce its quotas until the node stops.
func (n *Node) startQuotas() {
	var others quota.Cluster
	if m := n.member.Load(); m != nil {
		others = m.ForQuotas()
	}
	stop := n.broker.Quotas().Start(others)
	n.tasks.Go(func() { // ends when n.stop is closed
		<-n.stop
		stop()
	})
}
