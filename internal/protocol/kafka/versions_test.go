package kafka_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/test/bubble"
)

// A scene is a new connection, and a topic with two partitions. Partition 0 has the batches "a b" and "c".
type scene struct {
	*client
	topic
	version int16
	unused  string // a name that no topic and no group has
}

// asks sends req in the scene's version, and requires a response without errors.
func asks[R kmsg.Response](s scene, req kmsg.Request) R {
	s.t.Helper()
	return call[R](s.client, in(s.version, req))
}

// uses has a use of each request, which works in all its versions.
var uses = map[kmsg.Key]func(s scene){
	kmsg.Produce: useProduce,
	kmsg.Fetch:   useFetch,
	kmsg.ShareGroupHeartbeat: func(s scene) {
		resp := asks[*kmsg.ShareGroupHeartbeatResponse](s, joinShare(s.unused, s.name))
		equal(s.t, "the partitions", resp.Assignment.TopicPartitions[0].Partitions, []int32{0, 1})
	},
	kmsg.ShareGroupDescribe: func(s scene) {
		s.expect(joinShare(s.unused, s.name), nil)
		g := asks[*kmsg.ShareGroupDescribeResponse](s, &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{s.unused}})
		equal(s.t, "the topic", g.Groups[0].Members[0].Assignment.TopicPartitions[0].Topic, s.name)
	},
	kmsg.ShareFetch: func(s scene) {
		req := s.share(s.unused, s.topic, fromEarliest).request(10)
		equal(s.t, "the records", acquiredIn(s.t, asks[*kmsg.ShareFetchResponse](s, req)), "a b c")
	},
	kmsg.ShareAcknowledge: func(s scene) {
		m := s.share(s.unused, s.topic, fromEarliest)
		m.fetch(10)
		asks[kmsg.Response](s, m.acknowledge(0, accept, accept))
	},
	kmsg.DescribeShareGroupOffsets: func(s scene) {
		m := s.share(s.unused, s.topic, fromEarliest)
		m.fetch(10)
		m.expect(m.acknowledge(0, accept), nil)
		p := asks[*kmsg.DescribeShareGroupOffsetsResponse](s, shareOffsets(s.unused)).Groups[0].Topics[0].Partitions[0]
		equal(s.t, "the offset", p.StartOffset, 1)
		equal(s.t, "it has the lag", p.Lag == 2, s.version >= 1)
	},
	kmsg.DeleteShareGroupOffsets: func(s scene) {
		join, m := joinShare(s.unused, s.name), s.share(s.unused, s.topic, fromEarliest)
		req := &kmsg.DeleteShareGroupOffsetsRequest{
			GroupID: s.unused, Topics: []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: s.name}},
		}
		s.expect(join, nil)
		m.fetch(10)
		s.expect(req, kerr.NonEmptyGroup)
		join.MemberEpoch = -1
		s.expect(join, nil)
		s.expect(req, kerr.NonEmptyGroup) // the subscription has a consumer
		m.close()
		asks[kmsg.Response](s, req)
		left := call[*kmsg.DescribeShareGroupOffsetsResponse](s.client, shareOffsets(s.unused))
		equal(s.t, "the topics", len(left.Groups[0].Topics), 0)
	},
	kmsg.ListOffsets: func(s scene) {
		p := asks[*kmsg.ListOffsetsResponse](s, s.listOffsets(recordTime+1)).Topics[0].Partitions[0]
		equal(s.t, "the offset and its time", []int64{p.Offset, p.Timestamp}, []int64{1, recordTime + 1})
	},
	kmsg.Metadata: func(s scene) {
		resp := asks[*kmsg.MetadataResponse](s, s.metadata(false))
		equal(s.t, "the address", fmt.Sprint(resp.Brokers[0].Host, ":", resp.Brokers[0].Port), s.address())
		equal(s.t, "the replicas", resp.Topics[0].Partitions[1].Replicas, []int32{resp.Brokers[0].NodeID})
		equal(s.t, "it has the id", resp.Topics[0].TopicID == s.id, s.version >= 10)
		none := asks[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
		equal(s.t, "an empty list means all topics", len(none.Topics) > 0, s.version == 0)
	},
	kmsg.OffsetCommit: func(s scene) {
		asks[kmsg.Response](s, outside(s.unused).commit(s.topic, 7, ""))
		equal(s.t, "the offset", s.committed(s.unused, s.topic), 7)
	},
	kmsg.OffsetFetch: func(s scene) {
		s.expect(outside(s.unused).commit(s.topic, 7, "note"), nil)
		var p kmsg.OffsetFetchResponseTopicPartition
		if resp := asks[*kmsg.OffsetFetchResponse](s, s.fetchOffset(s.unused)); s.version < 8 {
			p = resp.Topics[0].Partitions[0]
		} else {
			p = kmsg.OffsetFetchResponseTopicPartition(resp.Groups[0].Topics[0].Partitions[0])
		}
		equal(s.t, "the commit", fmt.Sprint(p.Offset, *p.Metadata), "7note")
	},
	kmsg.FindCoordinator: func(s scene) {
		resp := asks[*kmsg.FindCoordinatorResponse](s, findCoordinator(0))
		if s.version >= 4 {
			resp.Host, resp.Port = resp.Coordinators[0].Host, resp.Coordinators[0].Port
		}
		equal(s.t, "the address", fmt.Sprint(resp.Host, ":", resp.Port), s.address())
	},
	kmsg.JoinGroup: func(s scene) {
		req := outside(s.unused).join(s.name)
		if s.version >= 4 {
			req.MemberID = s.expect(in(s.version, req), kerr.MemberIDRequired).(*kmsg.JoinGroupResponse).MemberID
		}
		resp := asks[*kmsg.JoinGroupResponse](s, req)
		equal(s.t, "the leader", resp.LeaderID, resp.MemberID)
		equal(s.t, "its metadata", resp.Members[0].ProtocolMetadata, req.Protocols[0].Metadata)
	},
	kmsg.SyncGroup: func(s scene) {
		m := outside(s.unused).joined(s.expect(outside(s.unused).join(), nil))
		equal(s.t, "the assignment", string(asks[*kmsg.SyncGroupResponse](s, m.sync(m)).MemberAssignment), m.id)
	},
	kmsg.Heartbeat: func(s scene) { asks[kmsg.Response](s, s.lead(s.unused).heartbeat()) },
	kmsg.LeaveGroup: func(s scene) {
		m := s.lead(s.unused)
		asks[kmsg.Response](s, m.leave())
		s.expect(in(s.version, m.leave()), kerr.UnknownMemberID)
	},
	kmsg.DescribeGroups: func(s scene) {
		dead := s.ask(in(s.version, describeGroup(s.unused))).(*kmsg.DescribeGroupsResponse).Groups[0]
		equal(s.t, "a missing group", fmt.Sprint(dead.State, dead.ErrorCode != 0), fmt.Sprint("Dead", s.version >= 6))
		m := s.lead(s.unused)
		g := asks[*kmsg.DescribeGroupsResponse](s, describeGroup(s.unused)).Groups[0]
		equal(s.t, "the group", []string{g.State, g.Protocol, g.Members[0].ClientID, g.Members[0].ClientHost},
			[]string{"Stable", "range", "test", "/127.0.0.1"})
		equal(s.t, "the assignment", string(g.Members[0].MemberAssignment), m.id)
	},
	kmsg.ListGroups: func(s scene) {
		s.lead(s.unused)
		list := fmt.Sprint(asks[*kmsg.ListGroupsResponse](s, &kmsg.ListGroupsRequest{}).Groups)
		equal(s.t, "the group is listed", strings.Contains(list, s.unused+" consumer"), true)
	},
	kmsg.DeleteGroups: func(s scene) {
		s.expect(outside(s.unused).commit(s.topic, 7, ""), nil)
		asks[kmsg.Response](s, deleteGroup(s.unused))
		equal(s.t, "the offset", s.committed(s.unused, s.topic), -1)
	},
	kmsg.OffsetDelete: func(s scene) {
		s.expect(outside(s.unused).commit(s.topic, 7, ""), nil)
		asks[kmsg.Response](s, s.deleteOffset(s.unused))
		equal(s.t, "the offset", s.committed(s.unused, s.topic), -1)
	},
	kmsg.SASLHandshake: func(s scene) {
		offered := asks[*kmsg.SASLHandshakeResponse](s, handshake("PLAIN")).SupportedMechanisms
		equal(s.t, "the mechanisms", offered, []string{"PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"})
	},
	kmsg.SASLAuthenticate: func(s scene) {
		s.expect(handshake("PLAIN"), nil)
		asks[kmsg.Response](s, plain("guest", "guest"))
	},
	kmsg.ApiVersions: func(s scene) {
		offers := asks[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{}).ApiKeys
		equal(s.t, "the first request", offers[0].ApiKey, kmsg.Produce.Int16())
	},
	kmsg.CreateTopics: func(s scene) {
		asks[kmsg.Response](s, topic{name: s.unused}.create(1, "retention.ms=5000"))
		equal(s.t, "the setting", s.setting(topic{name: s.unused}, "retention.ms"), "5000"+ofTopic)
	},
	kmsg.DeleteTopics: func(s scene) {
		p := s.client.create(s.unused, 1)
		asks[kmsg.Response](s, p.delete())
		s.expect(p.metadata(false), kerr.UnknownTopicOrPartition)
	},
	kmsg.CreatePartitions: func(s scene) {
		p := s.client.create(s.unused, 1)
		asks[kmsg.Response](s, p.grow(3))
		equal(s.t, "partitions", len(call[*kmsg.MetadataResponse](s.client, p.metadata(false)).Topics[0].Partitions), 3)
	},
	kmsg.DeleteRecords: func(s scene) {
		p := s.client.create(s.unused, 1)
		s.store(p, "a", "b")
		resp := asks[*kmsg.DeleteRecordsResponse](s, p.deleteRecords(1))
		equal(s.t, "the first offset", resp.Topics[0].Partitions[0].LowWatermark, 1)
	},
	kmsg.InitProducerID: func(s scene) {
		first := asks[*kmsg.InitProducerIDResponse](s, &kmsg.InitProducerIDRequest{})
		next := asks[*kmsg.InitProducerIDResponse](s, &kmsg.InitProducerIDRequest{ProducerID: first.ProducerID})
		equal(s.t, "the id is new", next.ProducerID >= 0 && next.ProducerID != first.ProducerID, true)
		equal(s.t, "the epoch", next.ProducerEpoch, 0)
	},
	kmsg.DescribeConfigs: func(s scene) {
		resp := asks[*kmsg.DescribeConfigsResponse](s, s.describe("cleanup.policy"))
		equal(s.t, "the setting", *resp.Resources[0].Configs[0].Value, "delete")
	},
	kmsg.AlterConfigs: func(s scene) {
		p := s.client.create(s.unused, 1)
		asks[kmsg.Response](s, p.replaceSettings("retention.ms", "5000"))
		equal(s.t, "the setting", s.setting(p, "retention.ms"), "5000"+ofTopic)
	},
	kmsg.IncrementalAlterConfigs: func(s scene) {
		p := s.client.create(s.unused, 1)
		asks[kmsg.Response](s, p.alter(opSet, "retention.ms", "5000"))
		equal(s.t, "the setting", s.setting(p, "retention.ms"), "5000"+ofTopic)
	},
	kmsg.AddPartitionsToTxn: func(s scene) { asks[kmsg.Response](s, s.producer(s.unused).add(s.topic)) },
	kmsg.AddOffsetsToTxn:    func(s scene) { asks[kmsg.Response](s, s.producer(s.unused).addGroup("g")) },
	kmsg.TxnOffsetCommit:    useTransaction,
	kmsg.EndTxn:             useTransaction,
	kmsg.DescribeTransactions: func(s scene) {
		req := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{s.unused}}
		s.expect(req, kerr.TransactionalIDNotFound)
		s.expect(s.producer(s.unused).add(s.topic), nil)
		d := asks[*kmsg.DescribeTransactionsResponse](s, req).TransactionStates[0]
		equal(s.t, "the transaction", fmt.Sprint(d.State, d.Topics[0].Topic, d.Topics[0].Partitions), "Ongoingt[0]")
	},
	kmsg.ListTransactions: func(s scene) {
		req := kmsg.NewPtrListTransactionsRequest()
		req.ProducerIDFilters, req.StateFilters = []int64{s.producer(s.unused).id}, []string{"Empty", "Full"}
		resp := asks[*kmsg.ListTransactionsResponse](s, req)
		equal(s.t, "the list", fmt.Sprint(len(resp.TransactionStates), resp.UnknownStateFilters), "1 [Full]")
	},
	kmsg.DescribeCluster: func(s scene) {
		resp := asks[*kmsg.DescribeClusterResponse](s, kmsg.NewPtrDescribeClusterRequest())
		equal(s.t, "the address", fmt.Sprint(resp.Brokers[0].Host, ":", resp.Brokers[0].Port), s.address())
		equal(s.t, "the id", resp.ClusterID, *call[*kmsg.MetadataResponse](s.client, s.metadata(false)).ClusterID)
	},
	kmsg.DescribeLogDirs: func(s scene) {
		req := &kmsg.DescribeLogDirsRequest{
			Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: s.name, Partitions: []int32{1, 0, 7}}},
		}
		list := asks[*kmsg.DescribeLogDirsResponse](s, req).Dirs[0].Topics
		equal(s.t, "topics and partitions", []int{len(list), len(list[0].Partitions)}, []int{1, 2})
		equal(s.t, "only the first has bytes", list[0].Partitions[0].Size > 0 && list[0].Partitions[1].Size == 0, true)
	},
	kmsg.ListConfigResources: func(s scene) {
		list := asks[*kmsg.ListConfigResourcesResponse](s, &kmsg.ListConfigResourcesRequest{}).ConfigResources
		equal(s.t, "it has the topic", strings.Contains(fmt.Sprint(list), "{t 2"), s.version > 0)
	},
	kmsg.DescribeTopicPartitions: usePages,
	kmsg.ListPartitionReassignments: func(s scene) {
		asks[kmsg.Response](s,
			kmsg.ListPartitionReassignments.Request())
	},
	kmsg.DescribeClientQuotas: func(s scene) {
		resp := asks[*kmsg.DescribeClientQuotasResponse](s, kmsg.DescribeClientQuotas.Request())
		equal(s.t, "a list that is not null", resp.Entries != nil, true)
	},
	kmsg.DescribeUserSCRAMCredentials: func(s scene) { s.expect(kmsg.DescribeUserSCRAMCredentials.Request(), nil) },
	kmsg.ConsumerGroupHeartbeat: func(s scene) {
		equal(s.t, "the assignment", s.beat(in(s.version, joinConsumer(s.unused, s.name))), map[[16]byte]int{s.id: 2})
	},
	kmsg.ConsumerGroupDescribe: func(s scene) {
		req := &kmsg.ConsumerGroupDescribeRequest{Version: s.version, Groups: []string{s.unused}}
		s.expect(req, kerr.GroupIDNotFound)
		s.beat(joinConsumer(s.unused, s.name))
		g := asks[*kmsg.ConsumerGroupDescribeResponse](s, req).Groups[0]
		target := g.Members[0].TargetAssignment.TopicPartitions[0]
		equal(s.t, "the group", fmt.Sprint(g.State, g.AssignorName, target.Partitions), "Stableuniform[0 1]")
		old := call[*kmsg.DescribeGroupsResponse](s.client, describeGroup(s.unused)).Groups[0]
		equal(s.t, "the member for older tools", old.Members[0].MemberID, "m")
	},
}

// address returns the name under which the node is to advertise the scene's connection.
func (s scene) address() string {
	return strings.Replace(s.nc.RemoteAddr().String(), "127.0.0.1", "localhost", 1)
}

func findCoordinator(kind int8) *kmsg.FindCoordinatorRequest {
	return &kmsg.FindCoordinatorRequest{CoordinatorType: kind, CoordinatorKey: "k", CoordinatorKeys: []string{"k"}}
}

func useTransaction(s scene) {
	x := s.producer(s.unused)
	s.expect(x.addGroup(s.unused), nil)
	asks[kmsg.Response](s, x.offset(outside(s.unused), s.topic, 7))
	asks[kmsg.Response](s, x.end(true))
	equal(s.t, "the offset", s.committed(s.unused, s.topic), 7)
}

// usePages reads two topics and a missing topic in pages of two partitions.
func usePages(s scene) {
	s.client.create("a", 3)
	req := &kmsg.DescribeTopicPartitionsRequest{
		ResponsePartitionLimit: 2,
		Topics:                 []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}, {Topic: "b"}, {Topic: "a"}},
	}
	var got string
	for more := true; more; got += "|" {
		resp := s.ask(req).(*kmsg.DescribeTopicPartitionsResponse)
		for _, t := range resp.Topics {
			got += fmt.Sprint(*t.Topic, "(", t.ErrorCode, ")")
			for _, p := range t.Partitions {
				got += fmt.Sprint(p.Partition)
			}
		}
		req.Cursor, more = (*kmsg.DescribeTopicPartitionsRequestCursor)(resp.NextCursor), resp.NextCursor != nil
	}
	equal(s.t, "the pages", got, "a(0)01|a(0)2b(3)t(0)0|t(0)1|")
}

// useProduce sends two topics in one request, with a missing partition, and with unknown tags at each level.
func useProduce(s scene) {
	if s.version < 3 {
		s.send(in(s.version, s.produce("old")))
		s.expectEnd()
		return
	}
	one, other := s.client.create(s.unused, 2), s.client.create(s.unused+".other", 1)
	s.store(one, "before")
	req := in(s.version, one.produce("x", "y"))
	first := &req.Topics[0]
	first.Partitions = append(first.Partitions,
		kmsg.ProduceRequestTopicPartition{Partition: 2, Records: batch(nil, "lost")},
		kmsg.ProduceRequestTopicPartition{Partition: 1, Records: batch(nil, "z")})
	for _, tags := range []*kmsg.Tags{&req.UnknownTags, &first.UnknownTags, &first.Partitions[0].UnknownTags} {
		tags.Set(99, []byte("ignored"))
	}
	req.Topics = append(req.Topics, other.produce(strings.Repeat("long", 100)).Topics...)
	var got []string
	for i, t := range s.ask(req).(*kmsg.ProduceResponse).Topics {
		equal(s.t, "the topic", t.Topic == req.Topics[i].Topic || t.TopicID == req.Topics[i].TopicID, true)
		for _, p := range t.Partitions {
			got = append(got, fmt.Sprint(i, p.Partition, p.ErrorCode, p.BaseOffset, p.LogAppendTime))
		}
	}
	equal(s.t, "the results", got, []string{"0 0 0 1 -1", "0 2 3 -1 -1", "0 1 0 0 -1", "1 0 0 0 -1"})
	equal(s.t, "the records", s.read(one, 1), "x y")
	equal(s.t, "the other records", s.read(other, 0), strings.Repeat("long", 100))
}

// useFetch asks for a partition with records, an empty partition, a missing partition and a missing topic.
func useFetch(s scene) {
	req := in(s.version, s.fetch(1))
	for _, index := range []int32{1, 2} {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions,
			kmsg.FetchRequestTopicPartition{Partition: index, PartitionMaxBytes: 1 << 20})
	}
	req.Topics = append(req.Topics, topic{s.unused, [16]byte{1}}.fetch(0).Topics...)
	var got []string
	for i, t := range s.ask(req).(*kmsg.FetchResponse).Topics {
		equal(s.t, "the topic", t.Topic == req.Topics[i].Topic || t.TopicID == req.Topics[i].TopicID, true)
		for _, p := range t.Partitions {
			equal(s.t, "the records are null", p.RecordBatches == nil, false)
			equal(s.t, "the preferred replica", p.PreferredReadReplica, -1)
			equal(s.t, "it has the first offset", p.LogStartOffset == 0, s.version >= 5 && p.ErrorCode == 0)
			got = append(got, fmt.Sprintf("%d %d %d %d %q",
				p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, valuesOf(s.t, p.RecordBatches)))
		}
	}
	missing := `0 3 -1 -1 ""`
	if s.version >= 13 {
		missing = `0 100 -1 -1 ""`
	}
	equal(s.t, "the results", got, []string{`0 0 3 3 "a b c"`, `1 0 0 0 ""`, `2 3 -1 -1 ""`, missing})
}

func TestEveryOfferedVersion(t *testing.T) { bubble.Run(t, testEveryOfferedVersion) }

func testEveryOfferedVersion(t *testing.T) {
	n := start(t)
	c := dial(t, n)
	p := c.create("t", 2)
	c.store(p, "a", "b")
	c.store(p, "c")
	for _, offer := range call[*kmsg.ApiVersionsResponse](c, &kmsg.ApiVersionsRequest{}).ApiKeys {
		key := kmsg.Key(offer.ApiKey)
		bubble.Case(t, key.Name(), func(t *testing.T) {
			equal(t, "kmsg knows the versions", offer.MaxVersion <= key.Request().MaxVersion(), true)
			for v := offer.MinVersion; v <= offer.MaxVersion; v++ {
				t.Log("version", v)
				if refusedRequests[key] == nil {
					uses[key](scene{dial(t, n), p, v, key.Name() + strconv.Itoa(int(v))})
				}
			}
			if key != kmsg.ApiVersions {
				beyond := dial(t, n)
				beyond.send(in(offer.MaxVersion+1, key.Request()))
				beyond.expectEnd()
			}
		})
	}
}

// A client with a newer version of ApiVersions learns the range, and asks again. Spec: KIP-511.
func TestUnknownVersionOfAPIVersions(t *testing.T) { bubble.Run(t, testUnknownVersionOfAPIVersions) }

func testUnknownVersionOfAPIVersions(t *testing.T) {
	c := dial(t, start(t))
	c.send(&kmsg.ApiVersionsRequest{Version: 99})
	resp := c.receive(&kmsg.ApiVersionsRequest{}).(*kmsg.ApiVersionsResponse)
	equal(t, "the error", errorOf(resp), kerr.UnsupportedVersion)
	c.expect(&kmsg.ApiVersionsRequest{Version: resp.ApiKeys[0].MaxVersion}, nil)
}

func TestRefusalsOfMissingFeatures(t *testing.T) { bubble.Run(t, testRefusalsOfMissingFeatures) }

func testRefusalsOfMissingFeatures(t *testing.T) {
	c := dial(t, start(t))
	p := c.create("t", 1)
	withSession := p.fetch(0)
	withSession.SessionID, withSession.SessionEpoch = 7, 1
	c.expect(in(6, findCoordinator(2)), kerr.InvalidRequest) // of the state of share groups
	c.expect(withSession, kerr.FetchSessionIDNotFound)
	for _, withSession.SessionEpoch = range []int32{-1, 0} { // no session, and a new session
		c.expect(withSession, nil)
	}
	equal(t, "the end of the topic", c.offsetAt(p, latest), 0)
}

// refusedRequests has requests that are refused, each with one item.
var refusedRequests = map[kmsg.Key]kmsg.Request{
	kmsg.AlterShareGroupOffsets: &kmsg.AlterShareGroupOffsetsRequest{},
	kmsg.DescribeACLs:           &kmsg.DescribeACLsRequest{},
	kmsg.CreateACLs:             &kmsg.CreateACLsRequest{Creations: make([]kmsg.CreateACLsRequestCreation, 1)},
	kmsg.DeleteACLs:             &kmsg.DeleteACLsRequest{Filters: make([]kmsg.DeleteACLsRequestFilter, 1)},
	kmsg.AlterClientQuotas: &kmsg.AlterClientQuotasRequest{
		Entries: make([]kmsg.AlterClientQuotasRequestEntry, 1),
	},
	kmsg.AlterUserSCRAMCredentials: &kmsg.AlterUserSCRAMCredentialsRequest{
		Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{Name: "ann"}},
	},
	kmsg.ElectLeaders: &kmsg.ElectLeadersRequest{
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{1}}},
	},
	kmsg.AlterPartitionAssignments: &kmsg.AlterPartitionAssignmentsRequest{},
	kmsg.DescribeQuorum:            &kmsg.DescribeQuorumRequest{},
	kmsg.OffsetForLeaderEpoch: &kmsg.OffsetForLeaderEpochRequest{ // it is not offered
		Topics: []kmsg.OffsetForLeaderEpochRequestTopic{
			{Topic: "t", Partitions: make([]kmsg.OffsetForLeaderEpochRequestTopicPartition, 1)},
		},
	},
}

func TestUnservedRequestsGetErrors(t *testing.T) { bubble.Run(t, testUnservedRequestsGetErrors) }

func testUnservedRequestsGetErrors(t *testing.T) {
	c := dial(t, start(t))
	for key, req := range refusedRequests {
		want := kerr.UnsupportedVersion
		if strings.HasSuffix(key.Name(), "ACLs") {
			want = kerr.SecurityDisabled
		}
		for v := min(1, req.MaxVersion()); v <= req.MaxVersion(); v++ {
			resp := c.expect(in(v, req), want)
			if key != kmsg.OffsetForLeaderEpoch && v == req.MaxVersion() {
				equal(t, key.Name()+" names mqctl", strings.Contains(string(resp.AppendTo(nil)), "mqctl"), true)
			}
		}
	}
	for key := range kmsg.Key(kmsg.MaxKey + 1) { // no response has a shape that the refusal cannot fill
		if req := key.Request(); req != nil && uses[key] == nil && key != kmsg.ControlledShutdown {
			c.ask(in(req.MaxVersion(), req))
		}
	}
}
