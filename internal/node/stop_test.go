package node

import (
	"sync"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A node stops although the messages that its queues have passed on can no longer be committed. They arrive
// after the restart.
func TestStopWithMessagesInFlight(t *testing.T) {
	for name, passOn := range map[string]func(*testing.T, *Node){
		"dead letter": func(t *testing.T, n *Node) {
			deposit(t, n, "from", client.Table{
				"x-message-ttl": int32(500), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "to",
			}, "m")
		},
		"delayed message": func(t *testing.T, n *Node) {
			ch := dial(t, n)
			must(t, ch.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, asDelayed),
				ch.QueueBind("to", "", "later", false, nil), ch.Confirm(false))
			confirm, err := ch.PublishWithDeferredConfirm("later", "", false, false, client.Publishing{
				DeliveryMode: client.Persistent, Headers: client.Table{"x-delay": int32(500)}, Body: []byte("m"),
			})
			must(t, err)
			if !confirm.Wait() {
				t.Fatal("the message is refused")
			}
		},
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			nodes := several(t, 3)
			deposit(t, nodes[0], "to", client.Table{"x-queue-type": "quorum"}, "first")
			passOn(t, nodes[0])
			var others sync.WaitGroup
			others.Go(nodes[1].Abort)
			others.Go(nodes[2].Abort)
			others.Wait()
			time.Sleep(time.Second)
			must(t, nodes[0].StopApp())

			for i := 1; i < len(nodes); i++ {
				others.Go(func() {
					if n, err := Start(t.Context(), bubble.Machine(t), nodes[i].Settings(), logging.New()); err != nil {
						t.Error(err)
					} else {
						nodes[i] = n
					}
				})
			}
			must(t, nodes[0].StartApp())
			others.Wait()
			deliveries, err := dial(t, nodes[0]).Consume("to", "", true, false, false, false, nil)
			must(t, err)
			wait.Until(t, "the message arrives", func() bool {
				select {
				case d := <-deliveries:
					return string(d.Body) == "m"
				default:
					return false
				}
			})
		})
	}
}

// A node returns its lease only when its publishes are answered. The leader then forgets the node, and would store a
// repeated publish again.
func TestStopRepeatsNoPublish(t *testing.T) { bubble.Run(t, testStopRepeatsNoPublish) }

func testStopRepeatsNoPublish(t *testing.T) {
	nodes := several(t, 3)
	deposit(t, nodes[0], "orders", asQuorum)
	awaitMirrors(t, nodes[0])
	ch := dial(t, nodes[1])
	for range 3 {
		must(t, ch.Publish("", "orders", false, false, client.Publishing{DeliveryMode: client.Persistent}))
		time.Sleep(time.Millisecond)
	}
	nodes[1].member.Load().Retire()
	time.Sleep(time.Second) // a node may take a while to stop its queues
	q, err := dial(t, nodes[0]).QueueDeclarePassive("orders", true, false, false, false, nil)
	if err != nil || q.Messages != 3 {
		t.Errorf("the queue has %d messages, want 3 (%v)", q.Messages, err)
	}
}
