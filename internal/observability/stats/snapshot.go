package stats

import "time"

// A Snapshot contains an object's values at one moment, with their history.
type Snapshot struct {
	Values
	Change Values  // in the last complete interval
	Series *Series // nil if no number has ever changed
	Now    Tick
}

// Snapshot returns the current values with their history.
func (t *Series) Snapshot(now Tick) Snapshot {
	l := Snapshot{Change: t.LastInterval(now), Series: t, Now: now}
	t.mu.Lock()
	t.last.addTo(&l.Values, 1)
	t.mu.Unlock()
	return l
}

// Since returns the time of the last activity, with the precision of an interval. It is zero if there was none.
func (l *Snapshot) Since() time.Time {
	if l.Series == nil {
		return time.Time{}
	}
	l.Series.mu.Lock()
	defer l.Series.mu.Unlock()
	return l.Series.open.at.Time()
}

// Rate returns the change of a field per second in the last complete interval.
func (l *Snapshot) Rate(f Field) float64 {
	return float64(l.Change.Get(f)) / Interval.Seconds()
}

// Samples returns the history; see Series.Samples. Without a Series, all samples have the current values.
func (l *Snapshot) Samples(r Range) []Sample {
	t := l.Series
	if t == nil {
		t = new(Series)
		t.last.add(&l.Values)
	}
	return t.Samples(l.Now, r)
}

// A Range selects samples: one for each Incr, as far back as Age.
type Range struct{ Age, Incr time.Duration }

// samplesMax is the maximum number of samples for a Range.
const samplesMax = 500

// norm limits r to whole intervals, one day and samplesMax.
func (r Range) norm() (step, count Tick) {
	age := ticks(min(max(r.Age, 0), tiers[len(tiers)-1].age.duration()))
	step = max(ticks(min(max(r.Incr, 0), tiers[len(tiers)-1].age.duration())), 1, (age+samplesMax-1)/samplesMax)
	return step, age/step + 1
}

func (t Tick) duration() time.Duration { return time.Duration(t) * Interval }

// A Sample contains an object's values at some time.
type Sample struct {
	At time.Time
	Values
}

// Samples returns the values at each multiple of r.Incr, the newest first. r is limited to whole intervals, one day,
// and 500 samples.
func (t *Series) Samples(now Tick, r Range) []Sample {
	step, count := r.norm()
	t.mu.Lock()
	defer t.mu.Unlock()
	out := make([]Sample, count)
	var v Values // current values, from which changes are subtracted going back
	t.last.addTo(&v, 1)
	records := t.records()
	at := now - now%step
	for i := range out {
		for len(records) > 0 && records[len(records)-1].at >= at {
			records[len(records)-1].addTo(&v, -1)
			records = records[:len(records)-1]
		}
		out[i] = Sample{At: at.Time(), Values: v}
		at -= min(step, at)
	}
	return out
}

// records decodes all records, the oldest first. The caller holds t.mu.
func (t *Series) records() (all []record) {
	at := Tick(0)
	for b := t.log; len(b) > 0; {
		var r record
		b = r.next(b, at)
		at = r.at
		all = append(all, r)
	}
	return append(all, t.open)
}

// Details are the statistics of one field over a range, as in RabbitMQ's API.
type Details struct {
	Rate    float64 // per second, between the two newest samples
	AvgRate float64 // per second, between the oldest and the newest
	Avg     float64 // of the samples
}

// Sum returns the Details of f. samples are in the order of Samples.
func Sum(samples []Sample, f Field) (d Details) {
	var total float64
	for i := range samples {
		total += float64(samples[i].Get(f))
	}
	if n := len(samples); n > 0 {
		d.Avg = total / float64(n)
		if n > 1 {
			d.Rate = rate(&samples[0], &samples[1], f)
			d.AvgRate = rate(&samples[0], &samples[n-1], f)
		}
	}
	return d
}

func rate(newer, older *Sample, f Field) float64 {
	return float64(newer.Get(f)-older.Get(f)) / newer.At.Sub(older.At).Seconds()
}
