package node

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"testing"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// sumOfSeries adds up the series of a family on a page of metrics.
func sumOfSeries(page, family string) (sum float64) {
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, family+"{") || strings.HasPrefix(line, family+" ") {
			v, _ := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
			sum += v
		}
	}
	return sum
}

// awaitTotals waits until the totals of n, which come from summaries, equal the sums over its queues, and have the
// given numbers of queues and persistent messages.
func awaitTotals(t *testing.T, n *Node, queues, persistent int) {
	t.Helper()
	awaitMetrics(t, n, "/metrics", fmt.Sprint("\nrabbitmq_queues ", queues),
		fmt.Sprint("\nrabbitmq_queue_messages_persistent ", persistent))
	wait.UntilNil(t, "the totals are the sums", func() error {
		_, totals := get(t, n.address(t, "http/prometheus")+"/metrics")
		_, each := get(t, n.address(t, "http/prometheus")+"/metrics/per-object")
		for _, family := range []string{
			"rabbitmq_queues", "rabbitmq_queue_messages_persistent", "rabbitmq_queue_messages_persistent_bytes",
			"rabbitmq_queue_consumer_capacity", "rabbitmq_stream_segments", "warren_stream_bytes", "warren_queue_keys",
			"warren_queue_messages_kept", "warren_queue_deduplication_ids",
		} {
			if total, sum := sumOfSeries(totals, family), sumOfSeries(each, family); math.Abs(total-sum) > 1e-9 {
				return fmt.Errorf("%s is %v, the sum is %v", family, total, sum)
			}
		}
		const age = "warren_queue_oldest_message_age_seconds"
		if total, sum := sumOfSeries(totals, age), sumOfSeries(each, age); (total > 0) != (sum > 0) {
			return fmt.Errorf("%s is %v, the sum is %v", age, total, sum)
		}
		return nil
	})
}

func publishPersistent(t *testing.T, ch *client.Channel, queue string, n int) {
	t.Helper()
	for i := range n {
		must(t, ch.Publish("", queue, false, false, client.Publishing{
			DeliveryMode: client.Persistent, Body: []byte("body"),
			Headers: client.Table{"key": "k", "x-deduplication-header": i},
		}))
	}
}

func TestTotalsFollowQueues(t *testing.T) { bubble.Run(t, testTotalsFollowQueues) }

func testTotalsFollowQueues(t *testing.T) {
	cfg := monitored(t)
	n, stop := begin(t, cfg)
	ch := dial(t, n)
	for name, args := range map[string]client.Table{
		"unused": nil, "short": nil, "long": nil, "stream": {"x-queue-type": "stream"},
		"keys": {"x-message-group": "key"}, "ids": {"x-deduplication-window-size": 10}, "kept": {"x-keep-acked": "1h"},
	} {
		_, err := ch.QueueDeclare(name, true, false, false, false, args)
		must(t, err)
	}
	_, err := ch.QueueDeclare("transient", false, false, false, false, nil)
	must(t, err)
	awaitTotals(t, n, 8, 0)
	for name, count := range map[string]int{"short": 3, "long": 1100, "keys": 2, "ids": 1, "kept": 1, "stream": 1} {
		publishPersistent(t, ch, name, count)
	}
	awaitTotals(t, n, 8, 1107)
	for name, autoAck := range map[string]bool{"keys": false, "ids": true, "kept": true, "transient": true} {
		_, err := ch.Consume(name, "", autoAck, false, false, false, nil)
		must(t, err)
	}
	_, err = ch.QueuePurge("long", false)
	must(t, err)
	awaitTotals(t, n, 8, 5)
	stop()

	n, _ = begin(t, cfg)
	awaitTotals(t, n, 7, 5)
	ch = dial(t, n)
	_, err = ch.QueueDelete("short", false, false, false)
	must(t, err)
	awaitTotals(t, n, 6, 2)
	_, err = ch.QueueDeclare("successor", true, false, false, false, nil) // gets the ID of the deleted queue
	must(t, err)
	awaitTotals(t, n, 7, 2)
}

func TestTotalsFollowLeaders(t *testing.T) { bubble.Run(t, testTotalsFollowLeaders) }

func testTotalsFollowLeaders(t *testing.T) {
	nodes := two(t, func(cfg *config.Config) { cfg.Prometheus.IP, cfg.Prometheus.Port = "127.0.0.1", "0" })
	ch := dial(t, nodes[0])
	names := []string{"used", "unused"}
	for _, name := range names {
		_, err := ch.QueueDeclare(name, true, false, false, false, client.Table{"x-queue-type": "quorum"})
		must(t, err)
	}
	publishPersistent(t, ch, "used", 3)
	wait.Until(t, "the messages are committed", func() bool {
		q, err := ch.QueueDeclarePassive("used", true, false, false, false, nil)
		return err == nil && q.Messages == 3
	})
	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	m := nodes[0].member.Load()
	totals := func(n *Node) [2]float64 {
		_, text := get(t, n.address(t, "http/prometheus")+"/metrics")
		return [2]float64{sumOfSeries(text, "rabbitmq_queues"), sumOfSeries(text, "rabbitmq_queue_messages_persistent")}
	}
	for i, n := range nodes {
		// The cluster may move a leader back for balance at any moment, so each attempt checks the leaders again.
		wait.UntilNil(t, "one node counts both queues", func() error {
			for _, name := range names {
				if number := v.LogsOf(name)[0]; m.Leader(number) != n.Name() {
					return cmp.Or(m.MoveLeader(t.Context(), number, n.Name()), errors.New("a leader moves"))
				}
			}
			if here, there := totals(n), totals(nodes[1-i]); here != [2]float64{2, 3} || there != [2]float64{} {
				return fmt.Errorf("queues and messages are %v here, and %v on the other node", here, there)
			}
			return nil
		})
	}
}
