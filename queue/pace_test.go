package queue_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
)

// The workers of a busy vhost wait for an idle processor. Meanwhile a publisher runs their queue, so that it cannot
// fill the inbox.
func TestWorkersOfABusyVHostPause(t *testing.T) {
	queuetest.Run(t, func(r *queuetest.Rig) {
		q := New(Config{Name: "q"}, NoSettings(), r, DefaultInboxMax, Storage{})
		defer q.Stop()
		m := amqp.Compose("", "q", &amqp.Properties{}, nil)
		defer m.Release(1)
		idle := make(chan struct{})
		defer close(idle)
		r.Budget.Scheduler.Start(func() { <-idle })
		r.Budget.Scheduler.NewShare("other").Contended()
		work := r.Account().Pacer("ann")
		work.Due()
		time.Sleep(100 * time.Millisecond)
		work.Rest()

		q.Post(Publish(m, nil, 0))
		synctest.Wait()
		r.Want("ready during the pause", q.StatsSnapshot().Ready, "0")

		time.Sleep(time.Second)
		f := NewFlusher()
		f.Pacer = r.Account().Pacer("ann")
		f.Submit(q, []Event{Publish(m, nil, 0)})
		f.Close()
		r.Want("ready after a publish", q.StatsSnapshot().Ready, "2")
	})
}
