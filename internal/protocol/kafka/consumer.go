package kafka

import (
	"cmp"
	"maps"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
)

// This file has the requests of the consumer group protocol. Source: KIP-848.

// The times of that protocol are the broker's, in milliseconds.
const (
	consumerSession   = 45_000
	heartbeatInterval = 3000
	// heartbeatSoon is the interval of a member that gives up partitions, or waits for partitions or for a topic.
	heartbeatSoon = 250
)

func (c *conn) consumerHeartbeat(req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse) {
	c.heartbeatAs("", req, resp)
}

// heartbeatAs handles the heartbeat of a consumer, or with groups.ShareType that of a share group's member.
func (c *conn) heartbeatAs(
	protocolType string, req *kmsg.ConsumerGroupHeartbeatRequest, resp *kmsg.ConsumerGroupHeartbeatResponse,
) {
	resp.HeartbeatIntervalMillis = heartbeatInterval
	r, err := c.heartbeatRequest(req)
	if err != nil {
		resp.ErrorCode, resp.ErrorMessage = groupCode(err), messageOf(err)
		return
	}
	r.ProtocolType = protocolType
	response := c.coordinate(r)
	if response.Code == groups.OK && response.Regex != "" && r.Update.Regex == nil {
		response = c.matchAgain(r, response)
	}
	resp.ErrorCode, resp.ErrorMessage = int16(response.Code), nullable(heartbeatErrors[response.Code])
	if response.Code != groups.OK {
		return
	}
	resp.MemberID, resp.MemberEpoch = &r.Member.ID, response.Epoch
	if response.Waits {
		resp.HeartbeatIntervalMillis = heartbeatSoon
	}
	if response.Assigned {
		resp.Assignment = new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
		for _, t := range response.Topics {
			resp.Assignment.Topics = append(resp.Assignment.Topics,
				kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{TopicID: t.ID, Partitions: t.Partitions})
		}
	}
}

var heartbeatErrors = map[groups.Code]string{
	groups.Loading:            "the group's classic members are rebalancing",
	groups.NotFound:           "the group has another type, or has classic members that need their own assignor",
	groups.NotAuthorized:      "the group belongs to another user, so this user needs to read a queue of its name",
	groups.GroupFull:          "there is no room for the group or the member",
	groups.UnknownMember:      "the group has no such member",
	groups.FencedEpoch:        "the member has another epoch: it must give up its partitions, and join again",
	groups.Fenced:             "the instance id belongs to another member",
	groups.UnreleasedInstance: "the member with this instance id has not left",
}

// heartbeatRequest checks and translates a heartbeat. The error is a refusal.
func (c *conn) heartbeatRequest(req *kmsg.ConsumerGroupHeartbeatRequest) (*groups.Request, error) {
	r := &groups.Request{
		Operation: groups.ConsumerHeartbeat, Group: req.Group, Member: memberID(req.MemberID, req.InstanceID),
		Generation: req.MemberEpoch,
	}
	u := &r.Update
	u.Assignor, u.Rack, u.Regex = textOf(req.ServerAssignor), textOf(req.RackID), req.SubscribedTopicRegex
	subscribes := req.SubscribedTopicNames != nil || u.Regex != nil
	u.Full = subscribes && req.Topics != nil && req.RebalanceTimeoutMillis >= 0
	joins := req.MemberEpoch == groups.EpochJoin
	switch {
	case req.Group == "" || req.MemberID == "" && (req.Version > 0 || !joins):
		return nil, refuse(invalidRequest, "the group and the member need ids")
	case !validName(req.MemberID) || !validName(r.Member.Instance) || !validName(u.Rack):
		return nil, refuse(invalidRequest, "an id must be UTF-8 of at most %d bytes", groupNameMax)
	case req.MemberEpoch < groups.EpochAway || req.MemberEpoch == groups.EpochAway && r.Member.Instance == "":
		return nil, refuse(invalidRequest, "the member cannot have the epoch %d", req.MemberEpoch)
	case joins && (!subscribes || len(req.Topics) > 0 || req.RebalanceTimeoutMillis < 0):
		return nil, refuse(invalidRequest,
			"a member joins with a subscription and a rebalance timeout, and owns nothing")
	case u.Assignor != "" && u.Assignor != groups.Uniform && u.Assignor != groups.Range:
		return nil, refuse(unsupportedAssignor, "the assignors are %s and %s", groups.Uniform, groups.Range)
	case req.MemberEpoch < 0:
		r.Update = groups.Update{}
		return r, nil
	}
	if joins {
		r.Candidate = c.newMember(r.Member.Instance, consumerSession, req.RebalanceTimeoutMillis)
		r.Candidate.ID = cmp.Or(req.MemberID, r.Candidate.ID)
		r.Member.ID, u.Topics, u.Regex = r.Candidate.ID, new([]string), new(textOf(u.Regex))
	}
	if req.Topics != nil {
		u.Owned = c.ownedPartitions(req.Topics)
	}
	return r, c.subscribe(req.SubscribedTopicNames, u)
}

func (c *conn) ownedPartitions(list []kmsg.ConsumerGroupHeartbeatRequestTopic) groups.Partitions {
	owned := groups.Partitions{}
	for _, one := range list {
		if t := c.findTopic(topicRef{id: one.TopicID}); t != nil && len(one.Partitions) > 0 {
			owned[t.Name] = append(owned[t.Name], one.Partitions...)
		}
	}
	return owned
}

// subscribe sets the topics of u. names is nil if they have not changed.
func (c *conn) subscribe(names []string, u *groups.Update) (err error) {
	if names != nil {
		u.Topics = new(slices.Compact(slices.Sorted(slices.Values(names))))
	}
	for _, name := range names {
		if _, err := c.visibleTopic(topicRef{name: name}); err != nil && codeOf(err, 0) != unknownTopic {
			return err
		}
	}
	if u.Regex != nil {
		u.Matched, err = c.match(*u.Regex)
	}
	return err
}

// match returns the topics whose whole names match a regular expression, and that the user may read. Go's syntax is
// that of Kafka's library: RE2.
func (c *conn) match(pattern string) (names []string, err error) {
	if pattern == "" {
		return nil, nil
	}
	re, err := compileWhole(pattern)
	if err != nil {
		return nil, err
	}
	a := c.Access()
	readable := func(q *broker.Queue) bool { return q != nil && a.MayRead(auth.Queue, q.Name()) == nil }
	for _, t := range topic.Matching(a.VHost, func(name string) bool { c.Pace(); return re.MatchString(name) }) {
		if slices.ContainsFunc(t.Partitions, readable) {
			names = append(names, t.Name)
		}
	}
	return names, nil
}

// compileWhole compiles a client's regular expression, which has to match a whole name. The error is a refusal.
func compileWhole(pattern string) (*regexp.Regexp, error) {
	if !validName(pattern) {
		return nil, refuse(invalidRegex, "a regular expression must be UTF-8 of at most %d bytes", groupNameMax)
	}
	re, err := regexp.Compile(pattern) // alone first, because "a)(b" would be valid within brackets
	if err == nil {
		re, err = regexp.Compile("^(?:" + pattern + ")$")
	}
	if err != nil {
		return nil, refuse(invalidRegex, "%v", err)
	}
	return re, nil
}

// matchAgain follows the response to r with the topics that the member's expression matches now, if these have changed.
// The coordinator cannot match, because it lacks the user's permissions.
func (c *conn) matchAgain(r *groups.Request, first groups.Response) groups.Response {
	matched, err := c.match(first.Regex)
	if err != nil || groups.Digest(matched) == first.Matched {
		return first
	}
	r.Generation, r.Update = first.Epoch, groups.Update{Regex: &first.Regex, Matched: matched, Full: first.Assigned}
	return c.coordinate(r)
}

func (c *conn) describeConsumerGroups(
	req *kmsg.ConsumerGroupDescribeRequest, resp *kmsg.ConsumerGroupDescribeResponse,
) {
	for _, name := range unique(req.Groups, itself) {
		d := kmsg.NewConsumerGroupDescribeResponseGroup()
		response := c.describe(&groups.Request{Group: name, WithMembers: true})
		d.Group, d.ErrorCode = name, int16(response.Code)
		switch {
		case response.Code == groups.NotFound:
			d.ErrorMessage = new("Group " + name + " not found.")
		case response.Code != groups.OK:
		case response.Groups[0].Type() != "consumer": // the client then sends DescribeGroups
			d.ErrorCode, d.ErrorMessage = int16(groups.NotFound), new("Group "+name+" is not a consumer group.")
		default:
			c.describeConsumers(&response.Groups[0], &d)
		}
		resp.Groups = append(resp.Groups, d)
	}
}

func (c *conn) describeConsumers(g *groups.Group, d *kmsg.ConsumerGroupDescribeResponseGroup) {
	d.State, d.Epoch, d.AssignmentEpoch = string(g.State), g.Generation, g.Generation
	d.AssignorName = cmp.Or(g.Protocol, groups.Uniform)
	for _, m := range g.Members {
		one := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: m.ID, InstanceID: nullable(m.Instance), RackID: nullable(m.Consumer.Rack),
			MemberEpoch: m.Consumer.Epoch, ClientID: m.ClientID, ClientHost: m.Host,
			SubscribedTopics: m.Consumer.Topics, SubscribedTopicRegex: nullable(m.Consumer.Regex),
			Assignment: c.assignmentOf(m.Consumer.Assigned), TargetAssignment: c.assignmentOf(m.Target),
		}
		if !m.IsClassic() {
			one.MemberType = 1
		}
		d.Members = append(d.Members, one)
	}
}

func (c *conn) assignmentOf(ps groups.Partitions) (a kmsg.Assignment) {
	for _, name := range slices.Sorted(maps.Keys(ps)) {
		if t := c.findTopic(topicRef{name: name}); t != nil {
			a.TopicPartitions = append(a.TopicPartitions,
				kmsg.AssignmentTopicPartition{TopicID: t.ID, Topic: name, Partitions: ps[name]})
		}
	}
	return a
}
