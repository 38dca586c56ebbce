package queue

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
)

// selecting adds a consumer with a selector, and one prefetch slot.
func (s *stage) selecting(text string) *Consumer {
	c := &Consumer{Session: s.sess, Prefetch: 1, Args: amqp.Table{{Name: selectorArgument, Value: text}}}
	if err := s.q.Consume(c, func() {}); err != nil {
		s.Fatal(err)
	}
	synctest.Wait()
	return c
}

// A selection's turn to read may come when it needs no read any more. Then it is the next one's turn.
func TestSelectionPassesItsReadOn(t *testing.T) {
	onStage(t, NoSettings(), func(s *stage) {
		s.publish("x", "x", "x", "a1/1", "a2/1", "b/2")
		s.log.Commit()
		s.selecting("JMSPriority = 1")
		s.settleDown()
		s.selecting("JMSPriority = 2")
		for s.q.state.selections.used[1].cursors[0].next < 5 { // until its read of a2 is in flight
			s.log.Answer()
			synctest.Wait()
		}
		s.q.Cancel(s.selecting("JMSPriority = 1"))
		s.settleDown()
		s.want("delivered", strings.Join(s.sess.got, " "), "a1 b")
	})
}
