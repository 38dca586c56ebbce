package transport

import (
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/warrenmq/warren/internal/logging"
)

// floods limits logging when a client is refused repeatedly, so that the log stays readable and does not fill the disk.
// In each window the first few occurrences of each error from a host are logged, followed by one line with the number
// of the rest.
type floods struct {
	mu    sync.Mutex // guards the fields below
	hosts map[string]*flood
}

type flood struct {
	since  int64          // Unix nanoseconds
	times  map[string]int // lines logged, by error text
	logged int
	held   int // lines suppressed
	last   string
}

const (
	floodWindow = time.Minute
	floodSame   = 3    // lines per window for one error
	floodAll    = 100  // lines per window for one host
	floodHosts  = 1000 // hosts tracked separately; the rest share one entry
)

// allow reports whether the error what, of a client on host, should be logged. now is in Unix nanoseconds.
func (f *floods) allow(host, what string, now int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.hosts == nil {
		f.hosts = map[string]*flood{}
	}
	h := f.hosts[host]
	if h == nil && len(f.hosts) >= floodHosts {
		host = "other hosts"
		h = f.hosts[host]
	}
	if h == nil {
		h = &flood{since: now, times: map[string]int{}}
		f.hosts[host] = h
	}
	if h.logged >= floodAll || h.times[what] >= floodSame {
		h.held++
		h.last = what
		return false
	}
	h.times[what]++
	h.logged++
	return true
}

// sweep ends the windows that have expired, and logs how many lines were suppressed in each.
func (f *floods) sweep(now int64, log *slog.Logger) {
	var held []string
	f.mu.Lock()
	for host, h := range f.hosts {
		if now-h.since < int64(floodWindow) {
			continue
		}
		delete(f.hosts, host)
		if h.held > 0 {
			held = append(held, fmt.Sprintf(
				"%d more errors of connections from %s were not logged in the last minute, the last of them: %s",
				h.held, host, logging.Clean(h.last)))
		}
	}
	f.mu.Unlock()
	for _, text := range held {
		log.Warn(text)
	}
}
