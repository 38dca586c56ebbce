package totals

import (
	"slices"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// The labels of the protocols for which the broker itself counts.
const (
	LabelHTTP   = "http"
	LabelAMQP   = "amqp091" // also has the statistics that queues and exchanges count, because they know no protocol
	LabelStream = "stream"
)

// ProtocolCounters are the node's counters of one protocol. The counters have no history. Any goroutine may change the
// counters.
type ProtocolCounters struct {
	Connections atomic.Int64     // gauge: open connections of this node
	Consumers   atomic.Int64     // gauge: consumers of queues that are connected to this node
	Panics      atomic.Int64     // that have ended a connection, and not the node
	Errors      [32]atomic.Int64 // frames that were sent with an error, by the protocol's own code

	label           string // immutable
	logins, refused atomic.Int64
	totals          stats.Values // guarded by Node.mu
}

// Protocol returns the counters of the protocol with a label, see connection.Protocol. The first call adds the protocol
// to Logins and ByProtocol.
func (n *Node) Protocol(label string) *ProtocolCounters {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.IndexFunc(n.protocols, func(p *ProtocolCounters) bool { return p.label == label }); i >= 0 {
		return n.protocols[i]
	}
	p := &ProtocolCounters{label: label}
	n.protocols = append(n.protocols, p)
	return p
}

// CountLogin counts an attempt to log in.
func (p *ProtocolCounters) CountLogin(refused bool) {
	p.logins.Add(1)
	if refused {
		p.refused.Add(1)
	}
}

// SumFor adds a change to the totals of the vhost, the node and a protocol.
func (v *VHost) SumFor(p *ProtocolCounters, change *stats.Values) {
	n := v.totals
	n.Add(v.member, change)
	n.Add(n.node, change)
	n.mu.Lock()
	p.totals.Add(change)
	n.mu.Unlock()
	if change[stats.Publish] != 0 || change[stats.Sent] != 0 {
		n.Add(v.trafficOf(p.label), &stats.Values{stats.Publish: change[stats.Publish], stats.Sent: change[stats.Sent]})
	}
}

func (v *VHost) trafficOf(label string) *stats.Member {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.traffic[label] == nil {
		container.Put(&v.traffic, label, stats.NewMember(ObjectHistory, nil))
	}
	return v.traffic[label]
}

// Traffic returns the fields Publish and Sent for each protocol that has carried a message of the vhost, by its label.
// The values are as of the last collection.
func (v *VHost) Traffic() map[string]stats.Snapshot {
	v.mu.Lock()
	defer v.mu.Unlock()
	all := make(map[string]stats.Snapshot, len(v.traffic))
	for label, m := range v.traffic {
		all[label] = m.Snapshot(v.totals.Now())
	}
	return all
}

// sum is SumFor for a queue or an exchange.
func (v *VHost) sum(change *stats.Values) { v.SumFor(v.totals.Protocol(LabelAMQP), change) }

// ProtocolTotals are the part of the totals of all vhosts that one protocol has caused since the node's start.
type ProtocolTotals struct {
	Label       string
	Values      stats.Values
	Connections int64 // that are open now
}

// ByProtocol returns the totals of all protocols except HTTP, in a fixed order.
func (n *Node) ByProtocol() (all []ProtocolTotals) {
	n.Collect()
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.protocols {
		if p.label != LabelHTTP {
			totals := p.totals
			totals[stats.Consumers] = p.Consumers.Load() // a queue counts them on its leader, and knows no protocol
			all = append(all, ProtocolTotals{p.label, totals, p.Connections.Load()})
		}
	}
	return all
}

// Logins counts the attempts to log in with one protocol.
type Logins struct {
	Protocol     string // its label
	All, Refused int64
}

// Logins returns the attempts since the node's start. A protocol keeps its index in the result.
func (n *Node) Logins() (all []Logins) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.protocols {
		refused := p.refused.Load() // first, so that it does not exceed All
		all = append(all, Logins{p.label, p.logins.Load(), refused})
	}
	return all
}

// Panics calls f with each protocol's label and its ProtocolCounters.Panics.
func (n *Node) Panics(f func(label string, count int64)) {
	n.mu.Lock()
	all := n.protocols // only grows
	n.mu.Unlock()
	for _, p := range all {
		f(p.label, p.Panics.Load())
	}
}
