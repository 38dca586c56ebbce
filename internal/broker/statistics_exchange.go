package broker

import (
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/observability/stats"
)

// A traffic counts the messages that an exchange received and routed.
type traffic struct {
	vhost    *VHost
	in       atomic.Int64 // messages published to the exchange
	out      atomic.Int64 // number of queues that they were routed to, in total
	reported atomic.Bool  // the collector has been notified of changes
	member   *stats.Member

	dropped atomic.Int64               // messages that had no destination, and were not returned
	sample  atomic.Pointer[Unroutable] // the first dropped message since the last call of VHost.Unroutable
}

// Unroutable describes the messages that an exchange has dropped on this node because they had no destination.
type Unroutable struct {
	Exchange string
	Dropped  int64 // since the exchange was declared, or since the node's start

	// One of the messages. Publisher is zero if none was dropped since the last call of VHost.Unroutable.
	RoutingKey string
	Publisher  Tap
}

// Unroutable returns the exchanges that have ever dropped a message, in no particular order. It takes the samples, so
// it is for a single caller.
func (v *VHost) Unroutable() (list []Unroutable) {
	v.traffics.mu.Lock()
	defer v.traffics.mu.Unlock()
	for name, t := range v.traffics.byName {
		dropped := t.dropped.Load()
		if dropped == 0 {
			continue
		}
		var u Unroutable
		if sample := t.sample.Swap(nil); sample != nil {
			u = *sample
		}
		u.Exchange, u.Dropped = name, dropped
		list = append(list, u)
	}
	return list
}

// traffics contains the counters for the exchanges of a vhost that have received messages.
type traffics struct {
	mu     sync.Mutex // guards byName
	byName map[string]*traffic
}

// traffic returns the counters for the exchange called name, and creates them if necessary.
func (v *VHost) traffic(name string) *traffic {
	v.traffics.mu.Lock()
	defer v.traffics.mu.Unlock()
	t := v.traffics.byName[name]
	if t == nil {
		t = &traffic{vhost: v}
		t.member = stats.NewMember(objectHistory, source(t.collect))
		if v.traffics.byName == nil {
			v.traffics.byName = make(map[string]*traffic)
		}
		v.traffics.byName[name] = t
	}
	return t
}

// forget deletes the counters of deleted exchanges.
func (t *traffics) forget(exchanges []string) {
	for _, name := range exchanges {
		t.mu.Lock()
		old := t.byName[name]
		delete(t.byName, name)
		t.mu.Unlock()
		if old != nil {
			old.vhost.broker.stats.Gone(old.member)
		}
	}
}

func (t *traffic) add(in, out int64) {
	t.in.Add(in)
	t.out.Add(out)
	if !t.reported.Load() && t.reported.CompareAndSwap(false, true) {
		t.vhost.broker.stats.Active(t.member)
	}
}

func (t *traffic) values() stats.Values {
	return stats.Values{stats.PublishIn: t.in.Load(), stats.PublishOut: t.out.Load()}
}

func (t *traffic) collect() {
	t.reported.Store(false)
	v := t.values()
	change := t.vhost.broker.stats.Set(t.member, &v)
	t.vhost.sum(&change)
}

// ExchangeStatistics returns the statistics of the exchange called name.
func (v *VHost) ExchangeStatistics(name string) stats.Snapshot {
	v.traffics.mu.Lock()
	t := v.traffics.byName[name]
	v.traffics.mu.Unlock()
	now := v.broker.stats.Now()
	if t == nil {
		return stats.Snapshot{Now: now}
	}
	l := t.member.Snapshot(now)
	l.Values = t.values()
	return l
}

// exchangeCounts counts the messages that one Sender has published to an exchange since its last flush.
type exchangeCounts struct {
	of               *traffic
	in, out, dropped int64
}

// count counts a message that an exchange has routed to n queues.
func (s *Sender) count(of *traffic, n int) {
	t := &s.counts[s.lastCounts]
	if t.of != of {
		t = s.selectCounts(of)
	}
	t.in++
	t.out += int64(n)
}

// countDropped counts a message that an exchange has dropped as unroutable.
func (s *Sender) countDropped(of *traffic, key []byte) {
	s.selectCounts(of).dropped++
	if of.sample.Load() == nil {
		of.sample.Store(&Unroutable{RoutingKey: string(key), Publisher: s.tapped.Tap()})
	}
}

// selectCounts selects the counts for an exchange as the current ones.
func (s *Sender) selectCounts(of *traffic) *exchangeCounts {
	for i := range s.counts {
		if t := &s.counts[i]; t.of == of || t.of == nil {
			t.of, s.lastCounts = of, i
			return t
		}
	}
	s.lastCounts = (s.lastCounts + 1) % len(s.counts)
	t := &s.counts[s.lastCounts]
	t.flush()
	t.of = of
	return t
}

func (t *exchangeCounts) flush() {
	t.of.add(t.in, t.out)
	if t.dropped > 0 {
		t.of.dropped.Add(t.dropped)
	}
	*t = exchangeCounts{}
}
