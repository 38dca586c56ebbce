package queue_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

func TestTransientSubscriptionLetsItsStreamGoOn(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &queuetest.DeadLetterRig{Rig: rig}
		r.Change(func(set *Settings) { set.MaxAge, set.HoldBytes = time.Minute, 1<<20 })
		q := r.Open(Config{Name: "sub", Subscribed: &Subscribed{Stream: "s"}})
		r.Publish(3, 5, 20)
		r.Take(q, 10)
		time.Sleep(2 * time.Minute)
		st, _ := r.Queue.Stats()
		r.Want("messages in the stream", st.Ready, "5")
	})
}

// The tail cache may still have a message that retention has removed, but not for long.
func TestSubscriptionTakesNothingBackAfterRetention(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := r.Subscribe(2, 0, nil)
		r.Publish(5, 1, 1)
		r.Take(q, 100)
		r.Change(func(set *Settings) { set.MaxBytes = 1 })
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: OffsetHeader, Value: int64(0)}}}
		m := amqp.Compose("", "sub", &p, []byte("0"))
		defer m.Release(1)
		queuetest.Apply(q, PublishMoved(m, mover{r}, 100))
		r.Want("refused", r.Nacks, "100")
	})
}

func TestSubscriptionSkipsDamagedChunks(t *testing.T) {
	for damaged, want := range map[int]string{0: "2-9", 4: "0-3 6-9", 8: "0-7"} {
		queuetest.Run(t, func(r *queuetest.Rig) {
			r.Publish(5, 2, 20)
			r.Flip(damaged, 20)
			q := r.Subscribe(2, 0, nil)
			r.Want("offsets", r.Take(q, 100), want)
			r.Publish(1, 1, 20)
			r.Want("a later one", r.Take(q, 100), "10")
			r.Want("place", r.Position(q), "0 ready from 11, 2 skipped")
			synctest.Wait()
			reported := slices.Compact(slices.Clone(r.SkippedRanges))
			r.Want("losses", reported, fmt.Sprintf("[%d-%d]", damaged, damaged+1))
		})
	}
}

func TestRewindToExtremeOffsets(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &queuetest.DeadLetterRig{Rig: rig}
		kept, sub := r.Open(Config{Name: "q", Durable: true}), r.Subscribe(3, 0, nil)
		kept.Set(queuetest.DeadLetterSettings(time.Hour))
		r.Submit(kept, 1, 20)
		queuetest.Apply(kept, Ack(r.Get(kept)))
		r.Publish(1, 1, 20)
		r.Take(sub, 1)
		for offset, want := range map[int64]string{math.MinInt64: "[1 <nil>]", math.MaxInt64: "[0 <nil>]"} {
			for _, q := range []*Queue{kept, sub} {
				again, err := q.Rewind(t.Context(), Target{Offset: offset}, true)
				r.Want(fmt.Sprint(q.Config().Name, " to ", offset), []any{again.Messages, err}, want)
			}
		}
	})
}

// The size of a backlog is an estimate from the newest messages. A limit on bytes must not drop messages for that.
func TestByteLimitMeasuresTheBacklog(t *testing.T) {
	Tiny(t)
	for _, rewound := range []bool{false, true} {
		for limit, want := range map[int64]string{200_000: "0-100", 100_500: "50-100"} {
			queuetest.Run(t, func(r *queuetest.Rig) {
				set := NoSettings()
				set.MaxBytes = limit
				q := r.Subscribe(2, 0, nil)
				r.Publish(1, 100, 10)
				if rewound {
					r.Take(q, 1000)
				}
				r.Publish(1, 1, 100_000)
				if rewound {
					r.Take(q, 1000)
				}
				q.Set(set)
				if rewound {
					q.Rewind(t.Context(), Target{}, false)
				}
				time.Sleep(time.Minute)
				r.Want(fmt.Sprint("rewound ", rewound, ", limit ", limit), r.Take(q, 1000), want)
			})
		}
	}
}
