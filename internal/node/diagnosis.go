package node

import "github.com/warrenmq/warren/internal/mgmt/diagnosis"

// newChecker returns the source of mqctl doctor's findings. The broker must exist.
func (n *Node) newChecker(name string) *diagnosis.Checker {
	return diagnosis.New(diagnosis.Options{
		Broker: n.broker, Node: name, Settings: n.Settings, Cluster: n.Cluster, HasQuorum: n.hasQuorum,
		Draining: n.Draining, Links: n.allLinks, Certificates: n.certificates.chains,
	})
}

// hasQuorum reports whether the node has a lease from a majority, or needs none.
func (n *Node) hasQuorum() bool {
	m := n.member.Load()
	return m == nil || m.valid()
}
