package kafka

import (
	"encoding/base64"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/zeebo/xxh3"

	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// creationsMax is the most topics that one Metadata creates. The client asks again for the others.
const creationsMax = 32

func (c *conn) metadata(req *kmsg.MetadataRequest, resp *kmsg.MetadataResponse) {
	nodes := c.srv.opt.Directory.Nodes(c.Conn)
	for _, n := range nodes {
		resp.Brokers = append(resp.Brokers,
			kmsg.MetadataResponseBroker{NodeID: n.ID, Host: n.Host, Port: int32(n.Port)})
	}
	resp.ControllerID, resp.ClusterID = nodes[0].ID, new(c.srv.clusterID())
	if req.Topics == nil || req.Version == 0 && len(req.Topics) == 0 {
		for _, t := range c.visibleTopics() {
			resp.Topics = append(resp.Topics, c.describeTopic(t, nodes))
		}
		return
	}
	refOf := func(t kmsg.MetadataRequestTopic) topicRef {
		if name := textOf(t.Topic); name != "" {
			return topicRef{name: name}
		}
		return topicRef{id: t.TopicID}
	}
	creations := 0
	for _, asked := range unique(req.Topics, refOf) {
		r := refOf(asked)
		t, err := c.visibleTopic(r)
		if codeOf(err, 0) == unknownTopic && c.srv.opt.AutoCreate && (req.AllowAutoTopicCreation || req.Version < 4) {
			creations++
			t, err = c.createOnDemand(r, creations <= creationsMax)
		}
		if err == nil {
			resp.Topics = append(resp.Topics, c.describeTopic(t.Topic, nodes))
			continue
		}
		missing := kmsg.NewMetadataResponseTopic()
		missing.Topic, missing.TopicID, missing.ErrorCode = asked.Topic, r.id, codeOf(err, leaderNotAvailable)
		if missing.ErrorCode == topicNotAuthorized {
			c.RecordRefused("a request for a topic is refused", err)
		}
		resp.Topics = append(resp.Topics, missing)
	}
}

// createOnDemand creates a topic with the defaults, if now is set.
func (c *conn) createOnDemand(r topicRef, now bool) (*cachedTopic, error) {
	if !now {
		return nil, refuse(leaderNotAvailable, "the topic is not created yet")
	}
	c.Pace()
	err := c.createTopic(topic.Spec{Name: r.name, Partitions: c.srv.opt.Partitions})
	if err != nil && c.findTopic(r) == nil { // another client may have been faster
		c.Warn("topic not created on demand", err.Error()) // the response has no place for the text
		return nil, err
	}
	return c.visibleTopic(r)
}

// clusterID returns the cluster's id in Kafka's format: 16 bytes in base64.
func (s *Server) clusterID() string {
	id := xxh3.HashString128(s.service.Broker.ClusterID()).Bytes()
	return base64.RawURLEncoding.EncodeToString(id[:])
}

func (c *conn) describeTopic(t *topic.Topic, nodes []protocol.Node) kmsg.MetadataResponseTopic {
	d := kmsg.NewMetadataResponseTopic()
	d.Topic, d.TopicID = &t.Name, t.ID
	d.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	for i, q := range t.Partitions {
		p := &d.Partitions[i]
		p.Default()
		p.Partition, p.Leader, p.ErrorCode = int32(i), -1, leaderNotAvailable
		if at, ok := c.placement(q, nodes); ok {
			p.Leader, p.Replicas, p.ISR, p.ErrorCode = at.Leader, at.Replicas, at.InSync, 0
		}
	}
	return d
}

// placement is Directory.Placement for a client that reaches only some nodes. Some clients fail at the id of a node
// that the response lacks. q may be nil.
func (c *conn) placement(q *broker.Queue, nodes []protocol.Node) (p protocol.Placement, ok bool) {
	if q == nil {
		return p, false
	}
	p, ok = c.srv.opt.Directory.Placement(q)
	unreachable := func(id int32) bool {
		return !slices.ContainsFunc(nodes, func(n protocol.Node) bool { return n.ID == id })
	}
	if unreachable(p.Leader) {
		p.Leader = nodes[0].ID
	}
	withLeader := func(ids []int32) []int32 {
		others := slices.DeleteFunc(ids, func(id int32) bool { return id == p.Leader || unreachable(id) })
		return slices.Insert(others, 0, p.Leader)
	}
	p.Replicas, p.InSync = withLeader(p.Replicas), withLeader(p.InSync)
	return p, ok
}

// coordinatorNode returns the node that clients know as the vhost's coordinator, and whether it is this node.
func (c *conn) coordinatorNode() (n protocol.Node, here bool) {
	nodes, i := c.srv.opt.Directory.Nodes(c.Conn), 0
	if p, ok := c.placement(groups.Coordinator(c.Access().VHost), nodes); ok {
		i = slices.IndexFunc(nodes, func(n protocol.Node) bool { return n.ID == p.Leader })
	}
	return nodes[i], i == 0
}

// The types of coordinators.
const (
	groupCoordinator       = 0
	transactionCoordinator = 1
)

func (c *conn) findCoordinator(req *kmsg.FindCoordinatorRequest, resp *kmsg.FindCoordinatorResponse) {
	found := kmsg.FindCoordinatorResponseCoordinator{NodeID: -1, Port: -1}
	switch req.CoordinatorType {
	case groupCoordinator, transactionCoordinator:
		n, _ := c.coordinatorNode()
		found.NodeID, found.Host, found.Port = n.ID, n.Host, int32(n.Port)
	default:
		found.ErrorCode, found.ErrorMessage = invalidRequest, new("Warren has no such type of coordinator")
	}
	resp.ErrorCode, resp.ErrorMessage = found.ErrorCode, found.ErrorMessage
	resp.NodeID, resp.Host, resp.Port = found.NodeID, found.Host, found.Port
	for _, key := range req.CoordinatorKeys {
		found.Key = key
		resp.Coordinators = append(resp.Coordinators, found)
	}
}
