package queuetest

import (
	"fmt"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue"
)

// Subscribe opens a subscription of the rig's stream, with its progress in log number id. The subscription stops with
// the rig. change may be nil.
func (r *Rig) Subscribe(id, start uint64, change func(*queue.Settings)) *queue.Queue {
	set := queue.NoSettings()
	if change != nil {
		change(&set)
	}
	cfg := queue.Config{VHost: "/", Name: "sub", Durable: true}
	cfg.Subscribed = &queue.Subscribed{Stream: "s", Start: start}
	open := func() queue.Log { return r.Store.Queue(id) }
	q := queue.New(cfg, set, r, queue.DefaultInboxMax, queue.Storage{Open: open, Recovered: true, Cache: &r.Cache})
	q.UseStream(r.Queue)
	r.Adopt(q)
	synctest.Wait()
	return q
}

// Take returns the offsets that a new consumer of q gets. The consumer acknowledges n deliveries, and leaves.
func (r *Rig) Take(q *queue.Queue, n int) []uint64 {
	c := new(Client)
	c.Session, c.Prefetch = c, 1
	if err := q.Consume(&c.Consumer, func() {}); err != nil {
		r.T.Fatal(err)
	}
	synctest.Wait()
	for i := 1; i < n && c.Settle(1, queue.Ack) > 0; i++ {
	}
	q.Cancel(&c.Consumer)
	c.Settle(1, queue.Ack)
	return c.Offsets
}

// Position describes the place of the subscription q in its stream.
func (r *Rig) Position(q *queue.Queue) string {
	st, _ := q.Stats()
	return fmt.Sprintf("%d ready from %d, %d skipped", st.Ready, st.Subscription.Offset, st.Subscription.Skipped)
}

// A DeadLetterRig owns a queue whose dead letters stay in flight until the test answers them. It is a session too.
type DeadLetterRig struct {
	*Rig
	NopSession
	Arrived []func(ok bool) // queue.Dropped.Arrived of each dead letter
	Attempt *queue.Attempt  // of the last dead letter
	handles []queue.Handle  // of basic.get
}

// DeadLetterSettings returns the settings of a queue with a dead-letter exchange, which keeps acknowledged messages for
// a time.
func DeadLetterSettings(keep time.Duration) queue.Settings {
	set := queue.NoSettings()
	set.DeadLetter, set.KeepAcked = true, keep
	return set
}

// DeadLetter implements queue.Owner.
func (r *DeadLetterRig) DeadLetter(_ *queue.Queue, d *queue.Dropped) {
	r.Arrived, r.Attempt = append(r.Arrived, d.Arrived), d.Attempt
}

// Got implements queue.Session.
func (r *DeadLetterRig) Got(d queue.Delivery, _ bool, _ int) { r.handles = append(r.handles, d.Handle) }

// Open returns a queue with a dead-letter exchange, in log number 2. The queue stops with the rig.
func (r *DeadLetterRig) Open(cfg queue.Config) *queue.Queue {
	open := func() queue.Log { return r.Store.Queue(2) }
	st := queue.Storage{Open: open, Recovered: true, Cache: &r.Cache}
	q := queue.New(cfg, DeadLetterSettings(0), r, queue.DefaultInboxMax, st)
	r.Adopt(q)
	if cfg.Subscribed != nil {
		q.UseStream(r.Queue)
	}
	synctest.Wait()
	return q
}

// Get returns the handle of the next message of q.
func (r *DeadLetterRig) Get(q *queue.Queue) queue.Handle {
	if got, err := q.Get(r, false); !got {
		r.T.Fatalf("no message: %v", err)
	}
	return r.LastHandle()
}

// LastHandle returns the handle of the last basic.get.
func (r *DeadLetterRig) LastHandle() queue.Handle { return r.handles[len(r.handles)-1] }
