package crash

import (
	"fmt"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
)

// A calendar is the delayed messages of a cluster and their deliveries.
type calendar struct {
	t     *testing.T
	nodes []*process
	last  int                  // number of a message
	due   map[string]time.Time // earliest time of delivery by the client's clock, by body
	came  map[string]int
	once  bool // none of the messages awaited last may be delivered again
}

func newCalendar(t *testing.T, nodes []*process) *calendar {
	return &calendar{t: t, nodes: nodes, due: map[string]time.Time{}, came: map[string]int{}}
}

// declare declares the exchange later, which is bound to the queue due.
func (c *calendar) declare(n *process) {
	c.t.Helper()
	conn := n.dial()
	defer conn.Close()
	ch := n.channel(conn)
	args := client.Table{"x-delayed-type": "fanout"}
	err := ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, args)
	if err == nil {
		_, err = ch.QueueDeclare("due", true, false, false, false, nil)
	}
	if err == nil {
		err = ch.QueueBind("due", "", "later", false, nil)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// publish publishes some messages on n and waits for their confirms. The first of them is due after first, the others
// are spread over the time after that.
func (c *calendar) publish(n *process, first, spread time.Duration) {
	c.t.Helper()
	conn := n.dial()
	defer conn.Close()
	ch := n.channel(conn)
	if err := ch.Confirm(false); err != nil {
		c.t.Fatal(err)
	}
	const some = 100
	var waiting []*client.DeferredConfirmation
	for k := range some {
		c.last++
		id := fmt.Sprint(c.last)
		delay := first + spread*time.Duration(k)/some
		c.due[id] = time.Now().Add(delay)
		d, err := ch.PublishWithDeferredConfirm("later", "", false, false, client.Publishing{
			DeliveryMode: client.Persistent, Body: []byte(id),
			Headers: client.Table{"x-delay": delay.Milliseconds()},
		})
		if err != nil {
			c.t.Fatal(err)
		}
		waiting = append(waiting, d)
	}
	for _, d := range waiting {
		if !d.Wait() {
			c.t.Fatal("a message was refused")
		}
	}
}

// publishAll calls publish for each node.
func (c *calendar) publishAll(first, spread time.Duration) {
	c.t.Helper()
	for _, n := range c.nodes {
		c.publish(n, first, spread)
	}
}

// await returns when a client of n has received all messages. It fails the test if one arrives early or, with once,
// twice.
func (c *calendar) await(n *process, once bool) {
	c.t.Helper()
	conn := n.dial()
	defer conn.Close()
	list, err := n.channel(conn).Consume("due", "", true, false, false, false, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	late := time.After(clusterTimeout)
	for len(c.came) < len(c.due) {
		select {
		case m := <-list:
			id := string(m.Body)
			if _, awaited := c.due[id]; !awaited {
				if c.once {
					c.t.Errorf("message %s came again", id)
				}
				continue
			}
			if left := time.Until(c.due[id]); left > 0 {
				c.t.Errorf("message %s came %v early", id, left)
			}
			c.came[id]++
		case <-late:
			c.t.Fatalf("%d of %d messages came", len(c.came), len(c.due))
		}
	}
	for id, times := range c.came {
		if once && times > 1 {
			c.t.Errorf("message %s came %d times", id, times)
		}
	}
	c.once = once
	clear(c.due)
	clear(c.came)
}

// waiting returns when each node reports that the exchange holds back want messages.
func (c *calendar) waiting(want int) {
	c.t.Helper()
	for _, n := range c.nodes {
		within(c.t, "what the exchange holds back", func() error {
			said, err := n.mqctl("list_exchanges", "name", "messages_delayed", "--no-table-headers")
			if err != nil || !strings.Contains(said, fmt.Sprintf("later\t%d\n", want)) {
				return fmt.Errorf("%v: %s", err, said)
			}
			return nil
		})
	}
}

// TestDelayedInCluster kills each node of a cluster in turn while delayed messages wait that were published on all
// nodes. They are delivered when they are due, without that node. The same holds if a node is stopped in an orderly way
// during the deliveries, and after a restart of all nodes.
func TestDelayedInCluster(t *testing.T) {
	nodes := newCluster(t, 3, "default_policies.operator.all.classic_queues.ha_mode = all\n")
	startAll(nodes)
	c := newCalendar(t, nodes)
	c.declare(nodes[0])
	for i, n := range nodes {
		c.publishAll(5*time.Second, time.Second)
		n.kill()
		early := true // no delivery had begun when the node was killed
		for _, at := range c.due {
			early = early && time.Now().Before(at)
		}
		c.await(nodes[(i+1)%len(nodes)], early)
		n.start()
	}
	for i, n := range nodes {
		c.publishAll(time.Second, 3*time.Second)
		n.stop()
		c.await(nodes[(i+1)%len(nodes)], true)
		n.start()
	}

	c.publishAll(time.Hour, 0)
	c.waiting(len(c.due))
	api, err := mgmt.New(mgmt.Options{Dir: nodes[0].dir})
	if err == nil {
		err = api.Delete(t.Context(), "/exchanges/%2F/later/contents")
		api.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.waiting(0)
	clear(c.due)

	c.publishAll(5*time.Second, time.Second)
	for _, n := range nodes {
		n.kill()
	}
	startAll(nodes)
	c.await(nodes[0], false)
	c.waiting(0)
}
