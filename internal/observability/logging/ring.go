package logging

import "sync"

// The ring's capacity. It drops lines when either limit is exceeded.
const (
	ringLines = 1000
	ringBytes = 1 << 20
)

// A ring keeps the most recent lines.
type ring struct {
	mu    sync.Mutex // guards the fields below
	lines [][]byte   // oldest first
	bytes int
}

// add appends line. The caller must not change it any more.
func (r *ring) add(line []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, line)
	r.bytes += cap(line)
	for len(r.lines) > 1 && (len(r.lines) > ringLines || r.bytes > ringBytes) {
		r.bytes -= cap(r.lines[0])
		r.lines[0] = nil
		r.lines = r.lines[1:]
	}
}

func (r *ring) last(n int) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	n = max(0, min(n, len(r.lines)))
	out := make([]string, n)
	for i, line := range r.lines[len(r.lines)-n:] {
		out[i] = string(line)
	}
	return out
}
