package stats

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/long"
)

// TestSeriesAgainstModel compares a track's samples with a list of all changes, within the resolution of the samples'
// tier.
func TestSeriesAgainstModel(t *testing.T) {
	for seed := range long.Rounds[uint64](5) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		var track Series
		history := map[Tick]Values{} // values at the beginning of each tick
		var v Values
		const begin = Tick(1_000_000 * 360) // a time at which buckets of all tiers begin
		now := begin
		for range 20_000 {
			history[now] = v
			if rnd.IntN(3) > 0 {
				for range rnd.IntN(3) { // several changes in one tick
					v[Publish] += int64(rnd.IntN(1000))
					v[Ready] = int64(rnd.IntN(1 << 30))
					if rnd.IntN(10) == 0 {
						v[WrittenBytes] += 1 << 40
					}
					track.Set(now, &v)
				}
			}
			if rnd.IntN(12) == 0 {
				track.compact(now, 24*time.Hour)
			}
			now++
		}
		now--
		for _, r := range []Range{
			{time.Minute, 5 * time.Second}, {10 * time.Minute, time.Minute}, {time.Hour, time.Minute},
			{8 * time.Hour, 10 * time.Minute}, {24 * time.Hour, 30 * time.Minute},
		} {
			samples := track.Samples(now, r)
			if want := int(r.Age/r.Incr) + 1; len(samples) != want {
				t.Fatalf("%v: %d samples, want %d", r, len(samples), want)
			}
			for _, s := range samples {
				if want := history[TickAt(s.At)]; s.Values != want {
					t.Fatalf("seed %d, %v: at %v\n%v, want\n%v", seed, r, now.Time().Sub(s.At), s.Values, want)
				}
			}
		}
		if n := track.compact(now, 24*time.Hour); n > 8<<10 {
			t.Errorf("a day takes %d bytes", n)
		}
	}
}

func TestLastInterval(t *testing.T) {
	var track Series
	v := Values{Publish: 10}
	track.Set(100, &v)
	lately := func(now Tick, want int64) {
		t.Helper()
		if c := track.LastInterval(now); c[Publish] != want {
			t.Errorf("at %d: %d in the last interval, want %d", now, c[Publish], want)
		}
	}
	lately(100, 0) // the interval is not over
	lately(101, 10)
	lately(102, 0)
	track.Add(101, &Values{Publish: 5})
	lately(101, 10)
	lately(102, 5)
	track.compact(102, time.Hour)
	lately(102, 5)
	lately(103, 0)
	l := Snapshot{Change: track.LastInterval(102)}
	if r := l.Rate(Publish); r != 1 {
		t.Errorf("%v a second, want 1", r)
	}
	if n := track.compact(102+ticks(2*time.Hour), time.Hour); n != 0 {
		t.Errorf("%d bytes are left of what is forgotten", n)
	}
	if c, _ := track.Set(5000, &v); c[Publish] != -5 {
		t.Errorf("a track without a past has forgotten the present: %d", c[Publish])
	}
}

// TestRangeIsBounded checks that the size of a response is limited for any request.
func TestRangeIsBounded(t *testing.T) {
	for _, r := range []Range{{}, {-1, -1}, {1 << 62, 1}, {1 << 62, 1 << 62}, {time.Hour, 0}} {
		if n := len(new(Series).Samples(TickAt(time.Now()), r)); n < 1 || n > samplesMax+1 {
			t.Errorf("%v: %d samples", r, n)
		}
	}
	new(Series).Samples(0, Range{time.Hour, time.Minute}) // in 1970
}

func TestSum(t *testing.T) {
	at := time.Unix(1000, 0)
	samples := []Sample{
		{at, Values{Ready: 5, Unacked: 5}},
		{at.Add(-5 * time.Second), Values{}},
		{at.Add(-10 * time.Second), Values{}},
		{at.Add(-15 * time.Second), Values{}},
	}
	if d := Sum(samples, Messages); d != (Details{Rate: 2, AvgRate: 10.0 / 15, Avg: 2.5}) {
		t.Errorf("%+v", d)
	}
	if d := Sum(samples[:1], Messages); d != (Details{Avg: 10}) {
		t.Errorf("%+v", d)
	}
}
