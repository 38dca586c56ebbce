package kafka

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/queue"
)

// This file has the requests by which tools look at a cluster.

// emptyAnswer is the api.handle for a question about something that Warren never has.
func emptyAnswer(*conn, kmsg.Request, kmsg.Response) {}

// describeClientQuotas has an empty list, because Java's client does not expect the null that kmsg has by default.
func (*conn) describeClientQuotas(_ *kmsg.DescribeClientQuotasRequest, resp *kmsg.DescribeClientQuotasResponse) {
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
}

func (c *conn) describeCluster(req *kmsg.DescribeClusterRequest, resp *kmsg.DescribeClusterResponse) {
	const brokers = 1 // the other type of endpoint is that of controllers
	if req.Version > 0 && req.EndpointType != brokers {
		resp.ErrorCode, resp.ErrorMessage = mismatchedEndpoint, new("Warren has no controllers: use --bootstrap-server")
		return
	}
	nodes := c.srv.opt.Directory.Nodes(c.Conn)
	resp.Default()
	resp.ClusterID, resp.ControllerID = c.srv.clusterID(), nodes[0].ID
	for _, n := range nodes {
		resp.Brokers = append(resp.Brokers,
			kmsg.DescribeClusterResponseBroker{NodeID: n.ID, Host: n.Host, Port: int32(n.Port)})
	}
}

// visibleTopics returns the topics that the user may describe, sorted by name.
func (c *conn) visibleTopics() []*topic.Topic {
	return slices.DeleteFunc(topic.All(c.Access().VHost), func(t *topic.Topic) bool { return !t.VisibleTo(c.Access()) })
}

// describePartitions is Metadata in pages (KIP-966). It creates no topic.
func (c *conn) describePartitions(
	req *kmsg.DescribeTopicPartitionsRequest, resp *kmsg.DescribeTopicPartitionsResponse,
) {
	const pageMax = 2000 // partitions; Kafka's max.request.partition.size.limit
	var names []string
	for _, t := range req.Topics {
		names = append(names, t.Topic)
	}
	if names == nil {
		for _, t := range c.visibleTopics() {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	start := cmp.Or(req.Cursor, new(kmsg.DescribeTopicPartitionsRequestCursor))
	nodes, room := c.srv.opt.Directory.Nodes(c.Conn), min(max(req.ResponsePartitionLimit, 1), pageMax)
	for _, name := range slices.Compact(names) {
		if name < start.Topic {
			continue
		}
		t, err := c.visibleTopic(topicRef{name: name})
		d := kmsg.NewDescribeTopicPartitionsResponseTopic()
		d.Topic, d.ErrorCode = &name, codeOf(err, leaderNotAvailable)
		if err != nil {
			resp.Topics = append(resp.Topics, d)
			continue
		}
		d.TopicID = t.ID
		for _, p := range c.describeTopic(t.Topic, nodes).Partitions {
			if name == start.Topic && p.Partition < start.Partition {
				continue
			}
			if room == 0 {
				resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name, Partition: p.Partition}
				break
			}
			room--
			d.Partitions = append(d.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
				ErrorCode: p.ErrorCode, Partition: p.Partition, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{},
			})
		}
		if d.Partitions != nil {
			resp.Topics = append(resp.Topics, d)
		}
		if resp.NextCursor != nil {
			return
		}
	}
}

func (c *conn) listConfigResources(req *kmsg.ListConfigResourcesRequest, resp *kmsg.ListConfigResourcesResponse) {
	// Version 0 asks for subscriptions to the metrics of clients.
	wants := func(kind kmsg.ConfigResourceType) bool {
		return req.Version > 0 && (len(req.ResourceTypes) == 0 || slices.Contains(req.ResourceTypes, int8(kind)))
	}
	add := func(kind kmsg.ConfigResourceType, name string) {
		resp.ConfigResources = append(resp.ConfigResources,
			kmsg.ListConfigResourcesResponseConfigResource{Name: name, Type: int8(kind)})
	}
	if wants(kmsg.ConfigResourceTypeTopic) {
		for _, t := range c.visibleTopics() {
			add(kmsg.ConfigResourceTypeTopic, t.Name)
		}
	}
	if wants(kmsg.ConfigResourceTypeGroupConfig) {
		list, code := groups.ListUsable(c.Access(), true, c.Pace)
		resp.ErrorCode = codeOf(errOfGroup(code), 0)
		for _, g := range list {
			add(kmsg.ConfigResourceTypeGroupConfig, g.Name)
		}
	}
}

// sizesTimeout is the longest wait of DescribeLogDirs for the leaders of all streams.
const sizesTimeout = 2 * time.Second

// describeLogDirs shows one folder, with the partitions of which this node has a copy. A size is the one that counts
// for retention, according to the leader. A partition whose leader does not answer is left out.
func (c *conn) describeLogDirs(req *kmsg.DescribeLogDirsRequest, resp *kmsg.DescribeLogDirsResponse) {
	wanted := map[string][]int32{}
	for _, t := range req.Topics {
		wanted[t.Topic] = append(wanted[t.Topic], t.Partitions...)
	}
	var list []topic.Partition
	var streams []*queue.Queue
	nodes := c.srv.opt.Directory.Nodes(c.Conn)
	for _, t := range c.visibleTopics() {
		slices.Sort(wanted[t.Name])
		for i, q := range t.Partitions {
			if _, asked := slices.BinarySearch(wanted[t.Name], int32(i)); !asked && req.Topics != nil {
				continue
			}
			p, ok := c.placement(q, nodes)
			if ok && slices.Contains(p.Replicas, nodes[0].ID) && topic.MaySee(c.Access(), q.Name()) {
				list, streams = append(list, topic.Partition{Topic: t.Name, Index: i}), append(streams, q.Queue)
			}
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), sizesTimeout)
	defer cancel()
	sizes := map[int]int64{}
	queue.Extents(ctx, streams, func(i int, e queue.Extent) { sizes[i] = e.Bytes })

	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = "/" + strings.TrimPrefix(c.VHost(), "/") // the real folder is no business of a vhost's users
	for i, p := range list {
		size, known := sizes[i]
		if !known {
			continue
		}
		if n := len(dir.Topics); n == 0 || dir.Topics[n-1].Topic != p.Topic {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: p.Topic})
		}
		t := &dir.Topics[len(dir.Topics)-1]
		t.Partitions = append(t.Partitions,
			kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: int32(p.Index), Size: size})
	}
	resp.Dirs = append(resp.Dirs, dir)
}
