package kafka_test

import (
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// The sources in the result of client.setting.
const ofTopic, ofBroker, byDefault = " DYNAMIC_TOPIC_CONFIG", " DYNAMIC_DEFAULT_BROKER_CONFIG", " DEFAULT_CONFIG"

var asStream = amqp.Table{"x-queue-type": "stream"}

func TestRefusedCreations(t *testing.T) { bubble.Run(t, testRefusedCreations) }

func testRefusedCreations(t *testing.T) {
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	c.create("t", 1)
	declare(t, ch, "queue", nil)
	declare(t, ch, "taken-1", nil)
	declare(t, ch, "stream", asStream)
	must(t, ch.ExchangeDeclare("exchange", "direct", true, false, false, false, nil))
	for _, tt := range []struct {
		name       string
		partitions int32
		settings   []string
		want       *kerr.Error
	}{
		{"t", 1, nil, kerr.TopicAlreadyExists},
		{"stream", 1, nil, kerr.TopicAlreadyExists},
		{"queue", 1, nil, kerr.InvalidTopicException},
		{"exchange", 1, nil, kerr.InvalidTopicException},
		{"taken", 2, nil, kerr.InvalidTopicException},
		{"amq.mine", 1, nil, kerr.InvalidTopicException},
		{"a%b", 1, nil, kerr.InvalidTopicException},
		{"a b", 1, nil, kerr.InvalidTopicException},
		{strings.Repeat("x", 250), 1, nil, kerr.InvalidTopicException},
		{"u", 0, nil, kerr.InvalidPartitions},
		{"u", 2049, nil, kerr.InvalidPartitions},
		{"u", 1, []string{"unknown=1"}, kerr.InvalidConfig},
		{"u", 1, []string{"retention.ms=soon"}, kerr.InvalidConfig},
	} {
		for _, dryRun := range []bool{true, false} {
			req := topic{name: tt.name}.create(tt.partitions, tt.settings...)
			req.ValidateOnly = dryRun
			c.expect(req, tt.want)
		}
	}
	valid := topic{name: "u"}.create(1)
	valid.ValidateOnly = true
	c.expect(valid, nil)
	c.expect(topic{name: "t"}.grow(1), kerr.InvalidPartitions)
	c.expect(topic{name: "stream"}.grow(2), kerr.PolicyViolation)
	c.expect(topic{name: "queue"}.delete(), kerr.UnknownTopicOrPartition)
	equal(t, "the topics", c.topics(), "stream t")
}

func TestCreationOnDemand(t *testing.T) { bubble.Run(t, testCreationOnDemand) }

func testCreationOnDemand(t *testing.T) {
	c, p := dial(t, start(t, "kafka.num_partitions = 3")), topic{name: "t"}
	for _, req := range []kmsg.Request{p.metadata(false), p.produce("x"), p.fetch(0), p.listOffsets(latest)} {
		c.expect(req, kerr.UnknownTopicOrPartition)
	}
	c.expect(topic{name: "a|b"}.metadata(true), kerr.InvalidTopicException)
	c.expect(topic{name: "a b"}.metadata(true), kerr.InvalidTopicException)
	equal(t, "the partitions", len(call[*kmsg.MetadataResponse](c, p.metadata(true)).Topics[0].Partitions), 3)
	c.expect(in(3, topic{name: "old"}.metadata(false)), nil) // such a version cannot say no
	equal(t, "the topics", c.topics(), "old t")

	c = dial(t, start(t, "kafka.auto_create_topics = false"))
	c.expect(p.metadata(true), kerr.UnknownTopicOrPartition)
	c.expect(in(3, p.metadata(true)), kerr.UnknownTopicOrPartition)
	c.create("t", -1)
}

// A topic that is created again has another id, also for a connection that has used the old topic.
func TestTopicIDs(t *testing.T) { bubble.Run(t, testTopicIDs) }

func testTopicIDs(t *testing.T) {
	n := start(t)
	c, admin := dial(t, n), dial(t, n)
	old := admin.create("t", 1)
	c.expect(in(13, old.produce("old")), nil)
	c.read(old, 0)
	admin.expect(&kmsg.DeleteTopicsRequest{Version: 6, Topics: []kmsg.DeleteTopicsRequestTopic{{TopicID: old.id}}}, nil)
	p := admin.create("t", 1)
	c.expect(in(13, old.produce("lost")), kerr.UnknownTopicID)
	c.expect(in(13, old.fetch(0)), kerr.UnknownTopicID)
	c.store(p, "new")
	equal(t, "the records", c.read(p, 0), "new")
	admin.expect(p.grow(2), nil)
	byID := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{TopicID: p.id}}}
	equal(t, "the name after a growth", *call[*kmsg.MetadataResponse](c, byID).Topics[0].Topic, "t")
}

func TestChangesOfSettings(t *testing.T) { bubble.Run(t, testChangesOfSettings) }

func testChangesOfSettings(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 1, "retention.bytes=1000000")
	dryRun := p.alter(opSet, "retention.ms", "1")
	dryRun.ValidateOnly = true
	ofNode := p.alter(opSet, "retention.ms", "1")
	ofNode.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
	for _, tt := range []struct {
		req           kmsg.Request
		err           *kerr.Error
		setting, want string
	}{
		{dryRun, nil, "retention.ms", "604800000" + byDefault},
		{ofNode, kerr.InvalidRequest, "retention.ms", "604800000" + byDefault},
		{p.alter(opSet, "retention.ms", "-2"), kerr.InvalidConfig, "retention.ms", "604800000" + byDefault},
		{p.alter(opAppend, "retention.ms", "1"), kerr.InvalidConfig, "retention.ms", "604800000" + byDefault},
		{p.alter(opSet, "retention.ms", "-1"), nil, "retention.ms", "-1" + ofTopic},
		{p.alter(opDelete, "retention.ms", ""), nil, "retention.ms", "604800000" + byDefault},
		{p.alter(opAppend, "cleanup.policy", "compact"), nil, "cleanup.policy", "delete,compact" + ofTopic},
		{p.alter(opSubtract, "cleanup.policy", "delete"), nil, "cleanup.policy", "compact" + ofTopic},
		{p.grow(2), nil, "retention.bytes", "1000000" + ofTopic},
		{p.replaceSettings("retention.ms", "9000"), nil, "retention.bytes", "-1" + byDefault},
	} {
		c.expect(tt.req, tt.err)
		equal(t, tt.setting, c.setting(p, tt.setting), tt.want)
	}
	await(t, n, "queues/%2F/t-1", `"x-topic-config":{"retention.ms":"9000"}`)
	c.expect(p.alter(opSet, "retention.ms", strings.Repeat(" ", 1000)+"8000"), kerr.InvalidConfig)

	api(t, n, "PUT", "policies/%2F/p", `{"pattern": "^t-", "definition": {"max-age": "1h"}}`)
	wait.Until(t, "the policy wins", func() bool { return c.setting(p, "retention.ms") == "3600000"+ofBroker })
	api(t, n, "DELETE", "policies/%2F/p", "")
	wait.Until(t, "the setting is back", func() bool { return c.setting(p, "retention.ms") == "9000"+ofTopic })
	declare(t, channel(t, n), "t-0", amqp.Table{"x-queue-type": "stream", "x-queue-leader-locator": "balanced"})
}

func TestSettingsOfANode(t *testing.T) { bubble.Run(t, testSettingsOfANode) }

func testSettingsOfANode(t *testing.T) {
	c := dial(t, start(t, "kafka.num_partitions = 3"))
	for name, want := range map[string]int{"0": 1, "00": 0, "": 0} {
		req := topic{name: name}.describe("num.partitions")
		req.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		list := call[*kmsg.DescribeConfigsResponse](c, req).Resources[0].Configs
		equal(t, "the settings of node "+name, len(list), want)
		for _, s := range list {
			equal(t, s.Name, *s.Value, "3")
		}
	}
}

// Kafka's default of seven days would delete the older messages of a stream that was not made as a topic.
func TestOtherStreamsGainNoRetention(t *testing.T) { bubble.Run(t, testOtherStreamsGainNoRetention) }

func testOtherStreamsGainNoRetention(t *testing.T) {
	n := start(t)
	c, ch := dial(t, n), channel(t, n)
	declare(t, ch, "plain", asStream)
	api(t, n, "PUT", "stream/super-streams/%2F/super", `{"partitions": 2}`)
	for _, p := range []topic{{name: "plain"}, {name: "super"}} {
		for _, req := range []kmsg.Request{
			p.replaceSettings("max.message.bytes", "2000"), p.alter(opSet, "max.message.bytes", "3000"),
			p.replaceSettings("max.message.bytes", "4000"), p.alter(opDelete, "retention.ms", ""),
		} {
			c.expect(req, nil)
			equal(t, "the retention of "+p.name, c.setting(p, "retention.ms"), "-1"+ofTopic)
		}
		c.expect(p.alter(opSet, "retention.ms", "9000"), nil)
		equal(t, "a retention that is asked for", c.setting(p, "retention.ms"), "9000"+ofTopic)
	}
	declare(t, ch, "plain", asStream)

	tuned := amqp.Table{"segment.ms": "5000"}
	declare(t, ch, "tuned", amqp.Table{"x-queue-type": "stream", "x-topic-config": tuned})
	equal(t, "the retention with other settings", c.setting(topic{name: "tuned"}, "retention.ms"), "-1"+ofTopic)
	declare(t, ch, "state", amqp.Table{"x-queue-type": "stream", "x-compact": true, "x-topic-config": tuned})
	equal(t, "the policy with x-compact", c.setting(topic{name: "state"}, "cleanup.policy"), "compact"+ofBroker)

	declare(t, ch, "aged", amqp.Table{"x-queue-type": "stream", "x-max-age": "1D"})
	aged := topic{name: "aged"}
	c.expect(aged.alter(opSet, "retention.ms", "9000"), nil)
	equal(t, "an argument wins", c.setting(aged, "retention.ms"), "86400000"+ofBroker)
}
