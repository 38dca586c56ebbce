package broker

import (
	"sync"
	"sync/atomic"

	"github.com/warrenmq/warren/internal/stats"
)

// A traffic counts the messages that an exchange received and routed.
type traffic struct {
	vhost    *VHost
	in       atomic.Int64 // messages published to the exchange
	out      atomic.Int64 // number of queues that they were routed to, in total
	reported atomic.Bool  // the collector has been notified of changes
	member   *stats.Member
}

// traffics contains the counters for those of a vhost's exchanges that have received messages.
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
		t.member = stats.NewMember(pastOfObject, source(t.collect))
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
			old.vhost.broker.numbers.Gone(old.member)
		}
	}
}

func (t *traffic) add(in, out int64) {
	t.in.Add(in)
	t.out.Add(out)
	if !t.reported.Load() && t.reported.CompareAndSwap(false, true) {
		t.vhost.broker.numbers.Active(t.member)
	}
}

func (t *traffic) values() stats.Values {
	return stats.Values{stats.PublishIn: t.in.Load(), stats.PublishOut: t.out.Load()}
}

func (t *traffic) collect() {
	t.reported.Store(false)
	v := t.values()
	change := t.vhost.broker.numbers.Set(t.member, &v)
	t.vhost.Sum(&change)
}

// ExchangeStatistics returns the statistics of the exchange called name.
func (v *VHost) ExchangeStatistics(name string) stats.Snapshot {
	v.traffics.mu.Lock()
	t := v.traffics.byName[name]
	v.traffics.mu.Unlock()
	now := v.broker.numbers.Now()
	if t == nil {
		return stats.Snapshot{Now: now}
	}
	l := t.member.Snapshot(now)
	l.Values = t.values()
	return l
}

// A tally counts the messages that one Sender has published to an exchange since its last flush.
type tally struct {
	of      *traffic
	in, out int64
}

// count counts a message that an exchange has routed to n queues.
func (s *Sender) count(of *traffic, n int) {
	t := &s.tallies[s.tally]
	if t.of != of {
		t = s.turn(of)
	}
	t.in++
	t.out += int64(n)
}

// turn selects the tally for an exchange as the current one.
func (s *Sender) turn(of *traffic) *tally {
	for i := range s.tallies {
		if t := &s.tallies[i]; t.of == of || t.of == nil {
			t.of, s.tally = of, i
			return t
		}
	}
	s.tally = (s.tally + 1) % len(s.tallies)
	t := &s.tallies[s.tally]
	t.flush()
	t.of = of
	return t
}

func (t *tally) flush() {
	t.of.add(t.in, t.out)
	*t = tally{}
}
