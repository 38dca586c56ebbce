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

// A queue without mirrors delivers messages before they are stored. Those that the disk then refuses are not kept.
func TestRewindAfterFailedWrites(t *testing.T) {
	for _, top := range []uint8{0, 2} {
		withStream(t, func(stream *streamRig) {
			r, set := &keptRig{streamRig: stream}, NoSettings()
			set.KeepAcked = time.Hour
			st := Storage{Open: func() Log { return r.store.Queue(2) }, OnDisk: true, Cache: &r.cache}
			q := New(Config{Name: "q", Durable: true, MaxPriority: top}, set, r, DefaultInboxMax, st)
			q.Start()
			defer q.Delete(false, false)
			if err := q.Consume(&Consumer{Session: r, NoAck: true}, func() {}); err != nil {
				t.Fatal(err)
			}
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
