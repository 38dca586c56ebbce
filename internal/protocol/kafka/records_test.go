package kafka_test

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
)

// Refusals are known at once, and other answers only later. Each request sees the batches before it.
func TestResponsesKeepTheOrderOfRequests(t *testing.T) {
	bubble.Run(t, testResponsesKeepTheOrderOfRequests)
}

func testResponsesKeepTheOrderOfRequests(t *testing.T) {
	c := dial(t, start(t))
	one, other := c.create("one", 1), c.create("other", 1)
	unacknowledged := other.produce("x")
	unacknowledged.Acks = 0
	round := []kmsg.Request{
		one.produce("x", "y"), topic{name: "missing"}.produce("x"), unacknowledged, other.produce("x"),
		&kmsg.ProduceRequest{Version: 9, Acks: 1}, one.listOffsets(latest),
	}
	const rounds = 50
	var all []kmsg.Request
	for range rounds {
		all = append(all, round...)
	}
	c.send(all...)
	for i := range int64(rounds) {
		equal(t, "the offset", produced(c.receive(round[0])).BaseOffset, 2*i)
		equal(t, "the refusal", errorOf(c.receive(round[1])), kerr.UnknownTopicOrPartition)
		equal(t, "the other offset", produced(c.receive(round[3])).BaseOffset, 2*i+1)
		c.receive(round[4])
		equal(t, "the end", c.receive(round[5]).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset, 2*i+2)
	}
}

// The requests of a busy producer wait for each other, across reads. They keep their bytes, and the last are answered.
func TestBusyProducer(t *testing.T) { bubble.Run(t, testBusyProducer) }

func testBusyProducer(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	var values []string
	next := func() kmsg.Request {
		values = append(values, fmt.Sprint("record", len(values)))
		return p.produce(values[len(values)-1])
	}
	receive := func(n int) {
		for i := len(values) - n; i < len(values); i++ {
			equal(t, "the offset", produced(c.receive(p.produce())).BaseOffset, int64(i))
		}
	}
	for round := range 30 {
		c.send(next(), next(), next(), next(), next())
		receive(5)
		for range round % 7 {
			c.send(next())
		}
		receive(round % 7)
	}
	equal(t, "the records", c.read(p, 0), strings.Join(values, " "))
}

// A Fetch waits for records, and so do the requests behind it.
func TestFetchWaits(t *testing.T) { bubble.Run(t, testFetchWaits) }

func testFetchWaits(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	short := p.awaitRecords(0)
	short.MaxWaitMillis = 10
	equal(t, "the bytes after the time is over", len(fetched(c.expect(short, nil)).RecordBatches), 0)

	both := p.awaitRecords(0)
	both.MinBytes = int32(len(batch(nil, "a")) + 1)
	c.send(both, p.produce("behind"))
	writer := dial(t, n)
	writer.store(p, "a")
	writer.store(p, "b")
	equal(t, "the records", valuesOf(t, fetched(c.receive(both)).RecordBatches), "a b")
	equal(t, "the offset of the later request", produced(c.receive(p.produce())).BaseOffset, 2)

	c.send(p.awaitRecords(3))
	writer.expect(p.delete(), nil)
	if err := errorOf(c.receive(both)); err != kerr.UnknownTopicOrPartition && err != kerr.NotLeaderForPartition {
		t.Errorf("a Fetch of a deleted topic gets %v", err)
	}
}

func TestFetchLimitsAndRange(t *testing.T) { bubble.Run(t, testFetchLimitsAndRange) }

func testFetchLimitsAndRange(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	for _, values := range [][]string{{"a", "b"}, {"c", "d"}, {"e", "f"}} {
		c.store(p, values...)
	}
	size := int32(len(batch(nil, "a", "b")))
	for _, tt := range []struct {
		offset             int64
		ofPartition, ofAll int32
		want               string
	}{
		{0, 1, 1, "a b"}, {3, 0, 0, "c d"}, {1, 2 * size, 9 * size, "a b c d"}, {0, 9 * size, 3*size - 1, "a b c d"},
		{5, 9 * size, 9 * size, "e f"}, {6, 9 * size, 9 * size, ""}, {2, -1, -1, "c d"},
	} {
		req := p.fetch(tt.offset)
		req.MaxBytes, req.Topics[0].Partitions[0].PartitionMaxBytes = tt.ofAll, tt.ofPartition
		equal(t, fmt.Sprint(tt), valuesOf(t, fetched(c.expect(req, nil)).RecordBatches), tt.want)
	}
	for time, want := range map[int64]int64{earliest: 0, latest: 6, highestTime: 1, 0: 0, recordTime + 2: -1, -5: -1} {
		equal(t, fmt.Sprint("the offset at ", time), c.offsetAt(p, time), want)
	}

	c.expect(p.deleteRecords(7), kerr.OffsetOutOfRange)
	c.expect(p.deleteRecords(3), nil)
	equal(t, "the first offset", c.offsetAt(p, earliest), 3)
	equal(t, "the first offset in a Fetch", fetched(c.expect(p.fetch(3), nil)).LogStartOffset, 3)
	for _, offset := range []int64{-1, 2, 7} {
		c.expect(p.awaitRecords(offset), kerr.OffsetOutOfRange)
	}
}

// After its first 16 MiB a consumer gets its batches from the files.
func TestLongFetchGivesTheStoredBytes(t *testing.T) {
	bubble.Run(t, testLongFetchGivesTheStoredBytes)
}

func testLongFetchGivesTheStoredBytes(t *testing.T) {
	long.SkipIfShort(t)
	n := start(t)
	c := dial(t, n)
	p, small := c.create("t", 1), c.create("small", 1)
	c.store(small, "between")
	random := rand.NewChaCha8([32]byte{})
	var want []byte
	var count int64
	for ; len(want) < 28<<20; count += 2 {
		value := make([]byte, 1+random.Uint64()%(400<<10))
		random.Read(value)
		b := batch(nil, strconv.Itoa(int(count)), string(value))
		c.expect(p.produceBatch(b), nil)
		be.PutUint64(b, uint64(count))
		want = append(want, b...)
	}
	n.Restart() // nothing is in a cache
	c = dial(t, n)
	for offset, round := int64(0), 0; offset < count; round++ {
		req := in(int16(4+round%15), p.awaitRecords(offset))
		req.Topics = append(req.Topics, small.fetch(0).Topics...)
		resp := call[*kmsg.FetchResponse](c, req)
		got := fetched(resp).RecordBatches
		if len(got) == 0 || !bytes.HasPrefix(want, got) {
			t.Fatalf("the %d bytes at offset %d are not the stored bytes", len(got), offset)
		}
		equal(t, "the topic behind", valuesOf(t, resp.Topics[1].Partitions[0].RecordBatches), "between")
		want, offset = want[len(got):], count
		if len(want) > 0 {
			offset = int64(be.Uint64(want))
		}
	}
}

func TestIdempotence(t *testing.T) { bubble.Run(t, testIdempotence) }

func testIdempotence(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	for _, tt := range []struct {
		id       int64
		epoch    int16
		sequence int32
		offset   int64
		err      *kerr.Error
	}{
		{1, 1, 0, 0, nil}, {1, 1, 2, 2, nil}, {1, 1, 0, 0, nil}, {1, 1, 5, -1, kerr.OutOfOrderSequenceNumber},
		{1, 0, 4, -1, kerr.InvalidProducerEpoch}, {1, 2, 4, -1, kerr.OutOfOrderSequenceNumber}, {1, 2, 0, 4, nil},
		{2, 0, 40, 6, nil},
	} {
		resp := c.expect(p.produceBatch(batch(numbered(tt.id, tt.epoch, tt.sequence), "a", "b")), tt.err)
		equal(t, fmt.Sprint("the offset for ", tt), produced(resp).BaseOffset, tt.offset)
	}
	equal(t, "the end", c.offsetAt(p, latest), 8)
}

// A batch that overtakes a refused batch must not be stored, because the repeat of the earlier batch would be lost.
func TestBatchBehindARefusedBatch(t *testing.T) { bubble.Run(t, testBatchBehindARefusedBatch) }

func testBatchBehindARefusedBatch(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	first, second := batch(numbered(1, 0, 0), "a"), batch(numbered(1, 0, 1), "b")
	c.expect(p.produceBatch(damaged(first)), kerr.CorruptMessage)
	c.expect(p.produceBatch(second), kerr.OutOfOrderSequenceNumber)
	c.expect(p.produceBatch(first), nil)
	c.expect(p.produceBatch(second), nil)
	equal(t, "the records", c.read(p, 0), "a b")
}

// The topic was deleted under a running producer, so the new topic never gets the sequence number 0.
func TestProducerOutlivesItsTopic(t *testing.T) { bubble.Run(t, testProducerOutlivesItsTopic) }

func testProducerOutlivesItsTopic(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("other", 1)
	send := func(topic string, sequence int32, want *kerr.Error) {
		t.Helper()
		req := in(10, p.produceBatch(batch(numbered(1, 0, sequence), "a")))
		req.Topics[0].Topic = topic
		c.expect(req, want)
	}
	for topic, n := range map[string][3]int32{"t": {7, 8, 9}, "wraps": {math.MaxInt32, 0, 1}} {
		send(topic, n[0], kerr.UnknownTopicOrPartition)
		send(topic, n[1], kerr.UnknownTopicOrPartition)
		c.create(topic, 1)
		send(topic, n[2], kerr.OutOfOrderSequenceNumber)
		send("other", 50, nil)
		for _, sequence := range n {
			send(topic, sequence, nil)
		}
	}
}

func TestSettingsThatConcernRecords(t *testing.T) { bubble.Run(t, testSettingsThatConcernRecords) }

func testSettingsThatConcernRecords(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1, "max.message.bytes=200")
	large := p.produce(strings.Repeat("x", 200))
	c.expect(large, kerr.MessageTooLarge)
	c.expect(p.alter(opDelete, "max.message.bytes", ""), nil)
	c.expect(large, nil)

	c.expect(p.alter(opSet, "message.timestamp.before.max.ms", "1000"), nil)
	c.expect(p.produce("old"), kerr.InvalidTimestamp)
	c.expect(p.alter(opSet, "message.timestamp.type", "LogAppendTime"), nil)
	given := produced(c.expect(p.produce("old"), nil)).LogAppendTime
	var stored kmsg.RecordBatch
	must(t, stored.ReadFrom(fetched(c.expect(p.awaitRecords(1), nil)).RecordBatches))
	equal(t, "the time is the broker's", time.Since(time.UnixMilli(given)).Abs() < time.Hour, true)
	equal(t, "the time and attributes", []int64{stored.MaxTimestamp, int64(stored.Attributes)}, []int64{given, 8})

	c.expect(p.alter(opSet, "cleanup.policy", "compact"), nil)
	c.expect(p.produce("no key"), kerr.InvalidRecord)
	c.expect(p.deleteRecords(1), kerr.PolicyViolation)
}

// After a restart the records, the producers, the offsets and the members go on.
func TestRestart(t *testing.T) { bubble.Run(t, testRestart) }

func testRestart(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1, "retention.ms=-1")
	m := c.lead("g", p.name)
	for i, end := range []func(){n.Stop, n.Kill} {
		last := p.produceBatch(batch(numbered(1, 0, int32(i)), "x"))
		c.expect(last, nil)
		c.expect(m.commit(p, int64(i+1), ""), nil)
		c.send(p.awaitRecords(int64(i + 1))) // a waiting Fetch does not hold up the end
		end()
		n.Start()
		c = dial(t, n)
		equal(t, "the offset of a repeat", produced(c.expect(in(13, last), nil)).BaseOffset, int64(i))
		equal(t, "the end", c.offsetAt(p, latest), int64(i+1))
		equal(t, "the commit", c.committed("g", p), int64(i+1))
		equal(t, "the setting", c.setting(p, "retention.ms"), "-1"+ofTopic)
		c.expect(m.heartbeat(), nil)
	}
	equal(t, "the records", c.read(p, 0), "x x")
}
