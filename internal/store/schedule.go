package store

import "time"

// A schedule is the input from which the committer chooses its next task. The times are the deadlines of deferred work;
// zero means that there is none.
type schedule struct {
	work    bool // there is data to write
	urgent  bool // a publisher or a Sync call waits for the write
	closing bool // the store is closing: nothing is deferred any more

	settleAt  time.Time // write the settlements that wait for messages to share a commit with
	pollAt    time.Time // poll the queues whose messages linger or may wait
	syncAt    time.Time // sync the data that was written without a sync
	releaseAt time.Time // release memory, see Store.releaseIdle
	probeAt   time.Time // retry a failed disk; until then only messages and syncs are handled, by failing them
}

// A task is a step of the committer.
type task uint8

const (
	taskWait task = iota // sleep until there is urgent work, or until a deadline
	taskWrite
	taskSync
	taskReleaseIdle
	taskProbe
	taskFinish
)

// next returns the task to run now and, for taskWait, the deadline.
func (s *schedule) next(now time.Time) (what task, until time.Time) {
	due := func(at time.Time) bool { return !at.IsZero() && !now.Before(at) }
	broken := !s.probeAt.IsZero() && now.Before(s.probeAt)
	switch {
	case due(s.releaseAt):
		return taskReleaseIdle, now
	case s.urgent, s.work && !broken && (s.closing || due(s.settleAt)), due(s.pollAt):
		return taskWrite, now
	case s.closing:
		return taskFinish, now
	case due(s.syncAt):
		return taskSync, now
	case due(s.probeAt) && !s.work:
		return taskProbe, now
	}
	until = now.Add(time.Hour)
	for _, at := range [...]time.Time{s.settleAt, s.pollAt, s.syncAt, s.releaseAt} {
		if !at.IsZero() && at.Before(until) {
			until = at
		}
	}
	if broken {
		until = earlier(s.probeAt, s.pollAt) // an earlier attempt would fail again, but publishers need their answers
	}
	return taskWait, until
}
