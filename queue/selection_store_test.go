package queue_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A counter is a session with one consumer, which counts its deliveries.
type counter struct {
	queuetest.Client
	n int
}

func (c *counter) Deliver(_ *Consumer, batch []Delivery) { c.n += len(batch) }

// A selector looks at each message once, whatever its consumers do, and lets others pass.
func TestSelectorLooksOnce(t *testing.T) {
	Tiny(t)
	queuetest.Run(t, func(r *queuetest.Rig) {
		open := func() Log { return r.Store.Queue(2) }
		r.Cache.Limit = 1
		q := New(Config{Name: "q"}, NoSettings(), r, DefaultInboxMax, Storage{Open: open, Cache: &r.Cache})
		defer q.Delete(false, false)
		got := 0
		for round := range 3 {
			r.Submit(q, 100, 20, "a", "b", "b", "b")
			c := new(counter)
			c.Session, c.NoAck = c, true
			c.Args = c.Args.With(SelectorArgument, `"x-stream-filter-value"='a'`+"   "[:round])
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			q.Leave(c)
			got += c.n
		}
		st, _ := q.Stats()
		r.Want("delivered, left, examined", fmt.Sprint(got, st.Ready, st.Counters.Examined), "75 225 300")
	})
}

// The results of a filter with UTC() are not kept for a later consumer.
func TestFilterWithTimeStartsAgain(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := New(Config{Name: "q"}, NoSettings(), r, DefaultInboxMax, Storage{})
		defer q.Delete(false, false)
		r.Submit(q, 3, 20)
		filter := fmt.Sprint("amqp_sql: UTC() > ", time.Now().UnixMilli())
		for _, want := range []string{"0", "3"} {
			c := new(counter)
			c.Session, c.NoAck, c.Args = c, true, c.Args.With(SelectorArgument, filter)
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			q.Leave(c)
			r.Want("delivered", fmt.Sprint(c.n), want)
			time.Sleep(time.Second)
		}
	})
}

// Messages that have left the middle of a cold part leave the expiry timeline too. Otherwise it would grow, and be
// rebuilt for each new message.
func TestTimingWheelForgetsSelectedMessages(t *testing.T) {
	Tiny(t)
	queuetest.Run(t, func(r *queuetest.Rig) {
		set := NoSettings()
		set.TTL, set.ExpireAnywhere, r.Cache.Limit = time.Hour, true, 1
		open := func() Log { return r.Store.Queue(2) }
		q := New(Config{Name: "q"}, set, r, DefaultInboxMax, Storage{Open: open, Cache: &r.Cache})
		defer q.Delete(false, false)
		r.Submit(q, 20, 200, "b")
		c := new(counter)
		c.Session, c.NoAck = c, true
		c.Args = c.Args.With(SelectorArgument, `"x-stream-filter-value" = 'a'`)
		if err := q.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		for range 300 {
			r.Submit(q, 1, 20, "a")
			synctest.Wait()
		}
		if n := ExpiryTimes(q); c.n != 300 || n > 150 {
			t.Errorf("%d times are known after %d deliveries", n, c.n)
		}
		time.Sleep(2 * time.Hour)
		st, _ := q.Stats()
		r.Want("ready after their time", st.Ready, "0")
	})
}
