package queue

import (
	"testing"
	"testing/synctest"
)

// An earlier version has stored only the names, and its message is ready again. They apply when the message dies again.
func TestDeadLetterHasRemainingQueuesByEarlierVersion(t *testing.T) {
	onStage(t, lettering(0), func(s *stage) {
		s.log.Prompt = true
		s.publish("m1")
		s.q.do(inTurn, func(int64) { s.q.state.openDedup().SetRemaining(1, "strict", true) })
		synctest.Wait()
		s.log.Commit()
		synctest.Wait()
		s.restart(*s.q.Config())
		s.consume(0)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		s.want("the letter is for", s.attempt.Remaining, "strict")
	})
}
