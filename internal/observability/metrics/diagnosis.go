package metrics

import (
	"maps"
	"slices"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/diagnosis"
)

// findings writes the metrics of the node's latest diagnosis.
func findings(p *Page, c *diagnosis.Checker) {
	r := c.Latest()
	p.Family("warren_doctor_findings", Gauge, "Problems that mqctl doctor reports, as found by this node.")
	for _, check := range diagnosis.Checks {
		counts := r.Subjects(check)
		order := func(a, b diagnosis.Subject) int { return slices.Compare(subjectLabels(a), subjectLabels(b)) }
		for _, s := range slices.SortedFunc(maps.Keys(counts), order) {
			labels := append([]string{"check", check.Name, "severity", string(check.Severity)}, subjectLabels(s)...)
			p.Labelled(float64(counts[s]), labels...)
		}
	}
	p.Family("warren_cluster_has_quorum", Gauge, "1 while this node reaches a majority, or is a single node.")
	p.sample("", boolValue(c.HasQuorum()))
	p.Family("warren_queues", Gauge, "Queues of the whole cluster by state, as this node sees them.")
	for _, state := range []string{"running", "syncing", "minority", "down"} {
		p.Labelled(float64(r.QueueStates[state]), "state", state)
	}
	p.Family("warren_queues_under_replicated", Gauge,
		"Queues of the whole cluster that work, but have a replica that is down or not in sync.")
	p.sample("", float64(r.UnderReplicated))
	p.Family("warren_certificate_expiry_seconds", Gauge,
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
		p.Labelled(float64(left/time.Second), "setting", setting)
	}
}

// subjectLabels returns the names and the values of the labels that apply to a subject.
func subjectLabels(s diagnosis.Subject) (labels []string) {
	for pair := range slices.Chunk([]string{
		"vhost", s.VHost, "queue", s.Queue, "exchange", s.Exchange, "topic", s.Topic, "group", s.Group, "link", s.Link,
		"protocol", s.Protocol, "user", s.User, "client", s.Client,
	}, 2) {
		if pair[1] != "" {
			labels = append(labels, pair...)
		}
	}
	return labels
}
