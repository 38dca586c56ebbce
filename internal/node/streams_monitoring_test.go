package node

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

// awaitMetrics waits until a page of a node's metrics has all the lines, and returns it.
func awaitMetrics(t *testing.T, n *Node, path string, lines ...string) (page string) {
	t.Helper()
	late := time.After(5 * time.Minute)
	for _, line := range lines {
		for !strings.Contains(page, line+"\n") {
			select {
			case <-late:
				t.Fatalf("%s lacks %q:\n%s", path, line, page)
			case <-time.After(10 * time.Millisecond):
				_, page = get(t, n.address(t, "http/prometheus")+path)
			}
		}
	}
	return page
}

// fillStream declares the stream s, and publishes each body in a chunk of its own.
func fillStream(t *testing.T, ch *client.Channel, args client.Table, bodies ...string) {
	t.Helper()
	_, err := ch.QueueDeclare("s", true, false, false, false, args)
	must(t, err, ch.Confirm(false))
	for _, body := range bodies {
		c, err := ch.PublishWithDeferredConfirm("", "s", false, false, client.Publishing{Body: []byte(body)})
		must(t, err)
		if !c.Wait() {
			t.Fatal("not confirmed")
		}
	}
}

// readStream consumes the stream s from its first message, with a prefetch of 1.
func readStream(t *testing.T, ch *client.Channel, tag string) <-chan client.Delivery {
	t.Helper()
	must(t, ch.Qos(1, 0, false))
	got, err := ch.Consume("s", tag, false, false, false, false, client.Table{"x-stream-offset": "first"})
	must(t, err)
	return got
}

func TestStreamMetrics(t *testing.T) { bubble.Run(t, testStreamMetrics) }

func testStreamMetrics(t *testing.T) {
	n, _ := begin(t, monitored(t))
	ch, args := dial(t, n), client.Table{"x-queue-type": "stream", "x-max-length-bytes": 1} // keeps the last chunk
	_, err := ch.QueueDeclare("classic", true, false, false, false, nil)
	must(t, err)
	fillStream(t, ch, args, "0")
	got := readStream(t, ch, "slow")
	first := <-got
	<-readStream(t, ch, "stuck")
	// More chunks than a stream's cache keeps for slow consumers.
	fillStream(t, ch, args, append(make([]string, 299), "last")...)
	const s = `{vhost="/",queue="s"} `
	page := awaitMetrics(t, n, "/metrics/per-object",
		"warren_stream_next_offset"+s+"301", "warren_stream_first_offset"+s+"300",
		"rabbitmq_queue_messages_ready"+s+"1", "rabbitmq_queue_consumers"+s+"2", "rabbitmq_stream_segments"+s+"1",
		"warren_stream_messages"+s+"1", `consumer_tag="slow"} 1`, `consumer_tag="slow"} 300`)
	for _, series := range []string{
		"rabbitmq_queue_consumer_capacity" + s, "rabbitmq_queue_messages_paged_out" + s,
		"warren_queue_oldest_message_age_seconds" + s, `warren_stream_messages{vhost="/",queue="classic"}`,
	} {
		if strings.Contains(page, series) {
			t.Errorf("there is %s", series)
		}
	}
	awaitMetrics(t, n, "/metrics", "warren_stream_consumer_offset_lag 300", "warren_stream_messages 1",
		"rabbitmq_queue_messages_paged_out 0", "rabbitmq_queue_messages_bytes 0",
		`delivered_total{protocol="amqp091",queue_type="rabbit_stream_queue"} 2`)

	missed := 300 // less those that the node still has in memory
	for d := first; string(d.Body) != "last"; d, missed = <-got, missed-1 {
		must(t, d.Ack(false))
	}
	const overtaken = "warren_stream_messages_overtaken_total"
	awaitMetrics(t, n, "/metrics/detailed?family=warren_stream_metrics", fmt.Sprint(overtaken, s, missed))
	_, err = ch.QueueDelete("s", false, false, false)
	must(t, err)
	awaitMetrics(t, n, "/metrics", "warren_stream_messages 0", fmt.Sprint(overtaken, " ", missed))
	if missed == 0 {
		t.Error("the consumer was not overtaken")
	}
}

// TestMetricsOfStreamProtocol checks that the traffic of each protocol is in its own series.
func TestMetricsOfStreamProtocol(t *testing.T) { bubble.Run(t, testMetricsOfStreamProtocol) }

func testMetricsOfStreamProtocol(t *testing.T) {
	long.SkipIfShort(t)
	cfg := monitored(t)
	streamclient.Listen(cfg)
	n, _ := begin(t, cfg)
	names := streamclient.Fill(t, n.Addrs()[1].String())
	ch := dial(t, n)
	fillStream(t, ch, client.Table{"x-queue-type": "stream"}, "a", "b")
	<-readStream(t, ch, "amqp")
	const ofStreams = `,queue_type="rabbit_stream_queue"`
	for _, tt := range []struct {
		name, labels string
		amqp, stream int
	}{
		{"global_publishers", "", 1, 2},
		{"global_consumers", "", 1, 3},
		{"global_messages_received_total", "", 2, 25},
		{"global_messages_received_confirm_total", "", 2, 25},
		{"global_messages_confirmed_total", "", 2, 25},
		{"global_messages_delivered_total", ofStreams, 1, 35},
		{"global_messages_delivered_consume_auto_ack_total", ofStreams, 0, 0},
		{"auth_attempts_succeeded_total", "", 1, 3},
	} {
		awaitMetrics(t, n, "/metrics",
			fmt.Sprintf(`rabbitmq_%s{protocol="amqp091"%s} %d`, tt.name, tt.labels, tt.amqp),
			fmt.Sprintf(`rabbitmq_%s{protocol="stream"%s} %d`, tt.name, tt.labels, tt.stream))
	}
	awaitMetrics(t, n, "/metrics", "rabbitmq_consumers 4", "rabbitmq_channel_consumers 1",
		"rabbitmq_channel_messages_published_total 2", "rabbitmq_channel_messages_delivered_total 0",
		"warren_stream_consumer_offset_lag 15",
		`rabbitmq_global_stream_error_publisher_does_not_exist_total{protocol="stream"} 1`)
	lag := `warren_stream_consumer_offset_lag{vhost="/",queue="log",channel="` + names[1] + `",consumer_tag=`
	page := awaitMetrics(t, n, "/metrics/per-object", lag+`"stream.subid-0"} 15`, lag+`"stream.subid-1"} 0`)
	if strings.Contains(page, "stream.subid-2") {
		t.Error("a consumer that waits has an offset")
	}
	n.broker.Clients.Close("test", func(c connection.Client) bool { return slices.Contains(names[:], c.Name()) })
	awaitMetrics(t, n, "/metrics", `global_publishers{protocol="stream"} 0`, `global_consumers{protocol="stream"} 0`,
		`global_messages_received_total{protocol="stream"} 25`)
}

func TestMetricOfUnreadableMessages(t *testing.T) { bubble.Run(t, testMetricOfUnreadableMessages) }

func testMetricOfUnreadableMessages(t *testing.T) {
	cfg := monitored(t)
	n, stop := begin(t, cfg)
	fillStream(t, dial(t, n), client.Table{"x-queue-type": "stream"}, "first", "second", "third")
	stop()
	files, err := filepath.Glob(filepath.Join(cfg.DataDir, "messages", "*.log"))
	must(t, err)
	for _, name := range files {
		data, err := os.ReadFile(name)
		must(t, err)
		must(t, os.WriteFile(name, bytes.ReplaceAll(data, []byte("second"), []byte("broken")), 0o600))
	}
	n, _ = begin(t, cfg)
	must(t, (<-readStream(t, dial(t, n), "")).Ack(false))
	awaitMetrics(t, n, "/metrics", "warren_stream_messages_skipped_total 1", "warren_stream_messages_overtaken_total 0")
	awaitMetrics(t, n, "/metrics/per-object", `warren_stream_messages_skipped_total{vhost="/",queue="s"} 1`)
}

func TestOffsetOfCopy(t *testing.T) { bubble.Run(t, testOffsetOfCopy) }

func testOffsetOfCopy(t *testing.T) {
	n, _ := begin(t, monitored(t))
	fillStream(t, dial(t, n), client.Table{"x-queue-type": "stream"}, "a", "b", "c")
	v, err := n.broker.VHost("/")
	must(t, err)
	q, err := v.Queue("s", nil)
	must(t, err)
	st, _ := q.Stats()
	for chunks, want := range []uint64{0, 1, 2, 3, 3} {
		if got, err := q.AsStream().OffsetAfter(uint64(chunks), &st.Stream); got != want || err != nil {
			t.Errorf("a copy with %d chunks lacks the offsets from %d (%v), want %d", chunks, got, err, want)
		}
	}
}
