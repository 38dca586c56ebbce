package inspect

import (
	"math"
	"runtime"
	"sync"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
)

// A queue is deleted while Take empties it. Each message is then either counted by the deletion or returned.
func TestTakeFailsHalfway(t *testing.T) {
	const messages = 5000
	b := broker.New(broker.Options{})
	v, err := b.AddVHost("/")
	must(t, err)
	a := broker.Access{VHost: v, User: b.Users().Root("operator")}
	q, _, err := v.DeclareQueue(broker.QueueSpec{Name: "q"}, nil, nil)
	must(t, err)
	for range messages {
		_, err := a.Publish(t.Context(), "", "q", &amqp.Properties{}, nil, "")
		must(t, err)
	}
	var taken *Taken
	var taking sync.WaitGroup
	taking.Go(func() { taken, _ = Take(a, q, messages, math.MaxInt64, "") })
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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
