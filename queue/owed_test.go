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
			if r.done[2](!purge); purge {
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

// So does a dead letter. Its message is ready again after a restart, and may die again.
func TestDeadLetterIsOwed(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		reject := func() {
			s.settleDown()
			s.settle(func(h Handle) Event { return Reject(h, false) })
			s.settleDown()
		}
		s.publish("m1", "m2")
		s.log.commit()
		s.consume(0)
		reject()
		s.attempt.Owed = "strict"
		s.arrived[0](false)
		s.ready()
		s.log.commit()
		time.Sleep(strayFirst * time.Millisecond)
		s.settleDown()
		s.want("the repeat is for", s.attempt.Owed, "strict")

		s.log.prompt = true
		s.restart(s.q.cfg)
		s.sess.all = nil
		s.consume(0)
		reject()
		s.want("after a restart m1 is for", s.attempt.Owed, "strict")
		s.arrived[2](true)
		reject()
		s.want("m2 is for", s.attempt.Owed, "")
		if d := s.q.state.dedup; d != nil && d.owed != nil {
			t.Errorf("still owed: %v", d.owed)
		}
	})
}
