package stats

import (
	"sync"
	"time"
)

// Interval is the resolution of the history, and the period for which rates are computed.
const Interval = 5 * time.Second

// A Tick is the number of an interval since 1970.
type Tick uint32

// TickAt returns the interval that contains t.
func TickAt(t time.Time) Tick { return Tick(t.UnixNano() / int64(Interval)) }

// Time returns the start of the interval.
func (t Tick) Time() time.Time { return time.Unix(0, int64(t)*int64(Interval)) }

func ticks(d time.Duration) Tick { return Tick(d / Interval) }

// tiers define the resolution of the history by its age. They are those of RabbitMQ, and serve the charts of its web
// pages.
var tiers = [...]struct{ age, step Tick }{
	{ticks(10 * time.Minute), 1},
	{ticks(time.Hour), ticks(time.Minute)},
	{ticks(8 * time.Hour), ticks(10 * time.Minute)},
	{ticks(24 * time.Hour), ticks(30 * time.Minute)},
}

// A Series contains an object's values and the history of their changes. Its methods may be called by any goroutine.
// The zero value is ready for use.
type Series struct {
	mu     sync.Mutex // guards the fields below
	last   sparse     // current values
	open   record     // changes in the latest tick with any changes
	log    []byte     // encoded records before open, the oldest first
	end    Tick       // tick of the last record in log
	newest int32      // start of the last record in log
}

// Set records the current values, and returns the change since the last call. past reports whether there are old
// records for compact.
func (t *Series) Set(now Tick, v *Values) (change Values, past bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change = *v
	t.last.addTo(&change, -1)
	return change, t.add(now, &change)
}

// Add records a change of the values.
func (t *Series) Add(now Tick, change *Values) (past bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.add(now, change)
}

func (t *Series) add(now Tick, change *Values) (past bool) {
	if now > t.open.at { // if the clock is set back, changes count for the latest tick
		t.seal()
		t.open.at = now
	}
	t.last.add(change)
	t.open.add(change)
	return len(t.log) > 0
}

// seal appends the open record to the log.
func (t *Series) seal() {
	if len(t.open.values) > 0 {
		t.newest = int32(len(t.log))
		t.log = t.open.append(t.log, t.end)
		t.end = t.open.at
		t.open.clear()
	}
}

// compact deletes records that are older than keep, and merges others to the resolution for their age. It returns the
// number of bytes that the history still takes, 0 if none is left.
func (t *Series) compact(now Tick, keep time.Duration) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open.at < now {
		t.seal()
	}
	old := t.log
	t.log, t.end, t.newest = nil, 0, 0
	var r, joined record
	out := make([]byte, 0, len(old)+len(old)/8+16)
	flush := func() {
		if len(joined.values) > 0 {
			t.newest = int32(len(out))
			out = joined.append(out, t.end)
			t.end = joined.at
			joined.clear()
		}
	}
	for at := Tick(0); len(old) > 0; {
		old = r.next(old, at)
		at = r.at
		from, ok := r.at.coarse(now, ticks(keep))
		if !ok {
			continue
		}
		if from != joined.at {
			flush()
			joined.at = from
		}
		var v Values
		r.addTo(&v, 1)
		joined.add(&v)
	}
	flush()
	if len(out) > 0 {
		t.log = out
	}
	return len(out) + 8*len(t.open.values)
}

// coarse returns the first tick of the period into which t is merged at its age. ok is false if the record is to be
// deleted.
func (t Tick) coarse(now, keep Tick) (first Tick, ok bool) {
	age := now - min(t, now)
	for _, tier := range tiers {
		if age <= tier.age+tier.step { // the oldest sample may be one step older
			return t - t%tier.step, age <= keep+tier.step
		}
	}
	return 0, false
}

// LastInterval returns the change in the last complete interval.
func (t *Series) LastInterval(now Tick) (change Values) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.open.at == now-1 && len(t.open.values) > 0:
		t.open.addTo(&change, 1)
	case t.end == now-1 && len(t.log) > 0:
		var r record
		r.next(t.log[t.newest:], 0)
		r.addTo(&change, 1)
	}
	return change
}
