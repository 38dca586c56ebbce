package queue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
)

// A client gets only messages that are claimed and granted, and messages are claimed only if they may be needed soon.
func TestWatermark(t *testing.T) {
	tiny(t)
	synctest.Test(t, func(t *testing.T) {
		var watermark, committed atomic.Uint64
		s := newStage(t, NoSettings(), func(l *fakeLog) Storage {
			st := l.storage()
			st.Mode = func() Mode { return Committed }
			st.RaiseWatermark = func(upTo uint64) uint64 {
				watermark.Store(max(watermark.Load(), upTo))
				return committed.Load()
			}
			return st
		})
		want := func(delivered string, upTo uint64) {
			t.Helper()
			s.want("delivered", s.drain(), delivered)
			if n := watermark.Load(); n != upTo {
				t.Errorf("messages up to %d are claimed, want %d", n, upTo)
			}
		}
		grant := func(upTo uint64) {
			committed.Store(upTo)
			s.log.Commit() // the queue looks again
		}
		s.publish(names(5)...)
		s.log.Commit()
		want("", 0)
		s.consume(0)
		want("", 5)
		grant(2)
		want("m1 m2", 5)
		grant(5)
		want("m3 m4 m5", 5)
		s.publish("m6") // claimed in the batch that appends it to the log
		want("", 6)
		grant(6)
		want("m6", 6)

		s.q.Leave(s.sess)
		s.publish("m7")
		s.log.Commit()
		want("", 6)
		got := make(chan bool)
		go func() { ok, _ := s.q.Get(s.sess, false); got <- ok }()
		want("", 7)
		grant(7)
		if !<-got {
			t.Error("get finds nothing")
		}
		want("m7", 7)

		s.q.Delete(false, false)
		synctest.Wait()
	})
}

// Messages that were in memory only before the queue got mirrors do not wait for the mirrors.
func TestWatermarkOfTransient(t *testing.T) {
	onMirrors(t, NoSettings(), func(s *stage, mode *atomic.Uint32) {
		mode.Store(uint32(Direct))
		s.q.state.storage.raiseWatermark = func(uint64) uint64 { return 0 }
		m := amqp.Compose("", "q", &amqp.Properties{}, []byte("m1"))
		s.q.Submit([]Event{Publish(m, nil, 0)})
		m.Release(1)
		mode.Store(uint32(Committed))
		s.consume(0)
		s.want("delivered", s.drain(), "m1")
	})
}

// In a long backlog the claims run ahead of the deliveries.
func TestWatermarkAhead(t *testing.T) {
	const last = 10 * watermarkAhead
	for _, tt := range []struct{ first, claimed, want uint64 }{
		{1, 0, 1 + watermarkAhead},
		{watermarkAhead / 2, 1 + watermarkAhead, 1 + watermarkAhead},
		{2 + watermarkAhead/2, 1 + watermarkAhead, 2 + watermarkAhead + watermarkAhead/2},
		{last - 1, last - 1, last},
	} {
		if got := nextWatermark(tt.first, last, tt.claimed); got != tt.want {
			t.Errorf("next is %d and %d are claimed: %d, want %d", tt.first, tt.claimed, got, tt.want)
		}
	}
}
