package crash

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A calendar is the delayed messages of a cluster and their deliveries.
type calendar struct {
	t     *testing.T
	nodes []*process
	last  int                  // number of a message
	due   map[string]time.Time // earliest time of delivery by the client's clock, by body
}

func newCalendar(t *testing.T, nodes []*process) *calendar {
	return &calendar{t: t, nodes: nodes, due: map[string]time.Time{}}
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

// drainLimit is the time after which a hand-over stops waiting for the messages in flight.
const drainLimit = time.Second

// await returns when a client of n has received all messages. It fails the test if a message arrives early or, with
// once, twice. A repeat is excused if a delivery was late by drainLimit: on a machine that stalls, a hand-over may
// have timed out.
func (c *calendar) await(n *process, once bool) {
	c.t.Helper()
	conn := n.dial()
	defer conn.Close()
	list, err := n.channel(conn).Consume("due", "", true, false, false, false, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	came, repeats, longestDelay := map[string]bool{}, 0, time.Duration(0)
	for late := time.After(clusterTimeout); len(came) < len(c.due); {
		select {
		case m := <-list:
			id := string(m.Body)
			due, awaited := c.due[id]
			if !awaited {
				continue // a repeat of a message that was awaited earlier
			}
			delay := time.Since(due)
			if delay < 0 {
				c.t.Errorf("message %s came %v early", id, -delay)
			}
			if came[id] {
				repeats++
			}
			came[id], longestDelay = true, max(longestDelay, delay)
		case <-late:
			c.t.Fatalf("%d of %d messages came", len(came), len(c.due))
		}
	}
	if once && repeats > 0 && longestDelay < drainLimit {
		c.t.Errorf("%d messages came again, and none was later than %v", repeats, longestDelay)
	}
	clear(c.due)
}

// waiting returns when each node reports that the exchange holds back want messages.
func (c *calendar) waiting(want int) {
	c.t.Helper()
	for _, n := range c.nodes {
		wait.UntilNil(c.t, "what the exchange holds back", func() error {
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
	long.OnlyIn(t, "crash")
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
		c.publishAll(time.Millisecond, time.Second)
		var stopping sync.WaitGroup
		stopping.Go(n.stop)
		c.await(nodes[(i+1)%len(nodes)], true)
		stopping.Wait()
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
