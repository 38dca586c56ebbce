package crash

import (
	"flag"
	"fmt"
	"maps"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	mgmt "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

var (
	subscriptionKills = flag.Int("subscription-kills", 2, "number of kills under load in the tests of subscriptions")
	subscriptionLoad  = flag.Int("subscription-load", 300, "messages that are confirmed before and after each of them")
)

// declareGroups declares the stream "events", its subscription "group", and the queue "kept".
func declareGroups(p *process) {
	c := p.dial()
	defer c.Close()
	ch := p.channel(c)
	for _, q := range []struct {
		name string
		args client.Table
	}{
		{"events", streamArgs()}, {"group", client.Table{"x-subscribe": "events"}},
		{"kept", client.Table{"x-keep-acked": "1h"}},
	} {
		if _, err := ch.QueueDeclare(q.name, true, false, false, false, q.args); err != nil {
			p.t.Fatal(err)
		}
	}
}

func newRecordOf(to, from string) *record {
	r := newRecord()
	r.to, r.from = to, from
	return r
}

// drain consumes until the queue is empty, and checks that the confirmed messages have come.
func (r *record) drain(p *process) {
	p.t.Helper()
	r.consume(p)
	ch := p.channel(r.closers[len(r.closers)-1])
	wait.UntilNil(p.t, "the end of queue "+r.from, func() error {
		if q, err := ch.QueueDeclarePassive(r.from, true, false, false, false, nil); err != nil || q.Messages > 0 {
			return fmt.Errorf("%d messages are ready: %v", q.Messages, err)
		}
		return p.shows(r.from+"\t0\n", "list_queues", "name", "messages")
	})
	r.stop(p.t)
}

// rewind rewinds a queue to its first message through the management API, after a dry run. It returns the number of
// messages that come again.
func (p *process) rewind(queue string) int {
	p.t.Helper()
	api, err := mgmt.New(mgmt.Options{Dir: p.dir})
	if err != nil {
		p.t.Fatal(err)
	}
	defer api.Close()
	var answers [2]struct{ Messages int }
	for i := range answers {
		body := map[string]any{"to": "first", "dry_run": i == 0}
		if err := api.Post(p.t.Context(), "/queues/%2F/"+queue+"/rewind", body, &answers[i]); err != nil {
			p.t.Fatal(err)
		}
	}
	if answers[0] != answers[1] {
		p.t.Errorf("the dry run for %s says %+v, and the rewind %+v", queue, answers[0], answers[1])
	}
	return answers[1].Messages
}

// checkRewound checks that a rewound queue has the announced number of messages, that the confirmed ones are among
// them, and that all are marked as redelivered.
func (p *process) checkRewound(queue string, announced int, confirmed map[string]bool) {
	p.t.Helper()
	r := newRecordOf("", queue)
	r.confirmed = confirmed
	r.drain(p)
	if len(r.came) != announced || len(r.fresh) > 0 {
		p.t.Errorf("%d messages of %s were announced; %d have come, %d of them as if they were new",
			announced, queue, len(r.came), len(r.fresh))
	}
}

// Clients publish to a stream and consume from its subscription through a node that leads neither, while the leader of
// the subscription and that of the stream are killed in turn. No confirmed message is missing, and none comes twice
// without being marked. In the end the subscription is rewound, and its leader is killed at once.
func TestSubscriptionInCluster(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	nodes := newCluster(t, 3, "")
	startAll(nodes)
	declareGroups(nodes[0])
	front, confirmed := nodes[0], map[string]bool{}
	lead := func(queue string, node int) *process {
		wait.UntilNil(t, "moving "+queue, func() error {
			if leaderOf(t, nodes, queue) == node {
				return nil
			}
			said, err := front.mqctl("transfer_leadership", queue, fmt.Sprintf("node%d@test", node+1))
			return fmt.Errorf("%v: %s", err, said)
		})
		return nodes[node]
	}
	for round := range *subscriptionKills {
		victim := []*process{lead("group", 1), lead("events", 2)}[round%2]
		r := newRecordOf("events", "group")
		r.publish(front, fmt.Sprint(round))
		r.consume(front)
		wait.UntilNil(t, "before the kill", r.confirmedAtLeast(*subscriptionLoad))
		victim.kill()
		wait.UntilNil(t, "after the kill", r.confirmedAtLeast(*subscriptionLoad))
		r.stop(t)
		maps.Copy(confirmed, r.confirmed)
		victim.start()
	}
	victim := lead("group", 1)
	newRecordOf("", "group").drain(front)
	announced := front.rewind("group")
	victim.kill()
	front.checkRewound("group", announced, confirmed)
}

// A single node is killed while a subscription and a queue that keeps acknowledged messages are in use, and once more
// right after both were rewound.
func TestSubscriptionAfterKill(t *testing.T) {
	long.OnlyIn(t, "crash")
	t.Parallel()
	p := newProcess(t, t.TempDir(), "")
	p.start()
	declareGroups(p)
	records := []*record{newRecordOf("events", "group"), newRecordOf("kept", "kept")}
	for round := range *subscriptionKills {
		for _, r := range records {
			r.publish(p, fmt.Sprint(round))
			r.consume(p)
		}
		for _, r := range records {
			wait.UntilNil(t, "before the kill", r.confirmedAtLeast(*subscriptionLoad))
		}
		p.kill()
		for _, r := range records {
			close(r.stopping)
			r.publishers.Wait()
			r.consumers.Wait()
			r.stopping, r.failed = make(chan struct{}), nil
			clear(r.fresh) // without mirrors a crash may lose the marks of the last deliveries
		}
		p.start()
	}
	announced := map[*record]int{}
	for _, r := range records {
		r.drain(p)
	}
	for _, r := range records {
		announced[r] = p.rewind(r.from)
	}
	p.kill()
	p.start()
	for r, n := range announced {
		p.checkRewound(r.from, n, r.confirmed)
	}
}
