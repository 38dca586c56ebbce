package queue_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/store"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/selector"
)

func only(text string) func(*Settings) {
	sel, err := selector.Parse(text)
	if err != nil {
		panic(err)
	}
	return func(set *Settings) { set.Selector = sel }
}

func TestSubscriptionsShareOneRead(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 100, 20)
		a, b := r.Subscribe(2, 0, nil), r.Subscribe(3, 90, nil)
		r.Want("a", r.Take(a, 1000), "0-99")
		reads := r.Reads.Load()
		r.Want("b", r.Take(b, 1000), "90-99")
		r.Want("reads for b", r.Reads.Load()-reads, "0")
		st, _ := r.Queue.Stats()
		r.Want("consumers of the stream", st.Consumers, "2")
	})
}

func TestSubscriptionFiltersItsBacklogAnew(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := r.Subscribe(2, 0, only(`"x-stream-filter-value" = 'a'`))
		r.Publish(1, 12, 20, "a", "b", "c")
		r.Want("first selector", r.Take(q, 2), "0 3")
		set := NoSettings()
		only(`"x-stream-filter-value" = 'b'`)(&set)
		q.Set(set)
		r.Want("second selector", r.Take(q, 100), "4 7 10")
		again, err := q.Rewind(context.Background(), Target{}, false)
		r.Want("rewind", fmt.Sprint(again, err), "{4 0 0} <nil>")
		r.Want("after it", r.Take(q, 100), "1 4 7 10")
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
			queuetest.Run(t, func(r *queuetest.Rig) {
				q := r.Subscribe(2, 0, tt.change)
				for range 2 {
					r.Publish(10, 1, 20)
					time.Sleep(10 * time.Second)
				}
				r.Want("offsets", r.Take(q, 100), tt.want)
			})
		})
	}
}

func TestSubscriptionLimitSparesWaitingConsumer(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := r.Subscribe(2, 0, func(set *Settings) { set.MaxLength = 2 })
		c := new(queuetest.Client)
		c.Session, c.Prefetch = c, 50
		if err := q.Consume(&c.Consumer, func() {}); err != nil {
			t.Fatal(err)
		}
		r.Publish(1, 200, 20)
		c.Drain()
		r.Want("offsets", c.Offsets, "0-49 198-199")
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
			queuetest.Run(t, func(r *queuetest.Rig) {
				r.Change(func(set *Settings) { set.MaxAge, set.HoldBytes = time.Minute, tt.hold })
				q := r.Subscribe(2, 0, nil)
				r.Publish(6, 5, 1000)
				r.Take(q, 5)
				r.Restart() // so that it has no messages in memory
				q = r.Subscribe(2, 0, nil)
				time.Sleep(time.Hour)
				r.Want("after an hour", r.Position(q), tt.want)
				r.Take(q, 100)
				time.Sleep(time.Minute)
				st, _ := r.Queue.Stats()
				r.Want("messages in the stream at the end", st.Ready, "0")
			})
		})
	}
}

func TestRewindSubscription(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		r.Publish(1, 10, 20)
		time.Sleep(time.Minute)
		then := time.Now()
		r.Publish(1, 10, 20)
		q := r.Subscribe(2, 5, nil)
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
			r.Take(q, 100)
			got, err := q.Rewind(context.Background(), tt.to, false)
			r.Restart()
			q = r.Subscribe(2, 5, nil)
			offsets := r.Take(q, 100)
			r.Want(fmt.Sprint(tt.to), offsets, tt.want)
			if err != nil || got.Messages != len(offsets) {
				t.Errorf("%v: %d messages promised, error %v", tt.to, got.Messages, err)
			}
		}
	})
}

type mover struct{ *queuetest.Rig }

func (mover) OriginOf(uint64) *store.Origin { return nil }

func TestSubscriptionTakesBackOnlyItsOwn(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := r.Subscribe(2, 0, nil)
		r.Publish(1, 5, 1)
		r.Take(q, 100)
		r.Acks = nil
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
		r.Want("confirmed", r.Acks, "0-1")
		r.Want("refused", r.Nacks, "2-5")
		r.Want("offsets", r.Take(q, 100), "1 3")
	})
}

// The confirm of a dead letter settles its message. So a move that the subscription accepted earlier would be lost.
func TestSubscriptionTakesBackOnlyConfirmedDeadLetters(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &queuetest.DeadLetterRig{Rig: rig}
		q := r.Open(Config{Name: "q", Durable: true, Subscribed: &Subscribed{Stream: "s"}})
		r.Publish(1, 1, 1)
		r.Acks = nil
		queuetest.Apply(q, Reject(r.Get(q), false))
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: OffsetHeader, Value: int64(0)}}}
		m := amqp.Compose("", "q", &p, []byte("0"))
		defer m.Release(1)
		queuetest.Apply(q, PublishMoved(m, mover{rig}, 1))
		r.Arrived[0](true)
		queuetest.Apply(q, PublishMoved(m, mover{rig}, 2))
		r.Want("refused", r.Nacks, "1")
		r.Want("confirmed", r.Acks, "2")
		r.Want("offsets", r.Take(q, 100), "0")
	})
}

func TestPrepareStop(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := r.Subscribe(2, 0, nil)
		r.Publish(1, 5, 20)
		r.Take(q, 3)
		for range 2 { // the second time nothing has changed
			done := make(chan struct{})
			q.PrepareStop(func() { close(done) })
			<-done
			st, _ := q.Stats()
			r.Want("stored", st.Subscription.Stored, "3")
		}
	})
}
