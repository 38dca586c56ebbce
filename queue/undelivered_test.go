package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A dead letter that its destination could not store is sent again after a while. Those of one round keep their
// order.
func TestDeadLetterIsSentAgain(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		// sent returns the dead letters that go out some milliseconds later. Those in lost cannot be kept.
		sent := func(wait int, lost string) string {
			s.ready()                                          // the queue's timer fires after what was done before
			time.Sleep(time.Duration(wait) * time.Millisecond) // in a bubble
			for s.settleDown(); len(s.arrived) > 0; s.settleDown() {
				name, _, _ := strings.Cut(s.dead[len(s.dead)-len(s.arrived)], ":")
				arrived := s.arrived[0]
				s.arrived = s.arrived[1:]
				arrived(!strings.Contains(lost, name))
			}
			out := strings.Join(s.dead, " ")
			s.dead = nil
			return out
		}
		s.publish(names(5)...) // some of which are on disk only
		s.log.Commit()
		s.consume(0)
		s.settleDown()
		for range 4 {
			s.settle(func(h Handle) Event { return Reject(h, false) })
		}
		s.want("at first", sent(0, "m1 m2 m4"), "m1:rejected m2:rejected m3:rejected m4:rejected")
		s.want("before the pause is over", sent(resendPauseMin-1, ""), "")
		s.want("in the first round", sent(1, "m2 m4"), "m1:rejected m2:rejected m4:rejected")
		s.want("after a round with progress", sent(resendPauseMin, "m2 m4"), "m2:rejected m4:rejected")
		s.want("before the next pause is over", sent(2*resendPauseMin-1, ""), "")
		if _, err := s.q.Purge(); err != nil { // they are not of the queue any more
			s.Error(err)
		}
		if _, err := s.q.Delete(false, true); err == nil {
			s.Error("the queue is empty for who deletes it")
		}
		s.want("in the next round", sent(1, ""), "m2:rejected m4:rejected")
		s.want("when all are safe", sent(100*resendPauseMax, ""), "")
		s.settle(Ack)
		s.log.Commit()
		s.q.Leave(s.sess)
		synctest.Wait() // the changelog ends after the answer
		s.want("in the log", s.log.Bodies(), "")
		if s.q.state.undelivered != nil {
			t.Error("the queue still has something to send")
		}
	})
}

// The pause does not grow without end.
func TestDeadLetterIsSentForever(t *testing.T) {
	set := NoSettings()
	set.DeadLetter, set.DLX = true, "dlx"
	onStage(t, set, func(s *stage) {
		s.log.Prompt = true
		s.publish("m1")
		s.log.Commit()
		s.consume(0)
		s.settle(func(h Handle) Event { return Reject(h, false) })
		const hour = time.Hour / time.Millisecond
		for end := time.Now().Add(time.Hour); time.Now().Before(end); {
			synctest.Wait()
			all := s.arrived
			s.arrived = nil
			for _, arrived := range all {
				arrived(false)
			}
			s.ready() // the queue's timer fires after what was done before
			time.Sleep(time.Millisecond * resendPauseMin)
		}
		synctest.Wait()
		if n := len(s.dead); n < int(hour/resendPauseMax)-2 || n > int(hour/resendPauseMax)+10 {
			t.Errorf("%d times in an hour", n)
		}
	})
}

// A transient message stays in memory if the log cannot store it.
func TestWaitingDeadLetterSurvivesFailedWrite(t *testing.T) {
	set := lettering(0)
	set.AtLeastOnce, set.TTL = true, 0
	onStage(t, set, func(s *stage) {
		m := messageSpec{body: "m"}.message()
		apply(s.q, Publish(m, nil, 0))
		m.Release(1)
		if _, err := s.q.Delete(false, true); err == nil {
			t.Fatal("a queue with a letter in flight counts as empty")
		}
		s.arrived[0](false)
		synctest.Wait()
		s.log.Fail()
		time.Sleep(2 * resendPauseMin * time.Millisecond)
		s.settleDown()
		s.want("letters", strings.Join(s.dead, " "), "m:expired m:expired")
		s.arrived[1](true)
		if st, _ := s.q.Stats(); st.DeadLetters != (DeadLetterStats{}) {
			t.Errorf("in the end: %+v", st.DeadLetters)
		}
	})
}

func lettering(keep time.Duration) Settings {
	set := NoSettings()
	set.DeadLetter, set.KeepAcked = true, keep
	return set
}

func apply(q *Queue, events ...Event) {
	q.Submit(events)
	synctest.Wait()
}
