package groups

import (
	"maps"
	"slices"
	"strings"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/container"
)

// A share group has a subscription for each topic, and that queue gives each record to one member. So the coordinator
// keeps only the members and the settings. The members follow consumer.go, but each gets all partitions. An empty share
// group stays until it is deleted, like its subscriptions. Source: KIP-932.

// ShareType is the protocol type of a share group.
const ShareType = "share"

// ShareMembersMax is the most members of a share group: the highest value of Kafka's group.share.max.size.
const ShareMembersMax = 1000

func (g *group) isShare() bool { return g.brokerAssigns && g.protocolType == ShareType }

// IsShare reports whether g is a share group.
func (g *Group) IsShare() bool { return g.BrokerAssigns && g.ProtocolType == ShareType }

// serves reports whether r is a request for the type of g. A group that has only settings serves any request.
func (g *group) serves(r *Request) bool {
	switch r.Operation {
	case Describe, DeleteGroup, Restore, Configure:
		return true
	case ConsumerHeartbeat:
		if r.ProtocolType == ShareType {
			return g.isShare() || !g.exists()
		}
	}
	return !g.isShare()
}

// shareHeartbeat handles the ConsumerHeartbeat of a share group's member.
func (g *group) shareHeartbeat(now int64, r *Request) Response {
	if r.Generation == EpochJoin && g.byID[r.Member.ID] == nil && len(g.members) >= ShareMembersMax {
		return Response{Code: GroupFull}
	}
	if r.Generation == EpochJoin && !g.isShare() {
		g.brokerAssigns, g.protocolType, g.protocol, g.leader = true, ShareType, "", nil
		g.state, g.membersUnsaved = Stable, true
	}
	r.Update.Owned = Partitions{} // it has nothing to give up
	return g.consumerHeartbeat(now, r)
}

// assignAll gives each member all partitions of its topics.
func (g *group) assignAll() {
	var all Partitions
	for name, t := range g.topics {
		for index := range int32(t.Partitions) {
			all.add(name, index)
		}
	}
	for _, m := range g.members {
		m.target = nil
		for _, name := range m.Consumer.Topics {
			if all[name] != nil {
				container.Put((*map[string][]int32)(&m.target), name, all[name])
			}
		}
	}
}

// Settings are the settings that a group has been given, by Kafka's names. They are immutable.
type Settings map[string]string

// With returns s with some changes. The value "" removes a setting.
func (s Settings) With(changes Settings) Settings {
	next := Settings{}
	maps.Copy(next, s)
	maps.Copy(next, changes)
	maps.DeleteFunc(next, func(_, value string) bool { return value == "" })
	if len(next) == 0 {
		return nil
	}
	return next
}

func (s Settings) memory() (n int64) {
	for name, value := range s {
		n += int64(topicOverhead + len(name) + len(value))
	}
	return n
}

// SubscriptionName returns the name of a share group's subscription to a topic. No topic has a colon in its name.
func SubscriptionName(group, topic string) string { return group + ":" + topic }

// Subscription returns a share group's subscription to a topic; nil if no queue of that name subscribes to the topic.
func Subscription(v *broker.VHost, group, topic string) *broker.Queue {
	t := v.Table()
	if entry, ok := t.Resolve(SubscriptionName(group, topic)); ok && entry.Subscription {
		of := broker.QueueOf(entry).Config().Subscribed
		if of.SuperStream == topic || of.SuperStream == "" && of.Stream == t.RealName(topic) {
			return broker.QueueOf(entry)
		}
	}
	return nil
}

// SubscribedTopics returns the topics for which a share group has a Subscription, sorted.
func SubscribedTopics(v *broker.VHost, group string) (topics []string) {
	prefix := SubscriptionName(group, "")
	add := func(queue string) {
		if topic, ok := strings.CutPrefix(queue, prefix); ok && Subscription(v, group, topic) != nil {
			topics = append(topics, topic)
		}
	}
	for entry := range v.Table().NonSessionQueues() {
		add(entry.Name)
	}
	for _, alias := range v.Table().Aliases() {
		add(alias.Name)
	}
	slices.Sort(topics)
	return topics
}

// Unsubscribe deletes the subscriptions of a share group to some topics, or none if one is refused. That needs the
// permission to configure them. They must have no consumers, of any protocol.
func Unsubscribe(a broker.Access, group string, topics ...string) Code {
	var names []string
	for _, topic := range topics {
		q := Subscription(a.VHost, group, topic)
		if q == nil {
			continue
		}
		if a.MayConfigure(auth.Queue, q.Name()) != nil {
			return NotAuthorized
		}
		switch st, _, err := q.Touch(); {
		case err != nil:
			return Loading
		case st.Consumers > 0:
			return NotEmpty
		}
		names = append(names, q.Name())
	}
	for _, name := range names {
		if _, _, err := a.DeleteQueue(name, false, false); err != nil {
			return Loading
		}
	}
	return OK
}

// prepareDeletion does what precedes the deletion of a group. It keeps the creator of a group from deleting another
// user's offsets in streams that the creator may not read. It deletes the subscriptions of a share group.
func prepareDeletion(a broker.Access, r *Request) Code {
	caller := Caller{User: r.Caller.User, Trusted: r.Caller.Trusted || a.MayRead(auth.Queue, r.Group) == nil}
	response := coordinate(a.VHost, &Request{
		Operation: Describe, Group: r.Group, Caller: caller, WithOffsets: !r.Caller.Trusted,
	})
	for _, g := range response.Groups {
		hidden := func(o Offset) bool { return a.MayRead(auth.Queue, o.Stream) != nil }
		switch {
		case !r.Caller.Trusted && (g.Creator != caller.User || g.Shared), slices.ContainsFunc(g.Offsets, hidden):
			return NotAuthorized
		case g.IsShare() && g.State != Empty:
			return NotEmpty
		case g.IsShare():
			return Unsubscribe(a, g.Name, SubscribedTopics(a.VHost, g.Name)...)
		}
	}
	return response.Code
}
