package metrics

import (
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
)

// findings writes the metrics of the node's latest diagnosis.
func findings(p *page, c *diagnosis.Checker) {
	r := c.Latest()
	p.family("warren_doctor_findings", gauge, "Problems that mqctl doctor reports, as found by this node.")
	for _, check := range diagnosis.Checks {
		p.labelled(float64(r.Counts[check]), "check", check.Name, "severity", string(check.Severity))
	}
	p.family("warren_cluster_has_quorum", gauge, "1 while this node reaches a majority, or is a single node.")
	p.sample("", boolValue(c.HasQuorum()))
	p.family("warren_queues", gauge, "Queues of the whole cluster by state, as this node sees them.")
	for _, state := range []string{"running", "syncing", "minority", "down"} {
		p.labelled(float64(r.QueueStates[state]), "state", state)
	}
	p.family("warren_queues_under_replicated", gauge,
		"Queues of the whole cluster that work, but have a replica that is down or not in sync.")
	p.sample("", float64(r.UnderReplicated))
	p.family("warren_certificate_expiry_seconds", gauge,
		"Time until the first certificate of a chain expires; negative afterwards.")
	chains := c.Certificates()
	for _, setting := range slices.Sorted(maps.Keys(chains)) {
		end := chains[setting][0].NotAfter
		for _, cert := range chains[setting] {
			if cert.NotAfter.Before(end) {
				end = cert.NotAfter
			}
		}
		left := time.Until(end) // TLS checks a certificate by the wall clock, so package clock does not apply
		p.labelled(float64(left/time.Second), "setting", setting)
	}
}
