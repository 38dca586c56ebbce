package rabbithole

import (
	"fmt"
	"net/url"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v2"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/tools/internal/testbroker"
)

func TestMain(m *testing.M) {
	long.ExitIfShort()
	m.Run()
}

// TestMirroredQueue checks that rabbit-hole can read what one node of a cluster says of a queue that another node
// leads.
func TestMirroredQueue(t *testing.T) {
	seeds := []string{freeport.Addr(), freeport.Addr(), freeport.Addr()}
	common := "warren.cluster_secret = a secret of the tests alone\n"
	for i, seed := range seeds {
		common += fmt.Sprintf("cluster_formation.classic_config.nodes.%d = %s\n", i, seed)
	}
	var nodes []*testbroker.Broker
	for i, seed := range seeds {
		own := fmt.Sprintf("warren.node_name = %d@test\nwarren.cluster_listen = %s\n", i, seed)
		nodes = append(nodes, testbroker.New(t, common+own))
	}
	testbroker.StartAll(nodes...)
	wait.UntilNil(t, "the policy", func() error { // a busy node may report that it is cut off
		_, err := newClient(t, nodes[1]).PutPolicy("/", "ha", rabbithole.Policy{
			Pattern: "^mirrored", ApplyTo: "queues", Definition: rabbithole.PolicyDefinition{"ha-mode": "all"},
		})
		return err
	})
	_, err := dial(t, nodes[1], "/").QueueDeclare("mirrored", true, false, false, false, nil)
	must(t, err)
	wait.UntilNil(t, "the queue's leader and mirrors", func() error {
		q, err := newClient(t, nodes[0]).GetQueue("/", "mirrored")
		if err == nil && (q.Leader != q.Node || q.Leader == "" || len(q.Members) != len(nodes)) {
			err = fmt.Errorf("rabbit-hole reads %+v", q)
		}
		return err
	})
}

func newClient(t *testing.T, b *testbroker.Broker) *rabbithole.Client {
	t.Helper()
	c, err := rabbithole.NewClient(b.URL, "guest", "guest")
	must(t, err)
	return c
}

// dial opens a channel on a new connection, which ends with the test.
func dial(t *testing.T, b *testbroker.Broker, vhost string) *amqp.Channel {
	t.Helper()
	c, err := amqp.Dial("amqp://guest:guest@" + b.Addr + "/" + url.PathEscape(vhost))
	must(t, err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(t, err)
	return ch
}

// traffic declares the queue q and an exclusive queue. Of three messages in q, the consumer "tag" acknowledges the
// first and holds the second.
func traffic(t *testing.T, ch *amqp.Channel) {
	t.Helper()
	_, err := ch.QueueDeclare("q", true, false, false, false, amqp.Table{"x-max-length": 100})
	must(t, err)
	must(t, ch.ExchangeDeclare("x", "topic", true, false, false, false, nil))
	must(t, ch.QueueBind("q", "k.#", "x", false, nil))
	must(t, ch.Confirm(false))
	must(t, ch.Qos(1, 0, false))
	deliveries, err := ch.Consume("q", "tag", false, false, false, false, nil)
	must(t, err)
	for range 3 {
		m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("body")}
		c, err := ch.PublishWithDeferredConfirm("x", "k.1", false, false, m)
		must(t, err)
		if !c.Wait() {
			t.Fatal("not confirmed")
		}
	}
	_, err = ch.QueueDeclare("own", false, false, true, false, nil)
	must(t, err)
	must(t, (<-deliveries).Ack(false))
	<-deliveries
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
