package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// selecting adds a consumer with a selector, and one prefetch place.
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
		s.log.commit()
		s.selecting("JMSPriority = 1")
		s.settleDown()
		s.selecting("JMSPriority = 2")
		for s.q.state.selections.used[1].sieves[0].cursor < 5 { // until its read of a2 is in flight
			s.log.answer()
			synctest.Wait()
		}
		s.q.Cancel(s.selecting("JMSPriority = 1"))
		s.settleDown()
		s.want("delivered", strings.Join(s.sess.got, " "), "a1 b")
	})
}

// Messages that have left the middle of a cold part leave the expiry timeline too. Otherwise it would grow, and be
// rebuilt for each new message.
func TestTimelineForgetsSelectedMessages(t *testing.T) {
	tiny(t)
	withStream(t, func(r *streamRig) {
		set := NoSettings()
		set.TTL, set.ExpireAnywhere, r.cache.Limit = time.Hour, true, 1
		open := func() Log { return r.store.Queue(2) }
		q := New(Config{Name: "q"}, set, r, DefaultInboxMax, Storage{Open: open, Cache: &r.cache})
		defer q.Delete(false, false)
		r.submit(q, 20, 200, "b")
		c := new(counter)
		c.Session, c.NoAck = c, true
		c.Args = c.Args.With(selectorArgument, `"x-stream-filter-value" = 'a'`)
		if err := q.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		for range 300 {
			r.submit(q, 1, 20, "a")
			synctest.Wait()
		}
		q.do(inTurn, func(int64) {
			if n := q.state.times.n; c.n != 300 || n > 150 {
				t.Errorf("%d times are known after %d deliveries", n, c.n)
			}
		})
		time.Sleep(2 * time.Hour)
		st, _ := q.Stats()
		r.want("ready after their time", st.Ready, "0")
	})
}
