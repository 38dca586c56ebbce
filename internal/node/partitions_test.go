package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A partitioned is a queue with six partitions and order by the header "key", and a client of it.
type partitioned struct {
	*client.Channel
	t    *testing.T
	node *Node
	name string
}

// declarePartitioned declares a queue. more are names and values of further arguments.
func declarePartitioned(t *testing.T, n *Node, name string, more ...any) *partitioned {
	t.Helper()
	args := client.Table{"x-partitions": 6, "x-message-group": "key"}
	for pair := range slices.Chunk(more, 2) {
		args[pair[0].(string)] = pair[1]
	}
	q := (&partitioned{t: t, name: name}).on(n)
	_, err := q.QueueDeclare(name, true, false, false, false, args)
	must(t, err)
	return q
}

// on returns a new client of the same queue.
func (q *partitioned) on(n *Node) *partitioned {
	other := &partitioned{dial(q.t, n), q.t, n, q.name}
	must(q.t, other.Confirm(false))
	return other
}

// send publishes count messages whose bodies count from 0. header, unless it is "", has the body too.
func (q *partitioned) send(count int, header string) {
	q.t.Helper()
	var confirms []*client.DeferredConfirmation
	for i := range count {
		m := client.Publishing{DeliveryMode: client.Persistent, Body: []byte(strconv.Itoa(i))}
		if header != "" {
			m.Headers = client.Table{header: strconv.Itoa(i)}
		}
		c, err := q.PublishWithDeferredConfirm("", q.name, false, false, m)
		must(q.t, err)
		confirms = append(confirms, c)
	}
	for _, c := range confirms {
		if !c.Wait() {
			q.t.Fatalf("%s has refused a message", q.name)
		}
	}
}

// count returns the answer to a passive declaration.
func (q *partitioned) count() client.Queue {
	q.t.Helper()
	st, err := q.QueueDeclarePassive(q.name, true, false, false, false, nil)
	must(q.t, err)
	return st
}

func (q *partitioned) awaitReady(n int) {
	q.t.Helper()
	wait.Until(q.t, fmt.Sprintf("%s has %d messages", q.name, n), func() bool { return q.count().Messages == n })
}

func (q *partitioned) parts() []*broker.Queue { return q.served().Partitions() }

// ready returns the ready messages of each partition.
func (q *partitioned) ready() (counts []int) {
	for _, part := range q.parts() {
		st, _, err := part.Touch()
		must(q.t, err)
		counts = append(counts, st.Ready)
	}
	return counts
}

func (q *partitioned) consume(tag string, prefetch int, args client.Table) <-chan client.Delivery {
	q.t.Helper()
	must(q.t, q.Qos(prefetch, 0, false))
	deliveries, err := q.Consume(q.name, tag, false, false, false, false, args)
	must(q.t, err)
	return deliveries
}

func wantCode(t *testing.T, err error, code int, text string) {
	t.Helper()
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != code || !strings.Contains(e.Reason, text) {
		t.Errorf("got %v, want %d with %q", err, code, text)
	}
}

// partitionChecks run on one node, and on a cluster. They declare a queue on one node, and use it on the other.
var partitionChecks = map[string]func(t *testing.T, here, there *Node){
	"browser": checkBrowser,
	"counts and purge": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "counts").on(there)
		q.send(120, "key")
		if counts := q.ready(); slices.Contains(counts, 0) || q.count().Messages != 120 {
			t.Errorf("the partitions have %v, and the queue has %d", counts, q.count().Messages)
		}
		if n, err := q.QueuePurge(q.name, false); n != 120 || err != nil || q.count().Messages != 0 {
			t.Errorf("%d messages are purged: %v", n, err)
		}
	},
	"without a key a publisher stays on its node": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "keyless").on(there)
		q.count() // the leaders have begun
		q.send(50, "")
		index := slices.Index(q.ready(), 50)
		if index < 0 || !q.parts()[index].Leads() {
			t.Errorf("the partitions have %v", q.ready())
		}
	},
	"get": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "get").on(there)
		q.send(20, "key")
		for left := 19; left >= 0; left-- {
			d, ok, err := q.Get(q.name, false)
			if !ok || err != nil || int(d.MessageCount) != left {
				t.Fatalf("got a message: %t, with %d left, want %d: %v", ok, d.MessageCount, left, err)
			}
		}
		if _, ok, err := q.Get(q.name, false); ok || err != nil {
			t.Errorf("an empty queue has a message: %t, %v", ok, err)
		}
		must(t, q.Ack(5, true), q.Nack(0, true, true))
		q.awaitReady(15)
	},
	"one prefetch": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "prefetch").on(there)
		const total = 90
		q.send(total, "key")
		deliveries, seen := q.consume("c", 3, nil), map[string]bool{}
		for len(seen) < total {
			var last client.Delivery
			for range 3 {
				last = <-deliveries
				seen[string(last.Body)] = true
			}
			q.awaitReady(total - len(seen)) // a fourth delivery would be missing here
			must(t, last.Ack(true))
		}
		if st := q.count(); st.Consumers != 1 {
			t.Errorf("the queue has %d consumers", st.Consumers)
		}
	},
	"both kinds of prefetch": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "global").on(there)
		a, b := q.consume("a", 2, nil), q.consume("b", 2, nil)
		must(t, q.Qos(3, 0, true)) // last, because a prefetch for consumers ends that of the channel
		q.send(60, "key")
		for range 20 {
			var last uint64
			of := map[string]int{}
			for range 3 {
				var d client.Delivery
				select {
				case d = <-a:
				case d = <-b:
				}
				of[d.ConsumerTag]++
				last = max(last, d.DeliveryTag)
			}
			if of["a"] > 2 || of["b"] > 2 {
				t.Fatalf("the consumers have %v", of)
			}
			must(t, q.Ack(last, true))
		}
	},
	"a closed channel returns its messages": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "closed")
		q.send(30, "key")
		consumer := q.on(there)
		consumer.consume("c", 0, nil)
		q.awaitReady(0)
		must(t, consumer.Close())
		q.awaitReady(30)
		if st := q.count(); st.Consumers != 0 {
			t.Errorf("the queue has %d consumers", st.Consumers)
		}
	},
	"numbers of consumers are reused": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "numbers", "x-partitions", 2).on(there)
		for range 300 {
			q.consume("c", 1, nil)
			must(t, q.Cancel("c", false))
		}
		for i := range 255 {
			q.consume(strconv.Itoa(i), 1, nil)
		}
		_, err := q.Consume(q.name, "", false, false, false, false, nil)
		wantCode(t, err, 406, "at most 255 consumers")
	},
	"an exclusive consumer": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "exclusive")
		_, err := q.Consume(q.name, "", false, true, false, false, nil)
		must(t, err)
		_, err = q.on(there).Consume(q.name, "", false, false, false, false, nil)
		wantCode(t, err, 403, "exclusive use")
	},
	"duplicates": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "ids", "x-message-deduplication", true)
		q.send(40, "x-deduplication-header")
		q.on(there).send(40, "x-deduplication-header")
		if counts := q.ready(); slices.Contains(counts, 0) || q.count().Messages != 40 {
			t.Errorf("the partitions have %v", counts)
		}
	},
	"dead letters follow their keys": func(t *testing.T, here, there *Node) {
		target := declarePartitioned(t, here, "dead")
		q := declarePartitioned(t, there, "dying", "x-partitions", 4, "x-message-ttl", 0,
			"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")
		target.send(40, "key")
		once := target.ready()
		q.send(40, "key")
		target.awaitReady(80)
		for i, n := range target.ready() {
			if n != 2*once[i] {
				t.Errorf("partition %d has %d messages, after %d", i, n, once[i])
			}
		}
	},
	"transactions follow their keys": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "tx")
		c := newTxClient(t, dial(t, there), "")
		for _, body := range []string{"a1", "a2", "a3"} {
			c.prepare(q.name, body, "key", "0")
		}
		c.decide("a", "commit", "ack")
		q.send(1, "key")
		q.awaitReady(4)
		if counts := q.ready(); !slices.Contains(counts, 4) {
			t.Errorf("the partitions have %v", counts)
		}
	},
	"a policy reaches all partitions": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "limited").on(there)
		q.send(120, "key")
		policy := map[string]any{"pattern": "^limited$", "definition": map[string]any{"max-length": 2, "expires": 1}}
		must(t, operator(t, here).Put(t.Context(), "/policies/%2F/limited", policy))
		q.awaitReady(12)
	},
	"keys count with a single active consumer": func(t *testing.T, here, there *Node) {
		q := &partitioned{t: t, name: "single"}
		deposit(t, here, q.name, client.Table{"x-partitions": 6, "x-single-active-consumer": true})
		policy := map[string]any{"pattern": "^single$", "definition": map[string]any{"message-group": "key"}}
		must(t, operator(t, here).Put(t.Context(), "/policies/%2F/single", policy))
		q = q.on(there)
		q.send(120, "key")
		if counts := q.ready(); slices.Contains(counts, 0) {
			t.Errorf("the partitions have %v", counts)
		}
	},
	"delete": func(t *testing.T, here, there *Node) {
		q := declarePartitioned(t, here, "deleted")
		q.send(30, "key")
		consumer := q.on(there)
		cancels := consumer.NotifyCancel(make(chan string, 6))
		deliveries := consumer.consume("c", 1, nil)
		<-deliveries
		q.awaitReady(29)
		_, err := q.on(there).QueueDelete(q.name, false, true, false)
		wantCode(t, err, 406, "neither if-unused nor if-empty")
		if n, err := q.QueueDelete(q.name, false, false, false); n != 29 || err != nil {
			t.Errorf("%d messages are deleted: %v", n, err)
		}
		<-cancels
		st := declarePartitioned(t, here, q.name).count()
		if st.Messages != 0 || st.Consumers != 0 || len(cancels) > 0 {
			t.Errorf("the new queue has %+v, and the consumer has got %d more cancellations", st, len(cancels))
		}
	},
}

func TestPartitionsOnOneNode(t *testing.T) { bubble.Run(t, testPartitionsOnOneNode) }

func testPartitionsOnOneNode(t *testing.T) {
	n, _ := begin(t, settings(t))
	for name, check := range partitionChecks {
		bubble.Case(t, name, func(t *testing.T) { check(t, n, n) })
	}
}

func TestPartitionsInCluster(t *testing.T) { bubble.Run(t, testPartitionsInCluster) }

func testPartitionsInCluster(t *testing.T) {
	nodes := several(t, 3)
	policy := map[string]any{"pattern": "", "priority": -1, "definition": map[string]any{"ha-mode": "all"}}
	must(t, operator(t, nodes[0]).Put(t.Context(), "/policies/%2F/mirrors", policy))
	for name, check := range partitionChecks {
		bubble.Case(t, name, func(t *testing.T) { check(t, nodes[0], nodes[1]) })
	}
	bubble.Case(t, "a consumer that ends with a leader", func(t *testing.T) {
		q := declarePartitioned(t, nodes[0], "failover")
		cancels := q.NotifyCancel(make(chan string, 6))
		q.consume("c", 1, client.Table{"x-cancel-on-ha-failover": true})
		m, leaders := nodes[0].member.Load(), map[string]int{}
		for _, part := range q.parts() {
			leaders[m.Leader(part.Number())]++
		}
		if len(leaders) != 3 || leaders[nodes[0].Name()] != 2 || leaders[nodes[1].Name()] != 2 {
			t.Errorf("the leaders are %v", leaders)
		}
		moved := q.parts()[3].Number()
		to := slices.IndexFunc(nodes, func(n *Node) bool { return n.Name() != m.Leader(moved) })
		wait.UntilNil(t, "the move", func() error { return m.MoveLeader(t.Context(), moved, nodes[to].Name()) })
		<-cancels
		if st := q.count(); st.Consumers != 0 {
			t.Errorf("the queue has %d consumers", st.Consumers)
		}
	})
}

// Keys spread a producer's numbers over the partitions, so each partition has more gaps than it can remember.
func TestLateMessageOfProducerInPartitions(t *testing.T) {
	long.SkipIfShort(t)
	bubble.Run(t, testLateMessageOfProducerInPartitions)
}

func testLateMessageOfProducerInPartitions(t *testing.T) {
	s := newRestartable(t)
	q := declarePartitioned(t, s.Node, "late", "x-partitions", 2)
	const total, late = 6000, 10
	publish := func(from, to int) {
		t.Helper()
		for n := from; n < to; n++ {
			must(t, q.Publish("", q.name, false, false, client.Publishing{
				DeliveryMode: client.Persistent,
				Headers:      client.Table{"key": n, "x-producer-id": "p", "x-producer-sequence": n},
			}))
		}
	}
	publish(0, late)
	publish(late+1, total)
	q.awaitReady(total - 1)
	s.restart()
	q = q.on(s.Node)
	publish(total-1000, total) // duplicates
	publish(late, late+1)
	if n := q.count().Messages; n != total {
		t.Errorf("the queue has %d messages, want %d", n, total)
	}
}

func TestPartitionsAreRefused(t *testing.T) { bubble.Run(t, testPartitionsAreRefused) }

func testPartitionsAreRefused(t *testing.T) {
	n, _ := begin(t, settings(t))
	declarePartitioned(t, n, "six")
	deposit(t, n, "plain", nil)
	for _, tt := range []struct {
		name                           string
		transient, autoDelete, private bool
		args                           client.Table
		want                           string
	}{
		{args: client.Table{"x-partitions": 0}, want: "from 1 to 64"},
		{args: client.Table{"x-partitions": 65}, want: "from 1 to 64"},
		{args: client.Table{"x-partitions": "2"}, want: "from 1 to 64"},
		{args: client.Table{"x-partitions": 2}, transient: true, want: "must be durable"},
		{args: client.Table{"x-partitions": 2}, autoDelete: true, want: "must be durable"},
		{args: client.Table{"x-partitions": 2}, private: true, want: "must be durable"},
		{args: client.Table{"x-partitions": 2, "x-expires": 1000}, want: "x-expires"},
		{args: client.Table{"x-partitions": 2, "x-queue-type": "stream"}, want: "super stream"},
		{args: client.Table{"x-partitions": 2, "x-subscribe": "s"}, want: "subscription"},
		{name: "six", args: client.Table{"x-partitions": 5, "x-message-group": "key"}, want: "inequivalent"},
		{name: "plain", args: client.Table{"x-partitions": 2}, want: "inequivalent"},
	} {
		name := cmp.Or(tt.name, "new")
		_, err := dial(t, n).QueueDeclare(name, !tt.transient, tt.autoDelete, tt.private, false, tt.args)
		wantCode(t, err, 406, tt.want)
	}
}

// Each partition finds its own log again: after a restart, after the loss of the definitions, and in a new cluster.
func TestPartitionsKeepTheirLogs(t *testing.T) { bubble.Run(t, testPartitionsKeepTheirLogs) }

func testPartitionsKeepTheirLogs(t *testing.T) {
	s := newRestartable(t)
	q := declarePartitioned(t, s.Node, "kept")
	q.send(60, "key")
	want := q.ready()
	check := func(when string) {
		t.Helper()
		q = q.on(s.Node)
		q.awaitReady(60)
		if got := q.ready(); !slices.Equal(got, want) {
			t.Fatalf("%s the partitions have %v, want %v", when, got, want)
		}
	}
	s.restart()
	check("after a restart")

	var exported map[string]any
	must(t, operator(t, s.Node).Get(t.Context(), "/definitions", &exported))
	s.restart(removing(consensus.Folder))
	if logs := s.broker.Logs.Quarantined(); len(logs) != 6 {
		t.Fatalf("quarantined: %+v", logs)
	}
	must(t, operator(t, s.Node).Post(t.Context(), "/definitions", exported, nil))
	check("after an import")
	s.restart()
	check("after the next restart")
	s.restart()
	check("with the new numbers")
	clustered(s.cfg)
	s.restart()
	check("in a cluster")

	_, err := q.QueueDelete(q.name, false, false, false)
	must(t, err)
	s.restart()
	quarantines(t, s.Node)
}
