package transport

import (
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/observability/logging"
)

// logLimiter limits logging when a client is refused repeatedly, so that the log stays readable and does not fill the
// disk. In each window the first few occurrences of each error from a host are logged, followed by one line with the
// number of the rest.
type logLimiter struct {
	mu    sync.Mutex // guards the fields below
	hosts map[string]*hostErrors
}

type hostErrors struct {
	since      int64          // Unix nanoseconds
	times      map[string]int // lines logged, by error text
	logged     int
	suppressed int // lines
	last       string
}

const (
	logWindow     = time.Minute
	linesPerError = 3    // lines per window for one error
	linesPerHost  = 100  // lines per window for one host
	hostsMax      = 1000 // hosts tracked separately; the rest share one entry
)

// allow reports whether the error what, of a client on host, should be logged. now is in Unix nanoseconds.
func (l *logLimiter) allow(host, what string, now int64) bool {
	what = strings.Clone(logging.Clean(what)) // it is kept for a minute
	l.mu.Lock()
	defer l.mu.Unlock()
	h := l.hosts[host]
	if h == nil && len(l.hosts) >= hostsMax {
		host = "other hosts"
		h = l.hosts[host]
	}
	if h == nil {
		h = &hostErrors{since: now, times: map[string]int{}}
		container.Put(&l.hosts, host, h)
	}
	if h.logged >= linesPerHost || h.times[what] >= linesPerError {
		h.suppressed++
		h.last = what
		return false
	}
	h.times[what]++
	h.logged++
	return true
}

// sweep ends the windows that have expired, and logs how many lines were suppressed in each.
func (l *logLimiter) sweep(now int64, log *slog.Logger) {
	var summaries []string
	l.mu.Lock()
	for host, h := range l.hosts {
		if now-h.since < int64(logWindow) {
			continue
		}
		delete(l.hosts, host)
		if h.suppressed > 0 {
			summaries = append(summaries, fmt.Sprintf(
				"%d more errors of connections from %s were not logged in the last minute, the last of them: %s",
				h.suppressed, host, h.last))
		}
	}
	l.mu.Unlock()
	for _, text := range summaries {
		log.Warn(text)
	}
}
