package kafka_test

import (
	"bytes"
	"compress/gzip"
	"io"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/warrentest"
)

// damaged returns a copy of a batch with a wrong checksum.
func damaged(b []byte) []byte {
	b = bytes.Clone(b)
	b[len(b)-2] ^= 1
	return b
}

// gigabyte makes the records of b unpack to a gigabyte of zeros.
func gigabyte(b *kmsg.RecordBatch) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write(make([]byte, 2<<20))
	w.Close()
	b.Attributes, b.Records = 1, bytes.Repeat(packed.Bytes(), 512)
}

func TestBadBatches(t *testing.T) { bubble.Run(t, testBadBatches) }

func testBadBatches(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p, good := c.create("t", 1, "max.message.bytes=4000000"), batch(nil, "a", "b")
	edited := func(edit func(*kmsg.RecordBatch)) []byte { return batch(edit, "a", "b") }
	type B = *kmsg.RecordBatch
	future := time.Now().Add(2 * time.Hour).UnixMilli()
	for _, tt := range []struct {
		name    string
		records []byte
		want    *kerr.Error
	}{
		{"checksum", damaged(good), kerr.CorruptMessage},
		{"cut off", good[:len(good)-1], kerr.CorruptMessage},
		{"two batches", slices.Concat(good, good), kerr.InvalidRecord},
		{"too few records", edited(func(b B) { b.NumRecords, b.LastOffsetDelta = 3, 2 }), kerr.InvalidRecord},
		{"too many records", edited(func(b B) { b.NumRecords, b.LastOffsetDelta = 1, 0 }), kerr.InvalidRecord},
		{"negative count", edited(func(b B) { b.NumRecords, b.LastOffsetDelta = -1, -2 }), kerr.InvalidRecord},
		{"a gap", edited(func(b B) { b.LastOffsetDelta = 9 }), kerr.InvalidRecord},
		{"no records", batch(nil), kerr.InvalidRecord},
		{"control", edited(func(b B) { b.Attributes = 1 << 5 }), kerr.InvalidRecord},
		{"transactional", edited(func(b B) { b.Attributes = 1 << 4 }), kerr.InvalidRecord},
		{"not packed", edited(func(b B) { b.Attributes = 1 }), kerr.InvalidRecord},
		{"unpacks without end", edited(gigabyte), kerr.MessageTooLarge},
		{"future", edited(func(b B) { b.FirstTimestamp, b.MaxTimestamp = future, future+1 }), kerr.InvalidTimestamp},
	} {
		if got := errorOf(c.ask(p.produceBatch(tt.records))); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
	equal(t, "null is refused", errorOf(c.ask(p.produceBatch(nil))) != nil, true)
	req := p.produce("x")
	req.Acks = 2
	c.expect(req, kerr.InvalidRequiredAcks)

	req = p.produceBatch(damaged(good))
	req.Acks = 0
	c.send(req)
	c.expectEnd()
	equal(t, "the offset of the first good batch", dial(t, n).store(p, "x"), 0)
}

// head returns the header of a request with a null client id.
func head(key kmsg.Key, version int16) []byte {
	return append(be.AppendUint16(be.AppendUint16(nil, uint16(key)), uint16(version)), 0, 0, 0, 1, 0xff, 0xff)
}

// announced returns the beginning of a request of some size.
func announced(key kmsg.Key, size uint32) []byte {
	return append(be.AppendUint32(nil, size), head(key, 1)...)
}

func TestBadFramesEndTheConnection(t *testing.T) { bubble.Run(t, testBadFramesEndTheConnection) }

func testBadFramesEndTheConnection(t *testing.T) {
	n := start(t)
	huge := []byte{0x7f, 0xff, 0xff, 0xff}
	hugeCompact := []byte{0xff, 0xff, 0xff, 0xff, 0x07}
	hugeName := append([]byte{0x81, 0x80, 0x04}, strings.Repeat("x", 1<<16)...) // kmsg cannot encode it
	noTransaction := []byte{0, 0, 0, 1, 0, 0, 0, 0}
	manyParts := topic{name: "t"}.produce()
	manyParts.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, 1<<15+1)
	for name, frame := range map[string][]byte{
		"AMQP":                 []byte("AMQP\x00\x00\x09\x01"),
		"HTTP":                 []byte("GET / HTTP/1.1\r\n\r\n"),
		"unknown request":      framed(head(999, 0)),
		"no header":            framed([]byte{0, 3}),
		"negative version":     framed(head(kmsg.Metadata, -1)),
		"negative size":        announced(kmsg.Produce, 1<<32-1),
		"large Produce":        announced(kmsg.Produce, 1<<30),
		"large Metadata":       announced(kmsg.Metadata, 1<<20+1),
		"large ApiVersions":    announced(kmsg.ApiVersions, 4<<10),
		"large credentials":    announced(kmsg.SASLAuthenticate, 1<<17),
		"declared tags":        framed(head(kmsg.ApiVersions, 3), hugeCompact),
		"declared topics":      framed(head(kmsg.Metadata, 1), huge),
		"declared in Produce":  framed(head(kmsg.Produce, 3), []byte{0xff, 0xff, 0, 1, 0, 0, 0, 0}, huge),
		"compact in Produce":   framed(head(kmsg.Produce, 9), noTransaction, hugeCompact),
		"many groups":          encode(&kmsg.DescribeGroupsRequest{Groups: make([]string, 1<<15+1)}, 1),
		"many batches":         encode(manyParts, 1),
		"a huge topic name":    framed(head(kmsg.Produce, 9), noTransaction, []byte{2}, hugeName, []byte{1, 0, 0}),
		"a huge group id":      framed(head(kmsg.Heartbeat, 4), []byte{0}, hugeName, []byte{0, 0, 0, 1, 1, 0, 0}),
		"Produce that is torn": framed(encode(topic{name: "t"}.produce("x"), 1)[4:50]),
	} {
		bubble.Case(t, name, func(t *testing.T) {
			for _, c := range []*client{dial(t, n), dial(t, n).as("guest", "guest")} {
				c.nc.Write(frame) // an error means that the broker has disconnected
				c.expectEnd()
			}
		})
	}
}

// No error text may repeat a long name in full, because kmsg could not encode the response.
func TestLongestNamesAreAnswered(t *testing.T) { bubble.Run(t, testLongestNamesAreAnswered) }

func testLongestNamesAreAnswered(t *testing.T) {
	c, name := dial(t, start(t)), strings.Repeat("x", 1<<15-1)
	for _, req := range []kmsg.Request{
		&kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{name}},
		topic{name: name}.create(1), topic{name: "t"}.create(1, name+"=1"), topic{name: name}.describe(),
		topic{name: "t"}.create(1, "retention.ms="+name), topic{name: "t"}.create(1, "cleanup.policy="+name),
		topic{name: name}.delete(), topic{name: name}.grow(2),
	} {
		equal(t, "refused", errorOf(c.ask(req)) != nil, true)
	}
}

// librdkafka sends bytes after the last field, and some clients have no id.
func TestSpareBytesAndNullClientID(t *testing.T) { bubble.Run(t, testSpareBytesAndNullClientID) }

func testSpareBytesAndNullClientID(t *testing.T) {
	c := dial(t, start(t))
	c.write(framed(head(kmsg.Metadata, 1), []byte{0xff, 0xff, 0xff, 0xff, 0, 0, 0}))
	equal(t, "the error", errorOf(c.receive(&kmsg.MetadataRequest{Version: 1})), nil)
}

// A small request must not multiply into much memory. The test is not parallel, because it counts all allocations.
func TestRequestsTakeBoundedMemory(t *testing.T) {
	const count, limit = 10_000, 96 << 20
	long.SkipIfShort(t)
	c := dial(t, start(t))
	p := c.create("t", 20)
	creations, names := &kmsg.CreateTopicsRequest{Version: 7, ValidateOnly: true}, p.metadata(false)
	settings := &kmsg.DescribeConfigsRequest{Version: 4, IncludeSynonyms: true}
	for i := range count {
		creations.Topics = append(creations.Topics, topic{name: strconv.Itoa(i)}.create(1).Topics...)
		names.Topics = append(names.Topics, names.Topics[0])
		settings.Resources = append(settings.Resources, p.describe().Resources...)
	}
	batches := topic{name: strings.Repeat("x", 249)}.produce()
	batches.Topics[0].Partitions = make([]kmsg.ProduceRequestTopicPartition, count)
	for _, req := range []kmsg.Request{creations, names, settings, batches} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		c.send(req)
		size := len(c.frame())
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; taken > limit || size > 16<<20 {
			t.Errorf("%T has allocated %d MiB, and its response has %d MiB", req, taken>>20, size>>20)
		}
	}
}

// unlogged keeps a broker's log out of a fuzz test, which forbids it.
type unlogged struct{ *testing.F }

func (unlogged) Logf(string, ...any) {}

// Whatever a request has, the broker does not panic, and answers with a valid response or ends the connection.
func FuzzRequest(f *testing.F) {
	n := warrentest.Start(unlogged{f}).Node(0)
	c := dial(f, n)
	p, m := c.create("t", 2), c.lead("g", "t")
	c.store(p, "a", "b")
	x := c.producer("tx")
	for _, req := range []kmsg.Request{
		p.produce("a", "b"), in(3, p.produce("a")), in(13, p.produceBatch(batch(numbered(1, 0, 0), "a"))), p.fetch(0),
		in(4, p.fetch(1)), in(18, p.fetch(1)), p.listOffsets(recordTime), p.metadata(false), findCoordinator(0),
		m.join("t"), m.sync(m), m.heartbeat(), outside("g").leave(), m.commit(p, 1, "note"), p.fetchOffset("g"),
		in(10, p.fetchOffset("g")), p.deleteOffset("g"), describeGroup("g"), deleteGroup("h"),
		&kmsg.ListGroupsRequest{Version: 5}, p.create(1, "cleanup.policy=compact"), topic{name: "u"}.delete(),
		p.grow(2), p.deleteRecords(1), p.describe(), p.alter(opAppend, "cleanup.policy", "delete"),
		p.replaceSettings("retention.ms", "-1"), handshake("OAUTHBEARER"), plain("guest", "guest"),
		&kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "fuzz"}, &kmsg.InitProducerIDRequest{},
		joinConsumer("g", "t"), &kmsg.DescribeTopicPartitionsRequest{}, refusedRequests[kmsg.ElectLeaders],
		initProducer("other"), x.add(p), x.record(p, "a"), x.offset(m, p, 1), x.end(true),
		&kmsg.ListTransactionsRequest{Version: 2},
	} {
		f.Add(encode(req, 1)[4:])
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		c := dial(t, n)
		c.nc.Write(framed(request)) // an error means that the broker has disconnected
		c.nc.(*net.TCPConn).CloseWrite()
		got, err := io.ReadAll(c.nc)
		if e, ok := err.(net.Error); ok && e.Timeout() {
			t.Fatal("the broker keeps a connection whose client is gone")
		}
		if err != nil || len(got) == 0 {
			return
		}
		equal(t, "the size", int(be.Uint32(got)), len(got)-4)
		equal(t, "the correlation id", got[4:8], request[4:8])
		resp, body := kmsg.ResponseForKey(int16(be.Uint16(request))), got[8:]
		resp.SetVersion(int16(be.Uint16(request[2:])))
		if resp.Key() == kmsg.ApiVersions.Int16() { // its version may be 0 instead
			return
		}
		if resp.IsFlexible() {
			body = body[1:]
		}
		must(t, resp.ReadFrom(body))
	})
}
