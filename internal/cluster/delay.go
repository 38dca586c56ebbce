package cluster

import "time"

// delayedFrames plans the write of the frames that have an amqp.NodeFrame.Delay. At low rates a write, and the wake-ups
// at both ends, cost more CPU than everything else that happens to a frame. The link's mu guards the fields.
type delayedFrames struct {
	lastWrite time.Time // when the writer last took frames
	due       time.Time // when the delayed frames have to leave; zero if there are none
	timer     *time.Timer
	timerAt   time.Time // when timer fires; zero if it is not armed
}

// delay plans a write for d after the last write, and reports whether the frames in l.out may wait for that write.
// l.mu is held, as for armTimer.
func (l *link) delay(d time.Duration) bool {
	if len(l.out.short) >= pieceSize || len(l.out.long) > 0 || len(l.deferred.turns) > 0 {
		return false
	}
	f := &l.delayed
	due := f.lastWrite.Add(d)
	if !f.due.IsZero() && !due.Before(f.due) {
		return true
	}
	f.due = due
	return l.armTimer()
}

// armTimer makes the timer fire no later than the delayed frames are due. The result is false if they are due already.
func (l *link) armTimer() bool {
	f := &l.delayed
	wait := time.Until(f.due)
	switch {
	case wait <= 0:
		return false
	case !f.timerAt.IsZero() && !f.timerAt.After(f.due):
		return true
	case f.timer == nil:
		f.timer = time.AfterFunc(wait, l.wakeIfDue)
	default:
		f.timer.Reset(wait)
	}
	f.timerAt = f.due
	return true
}

// wakeIfDue is the timer's function.
func (l *link) wakeIfDue() {
	l.mu.Lock()
	l.delayed.timerAt = time.Time{}
	due := l.why == nil && !l.delayed.due.IsZero() && !l.armTimer()
	l.mu.Unlock()
	if due {
		l.wakeWriter()
	}
}

// written records that the writer has taken the link's batch, and whether the batch had frames. The timer stays armed,
// because each change of a timer may wake a thread.
func (f *delayedFrames) written(some bool) {
	if some {
		f.lastWrite, f.due = time.Now(), time.Time{}
	}
}

func (f *delayedFrames) stop() {
	if f.timer != nil {
		f.timer.Stop()
	}
}
