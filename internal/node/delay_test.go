package node

import (
	"context"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// delayed starts a node with warren.commit_delay, and returns a channel and a durable queue "q" on it.
func delayed(t *testing.T, delay time.Duration) (*Node, *client.Channel) {
	cfg := settings(t)
	cfg.CommitDelay = int(delay.Milliseconds())
	n := start(t, cfg)
	c, err := bubble.DialAMQP(t, "amqp://"+cfg.Listeners[0].Addr)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	ch, err := c.Channel()
	must(t, err)
	_, err = ch.QueueDeclare("q", true, false, false, false, nil)
	must(t, err)
	return n, ch
}

// Messages of a publisher without confirms share their commits, however fast or slow the machine is.
func TestCommitDelaySharesCommits(t *testing.T) { bubble.Run(t, testCommitDelaySharesCommits) }

func testCommitDelaySharesCommits(t *testing.T) {
	const delay = 20 * time.Millisecond
	n, ch := delayed(t, delay)
	begin := time.Now()
	for range 200 {
		must(t, ch.Publish("", "q", false, false, client.Publishing{DeliveryMode: 2}))
		_, err := ch.QueueDeclarePassive("q", true, false, false, false, nil) // each publish has its own batch
		must(t, err)
		time.Sleep(time.Millisecond)
	}
	if commits, most := n.store.Stats().Commits, 2*uint64(time.Since(begin)/delay+2); commits > most {
		t.Errorf("%d commits, want at most %d", commits, most)
	}
}

// A publisher that waits for each confirm is delayed only by trials. The delay here is far above the setting's limit,
// so that the test could not end if more than a few messages waited for it.
func TestCommitDelaySparesWaitingPublishers(t *testing.T) {
	bubble.Run(t, testCommitDelaySparesWaitingPublishers)
}

func testCommitDelaySparesWaitingPublishers(t *testing.T) {
	_, ch := delayed(t, time.Second)
	must(t, ch.Confirm(false))
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for range 500 {
		confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, client.Publishing{DeliveryMode: 2})
		must(t, err)
		if ok, err := confirm.WaitContext(ctx); !ok {
			t.Fatalf("publish %d is not confirmed: %v", confirm.DeliveryTag, err)
		}
	}
}
