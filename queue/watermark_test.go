package queue

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
)

// A client gets only messages up to the committed watermark, which covers only messages that may be needed soon.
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
				t.Errorf("the watermark is %d, want %d", n, upTo)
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
		s.publish("m6") // the watermark rises in the batch that appends m6 to the log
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

// In a long backlog the watermark runs ahead of the deliveries.
func TestWatermarkAhead(t *testing.T) {
	const last = 10 * watermarkAhead
	for _, tt := range []struct{ first, watermark, want uint64 }{
		{1, 0, 1 + watermarkAhead},
		{watermarkAhead / 2, 1 + watermarkAhead, 1 + watermarkAhead},
		{2 + watermarkAhead/2, 1 + watermarkAhead, 2 + watermarkAhead + watermarkAhead/2},
		{last - 1, last - 1, last},
	} {
		if got := nextWatermark(tt.first, last, tt.watermark); got != tt.want {
			t.Errorf("next is %d and the watermark is %d: %d, want %d", tt.first, tt.watermark, got, tt.want)
		}
	}
}
