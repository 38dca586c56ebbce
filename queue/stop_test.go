package queue

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
)

// The runner's memory goes to other queues, so a queue that stops must not leave RPC messages in it.
func TestStopDropsRPCMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		served := New(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax, Storage{})
		defer served.Remove()
		q := NewProxy(Config{Name: "q"}, NoSettings(), nobody{}, DefaultInboxMax)
		q.Follow(connect(t, q, served).Ends[0])
		q.Stats() // opens the RPC session
		m := amqp.Compose("", "q", &amqp.Properties{}, nil)
		defer m.Release(1)
		q.do(inTurn, func(int64) {
			q.Post(Publish(m, nil, 0))
			go q.Stop()
			synctest.Wait() // all three are in the next batch
			q.post(inTurn, func(int64) {}, func() {
				if n := len(q.work.outgoing); n > 0 {
					t.Errorf("%d RPC messages are left", n)
				}
			})
		})
		synctest.Wait()
	})
}

// Lead does not wait. If it has not taken effect when the node stops, the queue may be paused a moment later.
func TestStopWhileLeadIsPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := NewProxy(Config{Name: "q", Durable: true}, NoSettings(), nobody{}, DefaultInboxMax)
		busy := make(chan struct{})
		q.post(atOnce, func(int64) { <-busy }, nil)
		st := newFakeLog(t).storage()
		st.Mode = func() Mode { return Paused }
		q.Lead(st)
		stopped := make(chan struct{})
		go func() { // ends with Stop
			q.Stop()
			close(stopped)
		}()
		synctest.Wait()
		close(busy)
		select {
		case <-stopped:
		case <-time.After(time.Minute):
			t.Fatal("Stop waits for a turn that never comes")
		}
	})
}
