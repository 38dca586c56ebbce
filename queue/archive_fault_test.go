package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/internal/store/storetest"
)

// A keptRig owns a queue that keeps acknowledged messages, and consumes from it. It shares the store of a streamRig.
type keptRig struct {
	*streamRig
	borrower
	came, lost int // owned by the queue's runner
}

func (r *keptRig) Lost(_ *Queue, n int)                  { r.lost += n }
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
		r.t.Fatal(err)
	}
	return q
}

// A queue without mirrors delivers messages before they are stored. Those that the disk then refuses are not kept.
func TestRewindAfterFailedWrites(t *testing.T) {
	for _, top := range []uint8{0, 2} {
		withStream(t, func(stream *streamRig) {
			r := &keptRig{streamRig: stream}
			q := r.open(r.store.Queue(2), top, time.Hour)
			defer q.Delete(false, false)
			for _, outcome := range []error{nil, storetest.ErrInjected, nil} {
				r.disk.Hook(func(storetest.Op) error { return outcome })
				time.Sleep(time.Minute)
				r.submit(q, 3, 10)
				time.Sleep(time.Minute)
			}
			synctest.Wait()
			r.want("refused", r.nacks, "3-5")
			r.want("kept", q.Look().Kept, "6")
			rewound, err := q.Rewind(t.Context(), Target{}, false)
			synctest.Wait()
			got := []any{err, rewound.Messages, r.came - 9, r.lost}
			r.want("error, announced, delivered and lost", got, "[<nil> 6 6 0]")
		})
	}
}

// The journal's records leave the archive like messages, but their end must not cause further records for ever.
func TestArchiveComesToRest(t *testing.T) {
	withStream(t, func(stream *streamRig) {
		r := &keptRig{streamRig: stream}
		q := r.open(r.store.Queue(2), 0, time.Second)
		defer q.Delete(false, false)
		for range 10 {
			r.submit(q, 3, 10)
			time.Sleep(300 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		synctest.Wait()
		last := r.store.Queue(2).Last()
		time.Sleep(time.Minute)
		synctest.Wait()
		r.want("kept messages and further records", []any{q.Look().Kept, r.store.Queue(2).Last() - last}, "[0 0]")
	})
}

// unsettledLog ignores settlements, like a copy that has missed them.
type unsettledLog struct{ Log }

func (unsettledLog) Settle(uint64, uint64) {}

// A record may still be in the log although a later one lists it as retired. It counts as no message of any kind.
func TestArchiveWithRetiredRecords(t *testing.T) {
	withStream(t, func(stream *streamRig) {
		r := &keptRig{streamRig: stream}
		q := r.open(unsettledLog{r.store.Queue(2)}, 0, time.Hour)
		for range 3 {
			r.submit(q, 2, 10)
			time.Sleep(time.Second)
			if _, err := q.Rewind(t.Context(), Target{Offset: 1000}, false); err != nil { // for its snapshot
				t.Fatal(err)
			}
		}
		q.Leave(r)
		r.submit(q, 2, 10)
		time.Sleep(time.Second)
		q.Halt()
		q.Stop()
		r.restart()

		r.came = 0
		q = r.open(r.store.Queue(2), 0, time.Hour)
		defer q.Delete(false, false)
		synctest.Wait()
		r.want("delivered and kept", []int{r.came, q.Look().Kept}, "[2 8]")
		rewound, err := q.Rewind(t.Context(), Target{}, false)
		synctest.Wait()
		got := []any{err, rewound.Messages, r.came - 2, r.lost}
		r.want("error, announced, delivered and lost", got, "[<nil> 8 8 0]")
	})
}
