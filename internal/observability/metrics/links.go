package metrics

import (
	"github.com/warrenmq/warren/internal/link"
)

// linkFamilies are the metrics of links and shovels, for each or for all of a kind together.
var linkFamilies = []struct {
	name, kind, help string
	of               func(*link.Status) float64
	most             bool // the total is the maximum, not the sum
}{
	{"link_messages_total", Counter, "Messages moved since the link was started.",
		func(s *link.Status) float64 { return float64(s.Moved) }, false},
	{"link_blocked", Gauge, "1 for each link whose destination does not take its messages.",
		func(s *link.Status) float64 { return boolValue(s.Blocked != "") }, false},
	{"link_messages_behind", Gauge, "Messages that wait at the source, as of a few seconds ago.",
		func(s *link.Status) float64 { return float64(max(0, s.Waiting)) }, false},
	{"link_seconds_behind", Gauge, "How long the messages have been waiting that are moved now, about.",
		func(s *link.Status) float64 { return s.Behind.Seconds() }, true},
}

// links writes the metrics of links, for each or as totals.
func (h *Handler) links(p *Page, each bool, in filter) {
	if h.opt.Links == nil {
		return
	}
	all := h.opt.Links()
	p.Family("rabbitmq_federation_links", Gauge, "Federation links, by what they do.")
	for _, s := range []struct{ state, status string }{
		{"running", "running"}, {"starting", "starting"}, {"down", "error"},
	} {
		n := 0
		for i := range all {
			if all[i].Kind == link.Federation && state(&all[i]) == s.state && in.passes(all[i].VHost) {
				n++
			}
		}
		p.Labelled(float64(n), "status", s.status)
	}
	if !each {
		p.Family("warren_links", Gauge, "Federation links and shovels that run, that begin to, and that do not run.")
		counts := map[string]int{}
		for i := range all {
			counts[all[i].Kind+" "+state(&all[i])]++
		}
		for _, kind := range link.Kinds {
			for _, s := range []string{"running", "starting", "down"} {
				p.Labelled(float64(counts[kind+" "+s]), "kind", kind, "state", s)
			}
		}
	} else {
		p.Family("warren_link_up", Gauge, "1 if the link runs.")
		for i := range all {
			if s := &all[i]; in == nil || in[s.VHost] {
				p.Labelled(boolValue(s.Phase == link.Running), "kind", s.Kind, "vhost", s.VHost, "name", s.Name)
			}
		}
	}
	for _, f := range linkFamilies {
		p.Family("warren_"+f.name, f.kind, f.help)
		total := map[string]float64{}
		for i := range all {
			s := &all[i]
			v := f.of(s)
			switch {
			case each && (in == nil || in[s.VHost]):
				p.Labelled(v, "kind", s.Kind, "vhost", s.VHost, "name", s.Name)
			case f.most:
				total[s.Kind] = max(total[s.Kind], v)
			default:
				total[s.Kind] += v
			}
		}
		if !each {
			for _, kind := range link.Kinds {
				p.Labelled(total[kind], "kind", kind)
			}
		}
	}
}

func state(s *link.Status) string {
	switch {
	case s.Down:
		return "down"
	case s.Phase == link.Running:
		return "running"
	}
	return "starting"
}
