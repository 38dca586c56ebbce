package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	mgmtclient "github.com/warrenmq/warren/internal/mgmt/client"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

// ordersAPI calls the management API of a node that has the partitioned queue of fillOrders.
type ordersAPI struct {
	*testing.T
	op *mgmtclient.Client
}

const ordersPath = "/queues/%2F/orders"

// The numbers of the messages of fillOrders in each partition. They follow from the hashes of the keys.
const inPartition0, inPartition1, inPartition2 = 4, 3, 5

// fillOrders declares the queue orders with 3 partitions, and the empty queue plain. It publishes 12 messages of 4
// bytes to orders, whose header n is their number and their key.
func fillOrders(t *testing.T, ch *client.Channel, kind string) {
	t.Helper()
	_, err := ch.QueueDeclare("orders", true, false, false, false,
		client.Table{"x-queue-type": kind, "x-partitions": 3, "x-message-group": "n", "x-keep-acked": "1h"})
	must(t, err)
	_, err = ch.QueueDeclare("plain", true, false, false, false, client.Table{"x-queue-type": kind})
	must(t, err, ch.Confirm(false))
	for n := range 12 {
		c, err := ch.PublishWithDeferredConfirm("", "orders", false, false,
			client.Publishing{DeliveryMode: client.Persistent, Body: []byte("body"), Headers: client.Table{"n": n}})
		must(t, err)
		if !c.Wait() {
			t.Fatal("a message is refused")
		}
	}
}

// call returns the response as JSON with sorted members and without quotes, or else the status of a refusal.
func (a ordersAPI) call(method, path string, body any) string {
	a.Helper()
	var out any
	err := a.op.Do(a.Context(), mgmtclient.Request{Method: method, Path: path, In: body, Out: &out})
	if status := mgmtclient.Refused(err); status != 0 {
		return fmt.Sprint(status)
	}
	text, unencodable := json.Marshal(out)
	must(a.T, err, unencodable)
	return strings.ReplaceAll(string(text), `"`, "")
}

func (a ordersAPI) expect(method, path string, body any, want string) {
	a.Helper()
	if got := a.call(method, path, body); got != want {
		a.Fatalf("%s %s: got %s, want %s", method, path, got, want)
	}
}

// await repeats a GET until it has the wanted response, since statistics follow a moment after the events.
func (a ordersAPI) await(path, want string) {
	a.Helper()
	wait.UntilNil(a, path, func() error {
		if got := a.call("GET", path, nil); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

func (a ordersAPI) awaitMessages(p0, p1, p2 int) {
	a.Helper()
	a.await(ordersPath+"?columns=messages,partitions.messages_ready", fmt.Sprintf(
		"{messages:%d,partitions:[{messages_ready:%d},{messages_ready:%d},{messages_ready:%d}]}", p0+p1+p2, p0, p1, p2))
}

// get takes messages, and returns their number.
func (a ordersAPI) get(query, ackmode string, count int) int {
	a.Helper()
	body := map[string]any{"count": count, "ackmode": ackmode, "encoding": "auto"}
	return strings.Count(a.call("POST", ordersPath+"/get"+query, body), "payload:body")
}

// checkLists checks the sums, and their use for sorting and filtering.
func (a ordersAPI) checkLists() {
	a.awaitMessages(inPartition0, inPartition1, inPartition2)
	a.await(ordersPath+"?columns=message_bytes,message_stats.publish", "{message_bytes:48,message_stats:{publish:12}}")
	for query, want := range map[string]string{
		"columns=messages&sort=messages":                               "[{messages:0},{messages:12}]",
		"columns=name&sort=message_stats.publish":                      "[{name:plain},{name:orders}]",
		"columns=messages&disable_stats=true&enable_queue_totals=true": "[{messages:12},{messages:0}]",
	} {
		a.await("/queues?"+query, want)
	}
	got := a.call("GET", "/queues?columns=name&page=1&has=messages", nil)
	if !strings.Contains(got, "[{name:orders}]") {
		a.Errorf("the queues with messages: %s", got)
	}
	wait.UntilNil(a, "the newest sample is the sum", func() error {
		got := a.call("GET", ordersPath+"?lengths_age=60&lengths_incr=5&columns=messages_details.samples.sample", nil)
		if !strings.HasPrefix(got, "{messages_details:{samples:[{sample:12},") {
			return errors.New(got)
		}
		return nil
	})
}

// checkMessageCalls empties the queue.
func (a ordersAPI) checkMessageCalls() {
	for _, call := range []string{"peek/1", "messages", "dead-letters", "keys", "selectors"} {
		a.expect("GET", ordersPath+"/"+call, nil, "400")
		a.expect("GET", ordersPath+"/"+call+"?partition=3", nil, "400")
		a.expect("GET", "/queues/%2F/plain/"+call+"?partition=0", nil, "400")
	}
	for i, n := range []int{inPartition0, inPartition1, inPartition2} {
		a.expect("GET", fmt.Sprint(ordersPath, "/messages?columns=messages_ready&partition=", i), nil,
			fmt.Sprintf("{messages_ready:%d}", n))
	}
	for _, call := range []string{"?if-empty=true", "?partition=1", "/contents?partition=1"} {
		a.expect("DELETE", ordersPath+call, nil, "400")
	}
	for _, mode := range []string{"ack_requeue_true", "reject_requeue_true"} {
		if n := a.get("", mode, 20); n != 12 {
			a.Fatalf("%s gets %d messages", mode, n)
		}
		a.awaitMessages(inPartition0, inPartition1, inPartition2)
	}
	a.get("?partition=1", "ack_requeue_false", 20)
	a.awaitMessages(inPartition0, 0, inPartition2)
	a.expect("POST", ordersPath+"/rewind?partition=1&dry_run=true", map[string]any{"to": "first"}, "400")
	a.expect("POST", ordersPath+"/rewind?partition=1", map[string]any{"to": "first"},
		fmt.Sprintf("{dry_run:false,messages:%d}", inPartition1))
	a.awaitMessages(inPartition0, inPartition1, inPartition2)

	a.expect("DELETE", ordersPath+"/contents?selector=n%3C8", nil, "{purged:8}")
	a.await(ordersPath+"?columns=messages", "{messages:4}")
	if n := a.get("", "reject_requeue_false", 20); n != 4 {
		a.Fatalf("%d messages are left after the purge", n)
	}
	a.awaitMessages(0, 0, 0)
}

// checkTotals checks that the queue and its consumer count once, and that no two series have the same labels.
func (a ordersAPI) checkTotals(ch *client.Channel, nodes ...*Node) {
	_, err := ch.Consume("orders", "tag", false, false, false, false, client.Table{"x-selector": "n < 0"})
	must(a.T, err)
	a.await(ordersPath+"?columns=consumers,consumer_details.consumer_tag",
		"{consumer_details:[{consumer_tag:tag}],consumers:1}")
	a.await("/overview?columns=object_totals.queues,object_totals.consumers,queue_totals.messages",
		"{object_totals:{consumers:1,queues:2},queue_totals:{messages:12}}")
	for path, want := range map[string]map[string]float64{
		"/metrics":            {"rabbitmq_queues": 2, "rabbitmq_consumers": 1, "rabbitmq_queue_messages": 12},
		"/metrics/per-object": {"rabbitmq_queues": 2, "rabbitmq_queue_consumers": 1, "rabbitmq_queue_messages": 12},
		"/metrics/detailed?family=queue_coarse_metrics&family=warren_queue_metrics": {
			"rabbitmq_detailed_queue_messages": 12,
		},
	} {
		wait.UntilNil(a, path, func() error {
			pages := ""
			for _, n := range nodes {
				_, page := get(a.T, n.address(a.T, "http/prometheus")+path)
				checkDistinctSeries(a.T, page)
				pages += page
			}
			for family, value := range want {
				if sum := sumOfSeries(pages, family); sum != value {
					return fmt.Errorf("%s is %v, want %v", family, sum, value)
				}
			}
			return nil
		})
	}
	must(a.T, ch.Cancel("tag", false))
}

func checkDistinctSeries(t *testing.T, page string) {
	t.Helper()
	seen := map[string]bool{}
	for line := range strings.Lines(page) {
		if !strings.HasPrefix(line, "#") {
			series := line[:strings.LastIndexByte(line, ' ')]
			if seen[series] {
				t.Fatalf("the page has %s twice", series)
			}
			seen[series] = true
		}
	}
}

func TestPartitionedQueueInAPI(t *testing.T) { bubble.Run(t, testPartitionedQueueInAPI) }

func testPartitionedQueueInAPI(t *testing.T) {
	n := start(t, monitored(t))
	ch, api := dial(t, n), ordersAPI{t, operator(t, n)}
	fillOrders(t, ch, "classic")
	api.checkLists()
	api.checkTotals(ch, n)
	api.checkMessageCalls()
}

func TestPartitionedQueueInAPIOfCluster(t *testing.T) {
	bubble.Run(t, testPartitionedQueueInAPIOfCluster)
}

func testPartitionedQueueInAPIOfCluster(t *testing.T) {
	nodes := several(t, 3, func(cfg *config.Config) { cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0" })
	ch, api := dial(t, nodes[0]), ordersAPI{t, operator(t, nodes[0])}
	fillOrders(t, ch, "quorum")
	api.checkLists()
	api.checkTotals(ch, nodes...)
	api.checkMessageCalls()
	api.expect("PUT", "/warren/leaders/%2F/orders", map[string]any{"node": "0@test"}, "400")

	// The partitions of this queue have no mirrors, and each node has two of them.
	_, err := ch.QueueDeclare("single", true, false, false, false, client.Table{"x-partitions": 6})
	must(t, err)
	api.await("/queues/%2F/single?columns=state,messages", "{messages:0,state:running}")
	nodes[2].Close()
	api.await("/queues/%2F/single?columns=state,messages", "{state:down}")
	api.await(ordersPath+"?columns=state,messages,mirrors_behind", "{messages:0,mirrors_behind:1,state:running}")
	if got := api.call("GET", "/queues/%2F/single?columns=partitions.messages", nil); strings.Count(got, ":0") != 4 {
		t.Errorf("the four running partitions should have counts: %s", got)
	}
	wait.UntilNil(t, "the doctor names the queue once", func() error {
		got := api.call("GET", "/doctor/%2F/single", nil)
		if !strings.Contains(got, "1 queue in vhost '/': 'single'.") {
			return errors.New(got)
		}
		return nil
	})
	err = api.op.Get(t.Context(), "/health/checks/node-is-quorum-critical", nil)
	if mgmtclient.Refused(err) != http.StatusServiceUnavailable {
		t.Errorf("the check of a node that all majorities need: %v", err)
	}
}

func TestRecoveryPreviewJoinsPartitions(t *testing.T) {
	bubble.Run(t, testRecoveryPreviewJoinsPartitions)
}

func testRecoveryPreviewJoinsPartitions(t *testing.T) {
	n := start(t, settings(t))
	_, err := dial(t, n).QueueDeclare("orders", true, false, false, false, client.Table{"x-partitions": 3})
	must(t, err)
	v, err := n.broker.VHost("/")
	must(t, err)
	got, err := n.host.DescribeRemains(t.Context(), n.broker, nil, consensus.Node{},
		func(id mirror.GroupID) (string, int) {
			if uint64(id) == v.LogsOf("orders")[1] {
				return control.NoReplica, 0
			}
			return control.InSync, 5
		})
	must(t, err)
	want := []control.LocalReplica{{VHost: "/", Name: "orders", Messages: 10, Copy: control.OutOfSync}}
	if !slices.Equal(got.Queues, want) {
		t.Errorf("got %v, want %v", got.Queues, want)
	}
}
