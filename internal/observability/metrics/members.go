package metrics

import "time"

// A Member is a node of the cluster, as this node sees it.
type Member struct {
	Name string
	Slow bool          // it stores messages far more slowly than the others
	Skew time.Duration // how far the member's time is ahead of this node's
}

// members writes the metrics about each node of the cluster.
func (h *Handler) members(p *Page) {
	if h.opt.Members == nil {
		return
	}
	all := h.opt.Members()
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
