package stream_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/stream"
)

// A stream that has lost its end uses the offsets again. A late dead letter must not settle the new message.
func TestDeadLetterOfLostOffset(t *testing.T) {
	for _, ok := range []bool{true, false} {
		queuetest.Run(t, func(rig *queuetest.Rig) {
			r := &queuetest.DeadLetterRig{Rig: rig}
			q := r.Open(queue.Config{Name: "sub", Durable: true, Subscribed: &queue.Subscribed{Stream: "s"}})
			r.Publish(1, 3, 20)
			queuetest.Apply(q, queue.Reject(r.Get(q), false))
			stream.Of(r.Queue).RewindTailCache() // the same messages stand for the new ones
			q.Stats()
			r.Arrived[0](ok)
			time.Sleep(time.Minute)
			synctest.Wait()
			r.Want("dead letters", len(r.Arrived), "1")
			r.Want("offsets", r.Take(q, 100), "0-2")
		})
	}
}
