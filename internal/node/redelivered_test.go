package node

import (
	"fmt"
	"strconv"
	"sync"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// Messages that a client held when the broker was killed return with the redelivered flag; the others do not have it.
func TestKillMarksRedelivered(t *testing.T) {
	dir := t.TempDir()
	v := startVictim(t, dir)
	ch := v.channel(t)
	_, err := ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err, ch.Confirm(false), ch.Qos(6, 0, false))
	publish := func(from, to int) {
		t.Helper()
		for i := from; i <= to; i++ {
			m := client.Publishing{DeliveryMode: 2, Body: []byte(fmt.Sprint(i))}
			c, err := ch.PublishWithDeferredConfirm("", "q", false, false, m)
			must(t, err)
			if i == to && !c.Wait() {
				t.Fatalf("message %d is refused", i)
			}
		}
	}
	publish(1, 3) // these wait for the consumer
	got, err := ch.Consume("q", "", false, false, false, false, nil)
	must(t, err)
	publish(4, 6) // and these do not
	for range 6 {
		<-got
	}
	publish(7, 10) // written after the record that the first three were delivered
	v.kill()
	ch = startVictim(t, dir).channel(t)
	got, err = ch.Consume("q", "", true, false, false, false, nil)
	must(t, err)
	for i := 1; i <= 10; i++ {
		if d := <-got; string(d.Body) != fmt.Sprint(i) || d.Redelivered != (i <= 6) {
			t.Errorf("delivery %d is message %s, redelivered: %v", i, d.Body, d.Redelivered)
		}
	}
}

func (v *victim) channel(t *testing.T) *client.Channel {
	t.Helper()
	c, err := client.Dial("amqp://guest:guest@" + v.addr + "/")
	must(t, err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(t, err)
	return ch
}

// The node's shutdown is no failed attempt at a message.
func TestCleanShutdownUsesUpNoDelivery(t *testing.T) {
	cfg := settings(t)
	for round := range 3 {
		n, stop := begin(t, cfg)
		ch := dial(t, n)
		if round == 0 {
			_, err := ch.QueueDeclare("q", true, false, false, false, client.Table{"x-delivery-limit": int32(1)})
			must(t, err)
			must(t, ch.Publish("", "q", false, false, client.Publishing{DeliveryMode: client.Persistent}))
		}
		d, got, err := ch.Get("q", false)
		if count, _ := d.Headers["x-delivery-count"].(int64); !got || count != 0 || d.Redelivered != (round > 0) {
			t.Fatalf("after %d restarts: %v, %v, %+v", round, got, err, d)
		}
		stop()
	}
}

// Consumers of another node close their connections while deliveries are in transit to them. A consumer that stays gets
// these messages late, and so must see the redelivered flag.
func TestClosingConsumersKeepOrder(t *testing.T) { bubble.Run(t, testClosingConsumersKeepOrder) }

func testClosingConsumersKeepOrder(t *testing.T) {
	const rounds, burst = 100, 200
	nodes := two(t)
	publisher := dial(t, nodes[0]) // whose node leads the queue
	_, err := publisher.QueueDeclare("q", false, false, false, false, nil)
	must(t, err)
	deliveries, err := dial(t, nodes[0]).Consume("q", "", true, false, false, false, nil)
	must(t, err)
	newest := -1 // of the messages without the flag
	for round := range rounds {
		conn, err := bubble.DialAMQP(t, "amqp://guest:guest@"+nodes[1].Addrs()[0].String()+"/")
		must(t, err)
		var first <-chan client.Delivery
		for range 4 { // the channels end in turn, while the others still get deliveries
			ch, err := conn.Channel()
			must(t, err)
			first, err = ch.Consume("q", "", false, false, false, false, nil)
			must(t, err)
		}
		var closer sync.WaitGroup
		closer.Go(func() {
			<-first
			conn.Close()
		})
		for i := range burst {
			must(t, publisher.Publish("", "q", false, false, client.Publishing{MessageId: fmt.Sprint(round*burst + i)}))
		}
		closer.Wait()
		for range burst {
			d := <-deliveries
			if d.Redelivered {
				continue
			}
			number, _ := strconv.Atoi(d.MessageId)
			if number < newest {
				t.Fatalf("message %d came after %d, without the redelivered flag", number, newest)
			}
			newest = number
		}
	}
}
