package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// The types of acknowledgements.
const (
	accept int8 = iota + 1
	release
	reject
	renew
)

const fromEarliest = "share.auto.offset.reset=earliest"

func joinShare(group string, topics ...string) *kmsg.ShareGroupHeartbeatRequest {
	return &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: group, MemberID: "m", SubscribedTopicNames: topics}
}

func shareOffsets(group string) *kmsg.DescribeShareGroupOffsetsRequest {
	return &kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}},
	}
}

// configureGroup returns the request for a setting, as NAME=VALUE.
func configureGroup(group, setting string) *kmsg.IncrementalAlterConfigsRequest {
	name, value, _ := strings.Cut(setting, "=")
	req := topic{name: group}.alter(opSet, name, value)
	req.Resources[0].ResourceType = kmsg.ConfigResourceTypeGroupConfig
	return req
}

// A sharer is a member of a share group, which fetches one partition.
type sharer struct {
	*client
	topic     topic
	group     string
	partition int32
	epoch     int32
}

// share gives a group some settings, and returns a member that has no session yet.
func (c *client) share(group string, p topic, settings ...string) *sharer {
	c.t.Helper()
	for _, s := range settings {
		c.expect(configureGroup(group, s), nil)
	}
	return &sharer{client: c, topic: p, group: group}
}

// request returns the next ShareFetch, which waits for half a second.
func (m *sharer) request(records int32) *kmsg.ShareFetchRequest {
	m.epoch++
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &m.group, MemberID: new("m"), ShareSessionEpoch: m.epoch - 1,
		MaxWaitMillis: 500, MaxBytes: 1 << 20, MaxRecords: records,
		Topics: []kmsg.ShareFetchRequestTopic{
			{TopicID: m.topic.id, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: m.partition}}},
		},
	}
}

func (m *sharer) fetch(records int32) string {
	m.t.Helper()
	return acquiredIn(m.t, call[*kmsg.ShareFetchResponse](m.client, m.request(records)))
}

// acquiredIn returns the values in a response. A redelivery has its count after a slash, and a record that is not
// acquired is in brackets.
func acquiredIn(t testing.TB, resp *kmsg.ShareFetchResponse) string {
	var values []string
	for _, p := range resp.Topics[0].Partitions {
		for b, rest, ok := recordbatch.Cut(p.Records); ok; b, rest, ok = recordbatch.Cut(rest) {
			must(t, b.Each(func(r *recordbatch.Record) bool {
				offset, text := int64(b.Offset())+int64(r.Delta), "("+string(r.Value)+")"
				for _, a := range p.AcquiredRecords {
					if a.FirstOffset <= offset && offset <= a.LastOffset {
						text = strings.TrimSuffix(fmt.Sprintf("%s/%d", r.Value, a.DeliveryCount), "/1")
					}
				}
				values = append(values, text)
				return true
			}))
		}
	}
	return strings.Join(values, " ")
}

// acknowledge returns the next ShareAcknowledge, for the offsets from first on.
func (m *sharer) acknowledge(first int64, types ...int8) *kmsg.ShareAcknowledgeRequest {
	m.epoch++
	p := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: m.partition}
	p.AcknowledgementBatches = []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
		{FirstOffset: first, LastOffset: first + int64(len(types)) - 1, AcknowledgeTypes: types},
	}
	return &kmsg.ShareAcknowledgeRequest{
		Version: 2, GroupID: &m.group, MemberID: new("m"), ShareSessionEpoch: m.epoch - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{
			{TopicID: m.topic.id, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{p}},
		},
	}
}

func (m *sharer) close() {
	m.t.Helper()
	m.expect(&kmsg.ShareAcknowledgeRequest{Version: 2, GroupID: &m.group, MemberID: new("m"), ShareSessionEpoch: -1},
		nil)
	m.epoch = 0
}

func TestEachRecordHasOneOwner(t *testing.T) { bubble.Run(t, testEachRecordHasOneOwner) }

func testEachRecordHasOneOwner(t *testing.T) {
	n := start(t)
	p := dial(t, n).create("t", 2)
	dial(t, n).store(p, "a", "b", "c", "d", "e")
	one, other := dial(t, n).share("g", p, fromEarliest, "share.record.lock.duration.ms=10000"), dial(t, n).share("g",
		p)
	equal(t, "a part of a batch", one.fetch(4), "a b c d")
	equal(t, "the rest", other.fetch(4), "e")
	other.expect(other.acknowledge(3, accept, accept), kerr.InvalidRecordState)
	one.expect(one.acknowledge(0, accept, release, reject), nil)
	equal(t, "the released record alone", other.fetch(4), "b/2")
	time.Sleep(6 * time.Second)
	other.expect(other.acknowledge(4, renew), nil)
	time.Sleep(6 * time.Second)
	one.expect(one.acknowledge(3, accept), kerr.InvalidRecordState)
	equal(t, "the expired records", one.fetch(4), "b/3 d/2")
	other.expect(other.acknowledge(4, accept), nil)
	one.close()
	equal(t, "after a close", other.fetch(1), "b/4")
	other.nc.Close()
	await(t, n, "queues/%2F/g:t", `"messages_ready":2`)
	equal(t, "after a hang-up", one.fetch(1), "b/5")
	one.expect(one.acknowledge(1, release), nil)
	equal(t, "after five deliveries", one.fetch(4), "d/3")
	equal(t, "a new group", dial(t, n).share("late", p).fetch(4), "")
}

func TestShareGroupHasTheFeaturesOfQueues(t *testing.T) {
	bubble.Run(t, testShareGroupHasTheFeaturesOfQueues)
}

func testShareGroupHasTheFeaturesOfQueues(t *testing.T) {
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	p, dead := c.create("t", 1), topic{name: "dead"}
	api(t, n, "PUT", "stream/super-streams/%2F/dead", `{"partitions": 2}`) // it routes by binding keys
	api(t, n, "PUT", "policies/%2F/retry", `{"pattern": "^g:", "definition": {"delayed-retry-min": 5000}}`)
	c.store(p, "a")
	publish(t, ch, "t", "key", amqp.Publishing{Body: []byte("b")})
	m := dial(t, n).share("g", p, fromEarliest)
	equal(t, "the first record", m.fetch(1), "a")
	m.share("g", p, "share.delivery.count.limit=2", "errors.deadletterqueue.topic.name=dead")
	m.expect(m.acknowledge(0, release), nil)

	declare(t, ch, "g:t", amqp.Table{"x-subscribe": "t"})
	d, _, err := ch.Get("g:t", false)
	must(t, err, d.Reject(true))
	equal(t, "the record of the AMQP worker", string(d.Body), "b")
	equal(t, "during the delay", m.fetch(2), "")
	time.Sleep(6 * time.Second)
	equal(t, "after the delay", m.fetch(2), "a/2 b/2")
	m.expect(m.acknowledge(0, release, accept), nil)
	equal(t, "the dead letter", valuesOf(t, fetched(c.ask(dead.awaitRecords(0))).RecordBatches), "a")
}

func TestShareGroupSkipsAndFollows(t *testing.T) { bubble.Run(t, testShareGroupSkipsAndFollows) }

func testShareGroupSkipsAndFollows(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p, dead := c.create("t", 1), c.create("dead", 1)
	c.store(p, "a")
	c.store(p, "b")
	m := dial(t, n).share("g", p, fromEarliest, "errors.deadletterqueue.topic.name=dead")
	equal(t, "the records", m.fetch(2), "a b")
	m.expect(m.acknowledge(0, release, release), nil)
	c.expect(p.deleteRecords(1), nil)
	equal(t, "what the stream still has", m.fetch(2), "b/2")
	await(t, n, "queues/%2F/g:t", `"messages":1,`)
	equal(t, "the dead letters", c.offsetAt(dead, latest), 0)

	c.expect(p.grow(2), nil)
	c.storeIn(p, 1, "new")
	m.partition = 1
	await(t, n, "queues/%2F/g:t", `"stream":"t-1"`)
	equal(t, "the new partition", m.fetch(2), "new")

	api(t, n, "DELETE", "queues/%2F/g:t", "")
	m.expect(m.acknowledge(0, accept), nil)
	equal(t, "the partitions of a new subscription", len(strings.Fields(m.fetch(9)+" "+m.fetch(9))), 2)
	c.expect(p.delete(), nil)
	m.expect(m.request(1), kerr.UnknownTopicID)
}

func TestRefusedShareRequests(t *testing.T) { bubble.Run(t, testRefusedShareRequests) }

func testRefusedShareRequests(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	c.store(p, "a", "b")
	m := c.share("g", p, fromEarliest)
	c.expect(m.acknowledge(0, accept), kerr.InvalidShareSessionEpoch)
	c.expect(m.request(2), kerr.ShareSessionNotFound)
	m.epoch = 0
	equal(t, "the records", m.fetch(2), "a b")
	c.expect(m.acknowledge(0, accept, 5), kerr.InvalidRequest)
	c.expect(m.acknowledge(0), kerr.InvalidRequest)
	endless := m.acknowledge(0, accept)
	endless.Topics[0].Partitions[0].AcknowledgementBatches[0].LastOffset = 1<<63 - 1
	c.expect(endless, kerr.InvalidRecordState)
	c.expect(m.acknowledge(0, accept, accept), nil) // no refusal has changed a lock
	m.epoch++
	c.expect(m.request(2), kerr.InvalidShareSessionEpoch)

	for _, setting := range []string{
		"share.auto.offset.reset=by_duration:P", "share.delivery.count.limit=0", "share.record.lock.duration.ms=x",
		"share.isolation.level=read_uncommitted", "errors.deadletterqueue.topic.name=missing", "retention.ms=1",
		"errors.deadletterqueue.topic.name=t",
	} {
		c.expect(configureGroup("g", setting), kerr.InvalidConfig)
	}
	equal(t, "by duration", c.share("hour", p, "share.auto.offset.reset=by_duration:PT1H").fetch(2), "a b")
	declare(t, channel(t, n), "taken:t", nil)
	c.expect(c.share("taken", p).request(1), kerr.PolicyViolation)
	c.expect(c.share("loop", p, "errors.deadletterqueue.topic.name=t").request(1), kerr.InvalidConfig)
	c.expect(c.share("amq.g", p).request(1), kerr.InvalidRequest)
	c.expect(c.share(strings.Repeat("g", 254), p).request(1), kerr.InvalidRequest)

	c.expect(joinShare("g", "t"), nil)
	c.expect(joinConsumer("g", "t"), kerr.GroupIDNotFound)
	c.expect(outside("g").join("t"), kerr.InconsistentGroupProtocol)
	c.expect(outside("g").commit(p, 0, ""), kerr.GroupIDNotFound)
	c.expect(outside("classic").commit(p, 0, ""), nil)
	c.expect(joinShare("classic", "t"), kerr.GroupIDNotFound)
}

func TestLocksAreBounded(t *testing.T) { bubble.Run(t, testLocksAreBounded) }

func testLocksAreBounded(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	c.store(p, slices.Repeat([]string{"x"}, 10_002)...)
	m, locked := c.share("g", p, fromEarliest), 0
	for got := "-"; got != ""; locked += strings.Count(got, "x") {
		got = m.fetch(1 << 30)
	}
	equal(t, "the locks", locked, 10_000)
	m.expect(m.acknowledge(0, accept), nil)
	equal(t, "after an acknowledgement", m.fetch(1<<30), "x")
}

func TestPermissionsForShareGroups(t *testing.T) { bubble.Run(t, testPermissionsForShareGroups) }

func testPermissionsForShareGroups(t *testing.T) {
	n := start(t)
	admin := dial(t, n)
	p := admin.create("t", 1)
	admin.create("dead", 1)
	member := func(configure, write, read string) *sharer {
		permit(t, n, "ann", configure, write, read)
		return dial(t, n).as("ann", "ann").share("g", p)
	}
	refused := func(m *sharer) { t.Helper(); m.expect(m.request(1), kerr.TopicAuthorizationFailed) }
	refused(member("", "", ".*"))
	refused(member("^g", "", "^(g|t-0)"))
	refused(member("^g", "", "^(g|t$)"))
	member("^g:", "", ".*").expect(configureGroup("g", fromEarliest), kerr.GroupAuthorizationFailed)
	member("^g", "", ".*").expect(configureGroup("g", "errors.deadletterqueue.topic.name=dead"),
		kerr.TopicAuthorizationFailed)
	// Otherwise the records that another user rejects later would go to this user.
	member("^g$", "^dead", "^dead").expect(configureGroup("g", "errors.deadletterqueue.topic.name=dead"),
		kerr.GroupAuthorizationFailed)
	m := member("^g", "", "^(g|t)")
	equal(t, "a new subscription", m.fetch(1), "")
	m.close()
	admin.store(p, "a", "b")
	refused(member("", "", "^t"))
	refused(member("", "", "^g"))
	m = member("", "", "^(g:t|t-0)$")
	equal(t, "an existing subscription", m.fetch(1), "a")
	permit(t, n, "ann", "", "", "^t-0$")
	synctest.Wait()
	refused(m)

	join := joinShare("g", "t")
	m.expect(join, nil)
	join.MemberEpoch = -1
	m.expect(join, nil)
	m.expect(deleteGroup("g"), kerr.GroupAuthorizationFailed) // its creator may not delete the subscription
	equal(t, "the rest", admin.share("g", p).fetch(2), "a b")
}

func TestShareGroupOutlastsARestart(t *testing.T) { bubble.Run(t, testShareGroupOutlastsARestart) }

func testShareGroupOutlastsARestart(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p, join := c.create("t", 1), joinShare("g", "t")
	c.store(p, "a", "b")
	m := c.share("g", p, fromEarliest)
	equal(t, "the groups with only settings", c.groups(), "")
	join.MemberEpoch = call[*kmsg.ShareGroupHeartbeatResponse](c, join).MemberEpoch
	m.fetch(2)
	m.expect(m.acknowledge(0, accept, release), nil)
	n.Stop()
	n.Start()

	c = dial(t, n)
	m = c.share("g", p)
	c.expect(join, nil)
	equal(t, "the unsettled record", m.fetch(2), "b/2")
	await(t, n, "kafka/groups/%2F/g", `"type":"share","state":"Stable"`)
	await(t, n, "kafka/groups/%2F/g", `"topics":["t"],"members"`) // without a lag
	await(t, n, "kafka/groups/%2F/g", `"assignment":[{"stream":"t-0"`)
	m.close()
	c.expect(deleteGroup("g"), kerr.NonEmptyGroup)
	join.MemberEpoch = -1
	c.expect(join, nil)
	equal(t, "the empty groups", c.groups("Empty"), "g")
	c.expect(deleteGroup("g"), nil)
	equal(t, "the groups", c.groups(), "")
	equal(t, "a new group with the old settings", m.fetch(2), "a b")
}

func TestShareSessionWithAStreamThatIsBoundTwice(t *testing.T) {
	bubble.Run(t, testShareSessionWithAStreamThatIsBoundTwice)
}

func testShareSessionWithAStreamThatIsBoundTwice(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1)
	must(t, channel(t, n).QueueBind("t-0", "1", "t", false, amqp.Table{"x-stream-partition-order": 1}))
	m := c.share("g", p, fromEarliest)
	m.fetch(1)
	m.partition = 1
	m.fetch(1)
	api(t, n, "DELETE", "queues/%2F/g:t", "")
	c.store(p, "a")
	m.partition = 0
	req := m.request(1)
	req.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: p.id, Partitions: []int32{1}}}
	equal(t, "the record of the new subscription", acquiredIn(t, call[*kmsg.ShareFetchResponse](c, req)), "a")
}
