package kafka_test

import (
	"context"
	"slices"
	"strconv"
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

// A client that changes its connection during its first join is one member, not two.
func TestFirstJoinIsRepeated(t *testing.T) { bubble.Run(t, testFirstJoinIsRepeated) }

func testFirstJoinIsRepeated(t *testing.T) {
	n := start(t)
	first, second := dial(t, n), dial(t, n)
	first.create("t", 1)
	m := outside("g").joined(first.expect(in(9, outside("g").join("t")), kerr.MemberIDRequired))
	second.expect(m.join("t"), kerr.UnknownMemberID) // the id is for the connection that has got it
	first.expect(m.join("t"), nil)
	equal(t, "the members", len(call[*kmsg.JoinGroupResponse](second, m.join("t")).Members), 1)
}

func TestRebalance(t *testing.T) { bubble.Run(t, testRebalance) }

func testRebalance(t *testing.T) {
	n := start(t)
	first, second := dial(t, n), dial(t, n)
	p := first.create("t", 1)
	old, join := first.lead("g", "t"), outside("g").join("t")
	first.expect(outside("g").commit(p, 1, ""), kerr.UnknownMemberID)

	second.send(join)
	wait.Until(t, "the rebalance", func() bool {
		return errorOf(first.ask(old.heartbeat())) == kerr.RebalanceInProgress
	})
	equal(t, "the stable groups", first.groups("stable"), "")
	first.expect(old.commit(p, 2, ""), nil)
	leaders := call[*kmsg.JoinGroupResponse](first, old.join("t"))
	followers := second.receive(join).(*kmsg.JoinGroupResponse)
	leader, follower := old.joined(leaders), old.joined(followers)
	equal(t, "the members that each is told", []int{len(leaders.Members), len(followers.Members)}, []int{2, 0})
	equal(t, "the leader", followers.LeaderID, old.id)

	second.send(follower.sync())
	first.expect(leader.sync(leader, follower), nil)
	assigned := second.receive(follower.sync()).(*kmsg.SyncGroupResponse).MemberAssignment
	equal(t, "the assignment", string(assigned), follower.id)
	first.expect(old.commit(p, 3, ""), kerr.IllegalGeneration)
	first.expect(old.heartbeat(), kerr.IllegalGeneration)
	equal(t, "the commit", first.committed("g", p), 2)

	second.nc.Close() // a member outlives its connection
	dial(t, n).expect(follower.heartbeat(), nil)
	first.expect(follower.leave(), nil)
	first.expect(leader.heartbeat(), kerr.RebalanceInProgress)
}

// A static member comes back without a rebalance, and fences its predecessor.
func TestStaticMember(t *testing.T) { bubble.Run(t, testStaticMember) }

func testStaticMember(t *testing.T) {
	c := dial(t, start(t))
	static := member{group: "g", instance: new("pod-0")}
	old := static.joined(c.expect(static.join("t"), nil))
	c.expect(old.sync(old), nil)
	share := old.id
	for _, version := range []int16{5, 9} {
		resp := call[*kmsg.JoinGroupResponse](c, in(version, static.join("t")))
		next := static.joined(resp)
		equal(t, "the generation", next.generation, old.generation)
		equal(t, "it is told to assign", resp.LeaderID == next.id && !resp.SkipAssignment, false)
		equal(t, "the assignment", string(call[*kmsg.SyncGroupResponse](c, next.sync()).MemberAssignment), share)
		c.expect(old.heartbeat(), kerr.FencedInstanceID)
		old = next
	}
}

func TestRefusedJoins(t *testing.T) { bubble.Run(t, testRefusedJoins) }

func testRefusedJoins(t *testing.T) {
	c := dial(t, start(t))
	c.lead("g")
	type R = *kmsg.JoinGroupRequest
	for _, tt := range []struct {
		edit func(R)
		want *kerr.Error
	}{
		{func(r R) { r.Group = "" }, kerr.InvalidGroupID},
		{func(r R) { r.Group = "\xff" }, kerr.InvalidGroupID},
		{func(r R) { r.Group = strings.Repeat("g", 5000) }, kerr.InvalidGroupID},
		{func(r R) { r.SessionTimeoutMillis = 5999 }, kerr.InvalidSessionTimeout},
		{func(r R) { r.Protocols = nil }, kerr.InconsistentGroupProtocol},
		{func(r R) { r.Protocols[0].Name = "sticky" }, kerr.InconsistentGroupProtocol},
		{func(r R) { r.ProtocolType = "connect" }, kerr.InconsistentGroupProtocol},
		{func(r R) { r.MemberID = "invented" }, kerr.UnknownMemberID},
		{func(r R) { r.Version, r.InstanceID = 9, new("\xff") }, kerr.InvalidRequest},
	} {
		req := outside("g").join()
		tt.edit(req)
		c.expect(req, tt.want)
	}
	equal(t, "the stable groups", c.groups("Stable"), "g")
}

func TestOffsetsOfGroups(t *testing.T) { bubble.Run(t, testOffsetsOfGroups) }

func testOffsetsOfGroups(t *testing.T) {
	c := dial(t, start(t))
	p, other, missing := c.create("t", 2), c.create("other", 1), topic{name: "missing"}
	equal(t, "an offset before the first group", c.committed("g", p), -1)
	equal(t, "the groups before the first", c.groups(), "")
	c.expect(deleteGroup("g"), kerr.GroupIDNotFound)
	c.expect(p.deleteOffset("g"), kerr.GroupIDNotFound)

	m := c.lead("g", "t")
	c.expect(m.commit(missing, 1, ""), kerr.UnknownTopicOrPartition)
	equal(t, "an offset in a missing topic", c.committed("g", missing), -1)
	c.expect(m.commit(p, 1, strings.Repeat("x", 4097)), kerr.OffsetMetadataTooLarge)
	c.expect(m.commit(p, 1<<60, "\xff\x00"), nil)
	c.expect(m.commit(other, 2, ""), nil)
	var all []string
	for _, one := range call[*kmsg.OffsetFetchResponse](c, &kmsg.OffsetFetchRequest{Version: 7, Group: "g"}).Topics {
		for _, o := range one.Partitions {
			all = append(all, one.Topic+" "+strconv.FormatInt(o.Offset, 16)+*o.Metadata)
		}
	}
	equal(t, "all offsets", all, []string{"other 2", "t 1000000000000000\xff\x00"})

	c.expect(deleteGroup("g"), kerr.NonEmptyGroup)
	c.expect(p.deleteOffset("g"), kerr.GroupSubscribedToTopic)
	c.expect(other.deleteOffset("g"), nil)
	equal(t, "a deleted offset", c.committed("g", other), -1)
	c.expect(p.delete(), nil)
	equal(t, "the offset in a topic that is created again", c.committed("g", c.create("t", 1)), -1)
}

func TestListOfManyGroups(t *testing.T) { bubble.Run(t, testListOfManyGroups) }

// The coordinator answers in pages of 1,000 groups.
func testListOfManyGroups(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	var names []string
	for i := range 2001 {
		names = append(names, strconv.Itoa(10_000+i))
		c.expect(outside(names[i]).commit(p, 1, ""), nil)
	}
	equal(t, "the groups", c.groups(), strings.Join(names, " "))
}

// Two consumers of franz-go share the partitions, and a third goes on at their commits.
func TestConsumersShareATopic(t *testing.T) {
	t.Parallel()
	n := start(t)
	dial(t, n).create("t", 4)
	writer := franz(t, n, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	fill := func(value string) {
		for i := range int32(4) {
			r := &kgo.Record{Topic: "t", Partition: i, Value: []byte(value)}
			must(t, writer.ProduceSync(limited(t), r).FirstErr())
		}
	}
	var owned [3]atomic.Int32
	consumer := func(i int) *kgo.Client {
		count := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, of map[string][]int32) {
				owned[i].Add(int32(sign * len(of["t"])))
			}
		}
		return franz(t, n, kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(),
			kgo.HeartbeatInterval(50*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond),
			kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)))
	}
	both := []*kgo.Client{consumer(0), consumer(1)}
	wait.Until(t, "equal shares", func() bool { return owned[0].Load() == 2 && owned[1].Load() == 2 })
	fill("early")
	var partitions []int32
	for _, cl := range both {
		records := poll(t, cl, 2)
		must(t, cl.CommitRecords(limited(t), records...))
		partitions = append(partitions, records[0].Partition, records[1].Partition)
	}
	slices.Sort(partitions)
	equal(t, "the partitions", partitions, []int32{0, 1, 2, 3})
	for _, cl := range both {
		cl.Close()
	}
	fill("late")
	for _, r := range poll(t, consumer(2), 4) {
		equal(t, "the value", string(r.Value), "late")
	}
}
