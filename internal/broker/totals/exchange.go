package totals

import (
	"sync/atomic"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// An Exchange counts the messages that an exchange received and routed.
type Exchange struct {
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
	Publisher  connection.Tap
}

// Unroutable returns the exchanges that have ever dropped a message, in no particular order. It takes the samples, so
// it is for a single caller.
func (v *VHost) Unroutable() (list []Unroutable) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, t := range v.exchanges {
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

// Exchange returns the counters for the exchange called name, and creates them if necessary.
func (v *VHost) Exchange(name string) *Exchange {
	v.mu.Lock()
	defer v.mu.Unlock()
	t := v.exchanges[name]
	if t == nil {
		t = &Exchange{vhost: v}
		t.member = stats.NewMember(ObjectHistory, Source(t.collect))
		v.exchanges[name] = t
	}
	return t
}

// Forget deletes the counters of deleted exchanges.
func (v *VHost) Forget(exchanges []string) {
	for _, name := range exchanges {
		v.mu.Lock()
		old := v.exchanges[name]
		delete(v.exchanges, name)
		v.mu.Unlock()
		if old != nil {
			v.totals.Gone(old.member)
		}
	}
}

func (t *Exchange) add(in, out int64) {
	t.in.Add(in)
	t.out.Add(out)
	if !t.reported.Load() && t.reported.CompareAndSwap(false, true) {
		t.vhost.totals.Active(t.member)
	}
}

func (t *Exchange) values() stats.Values {
	return stats.Values{stats.PublishIn: t.in.Load(), stats.PublishOut: t.out.Load()}
}

func (t *Exchange) collect() {
	t.reported.Store(false)
	v := t.values()
	change := t.vhost.totals.Set(t.member, &v)
	t.vhost.sum(&change)
}

// OfExchange returns the statistics of the exchange called name.
func (v *VHost) OfExchange(name string) stats.Snapshot {
	v.mu.Lock()
	t := v.exchanges[name]
	v.mu.Unlock()
	now := v.totals.Now()
	if t == nil {
		return stats.Snapshot{Now: now}
	}
	l := t.member.Snapshot(now)
	l.Values = t.values()
	return l
}

// A Publisher has the counts of one goroutine for a few exchanges, until its Flush. The zero value is empty.
type Publisher struct {
	counts     [4]exchangeCounts // filled from the start
	lastCounts int               // index of the entry used last
}

// Flush adds the counts to their exchanges.
func (s *Publisher) Flush() {
	for i := 0; i < len(s.counts) && s.counts[i].of != nil; i++ {
		s.counts[i].flush()
	}
}

// exchangeCounts counts the messages that a Publisher has published to an exchange since its last flush.
type exchangeCounts struct {
	of               *Exchange
	in, out, dropped int64
}

// Count counts a message that an exchange has routed to n queues.
func (s *Publisher) Count(of *Exchange, n int) {
	t := &s.counts[s.lastCounts]
	if t.of != of {
		t = s.selectCounts(of)
	}
	t.in++
	t.out += int64(n)
}

// CountDropped counts a message that an exchange has dropped as unroutable.
func (s *Publisher) CountDropped(of *Exchange, key []byte, who connection.Tapped) {
	s.selectCounts(of).dropped++
	if of.sample.Load() == nil {
		of.sample.Store(&Unroutable{RoutingKey: string(key), Publisher: who.Tap()})
	}
}

// selectCounts selects the counts for an exchange as the current ones.
func (s *Publisher) selectCounts(of *Exchange) *exchangeCounts {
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
