package diagnosis

import (
	"time"

	"github.com/warrenmq/warren/internal/broker/totals"
)

// This file compares a pass with the passes before it. A record survives only if each pass asks for it again, so a
// condition that has ended needs no clean-up.

// A subject identifies a condition across passes.
type subject struct {
	check           *Check
	vhost, name, id string
}

// A record is what the next pass needs to know of a condition. The function that makes a record defines its numbers.
type record struct {
	since, at   time.Time
	mark, level uint64
	start       uint64
	reported    bool
	sample      *totals.Unroutable // see pass.checkExchanges
}

// recordsMax limits the records of each scope. Further subjects get no finding until others have recovered.
const recordsMax = 10_000

// remember keeps r for the next pass, and reports whether there was room.
func (p *pass) remember(s subject, r record) bool {
	in := scope{s.check, s.vhost}
	if p.recorded[in] == recordsMax {
		return false
	}
	p.recorded[in]++
	p.next[s] = r
	return true
}

// lasts returns since when every pass has seen a condition with the same mark, and whether that is the threshold or
// longer. A mark is a number that changes with any progress.
func (p *pass) lasts(s subject, mark uint64) (since time.Time, long bool) {
	r, known := p.records[s]
	if !known || r.mark != mark {
		r = record{since: p.now, mark: mark}
	}
	p.remember(s, r)
	return r.since, p.now.Sub(r.since) >= p.threshold
}

// lately is how long a finding about an event stays after the last event.
func (p *pass) lately() time.Duration { return 2 * p.threshold }

// rises returns by how much a counter has risen lately, and since when.
func (p *pass) rises(s subject, counter uint64) (increase uint64, since time.Time) {
	if counter == 0 {
		return 0, since
	}
	r := p.records[s] // mark is the counter; level is the counter before since; at is the time of the last increase
	if counter < r.mark {
		r = record{} // the object has been declared again
	}
	if p.now.Sub(r.at) > p.lately() {
		r.level, r.since = r.mark, p.previous
	}
	if counter > r.mark {
		r.mark, r.at = counter, p.now
	}
	if !p.remember(s, r) {
		return 0, since
	}
	return r.mark - r.level, r.since
}

// recurs returns by how much a counter has risen without a pause as long as the threshold, and since when.
func (p *pass) recurs(s subject, counter uint64) (increase uint64, since time.Time) {
	r, known := p.records[s] // mark is the counter; level is the counter at since; at is the time of the last increase
	switch {
	case !known || counter < r.mark || counter == r.mark && p.now.Sub(r.at) >= p.threshold:
		r = record{since: p.now, mark: counter, level: counter}
	case counter > r.mark:
		r.mark, r.at = counter, p.now
	}
	p.remember(s, r)
	return r.mark - r.level, r.since
}

// lags reports whether readers fall behind. end counts the messages that have arrived, and backlog is the part of these
// messages that waits. Readers fall behind if a message has waited for the threshold while the backlog has not shrunk.
// So readers do not lag while they work off a burst. grown is the increase of the backlog.
func (p *pass) lags(s subject, end, backlog uint64) (since time.Time, grown uint64, lagging bool) {
	if backlog == 0 {
		return since, 0, false
	}
	r, known := p.records[s] // mark and level are end and backlog at the time at; start is the backlog at since
	fresh := record{since: p.now, at: p.now, mark: end, level: backlog, start: backlog}
	late := p.now.Sub(r.at) >= p.threshold
	switch {
	case !known || backlog < r.level || end < r.mark:
		r = fresh
	case end < r.mark+backlog: // a message that waited at r.at still waits
		r.reported = r.reported || late
	case late && r.reported:
		r.at, r.mark, r.level = p.now, end, backlog
	default:
		r = fresh
	}
	p.remember(s, r)
	return r.since, backlog - r.start, r.reported
}

// outpaces reports whether the counter a has risen steadily for the threshold: at least once a second, and more than
// twice as fast as the counter b.
func (p *pass) outpaces(s subject, a, b uint64) (since time.Time, long bool) {
	r, known := p.records[s] // mark and level are a and b at the time at
	elapsed := p.now.Sub(r.at)
	switch {
	case !known || a < r.mark || b < r.level:
		r = record{since: p.now, at: p.now, mark: a, level: b}
	case elapsed < p.threshold/4: // too short for a rate
	case a-r.mark > 2*(b-r.level) && float64(a-r.mark) >= elapsed.Seconds():
		r.at, r.mark, r.level = p.now, a, b
	default:
		r = record{since: p.now, at: p.now, mark: a, level: b}
	}
	p.remember(s, r)
	return r.since, r.at.Sub(r.since) >= p.threshold
}
