package perf

import "time"

// start is the origin of all times in this package.
var start = time.Now()

// now returns the monotonic time in nanoseconds since start. It is never 0.
func now() int64 { return int64(time.Since(start)) + 1 }

// A pace computes when messages are due at a constant rate.
type pace struct {
	gap   float64 // nanoseconds between two messages; 0: no limit
	start int64
}

// newPace returns the pace of producer id of cfg, for a run that begins at the given time. The producers take turns, so
// that the messages of all producers together are evenly spaced too.
func newPace(cfg *Config, id int, begin int64) pace {
	if cfg.Rate == 0 {
		return pace{}
	}
	step := 1e9 / cfg.Rate
	return pace{gap: step * float64(cfg.Producers), start: begin + int64(step*float64(id))}
}

// dueAt returns the time at which message n is due.
func (p *pace) dueAt(n int64) int64 { return p.start + int64(float64(n)*p.gap) }

// due returns the number of messages that are due at a time, when sent have been sent.
func (p *pace) due(at, sent int64) int64 {
	if at < p.start {
		return 0
	}
	return int64(float64(at-p.start)/p.gap) + 1 - sent
}
