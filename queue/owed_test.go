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

// A subscription keeps the message, and the names of the queues that lack its dead letter, through restarts. The names
// end with the message: after a rewind its dead letter is routed anew.
func TestDeadLetterOfSubscriptionIsOwed(t *testing.T) {
	for _, purge := range []bool{false, true} {
		withStream(t, func(stream *streamRig) {
			r := &letterRig{streamRig: stream}
			cfg := Config{Name: "sub", Durable: true, Subscribed: &Subscribed{Stream: "s"}}
			q := r.open(cfg)
			reject := func(what, owed string) {
				t.Helper()
				apply(q, Reject(r.get(q), false))
				r.want(what, r.attempt.Owed, owed)
			}
			answer := func(ok bool) {
				r.arrived[len(r.arrived)-1](ok)
				time.Sleep(2 * journalEvery * time.Millisecond)
				synctest.Wait()
			}
			restart := func() {
				r.restart()
				q = r.open(cfg)
			}
			r.publish(1, 2, 20)
			reject("at first", "")
			answer(true) // the first record is a snapshot, so the names get into a record of changes
			reject("at first", "")
			r.attempt.Owed = "strict"
			answer(false)
			for range 2 {
				restart()
				r.want("after a restart", r.place(q), "1 ready from 1, 0 skipped")
				reject("after a restart the letter is for", "strict")
				answer(false)
			}
			if restart(); purge {
				q.Purge()
			} else {
				reject("at last", "strict")
				answer(true)
			}
			if _, err := q.Rewind(t.Context(), Target{Offset: 1}, false); err != nil {
				t.Fatal(err)
			}
			restart()
			reject("after a rewind the letter is for", "")
			answer(true)
		})
	}
}
