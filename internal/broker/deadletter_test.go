package broker

import (
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/definitions"
	"github.com/warrenmq/warren/queue"
)

// TestDeadLetterForQueueThatIsDown dead-letters a message to two queues, one of which no node serves. The other queue
// must get it at once, but not again with each further attempt, and the exchange must not record it again either.
func TestDeadLetterForQueueThatIsDown(t *testing.T) {
	t.Run("the source keeps the message", func(t *testing.T) { testDeadLetterRepeats(t, new(queue.Attempt), 1, 1) })
	t.Run("the source has refused a letter", func(t *testing.T) { testDeadLetterRepeats(t, nil, 2, 4) })
}

// testDeadLetterRepeats wants the given number of copies in the healthy queue, and in the exchange's history.
func testDeadLetterRepeats(t *testing.T, a *queue.Attempt, copies, recorded int) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Options{Log: slog.New(slog.DiscardHandler), InboxMax: 1 << 16})
		if _, err := b.PutVHost("/", &definitions.Metadata{}, ""); err != nil {
			t.Fatal(err)
		}
		v, err := b.VHost("/")
		if err != nil {
			t.Fatal(err)
		}
		dlx := exchange.Spec{Name: "dlx", Type: "x-recent-history"}
		if err := v.DeclareExchange(dlx, nil, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		var queues []*Queue
		for _, name := range []string{"source", "up", "down"} {
			q, _, err := v.DeclareQueue(QueueSpec{Name: name}, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := v.Bind(exchange.Binding{Source: "dlx", Destination: name}, nil); err != nil {
				t.Fatal(err)
			}
			queues = append(queues, q)
		}
		source, up, down := queues[0], queues[1], queues[2]
		set := queue.NoSettings()
		set.DeadLetter, set.DLX = true, "dlx"
		m := amqp.Compose("", "source", &amqp.Properties{}, nil)
		defer m.Release(1)
		send := func(again bool) (kept bool) {
			if a != nil {
				a.Again = again
			}
			arrived := make(chan bool, 1)
			v.DeadLetter(source.Queue, &queue.Dropped{
				Message: m, Reason: queue.Expired, Settings: &set, Attempt: a,
				Arrived: func(ok bool) { arrived <- ok },
			})
			kept = <-arrived
			synctest.Wait() // the queue that is down has replied by then
			return kept
		}
		down.Follow(nil)
		for again := range 3 {
			if send(again > 0) {
				t.Error("a queue that nobody serves has kept a message")
			}
			if st, _ := up.Stats(); st.Ready != 1 {
				t.Errorf("the other one has %d of them", st.Ready)
			}
		}
		down.Lead(queue.Storage{})
		synctest.Wait()
		if !send(true) {
			t.Error("it is served again, and has not kept the message")
		}
		if st, _ := down.Stats(); st.Ready != 1 {
			t.Errorf("it has %d messages", st.Ready)
		}
		if st, _ := up.Stats(); st.Ready != copies {
			t.Errorf("the other one has %d messages in the end", st.Ready)
		}
		late, _, err := v.DeclareQueue(QueueSpec{Name: "late"}, nil, nil)
		if err == nil {
			err = v.Bind(exchange.Binding{Source: "dlx", Destination: "late"}, nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		if st, _ := late.Stats(); st.Ready != recorded {
			t.Errorf("the exchange has recorded it %d times", st.Ready)
		}
	})
}
