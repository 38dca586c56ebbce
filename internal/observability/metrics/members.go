package metrics

import "github.com/warrenmq/warren/internal/mgmt/rest"

// nodes returns the cluster's nodes, including this one; none on a standalone node.
func (h *Handler) nodes() []rest.ClusterNode {
	if h.opt.Host != nil {
		if c := h.opt.Host.Cluster(); c != nil {
			return c.Nodes()
		}
	}
	return nil
}

// members writes the metrics about each node of the cluster.
func (h *Handler) members(p *Page) {
	all := h.nodes()
	if len(all) == 0 {
		return
	}
	p.Family("warren_slow_mirror", Gauge, "1 while a node stores messages far more slowly than the others.")
	for _, m := range all {
		p.Labelled(boolValue(m.Slow), "peer", m.Name)
	}
	p.Family("warren_clock_skew_seconds", Gauge, "How far a node's time is ahead of this node's.")
	for _, m := range all {
		p.Labelled(m.Skew.Seconds(), "peer", m.Name)
	}
}
