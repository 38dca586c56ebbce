package kafka_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// A keyed is a record's offset and value.
type keyed struct {
	offset int64
	value  string
}

// through returns the option that takes all connections of a client to n.
func through(n *warrentest.Node) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, n.KafkaAddr())
	})
}

// readState reads a topic from its start up to an offset. It returns the last record of each key, and counts all.
func readState(t *testing.T, n *warrentest.Node, name string, last int64) (state map[string]keyed, count int) {
	t.Helper()
	cl := franz(t, n, through(n), kgo.ConsumeTopics(name), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	state = map[string]keyed{}
	for offset := int64(-1); offset < last; count++ {
		r := poll(t, cl, 1)[0]
		if r.Offset <= offset {
			t.Fatalf("offset %d comes after %d", r.Offset, offset)
		}
		offset, state[string(r.Key)] = r.Offset, keyed{r.Offset, string(r.Value)}
		if r.Value == nil {
			delete(state, string(r.Key))
		}
	}
	return state, count
}

// Each node misses some compactions, and leads others. The newest record of each key is readable all the time.
func TestCompactionInACluster(t *testing.T) {
	long.SkipIfShort(t)
	t.Parallel()
	const name, nodes = "prices", 3
	b := warrentest.Start(t, warrentest.Nodes(nodes))
	dial(t, b.Node(0)).create(name, 1,
		"cleanup.policy=compact", "max.compaction.lag.ms=50", "delete.retention.ms=50")

	want, last := map[string]keyed{}, int64(0)
	produce := func(n *warrentest.Node, round int) {
		cl := franz(t, n, through(n), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
		for i := range 20 {
			records := []*kgo.Record{
				{Key: fmt.Append(nil, "often ", i%3), Value: fmt.Append(nil, round, i)},
				{Key: fmt.Append(nil, "deleted ", i%2), Value: []byte("soon")},
				{Key: fmt.Append(nil, "deleted ", i%2)},
				{Key: fmt.Append(nil, "once ", round, i), Value: make([]byte, 10_000)},
			}
			for _, r := range records {
				r.Topic = name
			}
			must(t, cl.ProduceSync(limited(t), records...).FirstErr())
			for _, r := range records {
				last, want[string(r.Key)] = r.Offset, keyed{r.Offset, string(r.Value)}
				if r.Value == nil {
					delete(want, string(r.Key))
				}
			}
		}
	}
	awaitCompaction := func(n *warrentest.Node) {
		wait.UntilNil(t, "a compaction", func() error {
			got, count := readState(t, n, name, last)
			if !maps.Equal(got, want) {
				t.Fatalf("the topic has %d keys, want %d, or other records for them", len(got), len(want))
			}
			if count > len(want) {
				return fmt.Errorf("%d records for %d keys", count, len(want))
			}
			return nil
		})
	}
	for i := range nodes {
		down, other := b.Node(i), b.Node((i+1)%nodes)
		c := dial(t, other)
		wait.Until(t, "all copies in sync", func() bool {
			resp := call[*kmsg.MetadataResponse](c, topic{name: name}.metadata(false))
			return len(resp.Topics[0].Partitions[0].ISR) == nodes
		})
		produce(other, 2*i)
		down.Kill()
		produce(other, 2*i+1)
		awaitCompaction(other)
		down.Start()
		awaitCompaction(down)
	}

	b.Kill()
	b.Restart()
	awaitCompaction(b.Node(0))
	next := consume(t, channel(t, b.Node(1)), name+"-0", amqp.Table{"x-stream-offset": "first"})
	for range len(want) {
		d := next()
		got := keyed{d.Headers["x-stream-offset"].(int64), string(d.Body)}
		equal(t, "over AMQP, the record of "+d.RoutingKey+" is the newest", got == want[d.RoutingKey], true)
		must(t, d.Ack(false))
	}
}

// A message of the default exchange has the name of some queue as its routing key. That name is no key.
func TestCompactionOfMessagesFromElsewhere(t *testing.T) {
	t.Parallel()
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	prices := c.create("prices", 1)
	declare(t, ch, "orders", nil)
	for _, header := range []string{"CC", "BCC"} {
		m := amqp.Publishing{Headers: amqp.Table{header: []any{"prices-0"}}, Body: []byte(header)}
		publish(t, ch, "", "orders", m)
	}
	api(t, n, "POST", "queues/%2F/orders/move", `{"to": {"queue": "prices-0"}}`)
	c.create("source", 1)
	for _, value := range []string{"old", "new"} {
		r := &kgo.Record{Topic: "source", Key: []byte("k"), Value: []byte(value)}
		must(t, franz(t, n).ProduceSync(limited(t), r).FirstErr())
	}
	api(t, n, "POST", "queues/%2F/source-0/copy", `{"to": {"queue": "prices-0"}}`)

	c.expect(prices.alter(opSet, "max.compaction.lag.ms", "1"), nil)
	c.expect(prices.alter(opSet, "cleanup.policy", "compact"), nil)
	var state map[string]keyed
	var count int
	wait.Until(t, "the topic is compacted", func() bool {
		state, count = readState(t, n, "prices", 5)
		return count < 6
	})
	equal(t, "records", count, 5)
	equal(t, "state", fmt.Sprint(state), "map[:{3 BCC} k:{5 new}]")
}
