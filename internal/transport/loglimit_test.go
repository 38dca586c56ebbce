package transport

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// A repeated error from a host is logged a few times, followed by one line with the number of the rest.
func TestLogLimiter(t *testing.T) {
	var f logLimiter
	const tries = 20
	logged := 0
	for range tries {
		if f.allow("10.0.0.7", "wrong\npassword", 0) {
			logged++
		}
	}
	var b bytes.Buffer
	log := slog.New(slog.NewTextHandler(&b, nil))
	f.sweep(int64(logWindow)-1, log)
	if logged != linesPerError || b.Len() > 0 {
		t.Errorf("%d lines in the window, and\n%s", logged, &b)
	}
	f.sweep(int64(logWindow), log)
	f.sweep(2*int64(logWindow), log)
	want := fmt.Sprintf("%d more errors of connections from 10.0.0.7 were not logged in the last minute, "+
		"the last of them: wrong", tries-linesPerError)
	if got := b.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %s", got, want)
	}
}

// Memory and log output are bounded, however many hosts cause however many errors.
func TestLogLimiterIsBounded(t *testing.T) {
	var f logLimiter
	logged := 0
	for host := range 2 * hostsMax {
		for what := range 3 {
			if f.allow(fmt.Sprint(host), fmt.Sprint(what), 0) {
				logged++
			}
		}
	}
	if want := hostsMax*3 + linesPerHost; len(f.hosts) > hostsMax+1 || logged > want {
		t.Errorf("%d hosts, %d lines, want %d at most", len(f.hosts), logged, want)
	}
	for what := range 2 * linesPerHost {
		f.allow("0", fmt.Sprint("different ", what), 0)
	}
	if n := len(f.hosts["0"].times); n > linesPerHost {
		t.Errorf("%d things are remembered of one host", n)
	}
}
