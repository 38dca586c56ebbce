package clock

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A machine has a clock under test, and a wall clock that the test sets.
type machine struct {
	*testing.T
	clock
	elapsed, wrong time.Duration
}

func (m *machine) wall() time.Time { return m.start.Add(m.elapsed + m.wrong) }

// pass lets time pass, with a check every second. It returns the sum of the jumps, and how much steady time has passed.
func (m *machine) pass(d time.Duration) (jumps, steady time.Duration) {
	first := m.after(m.elapsed)
	for range d / time.Second {
		m.elapsed += time.Second
		jumps += m.check(m.elapsed, m.wall())
	}
	return jumps, m.after(m.elapsed).Sub(first)
}

func (m *machine) want(what string, got, want time.Duration) {
	m.Helper()
	if got != want {
		m.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestJump(t *testing.T) {
	for _, by := range []time.Duration{10 * time.Minute, -10 * time.Minute} {
		m := &machine{T: t, start: earliestValid.AddDate(1, 0, 0)}
		m.pass(time.Minute)
		m.wrong = by
		jump, steady := m.pass(slewAfter)
		m.want("jump", jump, by)
		m.want("the hour after it", steady, slewAfter)
		m.pass(time.Second)
		_, steady = m.pass(1000 * time.Second)
		m.want("1000 s of the correction", steady, 1000*time.Second+by/60)
		jump, _ = m.pass(slewRate * by.Abs())
		m.want("further jumps", jump, 0)
		m.want("offset in the end", m.wall().Sub(m.after(m.elapsed)), 0)
	}
}

func TestJumpThatIsUndone(t *testing.T) {
	m := &machine{T: t, start: earliestValid.AddDate(1, 0, 0), wrong: 24 * time.Hour}
	m.pass(slewAfter / 2)
	m.wrong = 0
	m.pass(2 * slewAfter)
	m.want("steady time since the start", m.after(m.elapsed).Sub(m.start), m.elapsed)
}

// A machine without a battery starts in 1970, and learns the time from the network.
func TestClockThatWasNotSet(t *testing.T) {
	m := &machine{T: t, start: time.Unix(0, 0)}
	m.wrong = earliestValid.AddDate(1, 0, 0).Sub(m.start)
	m.pass(time.Second)
	m.want("offset", m.wall().Sub(m.after(m.elapsed)), 0)
}

// The tests of other packages expect the steady time to be the time of their bubble.
func TestInBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Hour)
		if now := time.Now(); !Now().Equal(now) || !At(now).Equal(now) || Offset() != 0 {
			t.Errorf("got %v, want %v", Now(), now)
		}
	})
}

// The packages that have deadlines make no numbers of the wall clock.
func TestNoWallClock(t *testing.T) {
	wall := regexp.MustCompile(`time\.Now\(\)(\.Add\(.*\))?\.Unix|time\.(Since|Until)\(time\.Unix`)
	for _, dir := range []string{
		"queue", "internal/transport", "internal/protocol", "internal/protocol/amqp091",
		"internal/protocol/rabbitstream", "internal/observability/metrics",
	} {
		files, _ := filepath.Glob("../../../" + dir + "/*.go")
		if len(files) == 0 {
			t.Errorf("%s has no files", dir)
		}
		for _, name := range files {
			text, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			if use := wall.Find(text); use != nil && !strings.HasSuffix(name, "_test.go") {
				t.Errorf("%s has %s: use package clock", name, use)
			}
		}
	}
}
