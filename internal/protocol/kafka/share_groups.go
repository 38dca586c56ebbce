package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// This file has the requests about the members and the positions of share groups. Source: KIP-932.

func (c *conn) shareHeartbeat(req *kmsg.ShareGroupHeartbeatRequest, resp *kmsg.ShareGroupHeartbeatResponse) {
	like := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	like.Version, like.Group, like.MemberID, like.MemberEpoch = req.Version, req.GroupID, req.MemberID, req.MemberEpoch
	like.RackID, like.SubscribedTopicNames, like.RebalanceTimeoutMillis = req.RackID, req.SubscribedTopicNames, 0
	like.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	var answer kmsg.ConsumerGroupHeartbeatResponse
	c.heartbeatAs(groups.ShareType, like, &answer)
	resp.ErrorCode, resp.ErrorMessage, resp.MemberID = answer.ErrorCode, answer.ErrorMessage, answer.MemberID
	resp.MemberEpoch, resp.HeartbeatIntervalMillis = answer.MemberEpoch, answer.HeartbeatIntervalMillis
	if answer.Assignment != nil {
		resp.Assignment = new(kmsg.ShareGroupHeartbeatResponseAssignment)
		for _, t := range answer.Assignment.Topics {
			resp.Assignment.TopicPartitions = append(resp.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
}

// shareGroup describes a share group. The error is a refusal.
func (c *conn) shareGroup(name string, withMembers bool) (*groups.Group, error) {
	response := c.describe(&groups.Request{Group: name, WithMembers: withMembers})
	switch {
	case response.Code == groups.NotFound:
		return nil, refuse(int16(groups.NotFound), "Group %s not found.", name)
	case response.Code != groups.OK:
		return nil, refuse(int16(response.Code), "%s", *messageOf(errOfGroup(response.Code)))
	case !response.Groups[0].IsShare():
		return nil, refuse(int16(groups.NotFound), "Group %s is not a share group.", name)
	}
	return &response.Groups[0], nil
}

func (c *conn) describeShareGroups(req *kmsg.ShareGroupDescribeRequest, resp *kmsg.ShareGroupDescribeResponse) {
	for _, name := range unique(req.GroupIDs, itself) {
		d := kmsg.NewShareGroupDescribeResponseGroup()
		g, err := c.shareGroup(name, true)
		d.GroupID = name
		d.ErrorCode, d.ErrorMessage = outcomeOf(err)
		if err == nil {
			d.GroupState, d.Assignor = string(g.State), "simple"
			d.GroupEpoch, d.AssignmentEpoch = g.Generation, g.Generation
			for i := range g.Members {
				d.Members = append(d.Members, c.describeShareMember(&g.Members[i]))
			}
		}
		resp.Groups = append(resp.Groups, d)
	}
}

func (c *conn) describeShareMember(m *groups.Member) kmsg.ShareGroupDescribeResponseGroupMember {
	d := kmsg.ShareGroupDescribeResponseGroupMember{
		MemberID: m.ID, RackID: nullable(m.Consumer.Rack), MemberEpoch: m.Consumer.Epoch,
		ClientID: m.ClientID, ClientHost: m.Host, SubscribedTopicNames: m.Consumer.Topics,
	}
	for _, t := range c.assignmentOf(m.Consumer.Assigned).TopicPartitions {
		d.Assignment.TopicPartitions = append(d.Assignment.TopicPartitions,
			kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
				TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions,
			})
	}
	return d
}

type (
	shareTopicOffsets = kmsg.DescribeShareGroupOffsetsResponseGroupTopic
	shareOffset       = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition
)

// describeShareOffsets shows the subscriptions that the user may read. As in Kafka, a partition without a position has
// -1.
func (c *conn) describeShareOffsets(
	req *kmsg.DescribeShareGroupOffsetsRequest, resp *kmsg.DescribeShareGroupOffsetsResponse,
) {
	type topic = kmsg.DescribeShareGroupOffsetsRequestGroupTopic
	a := c.Access()
	nameOf := func(g kmsg.DescribeShareGroupOffsetsRequestGroup) string { return g.GroupID }
	for _, g := range unique(req.Groups, nameOf) {
		c.Pace()
		if g.Topics == nil {
			for _, name := range groups.SubscribedTopics(a.VHost, g.GroupID) {
				t := c.findTopic(topicRef{name: name})
				if t != nil && a.MayRead(auth.Queue, groups.SubscriptionName(g.GroupID, name)) == nil {
					g.Topics = append(g.Topics, topic{Topic: name})
					for i := range t.Partitions {
						g.Topics[len(g.Topics)-1].Partitions = append(g.Topics[len(g.Topics)-1].Partitions, int32(i))
					}
				}
			}
		}
		d := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: g.GroupID}
		for _, t := range unique(g.Topics, func(t topic) string { return t.Topic }) {
			d.Topics = append(d.Topics, c.shareOffsets(g.GroupID, t.Topic, unique(t.Partitions, itself)))
		}
		resp.Groups = append(resp.Groups, d)
	}
}

func (c *conn) shareOffsets(group, topic string, partitions []int32) shareTopicOffsets {
	a, d := c.Access(), shareTopicOffsets{Topic: topic}
	q := groups.Subscription(a.VHost, group, topic)
	var failure error // of a leader. The client has to ask again, so no further leader is waited for
	for _, index := range partitions {
		o := shareOffset{Partition: index, StartOffset: -1, Lag: -1}
		t, stream, err := c.partition(topicRef{name: topic}, index, broker.Access.MayRead)
		if err == nil {
			d.TopicID, err = t.ID, a.MayRead(auth.Queue, groups.SubscriptionName(group, topic))
		}
		if part := partFor(q, stream); err == nil && part != nil {
			if failure == nil {
				failure = positionOf(part, &o)
			}
			err = failure
		}
		if codeOf(err, 0) != unknownTopic {
			o.ErrorCode, o.ErrorMessage = outcomeOf(err)
		}
		d.Partitions = append(d.Partitions, o)
	}
	return d
}

// positionOf asks the leader of a subscription for the members of o. The error is a refusal.
func positionOf(part *broker.Queue, o *shareOffset) error {
	st, ok := part.Stats()
	if !ok {
		return refuse(coordinatorNotAvailable, "%s has no leader now", part.ReadableName())
	}
	o.StartOffset, o.Lag = int64(max(st.Subscription.Offset, st.Subscription.Stored)), int64(st.Ready+st.Unacked)
	return nil
}

// partFor returns the one of the Parts of a subscription that reads a stream; nil if there is none. Both may be nil.
func partFor(subscription, stream *broker.Queue) *broker.Queue {
	if subscription == nil || stream == nil {
		return nil
	}
	for part := range subscription.Parts {
		if part.Config().Subscribed.Stream == stream.Name() {
			return part
		}
	}
	return nil
}

func (c *conn) deleteShareOffsets(
	req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse,
) {
	g, err := c.shareGroup(req.GroupID, false)
	if err == nil && g.State != groups.Empty {
		err = refuse(int16(groups.NotEmpty), "%v", groups.ErrInUse)
	}
	resp.ErrorCode, resp.ErrorMessage = outcomeOf(err)
	for i := 0; i < len(req.Topics) && err == nil; i++ {
		result := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: req.Topics[i].Topic}
		t, missing := c.visibleTopic(topicRef{name: result.Topic})
		result.ErrorCode, result.ErrorMessage = outcomeOf(missing)
		if missing == nil {
			result.TopicID, result.ErrorCode = t.ID, int16(groups.Unsubscribe(c.Access(), g.Name, t.Name))
		}
		resp.Topics = append(resp.Topics, result)
	}
}
