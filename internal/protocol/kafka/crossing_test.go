package kafka_test

import (
	"bytes"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/warrenmq/warren/internal/protocol/rabbitstream/wire"
	"github.com/warrenmq/warren/internal/test/streamclient"
)

var fromFirst = amqp.Table{"x-stream-offset": "first"}

// show returns all of a record that crosses between protocols.
func show(r *kgo.Record) string {
	text := func(b []byte) string {
		if b == nil {
			return "null"
		}
		return strconv.Quote(string(b))
	}
	s := fmt.Sprintf("%s=%s at %d", text(r.Key), text(r.Value), r.Timestamp.UnixMilli())
	for _, h := range r.Headers {
		s += " " + h.Key + ":" + text(h.Value)
	}
	return s
}

// An AMQP consumer gets each part of a record. Its copy of the message is the same record again.
func TestKafkaToAMQPAndBack(t *testing.T) {
	t.Parallel()
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	c.create("in", 1)
	declare(t, ch, "out", asStream)
	must(t, ch.ExchangeDeclare("copies", "fanout", true, false, false, false, nil))
	must(t, ch.QueueBind("out", "", "copies", false, nil))
	at, text := time.UnixMilli(recordTime+123), []byte(strings.Repeat("text", 100))
	cases := []struct {
		record           kgo.Record
		codec            kgo.CompressionCodec
		key, contentType string
		headers          amqp.Table
	}{
		{kgo.Record{Key: []byte("k"), Value: text}, kgo.GzipCompression(), "k", "", amqp.Table{}},
		{kgo.Record{Value: text}, kgo.SnappyCompression(), "in-0", "", amqp.Table{"x-kafka-key": nil}},
		{kgo.Record{Key: []byte{0xff}, Value: text}, kgo.Lz4Compression(), "in-0", "",
			amqp.Table{"x-kafka-key": []byte{0xff}}},
		{kgo.Record{Key: []byte("k"), Value: text, Headers: []kgo.RecordHeader{
			{Key: "content-type", Value: []byte("text/plain")}, {Key: "h", Value: []byte("v")},
		}}, kgo.ZstdCompression(), "k", "text/plain", amqp.Table{"h": "v"}},
		{kgo.Record{Key: []byte("k"), Value: []byte{}, Headers: []kgo.RecordHeader{{Key: "void"}}},
			kgo.NoCompression(), "k", "", amqp.Table{"void": nil}},
		{kgo.Record{Key: []byte("k")}, kgo.NoCompression(), "k", "", amqp.Table{"x-kafka-tombstone": true}},
	}
	next, reader := consume(t, ch, "in-0", fromFirst), franz(t, n, kgo.ConsumeTopics("out"))
	for i, tt := range cases {
		tt.record.Topic, tt.record.Timestamp = "in", at
		must(t, franz(t, n, kgo.ProducerBatchCompression(tt.codec)).ProduceSync(limited(t), &tt.record).FirstErr())
		d := next()
		if tt.key == "k" {
			tt.headers["x-kafka-key"] = "k"
		}
		tt.headers["timestamp_in_ms"], tt.headers["x-stream-offset"] = at.UnixMilli(), int64(i)
		equal(t, "the message", []any{d.RoutingKey, d.ContentType, string(d.Body), d.Timestamp.Unix(), d.Headers},
			[]any{tt.key, tt.contentType, string(tt.record.Value), at.Unix(), tt.headers})

		delete(d.Headers, "x-stream-offset")
		publish(t, ch, "copies", "other", amqp.Publishing{Headers: d.Headers, ContentType: d.ContentType, Body: d.Body})
		equal(t, "the copy", show(poll(t, reader, 1)[0]), show(&tt.record))
	}
}

func TestDeadLettersKeepTheirKeys(t *testing.T) {
	t.Parallel()
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	c.create("in", 1)
	c.create("dead", 1)
	declare(t, ch, "work", amqp.Table{"x-subscribe": "in-0", "x-stream-offset": "first",
		"x-dead-letter-exchange": "dead", "x-dead-letter-routing-key": "failed"})
	cl, next := franz(t, n, kgo.ConsumeTopics("dead")), consume(t, ch, "work", nil)
	check := func(key []byte) {
		d := next()
		_, has := d.Headers["x-kafka-key"]
		equal(t, "the key is in a header", has, true)
		must(t, d.Reject(false))
		equal(t, "the key", poll(t, cl, 1)[0].Key, key)
	}
	for _, key := range [][]byte{[]byte("k"), {0xff}, nil} {
		must(t, cl.ProduceSync(limited(t), &kgo.Record{Topic: "in", Key: key, Value: []byte("v")}).FirstErr())
		check(key)
	}
	publish(t, ch, "in", "routing key", amqp.Publishing{})
	check([]byte("routing key"))
	publish(t, ch, "in", "", amqp.Publishing{})
	check(nil)
}

func TestSameKeySamePartition(t *testing.T) {
	t.Parallel()
	n := start(t)
	dial(t, n).create("t", 12)
	cl, ch := franz(t, n, kgo.ConsumeTopics("t"), kgo.ProducerLinger(0)), channel(t, n)
	const keys = 40
	partitions := map[string]int32{}
	for i := range keys {
		r := &kgo.Record{Topic: "t", Key: []byte("customer-" + strings.Repeat("é", i%4) + strconv.Itoa(i))}
		must(t, cl.ProduceSync(limited(t), r).FirstErr())
		partitions[string(r.Key)] = r.Partition
		publish(t, ch, "t", string(r.Key), amqp.Publishing{Body: []byte("amqp")})
	}
	for _, r := range poll(t, cl, 2*keys) {
		equal(t, "the partition of "+show(r), r.Partition, partitions[string(r.Key)])
	}
}

// A subscription settles single records of a batch, and retries one until it is a dead letter.
func TestSubscriptionRetriesARecord(t *testing.T) {
	t.Parallel()
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	p := c.create("t", 1)
	declare(t, ch, "dead", asStream)
	declare(t, ch, "work", amqp.Table{
		"x-subscribe": "t-0", "x-stream-offset": "first", "x-delivery-limit": 2, "x-delayed-retry-min": 1,
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead",
	})
	c.store(p, "a", "poison", "b")
	next, deliveries := consume(t, ch, "work", nil), map[string]int{}
	for range 5 {
		d := next()
		deliveries[string(d.Body)]++
		if string(d.Body) == "poison" {
			must(t, d.Reject(true))
		} else {
			must(t, d.Ack(false))
		}
	}
	equal(t, "the deliveries", deliveries, map[string]int{"a": 1, "poison": 3, "b": 1})
	letter := show(poll(t, franz(t, n, kgo.ConsumeTopics("dead")), 1)[0])
	for _, part := range []string{`"poison" at 1700000000001`, `x-first-death-reason:"delivery_limit"`, `x-death:"[{`} {
		equal(t, letter+" has "+part, strings.Contains(letter, part), true)
	}
}

// Three protocols write one stream, and its offsets stay consecutive.
func TestStreamProtocol(t *testing.T) {
	t.Parallel()
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	c.store(p, "first-of-kafka", "second-of-kafka")
	u, err := url.Parse(n.StreamURL())
	must(t, err)
	s, err := streamclient.Dial(t, u.Host)
	must(t, err)
	defer s.Close()
	s.Expect(t, streamclient.Subscribe(0, "t-0", wire.Offset{Type: wire.First}, 1).Properties(nil), wire.OK)
	chunk := s.Await(t, wire.Deliver)
	for _, value := range []string{"first-of-kafka", "second-of-kafka"} {
		section := append([]byte{0, 0x53, 0x75, 0xa0, byte(len(value))}, value...) // AMQP 1.0's data
		equal(t, "the chunk has "+value, bytes.Contains(chunk, section), true)
	}

	s.Expect(t, streamclient.Request(wire.DeclarePublisher).U8(0).Text("").Text("t-0"), wire.OK)
	s.Publish(0, 1, []byte("s1"), []byte("s2"))
	s.Await(t, wire.PublishConfirm)
	publish(t, channel(t, n), "", "t-0", amqp.Publishing{Body: []byte("amqp")})
	equal(t, "the next offset", c.store(p, "kafka"), 5)
	at := kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {0: kgo.NewOffset().At(3)}})
	var got []string
	for _, r := range poll(t, franz(t, n, at), 3) {
		got = append(got, fmt.Sprintf("%d %s", r.Offset, r.Value))
	}
	equal(t, "the records", got, []string{"3 s2", "4 amqp", "5 kafka"})
}
