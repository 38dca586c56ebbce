package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/alter"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

func rename(t *testing.T, n *Node, from, to string) {
	t.Helper()
	alterQueue(t, n, from, alter.Request{Name: to, NoAlias: true})
}

// Queues have a name in turn, as in a yearly rotation or after a rename that was taken back. Each sequence of holders
// is tried with several names, because the order of a table depends on the names.
func TestPreparedMessageGoesToTheLastHolderOfAName(t *testing.T) {
	bubble.Run(t, testPreparedMessageGoesToTheLastHolderOfAName)
}

func testPreparedMessageGoesToTheLastHolderOfAName(t *testing.T) {
	cfg := settings(t)
	n := start(t, cfg)
	ch := dial(t, n)
	must(t, ch.Confirm(false))
	last := map[string]string{} // by the shared name
	for i, holders := range slices.Repeat([]string{"ab", "ba", "aba", "abc"}, 4) {
		name := fmt.Sprint("q", i)
		for _, suffix := range "abc" {
			deposit(t, n, name+string(suffix), nil)
		}
		for turn, suffix := range holders {
			last[name] = name + string(suffix)
			rename(t, n, last[name], name)
			if turn == len(holders)-1 {
				accepted(t, ch, "", name, 0, client.Table{"x-transaction-id": "t", "x-transaction": "prepare"})
			}
			rename(t, n, name, last[name])
		}
	}
	n.Close()
	n = start(t, cfg)
	ch = dial(t, n)
	must(t, ch.Confirm(false))
	accepted(t, ch, "", broker.Transactions, 0, client.Table{"x-transaction-id": "t", "x-transaction": "commit"})
	for _, holder := range last {
		holds(t, n, holder, "")
	}

	restored := start(t, settings(t))
	_, err := transfer.Import(restored.broker, transfer.Export(n.broker), "", true)
	must(t, err)
	for name, holder := range last {
		if q, _ := accessOf(t, restored, "").VHost.Table().Formerly(name); q.Name != holder {
			t.Errorf("after an import %s stands for %s, not for %s", name, q.Name, holder)
		}
	}
}

func TestWaitingLetterIgnoresTheNextHolderOfAName(t *testing.T) {
	noLimit := amqp.Table{{Name: "x-max-length"}, {Name: "x-overflow"}}
	for name, c := range map[string]struct {
		change alter.Request
		bound  bool // the next holder is bound to the dead-letter exchange
	}{
		"same number": {alter.Request{Arguments: noLimit}, true},
		"new number":  {alter.Request{Arguments: noLimit, Type: "stream"}, false}, // as after a restore
	} {
		bubble.Subtest(t, name, func(t *testing.T) {
			n := start(t, settings(t))
			leaveLetterWaiting(t, n)
			rename(t, n, "full", "free")
			deposit(t, n, "full", nil)
			if c.bound {
				must(t, dial(t, n).QueueBind("full", "", "amq.fanout", false, nil))
			}
			alterQueue(t, n, "free", c.change)
			holds(t, n, "free", "a")
			holds(t, n, "roomy", "a")
			holds(t, n, "full")
		})
	}
}

// leaveLetterWaiting makes a dead letter "a" that the queue "roomy" has, and that waits for the queue "full".
func leaveLetterWaiting(t *testing.T, n *Node) {
	deposit(t, n, "full", client.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
	deposit(t, n, "roomy", nil)
	ch := dial(t, n)
	must(t, ch.QueueBind("full", "", "amq.fanout", false, nil), ch.QueueBind("roomy", "", "amq.fanout", false, nil))
	deposit(t, n, "source", client.Table{
		"x-queue-type": "quorum", "x-message-ttl": 0, "x-overflow": "reject-publish",
		"x-dead-letter-exchange": "amq.fanout", "x-dead-letter-strategy": "at-least-once",
	}, "a")
	source, _ := accessOf(t, n, "").VHost.Queue("source", nil)
	wait.Until(t, "the letter waits", func() bool { return source.StatsSnapshot().DeadLetters.Waiting == 1 })
}

// A queue forgets no name, because a prepared message may be addressed to any of them.
func TestFormerNamesAreLimited(t *testing.T) { bubble.Run(t, testFormerNamesAreLimited) }

func testFormerNamesAreLimited(t *testing.T) {
	const most = 64
	n := start(t, settings(t))
	deposit(t, n, "q0", nil)
	for i := range most {
		rename(t, n, fmt.Sprint("q", i), fmt.Sprint("q", i+1))
	}
	next := &alter.Request{Name: "next", NoAlias: true}
	_, err := alter.Queue(t.Context(), accessOf(t, n, ""), fmt.Sprint("q", most), next)
	if err == nil || !strings.Contains(err.Error(), "64 former names") {
		t.Errorf("the error is %v", err)
	}
}
