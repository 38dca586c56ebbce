package queue

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// A letterRig owns a queue whose dead letters stay in flight until the test answers them. It is a session too.
type letterRig struct {
	*streamRig
	borrower
	arrived []func(ok bool)
	attempt *Attempt // of the last dead letter
	handles []Handle // of basic.get
}

func (r *letterRig) DeadLetter(_ *Queue, d *Dropped) {
	r.arrived, r.attempt = append(r.arrived, d.Arrived), d.Attempt
}

func (r *letterRig) Got(d Delivery, _ bool, _ int) { r.handles = append(r.handles, d.Handle) }

// open returns a queue with a dead-letter exchange. It stops with the rig.
func (r *letterRig) open(cfg Config) *Queue {
	open := func() Log { return r.store.Queue(2) }
	q := New(cfg, lettering(0), r, DefaultInboxMax, Storage{Open: open, Recovered: true, Cache: &r.cache})
	r.adopt(q)
	if cfg.Subscribed != nil {
		q.UseStream(r.q)
	}
	synctest.Wait()
	return q
}

func lettering(keep time.Duration) Settings {
	set := NoSettings()
	set.DeadLetter, set.KeepAcked = true, keep
	return set
}

// get returns the handle of the next message.
func (r *letterRig) get(q *Queue) Handle {
	if got, err := q.Get(r, false); !got {
		r.t.Fatalf("no message: %v", err)
	}
	return r.handles[len(r.handles)-1]
}

func apply(q *Queue, events ...Event) {
	q.Submit(events)
	synctest.Wait()
}

func TestTransientSubscriptionLetsItsStreamGoOn(t *testing.T) {
	withStream(t, func(stream *streamRig) {
		r := &letterRig{streamRig: stream}
		r.limit(func(set *Settings) { set.MaxAge, set.HoldBytes = time.Minute, 1<<20 })
		q := r.open(Config{Name: "sub", Subscribed: &Subscribed{Stream: "s"}})
		r.publish(3, 5, 20)
		r.take(q, 10)
		time.Sleep(2 * time.Minute)
		st, _ := r.q.Stats()
		r.want("messages in the stream", st.Ready, "5")
	})
}

// The feed may still have a message that retention has removed, but not for long.
func TestSubscriptionTakesNothingBackAfterRetention(t *testing.T) {
	withStream(t, func(r *streamRig) {
		q := r.view(2, 0, asItIs)
		r.publish(5, 1, 1)
		r.take(q, 100)
		r.limit(func(set *Settings) { set.MaxBytes = 1 })
		p := amqp.Properties{Flags: amqp.FlagHeaders, Headers: amqp.Table{{Name: OffsetHeader, Value: int64(0)}}}
		m := amqp.Compose("", "sub", &p, []byte("0"))
		defer m.Release(1)
		apply(q, PublishMoved(m, mover{r}, 100))
		r.want("refused", r.nacks, "100")
	})
}

// A stream that has lost its end uses the offsets again. A late dead letter must not settle the new message.
func TestDeadLetterOfLostOffset(t *testing.T) {
	for _, ok := range []bool{true, false} {
		withStream(t, func(stream *streamRig) {
			r := &letterRig{streamRig: stream}
			q := r.open(Config{Name: "sub", Durable: true, Subscribed: &Subscribed{Stream: "s"}})
			r.publish(1, 3, 20)
			apply(q, Reject(r.get(q), false))
			r.q.do(inTurn, func(int64) { r.q.stream().feed.rewind(0, 0) }) // the same messages stand for the new ones
			q.Stats()
			r.arrived[0](ok)
			time.Sleep(time.Minute)
			synctest.Wait()
			r.want("dead letters", len(r.arrived), "1")
			r.want("offsets", r.take(q, 100), "0-2")
		})
	}
}

// A message whose dead letter has to be sent again is in the log, but neither ready nor kept.
func TestRewindPassesEarlierStrays(t *testing.T) {
	for _, failsFirst := range []bool{true, false} {
		withStream(t, func(stream *streamRig) {
			r := &letterRig{streamRig: stream}
			q := r.open(Config{Name: "q", Durable: true})
			m := letter{body: "m", persistent: true}.message()
			defer m.Release(1)
			apply(q, Publish(m, r, 0), Publish(m, r, 1))
			first := r.get(q)
			apply(q, Reject(r.get(q), false))
			if failsFirst {
				r.arrived[0](false)
			}
			q.Set(lettering(time.Hour))
			if !failsFirst {
				r.arrived[0](false)
			}
			apply(q, Ack(first))
			_, err := q.Rewind(t.Context(), Target{}, false)
			st, _ := q.Stats()
			r.want("error and ready messages", []any{err, st.Ready}, "[<nil> 1]")
		})
	}
}

// A busy queue may lose keep-acked and get it again in one batch. A transient message in between is not in the log.
func TestRewindAfterBriefLossOfSetting(t *testing.T) {
	withStream(t, func(stream *streamRig) {
		r := &letterRig{streamRig: stream}
		q := r.open(Config{Name: "q", Durable: true})
		q.Set(lettering(time.Hour))
		r.submit(q, 1, 20)
		apply(q, Ack(r.get(q)))
		q.do(inTurn, func(int64) { // so that these share the next batch
			q.SetSoon(lettering(0))
			r.submit(q, 1, 20)
			q.SetSoon(lettering(time.Hour))
		})
		again, err := q.Rewind(t.Context(), Target{}, false)
		st, _ := q.Stats()
		r.want("error, and ready messages besides the rewound", []any{err, st.Ready - again.Messages}, "[<nil> 1]")
	})
}

func TestSubscriptionSkipsDamagedChunks(t *testing.T) {
	for damaged, want := range map[int]string{0: "2-9", 4: "0-3 6-9", 8: "0-7"} {
		withStream(t, func(r *streamRig) {
			r.publish(5, 2, 20)
			r.flip(damaged, 20)
			q := r.view(2, 0, asItIs)
			r.want("offsets", r.take(q, 100), want)
			r.publish(1, 1, 20)
			r.want("a later one", r.take(q, 100), "10")
			r.want("place", r.place(q), "0 ready from 11, 2 skipped")
			r.mu.Lock()
			reported := slices.Compact(slices.Clone(r.skipped))
			r.mu.Unlock()
			r.want("losses", reported, fmt.Sprintf("[%d-%d]", damaged, damaged+1))
		})
	}
}

func TestRewindToExtremeOffsets(t *testing.T) {
	withStream(t, func(stream *streamRig) {
		r := &letterRig{streamRig: stream}
		kept, sub := r.open(Config{Name: "q", Durable: true}), r.view(3, 0, asItIs)
		kept.Set(lettering(time.Hour))
		r.submit(kept, 1, 20)
		apply(kept, Ack(r.get(kept)))
		r.publish(1, 1, 20)
		r.take(sub, 1)
		for offset, want := range map[int64]string{math.MinInt64: "[1 <nil>]", math.MaxInt64: "[0 <nil>]"} {
			for _, q := range []*Queue{kept, sub} {
				again, err := q.Rewind(t.Context(), Target{Offset: offset}, true)
				r.want(fmt.Sprint(q.cfg.Name, " to ", offset), []any{again.Messages, err}, want)
			}
		}
	})
}

// The size of a backlog is an estimate from the newest messages. A limit on bytes must not drop messages for that.
func TestByteLimitWeighsTheBacklog(t *testing.T) {
	tiny(t)
	for _, rewound := range []bool{false, true} {
		for limit, want := range map[int64]string{200_000: "0-100", 100_500: "50-100"} {
			withStream(t, func(r *streamRig) {
				set := NoSettings()
				set.MaxBytes = limit
				q := r.view(2, 0, asItIs)
				r.publish(1, 100, 10)
				if rewound {
					r.take(q, 1000)
				}
				r.publish(1, 1, 100_000)
				if rewound {
					r.take(q, 1000)
				}
				q.Set(set)
				if rewound {
					q.Rewind(t.Context(), Target{}, false)
				}
				time.Sleep(time.Minute)
				r.want(fmt.Sprint("rewound ", rewound, ", limit ", limit), r.take(q, 1000), want)
			})
		}
	}
}
