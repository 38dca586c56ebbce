// Package kafkarequest sends single requests of Kafka's protocol, for the tests of what operators see and save. Unlike
// a real client it does nothing in the background, so a test decides each offset, sequence number and assignment.
package kafkarequest

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// ClientID is the client id of all requests.
const ClientID = "tester"

// A Conn is a connection without SASL. Its methods fail the test unless the request succeeds in time.
type Conn struct {
	net.Conn
	t testing.TB
}

// Dial opens a connection, which ends with the test.
func Dial(t testing.TB, addr string) *Conn {
	t.Helper()
	conn, err := bubble.Dial(t, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &Conn{conn, t}
}

// do sends req in a version, and returns the response. It repeats the request until code returns
// 0, because a cluster may be electing a leader.
func do[R kmsg.Response](c *Conn, version int16, req kmsg.Request, code func(R) int16) (resp R) {
	c.t.Helper()
	req.SetVersion(version)
	frame := kmsg.NewRequestFormatter(kmsg.FormatterClientID(ClientID)).AppendRequest(nil, req, 1)
	wait.UntilNil(c.t, kmsg.NameForKey(req.Key()), func() error {
		resp = req.ResponseKind().(R)
		if err := c.roundTrip(frame, resp); err != nil {
			c.t.Fatalf("%s: %v", kmsg.NameForKey(req.Key()), err)
		}
		if code(resp) != 0 {
			return fmt.Errorf("error code %d", code(resp))
		}
		return nil
	})
	return resp
}

func (c *Conn) roundTrip(frame []byte, resp kmsg.Response) error {
	c.SetDeadline(time.Now().Add(wait.Limit))
	c.Write(frame)   // the read notices a failure
	var head [8]byte // the size and the correlation id
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return err
	}
	body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
	if _, err := io.ReadFull(c, body); err != nil {
		return err
	}
	if resp.IsFlexible() {
		body = body[1:] // the header has no tagged fields
	}
	return resp.ReadFrom(body)
}

const timeout = 30_000 // milliseconds

// CreateTopic creates a topic. settings are alternating names and values.
func (c *Conn) CreateTopic(name string, partitions int32, settings ...string) {
	c.t.Helper()
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: partitions, ReplicationFactor: -1}
	for ; len(settings) > 0; settings = settings[2:] {
		topic.Configs = append(topic.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: settings[0], Value: &settings[1]})
	}
	do(c, 4, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{topic}, TimeoutMillis: timeout},
		func(r *kmsg.CreateTopicsResponse) int16 { return r.Topics[0].ErrorCode })
}

// DeleteTopic deletes a topic.
func (c *Conn) DeleteTopic(name string) {
	c.t.Helper()
	do(c, 3, &kmsg.DeleteTopicsRequest{TopicNames: []string{name}, TimeoutMillis: timeout},
		func(r *kmsg.DeleteTopicsResponse) int16 { return r.Topics[0].ErrorCode })
}

// Setting returns the value of one of a topic's settings.
func (c *Conn) Setting(topic, name string) string {
	c.t.Helper()
	resp := do(c, 3, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{name}},
	}}, func(r *kmsg.DescribeConfigsResponse) int16 { return r.Resources[0].ErrorCode })
	return *resp.Resources[0].Configs[0].Value
}

// NewProducer returns the id of a new idempotent producer.
func (c *Conn) NewProducer() int64 {
	c.t.Helper()
	return do(c, 1, &kmsg.InitProducerIDRequest{},
		func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode }).ProducerID
}

// Produce sends one batch of an idempotent producer, and returns the offset of its first record. Each record has its
// value as its key too.
func (c *Conn) Produce(topic string, partition int32, producer int64, sequence int32, values ...string) int64 {
	c.t.Helper()
	resp := do(c, 7, Produce(topic, partition, producer, sequence, values...),
		func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return resp.Topics[0].Partitions[0].BaseOffset
}

// Produce returns the request that Conn.Produce sends.
func Produce(topic string, partition int32, producer int64, sequence int32, values ...string) *kmsg.ProduceRequest {
	return produce(topic, partition, kmsg.RecordBatch{ProducerID: producer, FirstSequence: sequence}, values)
}

func produce(topic string, partition int32, batch kmsg.RecordBatch, values []string) *kmsg.ProduceRequest {
	batch.Magic, batch.LastOffsetDelta, batch.NumRecords = 2, int32(len(values)-1), int32(len(values))
	batch.FirstTimestamp = time.Now().UnixMilli()
	batch.MaxTimestamp = batch.FirstTimestamp
	for i, value := range values {
		r := kmsg.Record{OffsetDelta: int32(i), Key: []byte(value), Value: []byte(value)}
		r.Length = int32(len(r.AppendTo(nil)) - 1) // the length 0 takes one byte
		batch.Records = r.AppendTo(batch.Records)
	}
	plain := batch.AppendTo(nil)
	batch.Length = int32(len(plain) - afterLength)
	batch.CRC = int32(crc32.Checksum(plain[afterChecksum:], crc32.MakeTable(crc32.Castagnoli)))
	partitions := []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch.AppendTo(nil)}}
	return &kmsg.ProduceRequest{
		Acks: -1, TimeoutMillis: timeout, Topics: []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: partitions}},
	}
}

// Places in a record batch, in bytes.
const afterLength, afterChecksum = 12, 21

// Attributes of a record batch.
const transactional, control = 1 << 4, 1 << 5

// Fetch returns the first count committed values of a partition, each as OFFSET=VALUE. The batches must have no
// compression.
func (c *Conn) Fetch(topic string, partition int32, count int) (records []string) {
	c.t.Helper()
	for next := int64(0); len(records) < count; {
		resp := do(c, 4, &kmsg.FetchRequest{ReplicaID: -1, MaxWaitMillis: timeout / 10, MinBytes: 1, MaxBytes: 1 << 20,
			IsolationLevel: 1,
			Topics: []kmsg.FetchRequestTopic{{Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{
				{Partition: partition, FetchOffset: next, PartitionMaxBytes: 1 << 20},
			}}},
		}, func(r *kmsg.FetchResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
		var batch kmsg.RecordBatch
		got := resp.Topics[0].Partitions[0]
		if batch.ReadFrom(got.RecordBatches) != nil {
			if got.LastStableOffset < got.HighWatermark {
				continue
			}
			break
		}
		for rest := batch.Records; len(rest) > 0 && batch.Attributes&control == 0; {
			var r kmsg.Record
			if err := r.ReadFrom(rest); err != nil {
				c.t.Fatal(err)
			}
			records = append(records, fmt.Sprintf("%d=%s", batch.FirstOffset+int64(r.OffsetDelta), r.Value))
			rest = rest[len(r.AppendTo(nil)):]
		}
		next = batch.FirstOffset + int64(batch.LastOffsetDelta) + 1
	}
	return records
}

// Commit commits an offset from outside a group, which must have no members.
func (c *Conn) Commit(group, topic string, partition int32, offset int64) {
	c.t.Helper()
	do(c, 7, &kmsg.OffsetCommitRequest{Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset}}},
	}}, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
}

// Committed returns a group's offset in a partition; -1 if there is none.
func (c *Conn) Committed(group, topic string, partition int32) int64 {
	c.t.Helper()
	resp := do(c, 5, &kmsg.OffsetFetchRequest{
		Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}},
	}, func(r *kmsg.OffsetFetchResponse) int16 {
		if r.ErrorCode != 0 {
			return r.ErrorCode
		}
		return r.Topics[0].Partitions[0].ErrorCode
	})
	return resp.Topics[0].Partitions[0].Offset
}

// TopicID returns the id of a topic.
func (c *Conn) TopicID(topic string) [16]byte {
	c.t.Helper()
	resp := do(c, 12, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}},
		func(r *kmsg.MetadataResponse) int16 { return r.Topics[0].ErrorCode })
	return resp.Topics[0].TopicID
}

// Join makes the client the only member of a group, with some partitions of a topic. It needs no heartbeats.
func (c *Conn) Join(group, topic string, partitions ...int32) {
	c.t.Helper()
	joined := c.BeginRebalance(group)
	assignment := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: partitions}},
	}
	do(c, 2, &kmsg.SyncGroupRequest{Group: group, Generation: joined.Generation, MemberID: joined.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{
			{MemberID: joined.MemberID, MemberAssignment: assignment.AppendTo(nil)},
		},
	}, func(r *kmsg.SyncGroupResponse) int16 { return r.ErrorCode })
}

// BeginRebalance is the first half of Join. The group then waits for its assignment.
func (c *Conn) BeginRebalance(group string) *kmsg.JoinGroupResponse {
	c.t.Helper()
	const session = 30 * 60_000 // milliseconds
	return do(c, 3, &kmsg.JoinGroupRequest{
		Group: group, SessionTimeoutMillis: session, RebalanceTimeoutMillis: timeout, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	}, func(r *kmsg.JoinGroupResponse) int16 { return r.ErrorCode })
}

// Transact begins a transaction with a new producer, writes one batch to partition 0 of a topic, and gives the group of
// the transaction's name an offset there. The result ends the transaction.
func (c *Conn) Transact(id, topic string, offset int64, values ...string) (end func(commit bool)) {
	c.t.Helper()
	const hour = 3_600_000
	p := do(c, 1, &kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: hour},
		func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	do(c, 2, &kmsg.AddPartitionsToTxnRequest{
		TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}},
	}, func(r *kmsg.AddPartitionsToTxnResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	batch := kmsg.RecordBatch{Attributes: transactional, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch}
	req := produce(topic, 0, batch, values)
	req.TransactionID = &id
	do(c, 7, req, func(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	do(c, 2, &kmsg.TxnOffsetCommitRequest{
		TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Group: id,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{
			{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}},
		},
	}, func(r *kmsg.TxnOffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	return func(commit bool) {
		c.t.Helper()
		do(c, 2, &kmsg.EndTxnRequest{
			TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit,
		}, func(r *kmsg.EndTxnResponse) int16 { return r.ErrorCode })
	}
}
