package kafka_test

import (
	"hash/crc32"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file builds requests. Each has both the older and the newer fields, so that it is valid in all its versions.

// A topic has a name, and an id if it exists. The requests are about its partition 0.
type topic struct {
	name string
	id   [16]byte
}

// in sets the version of a request.
func in[Q kmsg.Request](version int16, req Q) Q {
	req.SetVersion(version)
	return req
}

// recordTime is the time of a batch's first record. Each further record is a millisecond later.
const recordTime = 1_700_000_000_000

// batch returns a record batch without keys. edit may be nil, and is called before the checksum is made.
func batch(edit func(*kmsg.RecordBatch), values ...string) []byte {
	last := len(values) - 1
	b := kmsg.RecordBatch{
		Magic: 2, PartitionLeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		NumRecords: int32(len(values)), LastOffsetDelta: int32(last),
		FirstTimestamp: recordTime, MaxTimestamp: recordTime + int64(last),
	}
	for i, v := range values {
		r := kmsg.Record{OffsetDelta: int32(i), TimestampDelta64: int64(i), Value: []byte(v)}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	if edit != nil {
		edit(&b)
	}
	const atLength, atEpoch, atCRC, atAttributes = 8, 12, 17, 21
	raw := b.AppendTo(nil)
	be.PutUint32(raw[atLength:], uint32(len(raw)-atEpoch))
	be.PutUint32(raw[atCRC:], crc32.Checksum(raw[atAttributes:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}

// numbered is an edit for the batch of an idempotent producer.
func numbered(id int64, epoch int16, sequence int32) func(*kmsg.RecordBatch) {
	return func(b *kmsg.RecordBatch) { b.ProducerID, b.ProducerEpoch, b.FirstSequence = id, epoch, sequence }
}

// valuesOf returns the values in batches without compression, with spaces between them.
func valuesOf(t testing.TB, batches []byte) string {
	t.Helper()
	const control = 1 << 5
	var values []string
	for len(batches) > 0 {
		var b kmsg.RecordBatch
		must(t, b.ReadFrom(batches))
		batches = batches[12+b.Length:]
		for rest := b.Records; len(rest) > 0 && b.Attributes&control == 0; {
			var r kmsg.Record
			must(t, r.ReadFrom(rest))
			values, rest = append(values, string(r.Value)), rest[len(r.AppendTo(nil)):]
		}
	}
	return strings.Join(values, " ")
}

func (p topic) produceBatch(records []byte) *kmsg.ProduceRequest {
	return &kmsg.ProduceRequest{Version: 9, Acks: -1, TimeoutMillis: 300_000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: p.name, TopicID: p.id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: records}}},
	}}
}

func (p topic) produce(values ...string) *kmsg.ProduceRequest {
	return p.produceBatch(batch(nil, values...))
}

// fetch returns a Fetch that does not wait.
func (p topic) fetch(offset int64) *kmsg.FetchRequest {
	req, part := in(12, kmsg.NewPtrFetchRequest()), kmsg.NewFetchRequestTopicPartition()
	part.FetchOffset, part.PartitionMaxBytes = offset, 1<<20
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: p.name, TopicID: p.id, Partitions: []kmsg.FetchRequestTopicPartition{part}},
	}
	return req
}

// awaitRecords returns a Fetch that waits for a record.
func (p topic) awaitRecords(offset int64) *kmsg.FetchRequest {
	req := p.fetch(offset)
	req.MinBytes, req.MaxWaitMillis = 1, 60_000
	return req
}

// fetched returns the first partition of a response to Fetch.
func fetched(resp kmsg.Response) kmsg.FetchResponseTopicPartition {
	return resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
}

// produced returns the first partition of a response to Produce.
func produced(resp kmsg.Response) kmsg.ProduceResponseTopicPartition {
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// read returns the values from an offset on. There must be at least one.
func (c *client) read(p topic, offset int64) string {
	c.t.Helper()
	return valuesOf(c.t, fetched(c.expect(p.awaitRecords(offset), nil)).RecordBatches)
}

// store produces a batch, and returns its offset.
func (c *client) store(p topic, values ...string) int64 {
	c.t.Helper()
	return produced(c.expect(p.produce(values...), nil)).BaseOffset
}

const latest, earliest, highestTime = -1, -2, -3

func (p topic) listOffsets(time int64) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, Topics: []kmsg.ListOffsetsRequestTopic{
		{Topic: p.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: time}}},
	}}
}

func (c *client) offsetAt(p topic, time int64) int64 {
	c.t.Helper()
	return call[*kmsg.ListOffsetsResponse](c, p.listOffsets(time)).Topics[0].Partitions[0].Offset
}

func (p topic) metadata(create bool) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{
		Version: 12, AllowAutoTopicCreation: create, Topics: []kmsg.MetadataRequestTopic{{Topic: &p.name}},
	}
}

// topics returns the names of all topics, with spaces between them.
func (c *client) topics() string {
	c.t.Helper()
	var names []string
	for _, one := range call[*kmsg.MetadataResponse](c, &kmsg.MetadataRequest{Version: 12}).Topics {
		names = append(names, *one.Topic)
	}
	return strings.Join(names, " ")
}

// create takes settings in the form "name=value".
func (p topic) create(partitions int32, settings ...string) *kmsg.CreateTopicsRequest {
	one := kmsg.CreateTopicsRequestTopic{Topic: p.name, NumPartitions: partitions, ReplicationFactor: -1}
	for _, s := range settings {
		name, value, _ := strings.Cut(s, "=")
		one.Configs = append(one.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{one}}
}

func (c *client) create(name string, partitions int32, settings ...string) topic {
	c.t.Helper()
	created := call[*kmsg.CreateTopicsResponse](c, topic{name: name}.create(partitions, settings...))
	return topic{name, created.Topics[0].TopicID}
}

func (p topic) delete() *kmsg.DeleteTopicsRequest {
	return &kmsg.DeleteTopicsRequest{
		Version: 6, TopicNames: []string{p.name}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &p.name}},
	}
}

func (p topic) grow(count int32) *kmsg.CreatePartitionsRequest {
	return &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: p.name, Count: count}}}
}

func (p topic) deleteRecords(before int64) *kmsg.DeleteRecordsRequest {
	return &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: p.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}},
	}}
}

func (p topic) describe(settings ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Version: 4, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.name, ConfigNames: settings},
	}}
}

// setting returns the value of a setting, and its source.
func (c *client) setting(p topic, name string) string {
	c.t.Helper()
	s := call[*kmsg.DescribeConfigsResponse](c, p.describe(name)).Resources[0].Configs[0]
	return *s.Value + " " + s.Source.String()
}

const (
	opSet      = kmsg.IncrementalAlterConfigOpSet
	opDelete   = kmsg.IncrementalAlterConfigOpDelete
	opAppend   = kmsg.IncrementalAlterConfigOpAppend
	opSubtract = kmsg.IncrementalAlterConfigOpSubtract
)

func (p topic) alter(op kmsg.IncrementalAlterConfigOp, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Op: op, Value: &value}},
	}}}
}

func (p topic) replaceSettings(name, value string) *kmsg.AlterConfigsRequest {
	return &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: p.name,
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
}

// A member is a member of a group in one generation, or a client outside the group.
type member struct {
	group, id  string
	instance   *string
	generation int32
}

func outside(group string) member { return member{group: group, generation: -1} }

func (m member) join(topics ...string) *kmsg.JoinGroupRequest {
	subscription := kmsg.ConsumerMemberMetadata{Topics: topics}
	version := int16(9)
	if m.id == "" && m.instance == nil {
		version = 3 // later versions ask for an id first
	}
	return &kmsg.JoinGroupRequest{
		Version: version, Group: m.group, MemberID: m.id, InstanceID: m.instance, ProtocolType: "consumer",
		SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}},
	}
}

// joined returns m after a response to its JoinGroup.
func (m member) joined(resp kmsg.Response) member {
	m.id, m.generation = resp.(*kmsg.JoinGroupResponse).MemberID, resp.(*kmsg.JoinGroupResponse).Generation
	return m
}

// sync gives each of the members its own id as the assignment.
func (m member) sync(members ...member) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{
		Version: 5, Group: m.group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation,
	}
	for _, one := range members {
		req.GroupAssignment = append(req.GroupAssignment,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: one.id, MemberAssignment: []byte(one.id)})
	}
	return req
}

// lead makes the client the only member of a stable group.
func (c *client) lead(group string, topics ...string) member {
	c.t.Helper()
	m := outside(group).joined(c.expect(outside(group).join(topics...), nil))
	c.expect(m.sync(m), nil)
	return m
}

func (m member) heartbeat() *kmsg.HeartbeatRequest {
	return &kmsg.HeartbeatRequest{
		Version: 4, Group: m.group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation,
	}
}

func (m member) leave() *kmsg.LeaveGroupRequest {
	return &kmsg.LeaveGroupRequest{
		Version: 5, Group: m.group, MemberID: m.id, Members: []kmsg.LeaveGroupRequestMember{{MemberID: m.id}},
	}
}

func (m member) commit(p topic, offset int64, metadata string) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{
		Version: 8, Group: m.group, MemberID: m.id, InstanceID: m.instance, Generation: m.generation,
		Topics: []kmsg.OffsetCommitRequestTopic{{
			Topic: p.name, TopicID: p.id,
			Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, Metadata: &metadata}},
		}},
	}
}

func (p topic) fetchOffset(group string) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{
		Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: p.name, Partitions: []int32{0}}},
		Groups: []kmsg.OffsetFetchRequestGroup{{
			Group:  group,
			Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: p.name, TopicID: p.id, Partitions: []int32{0}}},
		}},
	}
}

func (c *client) committed(group string, p topic) int64 {
	c.t.Helper()
	return call[*kmsg.OffsetFetchResponse](c, p.fetchOffset(group)).Topics[0].Partitions[0].Offset
}

func (p topic) deleteOffset(group string) *kmsg.OffsetDeleteRequest {
	return &kmsg.OffsetDeleteRequest{Group: group, Topics: []kmsg.OffsetDeleteRequestTopic{
		{Topic: p.name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}},
	}}
}

func describeGroup(group string) *kmsg.DescribeGroupsRequest {
	return &kmsg.DescribeGroupsRequest{Version: 6, Groups: []string{group}}
}

func deleteGroup(group string) *kmsg.DeleteGroupsRequest {
	return &kmsg.DeleteGroupsRequest{Groups: []string{group}}
}

// groups returns the names of the groups in some states, or of all groups, with spaces between them.
func (c *client) groups(states ...string) string {
	c.t.Helper()
	var names []string
	req := &kmsg.ListGroupsRequest{Version: 5, StatesFilter: states}
	for _, g := range call[*kmsg.ListGroupsResponse](c, req).Groups {
		names = append(names, g.Group)
	}
	return strings.Join(names, " ")
}

func handshake(mechanism string) *kmsg.SASLHandshakeRequest {
	return &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism}
}

func authenticate(message string) *kmsg.SASLAuthenticateRequest {
	return &kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: []byte(message)}
}

func plain(user, password string) *kmsg.SASLAuthenticateRequest {
	return authenticate("\x00" + user + "\x00" + password)
}

// as logs in with PLAIN.
func (c *client) as(user, password string) *client {
	c.t.Helper()
	c.expect(handshake("PLAIN"), nil)
	c.expect(plain(user, password), nil)
	return c
}
