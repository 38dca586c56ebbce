package broker

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue"
)

// Without a lease the broker routes nothing on behalf of an operator, a queue or an exchange, and loses nothing.
func TestNoRoutingWithoutLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := &unsteady{member: newWorld(t).nodes[0]}
		b := u.b
		b.opt.Cluster = u
		v, err := b.AddVHost("/")
		if err != nil {
			t.Fatal(err)
		}
		a := Access{VHost: v, User: b.Users().Root("operator")}
		source, _, err := v.DeclareQueue(QueueSpec{Name: "source"}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		a.Publish(t.Context(), "", "source", new(amqp.Properties), nil, "test")
		u.off.Store(true)

		if _, err := a.Publish(t.Context(), "", "new", new(amqp.Properties), nil, "test"); err != ErrRoutesUnknown {
			t.Errorf("publish: %v", err)
		}
		m := amqp.Compose("", "new", new(amqp.Properties), nil)
		arrived := func(ok bool) {
			if ok {
				t.Error("a message without a known destination counts as arrived")
			}
		}
		delayOwner{systemOwner{v, "amq.fanout"}}.Due(m, nil, new(queue.Attempt), arrived)
		letter := queue.Dropped{Message: m, Reason: queue.Rejected, Settings: &queue.Settings{DeadLetter: true}}
		v.DeadLetter(source.Queue, &letter) // the queue has no record from which to send it again
		letter.Arrived = arrived
		v.DeadLetter(source.Queue, &letter)
		m.Release(1)

		time.Sleep(time.Minute + time.Millisecond) // so that the node notices the lease only after the declaration
		u.off.Store(false)
		q, _, err := v.DeclareQueue(QueueSpec{Name: "new"}, nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if st, _ := q.Stats(); st.Ready != 1 {
			t.Errorf("%d dead letters were kept, want 1", st.Ready)
		}
	})
}

// The declaration of a queue that another node has just created waits for the other nodes too, but only once.
func TestRedeclarationWaitsForAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		if _, err := w.nodes[0].b.AddVHost("/"); err != nil {
			t.Fatal(err)
		}
		for _, m := range w.nodes {
			m.b.Begin()
		}
		synctest.Wait() // Begin may propose the built-in exchanges in the background
		for i, step := range []struct {
			node, entries int
			after         time.Duration
		}{{0, 1, 0}, {0, 0, 0}, {1, 1, 0}, {1, 0, 0}, {2, 0, time.Minute}} {
			time.Sleep(step.after)
			w.level()
			before := len(w.log)
			_, _, err := w.nodes[step.node].b.find("/").DeclareQueue(QueueSpec{Name: "q"}, nil, nil)
			if err != nil || len(w.log)-before != step.entries {
				t.Errorf("declaration %d: %d entries, want %d; %v", i, len(w.log)-before, step.entries, err)
			}
		}
	})
}
