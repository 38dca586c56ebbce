package queue

import (
	"testing"
	"testing/synctest"
	"time"
)

// A delayed message that one of its queues lacks goes to that queue only, also after a restart.
func TestDelayedMessageIsOwed(t *testing.T) {
	for _, purge := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newWaitingRoom(t)
			r.passing(false)
			r.publish("a", 100)
			r.want("at first", r.after(200*time.Millisecond), "a@101")
			r.attempts[0].Owed = "strict"
			r.done[0](false)
			r.want("the repeat", r.after(time.Second), "a@1200 again to strict")
			r.done[1](false)
			r.after(0)
			r.restart()
			r.want("after a restart", r.after(0), "a@1200 to strict")
			r.done[2](!purge)
			if purge {
				r.after(0)
				r.h.Purge()
			}
			r.want("afterwards", r.after(time.Minute), "")
			if n, _ := r.log.Count(0, ^uint64(0)); n != 0 {
				t.Errorf("%d records are left in the log", n)
			}
			r.h.Remove()
		})
	}
}

// An earlier version has stored only the names, and its message is ready again. They apply when the message dies again.
func TestDeadLetterIsOwedByEarlierVersion(t *testing.T) {
	onStage(t, lettering(0), func(s *stage) {
		s.log.Prompt = true
		s.publish("m1")
		s.q.do(inTurn, func(int64) { s.q.state.owe(1, "strict") })
		synctest.Wait()
		s.log.Commit()
		synctest.Wait()
		s.restart(s.q.cfg)
		s.consume(0)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.want("the letter is for", s.attempt.Owed, "strict")
	})
}
