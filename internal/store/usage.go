package store

import "time"

// liveBytes returns the bytes that a copy of f's live messages would need. For shared bodies it is an upper bound: see
// measure.
func (f *file) liveBytes() int64 {
	if f.count.Load() == 0 {
		return 0
	}
	return f.live.Load() + f.bodies.Load()
}

// A measurement says when the cleaner last updated file.bodies.
type measurement struct {
	count int64 // of live messages
	at    time.Time
}

// measure updates the bytes of the bodies that live messages refer to, for files that the committer has left. A
// settlement does not know whether its message was the last one of a body, so measure has to read the footer. To bound
// that work it waits until an eighth of a file's messages are gone, or Options.RestDelay has passed.
func (s *cleaner) measure(files []*file) {
	now := time.Now()
	for _, f := range files {
		count, last := f.count.Load(), f.measured
		if f.bodies.Load() == 0 || count == 0 || count == last.count {
			continue
		}
		if due := last.at.Add(s.opt.RestDelay); count > last.count-last.count/8 && now.Before(due) {
			s.cleanAt = earlier(s.cleanAt, due)
			continue
		}
		if bodies, err := s.eachLive(f, func(*Queue, *entry) {}); err == nil { // otherwise the upper bound stays
			f.bodies.Store(bodies)
		}
		f.measured = measurement{count, now}
	}
}

// A restTimer tells since when the log has had the same newest sealed segment.
type restTimer struct {
	segment uint64 // id
	since   time.Time
}

// restDead is the number of segments' worth of dead bytes from which a log at rest shrinks. With less, a slow flow of
// messages would be copied segment by segment, just before its consumers get to it.
const restDead = 2

// shrinksAtRest reports whether the sealed segments in log are mostly dead, and the log is at rest. A busy log waits
// for Options.LogMax instead, which gives messages time to be settled before they are copied.
func (s *cleaner) shrinksAtRest(log []*file) bool {
	if len(log) == 0 {
		return false
	}
	now := time.Now()
	if newest := log[len(log)-1].id; newest != s.rest.segment {
		s.rest = restTimer{newest, now}
	}
	var live int64
	for _, f := range log {
		live += f.liveBytes()
	}
	if deadBytes(log) < max(live, restDead*s.opt.SegmentSize) {
		return false
	}
	due := s.rest.since.Add(s.opt.RestDelay)
	if now.Before(due) {
		s.cleanAt = earlier(s.cleanAt, due)
	}
	return !now.Before(due)
}
