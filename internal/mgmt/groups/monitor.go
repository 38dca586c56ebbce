package groups

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/machine/pulse"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// A sample is this node's part of a vhost's groups at one moment. It is immutable.
type sample struct {
	at      time.Time
	groups  []*Group
	history map[id]*stats.Member // the lag, as the field Ready
	stored  storedTimes
}

// latest is attached to each vhost.
type latest struct{ atomic.Pointer[sample] }

func sampleOf(v *broker.VHost) *sample { return cmp.Or(broker.Attached[latest](v).Load(), new(sample)) }

// Latest returns this node's parts of the groups of a vhost, as Monitor has last seen them. It does not wait. The
// result is read-only.
func Latest(v *broker.VHost) []*Group {
	const stale = time.Minute // a queue does not answer
	if s := sampleOf(v); clock.Since(s.at) < stale {
		return s.groups
	}
	return nil
}

// Limits of one round of Monitor.
const (
	surveyTimeout = 4 * time.Second // for each vhost
	lookupsMax    = 200             // of the time of a message; each costs some reads of the disk
)

// Monitor samples the groups of all vhosts at an interval, until stop is closed.
func Monitor(b *broker.Broker, kinds []Kind, interval func() time.Duration, stop <-chan struct{}) {
	ctx, cancel := b.UntilClosed(stop)
	defer cancel()
	for pulse.Sleep(stop, pulse.Until(interval())) {
		vhosts := b.VHosts()
		for _, v := range vhosts {
			takeSample(ctx, kinds, v, max(lookupsMax/len(vhosts), 10))
		}
	}
}

func takeSample(ctx context.Context, kinds []Kind, v *broker.VHost, lookups int) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	before, collector := sampleOf(v), &v.Broker().Totals
	s := &sample{groups: survey(ctx, kinds, v), at: clock.Now(), history: map[id]*stats.Member{}}
	s.stored = setAges(ctx, v, s.groups, before.stored, lookups)
	for _, g := range s.groups {
		lag, _, _ := g.Lag()
		m := before.history[g.id()]
		if m == nil && lag > 0 {
			m = stats.NewMember(totals.ObjectHistory, nil)
		}
		if m != nil {
			s.history[g.id()] = m
			collector.Set(m, &stats.Values{stats.Ready: int64(lag)})
		}
	}
	for group, m := range before.history {
		if s.history[group] == nil {
			collector.Gone(m)
		}
	}
	broker.Attached[latest](v).Store(s)
}

// A place is a message of a stream.
type place struct {
	stream string
	offset int64
}

// storedTimes has when messages were stored, in Unix milliseconds.
type storedTimes map[place]int64

// setAges sets the Age of the positions that lag, and returns the times that it has used. It looks up at most lookups
// times that are not known, for the highest lags first.
func setAges(ctx context.Context, v *broker.VHost, groups []*Group, known storedTimes, lookups int) storedTimes {
	var lagging []*Position
	for _, g := range groups {
		for i := range g.Positions {
			if p := &g.Positions[i]; p.Lag > 0 && p.Stream != "" {
				lagging = append(lagging, p)
			}
		}
	}
	slices.SortStableFunc(lagging, func(a, b *Position) int { return cmp.Compare(b.Lag, a.Lag) })
	used := storedTimes{}
	for _, p := range lagging {
		at := place{p.Stream, p.Offset}
		stored := cmp.Or(used[at], known[at])
		if q := streamNamed(v, p.Stream); stored == 0 && q != nil && lookups > 0 && ctx.Err() == nil {
			lookups--
			stored, _ = q.AsStream().StoredAt(uint64(p.Offset)) // after an error the age stays unknown
		}
		if stored != 0 {
			used[at], p.Age = stored, max(1, clock.Millis()-stored)
		}
	}
	return used
}

// streamNamed returns the stream with a name; nil if there is none.
func streamNamed(v *broker.VHost, name string) *broker.Queue {
	if entry, ok := v.Table().Queue(name); ok && entry.Stream {
		return broker.QueueOf(entry)
	}
	return nil
}

// inheritAges gives the positions that lag the ages that they had in s.
func (s *sample) inheritAges(groups []*Group) {
	type partition struct {
		group  id
		stream string
	}
	ages := map[partition]int64{}
	for _, g := range s.groups {
		for _, p := range g.Positions {
			if p.Age > 0 {
				ages[partition{g.id(), p.Stream}] = p.Age
			}
		}
	}
	for _, g := range groups {
		for i := range g.Positions {
			if p := &g.Positions[i]; p.Lag > 0 && p.Age == 0 {
				p.Age = ages[partition{g.id(), p.Stream}]
			}
		}
	}
}
