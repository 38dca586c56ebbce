package metrics

import "github.com/warrenmq/warren/internal/broker/inspect"

// quotas writes the limits of vhosts and users with their use, and the time for which publishers have waited.
func (h *Handler) quotas(p *Page) {
	if all := inspect.LimitUses(h.opt.Broker); len(all) > 0 {
		p.Family("warren_quota_limit", Gauge, "A limit of a vhost or a user, in the limit's unit.")
		for _, l := range all {
			p.Labelled(float64(l.Limit), "vhost", l.VHost, "user", l.User, "limit", l.Name)
		}
		p.Family("warren_quota_used", Gauge, "The whole cluster's use of that limit.")
		for _, l := range all {
			p.Labelled(float64(l.Used), "vhost", l.VHost, "user", l.User, "limit", l.Name)
		}
	}
	if all := h.opt.Broker.Quotas().Throttled(); len(all) > 0 {
		p.Family("warren_quota_throttled_seconds_total", Counter,
			"Time for which publishers on this node have waited for a rate, summed over connections.")
		for _, t := range all {
			p.Labelled(t.Time.Seconds(), "vhost", t.VHost, "user", t.User)
		}
	}
}
