package queue

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// A publish to a deleted queue is confirmed as if it had been consumed, unless its role forbids that.
func TestPublishToDeletedQueue(t *testing.T) {
	for name, end := range map[string]func(*Queue){
		"here":        func(q *Queue) { q.Delete(false, false) },
		"served here": func(q *Queue) { q.Remove() },
		"elsewhere":   func(q *Queue) { q.Follow(nil); q.Remove() },
	} {
		synctest.Test(t, func(t *testing.T) {
			s := newStage(t, NoSettings(), nil)
			m := messageSpec{body: "m", key: "q"}.message()
			defer m.Release(1)
			end(s.q)
			s.q.Submit([]Event{Publish(m, s, 1), PublishNeeded(m, s, 2)})
			synctest.Wait() // the runner of the deletion may still be active, and then takes the publishes
			s.want(name, strings.Join(s.outcomes, " "), "ack nack")
		})
	}
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, NoSettings(), nil)
		m := messageSpec{body: "m", key: "q"}.message()
		defer m.Release(1)
		s.q.Follow(nil)
		s.q.Post(Publish(m, s, 1)) // which does not wait for room
		s.q.Post(PublishNeeded(m, s, 2))
		synctest.Wait()
		s.want("while it waits for a leader", strings.Join(s.outcomes, " "), "")
		s.q.Remove()
		synctest.Wait()
		s.want("deleted meanwhile", strings.Join(s.outcomes, " "), "ack nack")
	})
}

// An uncommitted message prevents a deletion with if-empty.
func TestNotEmptyWithUncommitted(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, _ *atomic.Uint32) {
		if err := s.q.Consume(&Consumer{Session: s.sess, Tag: "c", NoAck: true}, func() {}); err != nil {
			t.Fatal(err)
		}
		s.publish("m1")
		deleted := make(chan error, 1)
		go func() { // ends when m1 is committed
			_, err := s.q.Delete(false, true)
			deleted <- err
		}()
		s.publish("m2")
		s.q.handler().Durable(1)
		if err := <-deleted; err == nil || !strings.Contains(err.Error(), "not empty") {
			t.Errorf("a queue is deleted that was to get a message: %v", err)
		}
		s.log.Commit()
		synctest.Wait()
		s.want("delivered", strings.Join(s.sess.got, " "), "m1 m2")
	})
}
