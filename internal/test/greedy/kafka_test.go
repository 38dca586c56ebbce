package greedy

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A kafkaConnection speaks Kafka's protocol.
type kafkaConnection struct{ *socket }

func (t *tenant) connectKafka() kafkaConnection {
	c := kafkaConnection{t.dial(t.kafka)}
	c.call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	c.call(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00tenant:tenant\x00tenant")})
	return c
}

func frameOf(req kmsg.Request) []byte { return kmsg.NewRequestFormatter().AppendRequest(nil, req, 1) }

// call sends a request, and returns the response. The response is empty after a failure.
func (c kafkaConnection) call(req kmsg.Request) kmsg.Response {
	const correlationBytes = 4
	resp := req.ResponseKind()
	c.write(frameOf(req))
	if frame := c.read(binary.BigEndian.Uint32(c.read(4))); !c.failed {
		frame = frame[correlationBytes:]
		if resp.IsFlexible() {
			frame = frame[1:] // the header has no tagged fields
		}
		c.check(resp.ReadFrom(frame))
	}
	return resp
}

// createTopic creates the topic t.
func (c kafkaConnection) createTopic(partitions int32) {
	c.call(&kmsg.CreateTopicsRequest{
		Version: 2,
		Topics:  []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: partitions, ReplicationFactor: -1}},
	})
}

// crowd runs n copies of a client until the context ends.
func (t *tenant) crowd(n int, step func() bool) {
	for range n {
		go t.repeat(step) // ends with the context
	}
	<-t.Done()
}

// ignoreResponses has n connections repeat a request, and read nothing.
func (t *tenant) ignoreResponses(n int, req kmsg.Request) {
	frame := frameOf(req)
	t.crowd(n, func() bool {
		c := t.connectKafka()
		c.deaf()
		for c.write(frame) {
			time.Sleep(retryPause)
		}
		return false
	})
}

// pipeline has n connections send the requests from next as fast as the node takes them.
func (t *tenant) pipeline(n int, next func() kmsg.Request) {
	t.crowd(n, func() bool {
		c := t.connectKafka()
		for c.discard(); c.flush(); {
			for len(c.out) < 64<<10 {
				c.out = append(c.out, frameOf(next())...)
			}
		}
		return false
	})
}

const (
	noProducer = -1

	zstdCodec, transactional = 4, 1 << 4 // in the attributes of a batch
)

// batchOf returns a record batch with some values of zeros.
func batchOf(producer int64, attributes int16, count, size int) []byte {
	const lengthEnd, crcEnd = 12, 21
	b := kmsg.RecordBatch{
		Magic: 2, Attributes: attributes, LastOffsetDelta: int32(count - 1), NumRecords: int32(count),
		ProducerID:     producer,
		FirstTimestamp: time.Now().UnixMilli(),
	}
	for i := range count {
		record := (&kmsg.Record{OffsetDelta: int32(i), Value: make([]byte, size)}).AppendTo(nil)[1:]
		b.Records = append(binary.AppendVarint(b.Records, int64(len(record))), record...)
	}
	if attributes == zstdCodec {
		var packed bytes.Buffer
		w, _ := zstd.NewWriter(&packed, zstd.WithWindowSize(8<<20)) // the option is valid
		w.Write(b.Records)
		w.Close()
		b.Records = packed.Bytes()
	}
	data := b.AppendTo(nil)
	binary.BigEndian.PutUint32(data[lengthEnd-4:], uint32(len(data)-lengthEnd))
	binary.BigEndian.PutUint32(data[crcEnd-4:], crc32.Checksum(data[crcEnd:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}

// produce returns a request with batches for one partition of the topic t.
func produce(acks int16, partition int32, batches ...[]byte) *kmsg.ProduceRequest {
	topic := kmsg.ProduceRequestTopic{Topic: "t"}
	for _, b := range batches {
		topic.Partitions = append(topic.Partitions, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: b})
	}
	return &kmsg.ProduceRequest{
		Version: 8, Acks: acks, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{topic},
	}
}

// fetch returns a request that names the first partition of t several times, and waits for more than it can get.
func fetch(times int, offset int64, maxBytes int32) *kmsg.FetchRequest {
	one := []kmsg.FetchRequestTopicPartition{{FetchOffset: offset, PartitionMaxBytes: maxBytes}}
	return &kmsg.FetchRequest{
		Version: 4, MaxWaitMillis: 60_000, MinBytes: math.MaxInt32, MaxBytes: math.MaxInt32,
		Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: slices.Repeat(one, times)}},
	}
}

func commit(group string, partitions int32, metadata string) *kmsg.OffsetCommitRequest {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "t"}
	for p := range partitions {
		topic.Partitions = append(topic.Partitions,
			kmsg.OffsetCommitRequestTopicPartition{Partition: p, Metadata: &metadata})
	}
	return &kmsg.OffsetCommitRequest{
		Version: 2, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic},
	}
}

func join(group string, metadata []byte) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version: 1, Group: group, SessionTimeoutMillis: 30 * 60_000, RebalanceTimeoutMillis: 1000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: metadata}},
	}
}

func initProducer(id string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 3_600_000}
}

// declaring returns a frame of about size bytes. The request ends with an empty array, which then declares one element
// for each further byte.
func declaring(req kmsg.Request, size int) []byte {
	frame := frameOf(req)
	binary.BigEndian.PutUint32(frame[len(frame)-4:], uint32(size))
	frame = append(frame, make([]byte, size)...)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// sendEach has n clients send the frames in turn, each on a new connection that the node is to close.
func (t *tenant) sendEach(n int, connect func() kafkaConnection, frames ...[]byte) {
	t.crowd(n, func() bool {
		c := connect()
		if c.write(frames[t.serial.Add(1)%int64(len(frames))]) {
			io.Copy(io.Discard, c.Conn)
			c.Close()
		}
		return false
	})
}

const groupLimit = "a Kafka group or transaction cannot grow"

var kafkaCases = []greedyCase{
	{"topics on demand", "", func(t *tenant) {
		t.pipeline(4, func() kmsg.Request {
			req := &kmsg.MetadataRequest{Version: 1}
			for _, name := range t.names(100) {
				req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
			}
			return req
		})
	}},
	{"groups of Kafka", "", func(t *tenant) {
		t.connectKafka().createTopic(1)
		go t.ignoreResponses(100, &kmsg.ListGroupsRequest{}) // ends with the context
		go t.pipeline(16, func() kmsg.Request { return join(t.name(), nil) })
		t.pipeline(64, func() kmsg.Request { return commit(t.name(), 1, "") })
	}},
	{"members of groups", groupLimit, func(t *tenant) {
		metadata := make([]byte, 200<<10)
		t.crowd(200, func() bool {
			c := t.connectKafka()
			for !c.failed {
				req := join("g", metadata)
				req.Version, req.InstanceID = 5, new(t.name()) // a static member stays although it does not join again
				c.call(req)
				time.Sleep(retryPause)
			}
			return false
		})
	}},
	{"share sessions", "", func(t *tenant) {
		c := t.connectKafka()
		c.createTopic(1)
		for range 20 {
			c.call(produce(1, 0, batchOf(noProducer, 0, 10_000, 10)))
		}
		topics := c.call(&kmsg.MetadataRequest{Version: 10}).(*kmsg.MetadataResponse).Topics
		t.crowd(200, func() bool {
			c, group := t.connectKafka(), t.name()
			c.call(&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
					{Name: "share.auto.offset.reset", Value: new("earliest")},
				},
			}}})
			req := &kmsg.ShareFetchRequest{
				Version: 2, GroupID: &group, MemberID: &group, MaxBytes: math.MaxInt32, MaxRecords: math.MaxInt32,
			}
			for _, topic := range topics {
				partitions := make([]kmsg.ShareFetchRequestTopicPartition, 200) // only the first exists
				for i := range partitions {
					partitions[i].Partition = int32(i)
				}
				req.Topics = append(req.Topics,
					kmsg.ShareFetchRequestTopic{TopicID: topic.TopicID, Partitions: partitions})
			}
			for ; !c.failed; time.Sleep(retryPause) {
				req.ShareSessionEpoch++
				if c.call(req).(*kmsg.ShareFetchResponse).ErrorCode != 0 {
					req.ShareSessionEpoch = -1
				}
			}
			return false
		})
	}},
	{"committed offsets", "", func(t *tenant) {
		const partitions = 50
		c, metadata := t.connectKafka(), strings.Repeat("m", 4<<10)
		c.createTopic(partitions)
		all := &kmsg.OffsetFetchRequest{Version: 8}
		for _, name := range t.names(200) {
			c.call(commit(name, partitions, metadata))
			all.Groups = append(all.Groups, kmsg.OffsetFetchRequestGroup{Group: name})
		}
		t.ignoreResponses(200, all)
	}},
	{"transactional ids", "", func(t *tenant) {
		t.pipeline(64, func() kmsg.Request { return initProducer(t.name()) })
	}},
	{"open transactions", "", func(t *tenant) {
		t.connectKafka().createTopic(1)
		t.crowd(64, func() bool {
			for c := t.connectKafka(); !c.failed; {
				id := t.name()
				p := c.call(initProducer(id)).(*kmsg.InitProducerIDResponse)
				c.call(&kmsg.AddPartitionsToTxnRequest{
					TransactionalID: id, ProducerID: p.ProducerID,
					Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t", Partitions: []int32{0}}},
				})
				req := produce(-1, 0, batchOf(p.ProducerID, transactional, 1, 100))
				req.TransactionID = &id
				c.call(req)
			}
			return false
		})
	}},
	{"idempotent producers", "", func(t *tenant) {
		const partitions = 100
		t.connectKafka().createTopic(partitions)
		t.pipeline(4, func() kmsg.Request {
			id := t.serial.Add(1)
			return produce(-1, int32(id/5000%partitions), batchOf(id, 0, 1, 0))
		})
	}},
	{"unanswered batches", "", func(t *tenant) {
		t.connectKafka().createTopic(1)
		small, large := produce(0, 0, batchOf(noProducer, 0, 1, 10)), produce(0, 0, batchOf(noProducer, 0, 1, 900<<10))
		go t.pipeline(100, func() kmsg.Request { return small }) // ends with the context
		t.pipeline(100, func() kmsg.Request { return large })
	}},
	{"compressed batches", "", func(t *tenant) {
		t.connectKafka().createTopic(1)
		var requests []kmsg.Request
		for _, megabytes := range []int{1, 1, 1, 31, 100} {
			requests = append(requests, produce(-1, 0, batchOf(noProducer, zstdCodec, megabytes, 1<<20)))
		}
		t.pipeline(200, func() kmsg.Request { return requests[t.serial.Add(1)%int64(len(requests))] })
	}},
	{"declared arrays before the login", "", func(t *tenant) {
		hello := frameOf(&kmsg.ApiVersionsRequest{Version: 3})
		tags := binary.AppendUvarint(hello[:len(hello)-1], math.MaxInt32) // the number of tagged fields
		binary.BigEndian.PutUint32(tags, uint32(len(tags)-4))
		t.sendEach(200, func() kafkaConnection { return kafkaConnection{t.dial(t.kafka)} },
			tags, declaring(&kmsg.SASLAuthenticateRequest{}, 1<<20), declaring(&kmsg.MetadataRequest{}, 1<<20-100))
	}},
	{"declared arrays", "", func(t *tenant) {
		t.sendEach(200, t.connectKafka,
			declaring(&kmsg.MetadataRequest{}, 1<<20-100), declaring(&kmsg.JoinGroupRequest{}, 2<<20-100),
			declaring(&kmsg.FetchRequest{Version: 4}, 1<<20-100), declaring(&kmsg.FetchRequest{Version: 4}, 16<<10-100))
	}},
	{"partitions in a request", "", func(t *tenant) {
		const most = 32_000
		c := t.connectKafka()
		c.createTopic(1)
		c.call(produce(-1, 0, slices.Repeat([][]byte{batchOf(noProducer, 0, 1, 100)}, 1000)...))
		go t.ignoreResponses(100, produce(-1, 1, make([][]byte, most)...)) // ends with the context
		go t.ignoreResponses(100, fetch(most, 1000, 1<<20))                // likewise
		t.ignoreResponses(4, fetch(5000, 0, 200))
	}},
	{"unread Fetch responses", buffers, func(t *tenant) {
		c, req := t.connectKafka(), produce(-1, 0, batchOf(noProducer, 0, 1, 500<<10))
		c.createTopic(1)
		for range 20 {
			c.call(req)
		}
		t.ignoreResponses(300, fetch(1, 0, math.MaxInt32))
	}},
}
