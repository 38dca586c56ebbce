package backup_test

import (
	"testing"
	"time"

	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/needs"
	rmq "github.com/warrenmq/warren/internal/test/rocketmqclient"
)

func (s *site) rocketMQ() *rmq.Conn { return rmq.Dial(s.t, s.RocketMQAddr()) }

// fillRocketMQ gives the topic orders a message, an offset, a delayed message, a retry and an undecided transaction.
func (s *site) fillRocketMQ() {
	const oneMinute = 5 // a level of delay
	t, c := s.t, s.rocketMQ()
	c.Must(t, rmq.CreateTopic("orders", 3))
	c.Must(t, rmq.Send("orders", 0, "sent", nil))
	c.Must(t, rmq.SendBack("billing", c.Must(t, rmq.Pull("billing", "orders", 0, 0, 0)).Messages()[0], oneMinute))
	c.Must(t, rmq.Commit("billing", "orders", 0, 1))
	c.Must(t, rmq.Send("orders", 1, "delayed", rmq.Fields{"TIMER_DELAY_SEC": "60"}))
	c.Must(t, rmq.Prepare("orders", 2, "prepared", "shop", "tx-1"))
	c.Close()
}

// wantRocketMQ checks what fillRocketMQ has stored.
func (s *site) wantRocketMQ(withTransaction bool) {
	const check = 39
	t, c := s.t, s.rocketMQ()
	want := func(topic string, queue int, body string) {
		t.Helper()
		got, err := c.Call(rmq.Pull("billing", topic, queue, 0, 0))
		if all := got.Messages(); err != nil || len(all) != min(len(body), 1) || body != "" && all[0].Body != body {
			t.Errorf("queue %d of %s has %v, want %q: %d %s %v", queue, topic, all, body, got.Code, got.Remark, err)
		}
	}
	if got := c.Must(t, rmq.QueryOffset("billing", "orders", 0)).Number("offset"); got != 1 {
		t.Errorf("the offset is %d", got)
	}
	want("orders", 0, "sent")
	want("orders", 1, "")
	want("orders", 2, "")
	want("%RETRY%billing", 0, "")
	if withTransaction {
		c.Must(t, rmq.JoinAsProducer("producer", "shop"))
		if got, err := c.Request(check); err != nil || got.Fields["transactionId"] != "tx-1" {
			t.Fatalf("the check is %+v, %v", got, err)
		}
		c.Must(t, rmq.EndTransaction("tx-1", true))
	}
	time.Sleep(70 * time.Second)
	want("orders", 1, "delayed")
	want("%RETRY%billing", 0, "sent")
	if withTransaction {
		want("orders", 2, "prepared")
	}
}

func TestRocketMQ(t *testing.T) {
	needs.Protocols(t, needs.RocketMQ)
	bubble.Subtest(t, "to a new cluster", func(t *testing.T) {
		s, other, r := start(t, 1), start(t, 3), newRepo(t)
		s.fillRocketMQ()
		other.queues("takes-a-number")
		other.restore(r, s.backUp(r), RestoreOptions{})
		other.wantRocketMQ(true)
	})
	for name, o := range map[string]RestoreOptions{"vhost": {VHost: "/"}, "topic": named("orders", "%RETRY%billing")} {
		bubble.Subtest(t, name+" to a broker with the group", func(t *testing.T) {
			s, other, r := start(t, 1), start(t, 1), newRepo(t)
			s.fillRocketMQ()
			c := other.rocketMQ()
			c.Must(t, rmq.CreateTopic("other", 1))
			c.Must(t, rmq.Commit("billing", "other", 0, 0))
			done := other.restore(r, s.backUp(r), o)
			if o.Queues != nil {
				wantLeftOut(t, done, "(1): only a restore of the vhost has them")
			}
			c.Must(t, rmq.QueryOffset("billing", "other", 0))
			other.wantRocketMQ(o.Queues == nil)
		})
	}
}
