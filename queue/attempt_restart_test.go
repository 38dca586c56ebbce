package queue_test

import (
	"testing"
	"testing/synctest"
	"time"

	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A dead letter that one of its queues lacks goes to that queue only, also after a restart.
// The names end with the message: after a rewind its dead letter is routed anew.
func TestDeadLetterHasRemainingQueues(t *testing.T) {
	for _, subscribed := range []*Subscribed{nil, {Stream: "s"}} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r := &queuetest.DeadLetterRig{Rig: rig}
			cfg := Config{Name: "q", Durable: true, Subscribed: subscribed}
			q := r.Open(cfg)
			answer := func(ok bool) {
				r.Arrived[len(r.Arrived)-1](ok)
				time.Sleep(2 * ProgressEvery * time.Millisecond)
				synctest.Wait()
			}
			m := queuetest.Message{Body: "m", Persistent: true}.Compose()
			defer m.Release(1)
			if subscribed == nil {
				queuetest.Apply(q, Publish(m, r, 0), Publish(m, r, 1))
			} else {
				r.Publish(1, 2, 20)
			}
			queuetest.Apply(q, Reject(r.Get(q), false))
			answer(true) // the first record is a snapshot, so the names get into a record of changes
			queuetest.Apply(q, Reject(r.Get(q), false))
			r.Want("at first the letter is for", r.Attempt.Remaining, "")
			r.Attempt.Remaining = "strict"
			answer(false)
			for _, ok := range []bool{false, false, true} {
				r.Restart()
				q, r.Attempt = r.Open(cfg), new(Attempt)
				q.Start()
				r.Want("ready after a restart", q.StatsSnapshot().Ready, "0")
				time.Sleep(ResendPauseMin * time.Millisecond)
				synctest.Wait()
				r.Want("after a restart the letter is for", r.Attempt.Remaining, "strict")
				answer(ok)
			}
			if subscribed == nil {
				return
			}
			if _, err := q.Rewind(t.Context(), Target{Offset: 1}, false); err != nil {
				t.Fatal(err)
			}
			r.Restart()
			q = r.Open(cfg)
			queuetest.Apply(q, Reject(r.Get(q), false))
			r.Want("after a rewind the letter is for", r.Attempt.Remaining, "")
			answer(true)
		})
	}
}
