package kafka_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// joinConsumer returns the first heartbeat of a member of the consumer protocol.
func joinConsumer(group string, topics ...string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: group, MemberID: "m", RebalanceTimeoutMillis: 60_000,
		SubscribedTopicNames: append([]string{}, topics...), Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

// beat sends a heartbeat, and turns req into the next one, which reports no change. It returns the partitions of the
// assignment by topic id; nil if the response has none.
func (c *client) beat(req *kmsg.ConsumerGroupHeartbeatRequest) (assigned map[[16]byte]int) {
	c.t.Helper()
	resp := call[*kmsg.ConsumerGroupHeartbeatResponse](c, req)
	*req = kmsg.ConsumerGroupHeartbeatRequest{
		Version: req.Version, Group: req.Group, MemberID: *resp.MemberID, MemberEpoch: resp.MemberEpoch,
		RebalanceTimeoutMillis: -1,
	}
	if resp.Assignment == nil {
		return nil
	}
	assigned = map[[16]byte]int{}
	for _, t := range resp.Assignment.Topics {
		assigned[t.TopicID] = len(t.Partitions)
	}
	return assigned
}

func TestExpressionFollowsTheReadableTopics(t *testing.T) {
	bubble.Run(t, testExpressionFollowsTheReadableTopics)
}

func testExpressionFollowsTheReadableTopics(t *testing.T) {
	n := start(t)
	api(t, n, "PUT", "users/ann", `{"password": "pw", "tags": ""}`)
	api(t, n, "PUT", "permissions/%2F/ann", `{"configure": "^$", "write": "^$", "read": "^(log|xlog)[12]-"}`)
	admin, ann := dial(t, n), dial(t, n).as("ann", "pw")
	first := admin.create("log1", 2)
	admin.create("xlog1", 1)
	admin.create("log3", 1)
	ann.expect(joinConsumer("g", "log3"), kerr.TopicAuthorizationFailed)
	req := joinConsumer("g")
	req.SubscribedTopicRegex = new("log.")
	equal(t, "the first answer", ann.beat(req), map[[16]byte]int{first.id: 2})
	equal(t, "without a change", ann.beat(req), nil)
	second := admin.create("log2", 1)
	admin.expect(first.grow(3), nil)
	equal(t, "with new partitions", ann.beat(req), map[[16]byte]int{first.id: 3, second.id: 1})
	admin.expect(second.delete(), nil)
	second = admin.create("log2", 1)
	equal(t, "with a topic that was created again", ann.beat(req), map[[16]byte]int{first.id: 3, second.id: 1})
	await(t, n, "kafka/groups/%2F/g", `"type":"consumer","state":"Stable"`)
	await(t, n, "kafka/groups/%2F/g", `"stream":"log1-2","topic":"log1","partition":2`)
	admin.expect(deleteGroup("g"), kerr.NonEmptyGroup)
	admin.expect(first.deleteOffset("g"), kerr.GroupSubscribedToTopic)
}

func TestRefusedHeartbeats(t *testing.T) { bubble.Run(t, testRefusedHeartbeats) }

func testRefusedHeartbeats(t *testing.T) {
	c := dial(t, start(t))
	type request = kmsg.ConsumerGroupHeartbeatRequest
	for i, one := range []struct {
		edit func(*request)
		want *kerr.Error
	}{
		{func(r *request) { r.Group = "" }, kerr.InvalidRequest},
		{func(r *request) { r.MemberID = "" }, kerr.InvalidRequest},
		{func(r *request) { r.MemberID = strings.Repeat("m", 5000) }, kerr.InvalidRequest},
		{func(r *request) { r.MemberEpoch = -2 }, kerr.InvalidRequest},
		{func(r *request) { r.SubscribedTopicNames = nil }, kerr.InvalidRequest},
		{func(r *request) { r.SubscribedTopicNames = []string{"a b"} }, kerr.InvalidTopicException},
		{func(r *request) { r.MemberEpoch = 3 }, kerr.UnknownMemberID},
		{func(r *request) { r.ServerAssignor = new("sticky") }, kerr.UnsupportedAssignor},
		{func(r *request) { r.SubscribedTopicRegex = new("a)(b") }, kerr.InvalidRegularExpression},
	} {
		req := joinConsumer("g", "t")
		one.edit(req)
		resp := c.expect(req, one.want).(*kmsg.ConsumerGroupHeartbeatResponse)
		equal(t, fmt.Sprint("case ", i, " has a text"), resp.ErrorMessage != nil, true)
	}
	equal(t, "the groups", c.groups(), "")
}

// A consumer of the new protocol joins a classic group and leaves again. The classic consumer loses only what it gives.
func TestGroupChangesItsProtocol(t *testing.T) {
	t.Parallel()
	n := start(t)
	dial(t, n).create("t", 4)
	var owned [2]atomic.Int32
	var revoked atomic.Int32
	consumer := func(i int, more ...kgo.Opt) *kgo.Client {
		count := func(sign int32) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, of map[string][]int32) {
				owned[i].Add(sign * int32(len(of["t"])))
				if i == 0 && sign < 0 {
					revoked.Add(int32(len(of["t"])))
				}
			}
		}
		return franz(t, n, append(more, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"),
			kgo.HeartbeatInterval(50*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond),
			kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)))...)
	}
	consumer(0)
	wait.Until(t, "all partitions", func() bool { return owned[0].Load() == 4 })
	modern := consumer(1, kgo.ServerSideBalancer())
	wait.Until(t, "equal shares", func() bool { return owned[0].Load() == 2 && owned[1].Load() == 2 })
	await(t, n, "kafka/groups/%2F/g", `"type":"consumer"`)
	modern.Close()
	wait.Until(t, "all partitions again", func() bool { return owned[0].Load() == 4 })
	await(t, n, "kafka/groups/%2F/g", `"type":"classic"`)
	equal(t, "partitions that the classic consumer has given up", revoked.Load(), 2)
}
