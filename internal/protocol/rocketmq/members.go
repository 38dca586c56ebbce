package rocketmq

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/container"
	"github.com/warrenmq/warren/internal/protocol/rocketmq/groups"
)

// A client's heartbeats say in which groups it is. Its connection tells the coordinator, and renews that far more often
// than heartbeats come. So the members on a lost node are soon gone, and a new coordinator soon knows all members.

const (
	// memberLife is the time after its last heartbeat for which a client stays in a group, as in RocketMQ.
	memberLife = 2 * time.Minute
	// lookUpLife is the time for which a connection keeps a subscription that it has from the coordinator.
	lookUpLife = 20 * time.Second
)

// The most bytes of a name.
const (
	clientIDMax      = 255
	producerGroupMax = 255
)

// innerProducer is the group of the producer with which each Java client sends failed messages back.
const innerProducer = "CLIENT_INNER_PRODUCER"

// members has what a connection knows of its client's groups.
type members struct {
	client   string // the id in the last heartbeat
	joined   map[memberKey]*member
	lookedUp map[subscriptionKey]subscription // from the coordinator
	renewing bool                             // the coordinator's lane has a renewal
}

type memberKey struct {
	group, client string
	producer      bool
}

type member struct {
	groups.Member
	until time.Time
}

type subscriptionKey struct{ group, topic string }

type subscription struct {
	groups.Subscription
	until time.Time
}

func (s *subscription) memory() int64 { return int64(512 + len(s.Expression)) }

// heartbeatData is the body of a heartbeat.
type heartbeatData struct {
	ClientID        string
	ProducerDataSet []struct{ GroupName string }
	ConsumerDataSet []struct {
		GroupName           string
		MessageModel        any // C++ writes the number of the constant
		SubscriptionDataSet []subscriptionData
	}
}

func errClientID() error {
	return refusef(invalidParameter, "a client id must have 1 to %d bytes", clientIDMax)
}

// heartbeat puts the client into its groups. If one of them is refused, the client still joins the others.
func (c *conn) heartbeat(r *command) error {
	var body heartbeatData
	if err := r.decodeBody(&body); err != nil {
		return err
	}
	if body.ClientID == "" || len(body.ClientID) > clientIDMax {
		return errClientID()
	}
	c.members.client = body.ClientID
	var joins []*groups.Request
	var refusal error
	join := func(group string, m groups.Member, err error) {
		m.Client = body.ClientID
		if err == nil {
			err = c.keepMember(group, &m)
		}
		refusal = cmp.Or(refusal, err)
		if err == nil && c.tellsCoordinator(&m) {
			joins = append(joins, &groups.Request{Operation: groups.Join, Group: group, Member: m})
		}
	}
	for _, p := range body.ProducerDataSet {
		if p.GroupName != innerProducer && isName(p.GroupName, producerGroupMax) {
			join(p.GroupName, groups.Member{Producer: true}, nil)
		}
	}
	for _, data := range body.ConsumerDataSet {
		c.Pace()
		model, _ := data.MessageModel.(string)
		m := groups.Member{Broadcasts: strings.EqualFold(model, "BROADCASTING") || data.MessageModel == 0.0}
		group, err := c.group(data.GroupName)
		if err == nil {
			m.Subscriptions, err = c.permitted(data.SubscriptionDataSet)
		}
		join(group, m, err)
	}
	to := r.call
	c.converse(to, len(r.body), func(do coordinate) {
		for _, join := range joins {
			refusal = cmp.Or(refusal, do(join).Code.Err())
		}
	}, func() { c.finish(to, refusal) })
	return nil
}

// permitted returns the subscriptions to the topics that the user may read. Any other subscription could make the
// group's other members skip messages.
func (c *conn) permitted(list []subscriptionData) (permitted []groups.Subscription, _ error) {
	for _, data := range list {
		s, err := data.subscription()
		if err != nil {
			return nil, err
		}
		stream := topic.PartitionName(s.Topic, 0)
		if t := c.findTopic(s.Topic); t != nil {
			stream = t.First().Name()
		}
		if len(s.Topic) <= topicNameMax && c.Access().MayRead(auth.Queue, stream) == nil {
			permitted = append(permitted, s)
		}
	}
	return permitted, nil
}

// keepMember completes m, and keeps it for memberLife.
func (c *conn) keepMember(group string, m *groups.Member) error {
	m.Address = c.noticeAddress()
	key, more := memberKey{group, m.Client, m.Producer}, m.Memory()
	if old := c.members.joined[key]; old != nil {
		more -= old.Memory()
	}
	if more > 0 && !c.HasMemory(more, "the user's RocketMQ clients join no further groups") {
		return errNoMemory
	}
	container.Put(&c.members.joined, key, &member{*m, time.Now().Add(memberLife)})
	c.ChargeMemory(more)
	c.tickSoon()
	return nil
}

func (c *conn) forgetMember(key memberKey) {
	if m := c.members.joined[key]; m != nil {
		c.ChargeMemory(-m.Memory())
		delete(c.members.joined, key)
	}
}

// tellsCoordinator reports whether the coordinator has to know m. It needs producers only for checks.
func (c *conn) tellsCoordinator(m *groups.Member) bool {
	v := c.Access().VHost
	return !m.Producer || v.SystemQueue(groups.SystemQueue) != nil && v.TransactionQueue() != nil
}

// noteProducer makes the client a member of the group of its transactional message, which is borrowed. Java's first
// heartbeat may be half a minute away.
func (c *conn) noteProducer(group string) {
	m := groups.Member{Client: cmp.Or(c.members.client, c.noticeAddress()), Producer: true}
	if c.members.joined[memberKey{group, m.Client, true}] == nil {
		_ = c.keepMember(strings.Clone(group), &m) // without memory the next heartbeat is refused too
	}
}

// renewMembers tells the coordinator that the connection's members are still there, or that their time is over.
func (c *conn) renewMembers() {
	ms, now := &c.members, time.Now()
	for key, s := range ms.lookedUp {
		if now.After(s.until) {
			c.forgetSubscription(key)
		}
	}
	if ms.renewing {
		return
	}
	renewed := map[memberKey]*member{}
	for key, m := range ms.joined {
		if now.After(m.until) || !m.Producer && c.mayUse(key.group) != nil {
			c.leave(ownCall, key, m.Address)
		} else if c.tellsCoordinator(&m.Member) {
			renewed[key] = m
		}
	}
	if len(renewed) == 0 {
		return
	}
	ms.renewing = true
	c.converse(ownCall, 0, func(do coordinate) {
		maps.DeleteFunc(renewed, func(key memberKey, m *member) bool {
			r := groups.Request{Operation: groups.Renew, Group: key.group, Member: m.Member}
			return do(&r).Code != groups.Replaced
		})
	}, func() {
		ms.renewing = false
		for key, replaced := range renewed { // the client sends its heartbeats on another connection now
			if ms.joined[key] == replaced {
				c.forgetMember(key)
			}
		}
	})
}

// leave takes a client out of a group. With an address, only that connection's member leaves.
func (c *conn) leave(to call, key memberKey, address string) {
	c.forgetMember(key)
	m := groups.Member{Client: key.client, Address: address, Producer: key.producer}
	if !c.tellsCoordinator(&m) {
		c.finish(to, nil)
		return
	}
	c.ask(to, &groups.Request{Operation: groups.Leave, Group: key.group, Member: m}, func(response groups.Response) {
		if to != ownCall { // a member that has not left expires
			c.finish(to, response.Code.Err())
		}
	})
}

func (c *conn) leaveGroups() {
	for key, m := range c.members.joined {
		c.leave(ownCall, key, m.Address)
	}
}

// unregister takes a client out of a group of consumers or of producers.
func (c *conn) unregister(r *command) error {
	client := strings.Clone(r.text("clientID"))
	if len(client) > clientIDMax {
		return errClientID()
	}
	if name := r.text("producerGroup"); isName(name, producerGroupMax) {
		for _, id := range []string{client, c.addresses.notices} { // see noteProducer
			if key := (memberKey{strings.Clone(name), id, true}); c.members.joined[key] != nil {
				c.leave(ownCall, key, "")
			}
		}
	}
	if r.text("consumerGroup") == "" {
		c.finish(r.call, nil)
		return nil
	}
	group, err := c.group(r.text("consumerGroup"))
	if err == nil {
		c.leave(r.call, memberKey{group: group, client: client}, "")
	}
	return err
}

func (c *conn) listMembers(r *command) error {
	to := r.call
	group, err := c.group(r.text("consumerGroup"))
	if err != nil {
		return err
	}
	c.ask(to, &groups.Request{Operation: groups.ListMembers, Group: group}, func(response groups.Response) {
		switch {
		case response.Code != groups.OK: // the client keeps the queues that it has
			c.refuse(to, response.Code.Err())
		case response.Members == nil:
			c.refuse(to, refusef(systemError, "group '%s' has no members", group))
		default:
			body, _ := json.Marshal(map[string][]string{"consumerIdList": response.Members}) // cannot fail
			c.answer(to, success, body)
		}
	})
	return nil
}

// subscription returns the newest that the connection knows of a group's subscription to a topic.
func (c *conn) subscription(group, topic string) (_ groups.Subscription, known bool) {
	found, known := c.members.lookedUp[subscriptionKey{group, topic}]
	if m := c.members.joined[memberKey{group: group, client: c.members.client}]; m != nil {
		for _, s := range m.Subscriptions {
			if s.Topic == topic && (!known || s.Version >= found.Version) {
				return s, true
			}
		}
	}
	return found.Subscription, known
}

func (c *conn) forgetSubscription(key subscriptionKey) {
	if s, known := c.members.lookedUp[key]; known {
		c.ChargeMemory(-s.memory())
		delete(c.members.lookedUp, key)
	}
}

// lookUpSubscription asks the coordinator for a subscription, keeps it if it is newer, and then calls then.
func (c *conn) lookUpSubscription(to call, group string, wanted groups.Subscription, then func(error)) {
	r := &groups.Request{Operation: groups.FindSubscription, Group: group, Subscription: wanted}
	c.ask(to, r, func(response groups.Response) {
		had, known := c.subscription(group, wanted.Topic)
		if s := response.Subscription; response.Code == groups.OK && (!known || s.Version > had.Version) {
			key, kept := subscriptionKey{group, s.Topic}, subscription{s, time.Now().Add(lookUpLife)}
			c.forgetSubscription(key)
			container.Put(&c.members.lookedUp, key, kept)
			c.ChargeMemory(kept.memory())
			c.tickSoon()
		}
		then(nil)
	})
}
