package crash

import (
	"fmt"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// TestTransactionsInCluster kills the node that leads the transactions, and one of their queues, while clients of the
// other two nodes commit and roll back. Each queue gets the committed messages once and in order, and no others.
func TestTransactionsInCluster(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes := newCluster(t, 3, "default_policies.operator.all.classic_queues.ha_mode = all\n"+
		"cluster_formation.target_cluster_size_hint = 3\n")
	startAll(nodes)
	var queues []string
	var clients []*transactor
	for i, n := range nodes {
		c := &transactor{t: t, ch: n.channel(n.dial())}
		queues, clients = append(queues, fmt.Sprint("q", i)), append(clients, c)
		if _, err := c.ch.QueueDeclare(queues[i], true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if err := c.ch.Confirm(false); err != nil {
			t.Fatal(err)
		}
	}
	clients[0].publish("early", queues) // the node of a vhost's first transaction leads them all

	var stop atomic.Bool
	var running sync.WaitGroup
	end := func() {
		stop.Store(true)
		running.Wait()
	}
	defer end()
	for i, c := range clients[1:] {
		running.Go(func() {
			for k := 0; !stop.Load(); k++ {
				id := fmt.Sprint(i, "-", k)
				c.decide(id, c.publish(id, queues) && k%4 != 3)
			}
		})
	}
	progress := func(what string) {
		for _, c := range clients[1:] {
			want := c.count.Load() + 20
			wait.UntilNil(t, what, func() error {
				if n := c.count.Load(); n < want {
					return fmt.Errorf("%d of %d commits", n, want)
				}
				return nil
			})
		}
	}
	progress("before the leader is gone")
	nodes[0].kill()
	progress("after the leader is gone")
	end()

	want := [2][]string{clients[1].committed, clients[2].committed}
	clients[1].decide("early", true)
	for _, q := range queues {
		list, err := clients[1].ch.Consume(q, "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		var got [2][]string // by client
		for last := false; !last; {
			select {
			case d := <-list:
				last = string(d.Body) == "early"
				if !last {
					got[d.Body[0]-'0'] = append(got[d.Body[0]-'0'], string(d.Body))
				}
			case <-time.After(clusterTimeout):
				t.Fatalf("queue %s has only %v", q, got)
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("queue %s has %v, want %v", q, got, want)
		}
	}
}

// A transactor is a publisher of transactions.
type transactor struct {
	t         *testing.T
	ch        *client.Channel
	committed []string
	count     atomic.Int64 // of committed
}

// send publishes a message for each routing key, and reports whether all are confirmed.
func (c *transactor) send(id string, headers client.Table, keys ...string) (ok bool) {
	headers["x-transaction-id"] = id
	var confirms []*client.DeferredConfirmation
	for _, key := range keys {
		d, err := c.ch.PublishWithDeferredConfirm("", key, false, false,
			client.Publishing{Headers: headers, Body: []byte(id)})
		if err != nil {
			c.t.Error(err)
			return false
		}
		confirms = append(confirms, d)
	}
	return !slices.ContainsFunc(confirms, func(d *client.DeferredConfirmation) bool { return !d.Wait() })
}

func (c *transactor) publish(id string, queues []string) bool {
	return c.send(id, client.Table{"x-transaction": "prepare"}, queues...)
}

// decide repeats a commit until it is confirmed. A rollback is sent once: its transaction may have no messages.
func (c *transactor) decide(id string, commit bool) {
	if !commit {
		c.send(id, client.Table{"x-transaction": "rollback"}, "amq.transactions")
		return
	}
	late := time.Now().Add(clusterTimeout)
	for !c.send(id, client.Table{"x-transaction": "commit"}, "amq.transactions") {
		if c.t.Failed() || time.Now().After(late) {
			c.t.Errorf("the commit of %s is not confirmed", id)
			return
		}
	}
	c.committed = append(c.committed, id)
	c.count.Add(1)
}
