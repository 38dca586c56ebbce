package kafka

import (
	"cmp"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/warrenmq/warren/internal/protocol/kafka/groups"
	"github.com/warrenmq/warren/internal/transport"
)

// Limits of groups. Those of a session are Kafka's defaults, in milliseconds.
const (
	groupNameMax = 4096 // bytes, also of an instance id and the other names in a join
	sessionMin   = 6000
	sessionMax   = 30 * 60_000
	protocolsMax = 64 // of a member
)

func validName(name string) bool { return len(name) <= groupNameMax && utf8.ValidString(name) }

// coordinate makes a request about a group, with the permissions of the user.
func (c *conn) coordinate(r *groups.Request) groups.Response {
	if !validName(r.Group) {
		return groups.Response{Code: invalidGroupID}
	}
	return groups.Coordinate(c.Access(), r)
}

// The pauses between two questions of a member that waits for its group. Most waits are short.
const (
	pollFirst = 2 * time.Millisecond
	pollMax   = 200 * time.Millisecond
)

// awaitGroup makes the request first, and then the request again for as long as the member has to wait.
func (c *conn) awaitGroup(first, again *groups.Request) groups.Response {
	response := c.coordinate(first)
	c.releaseCharge() // the group is charged now, and the other members' requests must not wait for this one
	for pause := pollFirst; response.Code == groups.Wait; pause = min(pause*3/2, pollMax) {
		c.await(time.Now().Add(pause), func() bool { return false })
		if c.phase == closing || c.ProbeHangUp() {
			return groups.Response{Code: groups.NotCoordinator}
		}
		response = c.coordinate(again)
	}
	return response
}

func (c *conn) joinGroup(req *kmsg.JoinGroupRequest, resp *kmsg.JoinGroupResponse) {
	resp.MemberID, resp.Protocol = req.MemberID, new("")
	resp.ErrorCode = checkJoin(req)
	if resp.ErrorCode != 0 {
		return
	}
	// A new member learns its id before it joins (KIP-394). Otherwise a join whose connection ends would leave a member
	// that nobody is, and the group would wait for that member. The coordinator knows nothing of an offered id.
	candidate, known := c.candidate(req), req.MemberID
	if known == "" && candidate.Instance == "" && req.Version >= 4 {
		resp.MemberID, resp.ErrorCode = candidate.ID, memberIDRequired
		c.offeredID.Store(&candidate.ID)
		return
	}
	if offered := c.offeredID.Load(); offered != nil && *offered == known && c.offeredID.CompareAndSwap(offered, nil) {
		candidate.ID, known = *offered, ""
	}
	me := groups.MemberID{ID: cmp.Or(known, candidate.ID), Instance: candidate.Instance}
	response := c.awaitGroup(&groups.Request{
		Operation: groups.Join, Group: req.Group, ProtocolType: req.ProtocolType, Candidate: candidate,
		Member: groups.MemberID{ID: known, Instance: me.Instance},
	}, &groups.Request{Operation: groups.AwaitJoin, Group: req.Group, Member: me})
	resp.ErrorCode = int16(response.Code)
	switch response.Code {
	case groups.InconsistentProtocol:
		c.RecordRefused("a join of group '"+req.Group+"' is refused", errOtherAssignors)
	case groups.NotAuthorized:
		c.RecordRefused("a join of group '"+req.Group+"' is refused", errors.New(heartbeatErrors[response.Code]))
	}
	if response.Code != groups.OK {
		return
	}
	g := &response.Groups[0]
	resp.MemberID, resp.Generation, resp.LeaderID = me.ID, g.Generation, g.Leader
	resp.ProtocolType, resp.Protocol, resp.SkipAssignment = &g.ProtocolType, &g.Protocol, response.Assigned
	if response.Assigned && req.Version < 9 { // such a leader would assign anew, in vain (KIP-814)
		resp.LeaderID = "former-" + g.Leader
		return
	}
	for _, m := range g.Members {
		metadata, _ := m.Metadata(g.Protocol)
		resp.Members = append(resp.Members,
			kmsg.JoinGroupResponseMember{MemberID: m.ID, InstanceID: nullable(m.Instance), ProtocolMetadata: metadata})
	}
}

var errOtherAssignors = errors.New("the client has no partition.assignment.strategy in common with the members")

// checkJoin returns the error code for a join that no group can accept.
func checkJoin(req *kmsg.JoinGroupRequest) int16 {
	invalid := func(p kmsg.JoinGroupRequestProtocol) bool { return p.Name == "" || !validName(p.Name) }
	switch {
	case req.Group == "":
		return invalidGroupID
	case req.SessionTimeoutMillis < sessionMin || req.SessionTimeoutMillis > sessionMax:
		return invalidSessionTimeout
	case req.ProtocolType == "" || len(req.Protocols) == 0 || len(req.Protocols) > protocolsMax,
		!validName(req.ProtocolType) || slices.ContainsFunc(req.Protocols, invalid):
		return int16(groups.InconsistentProtocol)
	case !validName(textOf(req.InstanceID)):
		return invalidRequest
	}
	return 0
}

// newMember describes the sender of a request, with a new member id. The timeouts are milliseconds.
func (c *conn) newMember(instance string, session, rebalance int32) *groups.Member {
	const clientIDMax = 255
	id := c.header.clientID
	m := &groups.Member{
		ClientID:       strings.ToValidUTF8(string(id[:min(len(id), clientIDMax)]), ""),
		SessionTimeout: session, RebalanceTimeout: rebalance,
	}
	if m.RebalanceTimeout <= 0 { // JoinGroup 0 has none
		m.RebalanceTimeout = m.SessionTimeout
	}
	host, _ := transport.HostPort(c.Remote)
	m.Host, m.Instance = "/"+host, instance
	m.ID = cmp.Or(m.Instance, m.ClientID) + "-" + strings.ToLower(rand.Text())
	return m
}

// candidate describes the sender of a join.
func (c *conn) candidate(req *kmsg.JoinGroupRequest) *groups.Member {
	m := c.newMember(textOf(req.InstanceID), req.SessionTimeoutMillis, req.RebalanceTimeoutMillis)
	for _, p := range req.Protocols {
		m.Protocols = append(m.Protocols, groups.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	return m
}

func memberID(id string, instance *string) groups.MemberID {
	return groups.MemberID{ID: id, Instance: textOf(instance)}
}

func (c *conn) syncGroup(req *kmsg.SyncGroupRequest, resp *kmsg.SyncGroupResponse) {
	r := &groups.Request{
		Operation: groups.Sync, Group: req.Group, Member: memberID(req.MemberID, req.InstanceID),
		Generation: req.Generation, ProtocolType: textOf(req.ProtocolType), Protocol: textOf(req.Protocol),
		Assignments: map[string][]byte{},
	}
	for _, a := range req.GroupAssignment {
		r.Assignments[a.MemberID] = a.MemberAssignment
	}
	response := c.awaitGroup(r, r)
	resp.ErrorCode, resp.MemberAssignment = int16(response.Code), response.Assignment
	if response.Code == groups.OK {
		resp.ProtocolType, resp.Protocol = &response.Groups[0].ProtocolType, &response.Groups[0].Protocol
	}
}

func (c *conn) heartbeat(req *kmsg.HeartbeatRequest, resp *kmsg.HeartbeatResponse) {
	resp.ErrorCode = int16(c.coordinate(&groups.Request{
		Operation: groups.Heartbeat, Group: req.Group, Member: memberID(req.MemberID, req.InstanceID),
		Generation: req.Generation,
	}).Code)
}

func (c *conn) leaveGroup(req *kmsg.LeaveGroupRequest, resp *kmsg.LeaveGroupResponse) {
	const batches = 3 // the first version with several members
	if req.Version < batches {
		req.Members = []kmsg.LeaveGroupRequestMember{{MemberID: req.MemberID}}
	}
	r := &groups.Request{Operation: groups.Leave, Group: req.Group}
	for _, m := range req.Members {
		r.Leaving = append(r.Leaving, memberID(m.MemberID, m.InstanceID))
	}
	response := c.coordinate(r)
	resp.ErrorCode = int16(response.Code)
	for i, code := range response.Codes {
		m := req.Members[i]
		resp.Members = append(resp.Members,
			kmsg.LeaveGroupResponseMember{MemberID: m.MemberID, InstanceID: m.InstanceID, ErrorCode: int16(code)})
		if req.Version < batches {
			resp.ErrorCode = int16(code)
		}
	}
}

func (c *conn) describeGroups(req *kmsg.DescribeGroupsRequest, resp *kmsg.DescribeGroupsResponse) {
	for _, name := range unique(req.Groups, itself) {
		d := kmsg.NewDescribeGroupsResponseGroup()
		response := c.describe(&groups.Request{Group: name, WithMembers: true})
		if response.Code == groups.OK && response.Groups[0].IsShare() {
			response.Code = groups.NotFound
		}
		d.Group, d.ErrorCode = name, int16(response.Code)
		switch response.Code {
		case groups.OK:
			describeGroup(&response.Groups[0], &d)
		case groups.NotFound:
			d.State, d.ErrorMessage = "Dead", new("Group "+name+" not found.")
			if req.Version < 6 {
				d.ErrorCode = 0
			}
		}
		resp.Groups = append(resp.Groups, d)
	}
}

// describeGroup fills d in. As in Kafka, only a stable classic group shows its protocol and its assignments. Unlike
// Kafka, Warren shows a group of the consumer protocol too, because many tools have only this request.
func describeGroup(g *groups.Group, d *kmsg.DescribeGroupsResponseGroup) {
	d.State, d.ProtocolType = string(g.State), g.ProtocolType
	for _, m := range g.Members {
		one := kmsg.DescribeGroupsResponseGroupMember{
			MemberID: m.ID, InstanceID: nullable(m.Instance), ClientID: m.ClientID, ClientHost: m.Host,
		}
		if topics, _ := m.Subscription(); g.BrokerAssigns {
			one.ProtocolMetadata = (&kmsg.ConsumerMemberMetadata{Topics: topics}).AppendTo(nil)
			one.MemberAssignment, d.Protocol = m.Partitions().Encode(), g.Protocol
		} else if g.State == groups.Stable {
			one.ProtocolMetadata, _ = m.Metadata(g.Protocol)
			one.MemberAssignment, d.Protocol = m.Assignment, g.Protocol
		}
		d.Members = append(d.Members, one)
	}
}

// answersLists reports whether this node lists groups and transactions. A client asks all nodes and joins their lists,
// so only the coordinator's node does.
func (c *conn) answersLists() bool {
	_, here := c.coordinatorNode()
	return here
}

// passes reports whether a filter of a list is empty or has a word.
func passes(filter []string, word string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, word) })
}

// listGroups lists the groups that the user may use.
func (c *conn) listGroups(req *kmsg.ListGroupsRequest, resp *kmsg.ListGroupsResponse) {
	if !c.answersLists() {
		return
	}
	list, code := groups.ListUsable(c.Access(), false, c.Pace)
	if code != groups.OK {
		resp.ErrorCode = coordinatorNotAvailable
	}
	for _, g := range list {
		if passes(req.StatesFilter, string(g.State)) && passes(req.TypesFilter, g.Type()) {
			resp.Groups = append(resp.Groups, kmsg.ListGroupsResponseGroup{
				Group: g.Name, ProtocolType: g.ProtocolType, GroupState: string(g.State), GroupType: g.Type(),
			})
		}
	}
}

func (c *conn) deleteGroups(req *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	for _, name := range unique(req.Groups, itself) {
		code := c.coordinate(&groups.Request{Operation: groups.DeleteGroup, Group: name}).Code
		resp.Groups = append(resp.Groups, kmsg.DeleteGroupsResponseGroup{Group: name, ErrorCode: int16(code)})
	}
}
