package queue

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	"github.com/warrenmq/warren/selector"
)

// A subscriber is a session with one consumer, which has any number of prefetch places.
type subscriber struct{ streamClient }

func (*subscriber) Acquire(*Consumer) bool { return true }

// view opens subscription number id of the rig's stream. It stops with the rig.
func (r *streamRig) view(id, start uint64, change func(*Settings)) *Queue {
	set := NoSettings()
	change(&set)
	cfg := Config{VHost: "/", Name: "sub", Durable: true, Subscribed: &Subscribed{Stream: "s", Start: start}}
	open := func() Log { return r.store.Queue(id) }
	q := New(cfg, set, r, DefaultInboxMax, Storage{Open: open, Recovered: true, Cache: &r.cache})
	q.UseStream(r.q)
	r.adopt(q)
	synctest.Wait()
	return q
}

func asItIs(*Settings) {}

// take returns the offsets that a new consumer gets. It acknowledges n of them, and leaves.
func (r *streamRig) take(q *Queue, n int) []uint64 {
	c := new(subscriber)
	c.Session, c.Prefetch = c, 1
	if err := q.Consume(&c.Consumer, func() {}); err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
	for i := 1; i < n && c.settle(1, Ack) > 0; i++ {
	}
	q.Cancel(&c.Consumer)
	c.settle(1, Ack)
	return c.offsets
}

func only(text string) func(*Settings) {
	sel, err := selector.Parse(text)
	if err != nil {
		panic(err)
	}
	return func(set *Settings) { set.Selector = sel }
}

func (r *streamRig) place(q *Queue) string {
	st, _ := q.Stats()
	return fmt.Sprintf("%d ready from %d, %d skipped", st.Ready, st.Subscription.Offset, st.Subscription.Skipped)
}

func TestSubscriptionsShareOneRead(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 100, 20)
		a, b := r.view(2, 0, asItIs), r.view(3, 90, asItIs)
		r.want("a", r.take(a, 1000), "0-99")
		reads := r.reads.Load()
		r.want("b", r.take(b, 1000), "90-99")
		r.want("reads for b", r.reads.Load()-reads, "0")
		st, _ := r.q.Stats()
		r.want("consumers of the stream", st.Consumers, "2")
	})
}

func TestSubscriptionFiltersItsBacklogAnew(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q := r.view(2, 0, only(`"x-stream-filter-value" = 'a'`))
		r.publish(1, 12, 20, "a", "b", "c")
		r.want("first selector", r.take(q, 2), "0 3")
		set := NoSettings()
		only(`"x-stream-filter-value" = 'b'`)(&set)
		q.Set(set)
		r.want("second selector", r.take(q, 100), "4 7 10")
		again, err := q.Rewind(context.Background(), Target{}, false)
		r.want("rewind", fmt.Sprint(again, err), "{4 0 0} <nil>")
		r.want("after it", r.take(q, 100), "1 4 7 10")
	})
}

func TestSubscriptionLimits(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Settings)
		want   string
	}{
		"length": {func(set *Settings) { set.MaxLength = 3 }, "17-19"},
		"bytes":  {func(set *Settings) { set.MaxBytes = 100 }, "15-19"},
		"TTL":    {func(set *Settings) { set.TTL = 15 * time.Second }, "10-19"},
	} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(r *streamRig) {
				q := r.view(2, 0, tt.change)
				for range 2 {
					r.publish(10, 1, 20)
					time.Sleep(10 * time.Second)
				}
				r.want("offsets", r.take(q, 100), tt.want)
			})
		})
	}
}

func TestSubscriptionLimitSparesWaitingConsumer(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q := r.view(2, 0, func(set *Settings) { set.MaxLength = 2 })
		c := new(subscriber)
		c.Session, c.Prefetch = c, 50
		if err := q.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		r.publish(1, 200, 20)
		c.drain()
		r.want("offsets", c.offsets, "0-49 198-199")
	})
}

func TestSubscriptionAndRetention(t *testing.T) {
	for name, tt := range map[string]struct {
		hold int64
		want string
	}{
		"skips":             {0, "0 ready from 30, 25 skipped"},
		"holds back":        {1 << 20, "25 ready from 5, 0 skipped"},
		"up to a size only": {17_000, "10 ready from 20, 15 skipped"},
	} {
		t.Run(name, func(t *testing.T) {
			withStream(t, func(r *streamRig) {
				r.limit(func(set *Settings) { set.MaxAge, set.HoldBytes = time.Minute, tt.hold })
				q := r.view(2, 0, asItIs)
				r.publish(6, 5, 1000)
				r.take(q, 5)
				r.restart() // so that it has no messages in memory
				q = r.view(2, 0, asItIs)
				time.Sleep(time.Hour)
				r.want("after an hour", r.place(q), tt.want)
				r.take(q, 100)
				time.Sleep(time.Minute)
				st, _ := r.q.Stats()
				r.want("messages in the stream at the end", st.Ready, "0")
			})
		})
	}
}

func TestRewindSubscription(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(1, 10, 20)
		time.Sleep(time.Minute)
		then := time.Now()
		r.publish(1, 10, 20)
		q := r.view(2, 5, asItIs)
		for _, tt := range []struct {
			to   Target
			want string
		}{
			{Target{Time: then}, "10-19"},
			{Target{Offset: 17}, "17-19"},
			{Target{Offset: -2}, "18-19"},
			{Target{Offset: 1000}, ""},
			{Target{}, "0-19"},
		} {
			r.take(q, 100)
			got, err := q.Rewind(context.Background(), tt.to, false)
			r.restart()
			q = r.view(2, 5, asItIs)
			offsets := r.take(q, 100)
			r.want(fmt.Sprint(tt.to), offsets, tt.want)
			if err != nil || got.Messages != len(offsets) {
				t.Errorf("%v: %d messages promised, error %v", tt.to, got.Messages, err)
			}
		}
	})
}

type mover struct{ *streamRig }

func (mover) OriginOf(uint64) *store.Origin { return nil }

func TestSubscriptionTakesBackOnlyItsOwn(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q := r.view(2, 0, asItIs)
		r.publish(1, 5, 1)
		r.take(q, 100)
		r.confirmed = nil
		for i, m := range []struct {
			offset any
			body   string
			moved  bool
		}{
			{int64(3), "3", true}, {int64(1), "1", true},
			{int64(2), "2", false}, {int64(2), "other", true}, {int64(5), "5", true}, {nil, "2", true},
		} {
			p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: OffsetHeader, Value: m.offset}}}
			msg := amqp.Compose("", "sub", &p, []byte(m.body))
			ev := Publish(msg, r, uint64(i))
			if m.moved {
				ev = PublishMoved(msg, mover{r}, uint64(i))
			}
			q.Submit([]Event{ev})
			msg.Release(1)
			synctest.Wait()
		}
		r.want("confirmed", r.confirmed, "0-1")
		r.want("refused", r.nacks, "2-5")
		r.want("offsets", r.take(q, 100), "1 3")
	})
}

func TestArchive(t *testing.T) {
	withStream(t, func(r *streamRig) {
		set := NoSettings()
		set.KeepAcked = time.Hour
		var q *Queue
		open := func() {
			log := func() Log { return r.store.Queue(2) }
			q = New(Config{Name: "q", Durable: true}, set, r, DefaultInboxMax,
				Storage{Open: log, Recovered: true, Cache: &r.cache})
			r.adopt(q)
		}
		drain := func() {
			for got := true; got; got, _ = q.Get(borrower{}, true) {
			}
		}
		again := func(to Target) int {
			got, err := q.Rewind(context.Background(), to, true)
			if err != nil {
				t.Fatal(err)
			}
			return got.Messages
		}
		open()
		r.submit(q, 10, 20)
		time.Sleep(2 * time.Hour) // the time counts from the acknowledgement
		drain()
		time.Sleep(30 * time.Minute)
		then := time.Now()
		r.submit(q, 5, 20)
		drain()
		r.restart()
		open()
		r.want("all", again(Target{}), "15")
		r.want("by time", again(Target{Time: then}), "5")
		time.Sleep(40 * time.Minute)
		r.want("later", again(Target{}), "5")
		q.Set(NoSettings())
		if _, err := q.Rewind(context.Background(), Target{}, true); err == nil {
			t.Error("a queue without the setting is rewound")
		}
		r.restart()
		r.want("records on disk", r.store.Queue(2).Len(), "0")
	})
}

// A selector looks at each message once, whatever its consumers do, and lets others pass.
func TestSelectorLooksOnce(t *testing.T) {
	tiny(t)
	withStream(t, func(r *streamRig) {
		open := func() Log { return r.store.Queue(2) }
		r.cache.Limit = 1
		q := New(Config{Name: "q"}, NoSettings(), r, DefaultInboxMax, Storage{Open: open, Cache: &r.cache})
		defer q.Delete(false, false)
		got := 0
		for round := range 3 {
			r.submit(q, 100, 20, "a", "b", "b", "b")
			c := new(counter)
			c.Session, c.NoAck = c, true
			c.Args = c.Args.With(selectorArgument, `"x-stream-filter-value"='a'`+"   "[:round])
			if err := q.Consume(&c.Consumer, func() {}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			q.Leave(c)
			got += c.n
		}
		st, _ := q.Stats()
		r.want("delivered, left, examined", fmt.Sprint(got, st.Ready, st.Counters.Examined), "75 225 300")
	})
}

// A counter is a session with one consumer, which counts its deliveries.
type counter struct {
	subscriber
	n int
}

func (c *counter) Deliver(_ *Consumer, batch []Delivery) { c.n += len(batch) }

func TestSelectingConsumerOfStream(t *testing.T) {
	withStream(t, func(r *streamRig) {
		r.publish(2, 6, 20, "a", "b", "c")
		c := r.consume(r.q, 100, OffsetHeader, "first",
			selectorArgument, `"x-stream-filter-value" <> 'b' AND "x-stream-offset" > 2`)
		r.want("offsets", c.offsets, "3 5-6 8-9 11")
	})
}

func TestStoreProgress(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q := r.view(2, 0, asItIs)
		r.publish(1, 5, 20)
		r.take(q, 3)
		for range 2 { // the second time nothing has changed
			done := make(chan struct{})
			q.StoreProgress(func() { close(done) })
			<-done
			st, _ := q.Stats()
			r.want("stored", st.Subscription.Stored, "3")
		}
	})
}
