package queue_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// A keptRig owns a queue that keeps acknowledged messages, and consumes from it. It shares the store of a
// queuetest.Rig.
type keptRig struct {
	*queuetest.Rig
	queuetest.NopSession
	came, lost int // owned by the queue's runner
}

func (r *keptRig) Lost(_ *Queue, n int, _ bool)          { r.lost += n }
func (r *keptRig) Room(*Consumer) int                    { return 1 << 20 }
func (r *keptRig) Acquire(*Consumer) bool                { return true }
func (r *keptRig) Deliver(_ *Consumer, batch []Delivery) { r.came += len(batch) }

// open returns the queue, with a consumer that needs no acknowledgements.
func (r *keptRig) open(log Log, top uint8, keep time.Duration) *Queue {
	set := NoSettings()
	set.KeepAcked = keep
	st := Storage{Open: func() Log { return log }, Recovered: true, OnDisk: true, Cache: &Cache{Limit: 1 << 20}}
	q := New(Config{Name: "q", Durable: true, MaxPriority: top}, set, r, DefaultInboxMax, st)
	q.Start()
	if err := q.Consume(&Consumer{Session: r, NoAck: true}, func() {}); err != nil {
		r.T.Fatal(err)
	}
	return q
}

// A queue without mirrors delivers messages before they are stored. Those that the disk then refuses are not kept.
func TestRewindAfterFailedWrites(t *testing.T) {
	for _, top := range []uint8{0, 2} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r := &keptRig{Rig: rig}
			q := r.open(r.Store.Queue(2), top, time.Hour)
			defer q.Delete(false, false)
			for _, outcome := range []error{nil, storetest.ErrInjected, nil} {
				r.Disk.Hook(func(storetest.Op) error { return outcome })
				time.Sleep(time.Minute)
				r.Submit(q, 3, 10)
				time.Sleep(time.Minute)
			}
			synctest.Wait()
			r.Want("refused", r.Nacks, "3-5")
			r.Want("kept", q.StatsSnapshot().Kept, "6")
			rewound, err := q.Rewind(t.Context(), Target{}, false)
			synctest.Wait()
			got := []any{err, rewound.Messages, r.came - 9, r.lost}
			r.Want("error, announced, delivered and lost", got, "[<nil> 6 6 0]")
		})
	}
}

// The changelog's records leave the retained set like messages, but their end must not cause further records for ever.
func TestRetainedComesToRest(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &keptRig{Rig: rig}
		q := r.open(r.Store.Queue(2), 0, time.Second)
		defer q.Delete(false, false)
		for range 10 {
			r.Submit(q, 3, 10)
			time.Sleep(300 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		last := r.Store.Queue(2).Last()
		time.Sleep(time.Minute)
		synctest.Wait()
		r.Want("kept messages and further records",
			[]any{q.StatsSnapshot().Kept, r.Store.Queue(2).Last() - last}, "[0 0]")
	})
}

// unsettledLog ignores settlements, like a copy that has missed them.
type unsettledLog struct{ Log }

func (unsettledLog) Settle(uint64, uint64) {}

// A record may still be in the log although a later one lists it as retired. It counts as no message of any kind.
func TestRetainedWithRetiredRecords(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &keptRig{Rig: rig}
		q := r.open(unsettledLog{r.Store.Queue(2)}, 0, time.Hour)
		for range 3 {
			r.Submit(q, 2, 10)
			time.Sleep(time.Second)
			if _, err := q.Rewind(t.Context(), Target{Offset: 1000}, false); err != nil { // for its snapshot
				t.Fatal(err)
			}
		}
		q.Leave(r)
		r.Submit(q, 2, 10)
		time.Sleep(time.Second)
		q.Halt()
		q.Stop()
		r.Restart()

		r.came = 0
		q = r.open(r.Store.Queue(2), 0, time.Hour)
		defer q.Delete(false, false)
		synctest.Wait()
		r.Want("delivered and kept", []int{r.came, q.StatsSnapshot().Kept}, "[2 8]")
		rewound, err := q.Rewind(t.Context(), Target{}, false)
		synctest.Wait()
		got := []any{err, rewound.Messages, r.came - 2, r.lost}
		r.Want("error, announced, delivered and lost", got, "[<nil> 8 8 0]")
	})
}

func TestRetained(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		set := NoSettings()
		set.KeepAcked = time.Hour
		var q *Queue
		open := func() {
			log := func() Log { return r.Store.Queue(2) }
			q = New(Config{Name: "q", Durable: true}, set, r, DefaultInboxMax,
				Storage{Open: log, Recovered: true, Cache: &r.Cache})
			r.Adopt(q)
		}
		drain := func() {
			for got := true; got; got, _ = q.Get(queuetest.NopSession{}, true) {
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
		r.Submit(q, 10, 20)
		time.Sleep(2 * time.Hour) // the time counts from the acknowledgement
		drain()
		time.Sleep(30 * time.Minute)
		then := time.Now()
		r.Submit(q, 5, 20)
		drain()
		r.Restart()
		open()
		r.Want("all", again(Target{}), "15")
		r.Want("by time", again(Target{Time: then}), "5")
		time.Sleep(40 * time.Minute)
		r.Want("later", again(Target{}), "5")
		q.Set(NoSettings())
		if _, err := q.Rewind(context.Background(), Target{}, true); err == nil {
			t.Error("a queue without the setting is rewound")
		}
		r.Restart()
		r.Want("records on disk", r.Store.Queue(2).Len(), "0")
	})
}

// A message whose dead letter has to be sent again is in the log, but neither ready nor kept.
func TestRewindPassesEarlierUndeliveredDeadLetters(t *testing.T) {
	for _, failsFirst := range []bool{true, false} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r := &queuetest.DeadLetterRig{Rig: rig}
			q := r.Open(Config{Name: "q", Durable: true})
			m := queuetest.Message{Body: "m", Persistent: true}.Compose()
			defer m.Release(1)
			queuetest.Apply(q, Publish(m, r, 0), Publish(m, r, 1))
			first := r.Get(q)
			queuetest.Apply(q, Reject(r.Get(q), false))
			if failsFirst {
				r.Arrived[0](false)
			}
			q.Set(queuetest.DeadLetterSettings(time.Hour))
			if !failsFirst {
				r.Arrived[0](false)
			}
			queuetest.Apply(q, Ack(first))
			_, err := q.Rewind(t.Context(), Target{}, false)
			st, _ := q.Stats()
			r.Want("error and ready messages", []any{err, st.Ready}, "[<nil> 1]")
		})
	}
}

// A busy queue may lose keep-acked and get it again in one batch. A transient message in between is not in the log.
func TestRewindAfterBriefLossOfSetting(t *testing.T) {
	queuetest.Run(t, func(rig *queuetest.Rig) {
		r := &queuetest.DeadLetterRig{Rig: rig}
		q := r.Open(Config{Name: "q", Durable: true})
		q.Set(queuetest.DeadLetterSettings(time.Hour))
		r.Submit(q, 1, 20)
		queuetest.Apply(q, Ack(r.Get(q)))
		HostOf(q).Do(func(int64) { // so that these share the next batch
			q.SetSoon(queuetest.DeadLetterSettings(0))
			r.Submit(q, 1, 20)
			q.SetSoon(queuetest.DeadLetterSettings(time.Hour))
		})
		again, err := q.Rewind(t.Context(), Target{}, false)
		st, _ := q.Stats()
		r.Want("error, and ready messages besides the rewound", []any{err, st.Ready - again.Messages}, "[<nil> 1]")
	})
}
