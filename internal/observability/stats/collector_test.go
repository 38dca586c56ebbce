package stats

import (
	"testing"
	"time"
)

// TestForget checks that Forget keeps the current values, and deletes their history: they appear to have been
// constant.
func TestForget(t *testing.T) {
	var c Collector
	at := time.Unix(1_000_000, 0)
	c.Advance(at)
	m := NewMember(time.Hour, nil)
	for range 20 {
		c.Add(m, &Values{Publish: 10})
		at = at.Add(Interval)
		c.Advance(at)
	}
	oldest := func() int64 {
		l := m.Snapshot(c.Now())
		s := l.Samples(Range{Age: time.Minute, Incr: Interval})
		return s[len(s)-1].Values[Publish]
	}
	if n := oldest(); n != 80 {
		t.Errorf("a minute ago it was %d, want 80", n)
	}
	c.Forget()
	if n, now := oldest(), m.Snapshot(c.Now()); n < 190 || now.Values[Publish] != 200 {
		t.Errorf("after Forget it was %d a minute ago and is %d, want 190 or more and 200", n, now.Values[Publish])
	}
}
