package queue_test

import (
	"runtime"
	"testing"
	"testing/synctest"

	. "github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/queuetest"
	"github.com/warrenmq/warren/queue/rpc"
)

// A countingOwner counts how many of its queues have run.
type countingOwner struct {
	*queuetest.Rig
	active chan *Queue
}

func (o countingOwner) Active(q *Queue) { o.active <- q }

type countingRemote struct{ sent int }

func (*countingRemote) Node() string                     { return "other" }
func (r *countingRemote) Send(_ uint64, m []rpc.Message) { r.sent += len(m) }
func (*countingRemote) Flush()                           {}

func TestWokenQueuesShareGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	synctest.Test(t, func(t *testing.T) {
		const queues = 2000
		o := countingOwner{&queuetest.Rig{Node: queuetest.NewNode()}, make(chan *Queue, queues)}
		before, most := runtime.NumGoroutine(), 0
		for range queues {
			NewProxy(Config{Name: "q"}, NoSettings(), o, DefaultInboxMax).Post(Tick())
			most = max(most, runtime.NumGoroutine()-before)
		}
		synctest.Wait()
		if len(o.active) != queues || most > 20 {
			t.Errorf("%d of %d queues have run, on up to %d goroutines", len(o.active), queues, most)
		}
	})
}

func TestSetLeaderRunsOnlyQueuesWithClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := countingOwner{&queuetest.Rig{Node: queuetest.NewNode()}, make(chan *Queue, 1)}
		q := NewProxy(Config{Name: "q"}, NoSettings(), o, DefaultInboxMax)
		first, second := new(countingRemote), new(countingRemote)
		q.SetLeader(first)
		synctest.Wait()
		if len(o.active) > 0 {
			t.Error("an unused queue has run")
		}
		go q.Stats()
		synctest.Wait()
		q.SetLeader(second)
		synctest.Wait()
		if first.sent != 2 || second.sent != 1 {
			t.Errorf("the leaders got %d and %d RPC messages, want Open and Close, then Open", first.sent, second.sent)
		}
		q.Remove()
	})
}
