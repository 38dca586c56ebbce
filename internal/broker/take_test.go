package broker

import (
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// A queue is deleted while Take empties it. Each message is then either counted by the deletion or returned.
func TestTakeFailsHalfway(t *testing.T) {
	const messages = 5000
	b := New(Options{})
	v, err := b.AddVHost("/")
	must(t, err)
	a := Access{VHost: v, User: b.Users().Root("operator")}
	q, _, err := v.DeclareQueue(QueueSpec{Name: "q"}, nil, nil)
	must(t, err)
	for range messages {
		_, err := a.Publish("", "q", &amqp.Properties{}, nil, "")
		must(t, err)
	}
	var taken *Taken
	var taking sync.WaitGroup
	taking.Go(func() { taken, _ = a.Take(q, messages, math.MaxInt64, "") })
	for st, _ := q.Stats(); st.Ready == messages; st, _ = q.Stats() {
		runtime.Gosched()
	}
	deleted, err := v.DeleteQueue(q, false, false, nil)
	must(t, err)
	taking.Wait()
	defer taken.Close()
	taken.Settle(Acked)
	if got := taken.Messages; len(got)+deleted != messages {
		t.Errorf("%d returned and %d deleted, of %d", len(got), deleted, messages)
	}
}
