package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// This file has the requests about the committed offsets of groups.

// metadataMax is the most bytes of a commit's metadata: Kafka's offset.metadata.max.bytes.
const metadataMax = 4096

// groupCode returns the error code for a partition in a request to a coordinator. Clients treat the codes about leaders
// as fatal there.
func groupCode(err error) int16 {
	if code := codeOf(err, leaderNotAvailable); code != leaderNotAvailable {
		return code
	}
	return int16(groups.NotCoordinator)
}

func (c *conn) commitOffsets(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	r := &groups.Request{
		Operation: groups.Commit, Group: req.Group, Member: memberID(req.MemberID, req.InstanceID),
		Generation: req.Generation,
	}
	var codes []*int16 // of r.Offsets
	for _, t := range req.Topics {
		results := make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))
		resp.Topics = append(resp.Topics,
			kmsg.OffsetCommitResponseTopic{Topic: t.Topic, TopicID: t.TopicID, Partitions: results})
		for i, p := range t.Partitions {
			results[i].Partition = p.Partition
			results[i].ErrorCode = c.addOffset(r, topicRef{t.Topic, t.TopicID}, p.Partition, p.Offset, p.Metadata)
			if results[i].ErrorCode == 0 {
				codes = append(codes, &results[i].ErrorCode)
			}
		}
	}
	if len(codes) > 0 {
		outcome := c.commit(r)
		for _, code := range codes {
			*code = int16(outcome)
		}
	}
}

// addOffset adds an offset to a commit, or returns the error code for it.
func (c *conn) addOffset(r *groups.Request, of topicRef, index int32, next int64, metadata *string) int16 {
	_, q, err := c.partition(of, index, broker.Access.MayRead)
	if err == nil && len(textOf(metadata)) > metadataMax {
		err = refuse(metadataTooLarge, "the metadata has more than %d bytes", metadataMax)
	}
	if err == nil {
		o := groups.OffsetIn(q)
		o.Next, o.Metadata = next, []byte(textOf(metadata))
		r.Offsets = append(r.Offsets, o)
	}
	return groupCode(err)
}

// commit makes a commit. A frozen or cut-off node may still have a commit that its client has given up. The client may
// have committed higher offsets at another node since. So only a client that still waits can lower an offset.
func (c *conn) commit(r *groups.Request) groups.Code {
	waits := c.stillWaits()
	r.OnlyForward = true
	if code := c.coordinate(r).Code; code != groups.Behind {
		return code
	}
	if !waits() {
		return groups.NotCoordinator
	}
	r.OnlyForward = false
	return c.coordinate(r).Code
}

// offsetFetchGroups is the first version of OffsetFetch that asks about several groups.
const offsetFetchGroups = 8

func (c *conn) fetchOffsets(req *kmsg.OffsetFetchRequest, resp *kmsg.OffsetFetchResponse) {
	if req.Version >= offsetFetchGroups {
		for _, g := range unique(req.Groups, func(g kmsg.OffsetFetchRequestGroup) string { return g.Group }) {
			resp.Groups = append(resp.Groups, c.offsetsOf(&g, req.RequireStable))
		}
		return
	}
	asked := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil {
		asked.Topics = make([]kmsg.OffsetFetchRequestGroupTopic, len(req.Topics))
	}
	for i, t := range req.Topics {
		asked.Topics[i].Topic, asked.Topics[i].Partitions = t.Topic, t.Partitions
	}
	g := c.offsetsOf(&asked, req.RequireStable)
	resp.ErrorCode = g.ErrorCode
	for _, t := range g.Topics {
		topic := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			topic.Partitions = append(topic.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, topic)
	}
}

// offsetsOf returns the offsets of one group. Without topics it returns all offsets in streams that the user may read.
// With stable, an offset that an open transaction may change is an error.
func (c *conn) offsetsOf(req *kmsg.OffsetFetchRequestGroup, stable bool) kmsg.OffsetFetchResponseGroup {
	result := kmsg.OffsetFetchResponseGroup{Group: req.Group}
	response := c.describe(&groups.Request{Group: req.Group, WithOffsets: true})
	offsets := map[uint64]*groups.Offset{}
	if response.Code == groups.OK {
		for i, o := range response.Groups[0].Offsets {
			offsets[o.Number] = &response.Groups[0].Offsets[i]
		}
	} else if response.Code != groups.NotFound {
		result.ErrorCode = int16(response.Code)
	}
	topics := req.Topics
	if topics == nil && len(offsets) > 0 {
		topics = c.topicsWith(offsets)
	}
	refOf := func(t kmsg.OffsetFetchRequestGroupTopic) topicRef { return topicRef{t.Topic, t.TopicID} }
	seen := map[*broker.Queue]bool{}
	for _, t := range topics {
		topic := kmsg.OffsetFetchResponseGroupTopic{Topic: t.Topic, TopicID: t.TopicID}
		for _, index := range t.Partitions {
			_, q, err := c.partition(refOf(t), index, broker.Access.MayRead)
			if q != nil && seen[q] {
				continue
			}
			seen[q] = true
			if err == nil && stable {
				if _, unstable := slices.BinarySearch(response.Unstable, q.Number()); unstable {
					err = refuse(unstableOffset, "an open transaction has an offset for the partition")
				}
			}
			p := offsetOf(q, err, offsets)
			if p.ErrorCode == int16(groups.NotCoordinator) {
				result.ErrorCode = p.ErrorCode
			} else if result.ErrorCode != 0 { // version 1 has no code for the group
				p.ErrorCode = result.ErrorCode
			}
			p.Partition = index
			topic.Partitions = append(topic.Partitions, p)
		}
		result.Topics = append(result.Topics, topic)
	}
	return result
}

// offsetOf returns the offset in q, or -1. err is from the search for q. As in Kafka a missing topic is no error.
func offsetOf(
	q *broker.Queue, err error, offsets map[uint64]*groups.Offset,
) kmsg.OffsetFetchResponseGroupTopicPartition {
	p := kmsg.OffsetFetchResponseGroupTopicPartition{Offset: -1, LeaderEpoch: -1, Metadata: new("")}
	if code := groupCode(err); code != unknownTopic && code != invalidTopic {
		p.ErrorCode = code
	}
	if err == nil && offsets[q.Number()] != nil {
		o := offsets[q.Number()]
		p.Offset, p.Metadata = o.Next, new(string(o.Metadata))
	}
	return p
}

// topicsWith returns the partitions that have offsets, and that the user may read.
func (c *conn) topicsWith(offsets map[uint64]*groups.Offset) (list []kmsg.OffsetFetchRequestGroupTopic) {
	a := c.Access()
	for _, t := range topic.All(a.VHost) {
		one := kmsg.OffsetFetchRequestGroupTopic{Topic: t.Name, TopicID: t.ID}
		for i, q := range t.Partitions {
			if q != nil && offsets[q.Number()] != nil && a.MayRead(auth.Queue, q.Name()) == nil {
				one.Partitions = append(one.Partitions, int32(i))
			}
		}
		if one.Partitions != nil {
			list = append(list, one)
		}
	}
	return list
}

func (c *conn) deleteOffsets(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) {
	response := c.describe(&groups.Request{Group: req.Group, WithMembers: true})
	resp.ErrorCode = int16(response.Code)
	if response.Code != groups.OK {
		return
	}
	subscribed, known := subscriptions(&response.Groups[0])
	if !known {
		resp.ErrorCode = int16(groups.NotEmpty)
		return
	}
	r := &groups.Request{Operation: groups.DeleteOffsets, Group: req.Group}
	for _, t := range req.Topics {
		topic := kmsg.OffsetDeleteResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			_, q, err := c.partition(topicRef{name: t.Topic}, p.Partition, broker.Access.MayRead)
			if err == nil && subscribed[t.Topic] {
				err = refuse(subscribedToTopic, "the group is subscribed to the topic")
			}
			if err == nil {
				r.Offsets = append(r.Offsets, groups.Offset{Number: q.Number()})
			}
			topic.Partitions = append(topic.Partitions,
				kmsg.OffsetDeleteResponseTopicPartition{Partition: p.Partition, ErrorCode: groupCode(err)})
		}
		resp.Topics = append(resp.Topics, topic)
	}
	if len(r.Offsets) > 0 {
		resp.ErrorCode = int16(c.coordinate(r).Code)
	}
}

// subscriptions returns the topics of the members of g. known is false if a member is no consumer.
func subscriptions(g *groups.Group) (topics map[string]bool, known bool) {
	topics = map[string]bool{}
	for _, m := range g.Members {
		names, ok := m.Subscription()
		if !ok || g.ProtocolType != "consumer" {
			return nil, false
		}
		for _, name := range names {
			topics[name] = true
		}
	}
	return topics, true
}
