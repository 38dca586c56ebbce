package mqtt

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/definitions/mqttsession"
	"github.com/warrenmq/warren/internal/protocol"
	"github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
)

// A queueIndex names one of a session's two queues. It is the Data of that queue's consumer.
type queueIndex uint8

const (
	qos0Queue queueIndex = iota
	qos1Queue            // also for QoS 2
)

var bothQueues = [...]queueIndex{qos0Queue, qos1Queue}

// queueFor returns the queue of a subscription with a QoS.
func queueFor(qos uint8) queueIndex { return queueIndex(min(qos, 1)) }

func (c *conn) queueName(i queueIndex) string { return mqttsession.QueueName(c.ClientID, uint8(i)) }

// findQueue returns the queue with a name; nil if there is none, or if it is exclusive to another connection.
func (c *conn) findQueue(name string) *broker.Queue {
	if !c.HasQueue([]byte(name)) { // the usual case at a CONNECT; the error's text would be garbage
		return nil
	}
	a := c.Access()
	q, _ := a.VHost.Queue(name, a.Owner)
	return q
}

// persistentQueue describes a durable queue that lasts as long as the session.
func (c *conn) persistentQueue(name string) queueSpec {
	s := queueSpec{Name: name, Kind: persistentKind}
	s.Quorum = c.srv.opt.DurableQueueType == "quorum" && name == c.queueName(qos1Queue)
	if c.expiry != settings.NoSessionExpiry {
		// Without an interval the connection deletes the queue. The second is for a node that dies before.
		s.Expires = time.Duration(max(c.expiry, 1)) * time.Second
	}
	return s
}

// declaration describes one of the session's queues.
func (c *conn) declaration(i queueIndex) queueSpec {
	switch name := c.queueName(i); {
	case c.persistent != nil:
		return c.persistentQueue(name)
	case i == qos0Queue:
		return queueSpec{Name: name, Kind: qos0Kind}
	default:
		return queueSpec{Name: name, Kind: exclusiveKind}
	}
}

// storedQueues returns the durable queues that an earlier connection has left.
func (c *conn) storedQueues() (queues []*broker.Queue) {
	for _, i := range bothQueues {
		if q := c.findQueue(c.queueName(i)); q != nil && !q.Config().Exclusive {
			queues = append(queues, q)
		}
	}
	return queues
}

// openSession takes the client id over, and then resumes, replaces or begins the session. present reports whether the
// session is resumed. Nothing is delivered before resume.
func (c *conn) openSession(cleanStart bool) (present bool, err error) {
	// A node that does not know the routes may not know the session either.
	if err := cmp.Or(c.srv.env.Broker.AwaitRoutes(), c.mayUseSession(cleanStart)); err != nil {
		return false, err
	}
	a, name, id := c.Access(), c.queueName(qos1Queue), c.ClientID
	mayKeep := a.MayConfigure(auth.Queue, name) == nil
	// A user without a right to the id's session takes over only its own connections, and settles only its own wills.
	// Otherwise any device could disconnect a client that has no queue.
	if !mayKeep && a.MayConfigure(auth.Queue, c.queueName(qos0Queue)) != nil {
		id += state.UserSeparator + c.User()
	}
	if err := c.ClaimClientID(id); err != nil {
		return false, err
	}
	if cleanStart {
		if err := c.deleteSession(); err != nil {
			return false, err
		}
	}
	before := c.storedQueues()
	if len(before) == 0 && !mayKeep {
		c.expiry = 0 // such a user can only publish, and the CONNACK says that no session is kept
	}
	if len(before) == 0 && c.expiry == 0 {
		return false, nil
	}
	if err := c.declarePersistent(); err != nil {
		return false, err
	}
	c.persistent = c.findQueue(name)
	if c.persistent == nil {
		return false, amqp.TransientErrorf(amqp.NotFound, "the queue of the session was deleted")
	}
	c.epoch = state.NextEpoch(c.srv.env.Broker, c.Since, nil)
	// A queue may have expired just now.
	present = slices.ContainsFunc(c.storedQueues(), func(q *broker.Queue) bool { return slices.Contains(before, q) })
	if present {
		err = c.restoreSession()
	}
	return present, err
}

// mayUseSession returns an error if the user may not resume or replace the session of its client id. So such a
// user does not disconnect the session's owner either.
func (c *conn) mayUseSession(cleanStart bool) error {
	a := c.Access()
	for _, i := range bothQueues {
		if name := c.queueName(i); c.HasQueue([]byte(name)) { // also the exclusive queue of a connected client
			if err := a.MayConfigure(auth.Queue, name); err != nil {
				return err
			}
		}
	}
	for _, q := range c.storedQueues() {
		for b := range q.Bindings() {
			if !cleanStart && b.Source == c.srv.opt.Exchange {
				if err := a.MayBind(b); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// declarePersistent gives the session's queues the present expiry interval. It creates the queue for QoS 1 if
// necessary.
func (c *conn) declarePersistent() error {
	edit := c.Access().EditSession()
	err := edit.Declare(c.persistentQueue(c.queueName(qos1Queue)).spec())
	if name := c.queueName(qos0Queue); err == nil && c.findQueue(name) != nil {
		err = edit.Declare(c.persistentQueue(name).spec())
	}
	return cmp.Or(c.CommitEdit(edit), err)
}

// restoreSession reads the subscriptions and the state of QoS 2.
func (c *conn) restoreSession() error {
	// The earlier connection may have subscribed since the first check.
	if err := c.mayUseSession(false); err != nil {
		return err
	}
	entries, err := state.Entries(c.persistent)
	if err != nil {
		return err
	}
	var subscriptions []subscription
	for _, i := range bothQueues {
		if q := c.findQueue(c.queueName(i)); q != nil {
			for b := range q.Bindings() {
				if s, ok := subscriptionOf(b, i); ok && b.Source == c.srv.opt.Exchange {
					subscriptions = append(subscriptions, s)
				}
			}
		}
	}
	c.setSubscriptions(subscriptions, sharesOf(entries))
	entries, err = c.fence(entries)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if id, ok := strings.CutPrefix(e.Name, markEntry); ok {
			c.restoreMark(id, e.Value)
		} else if e.Name == refusalEntry {
			c.publisher().hadRefusal = true
		}
	}
	c.Out.Lock()
	defer c.Out.Unlock()
	for _, e := range entries {
		if id, ok := strings.CutPrefix(e.Name, flowEntry); ok {
			c.subscriber().flows.restore(id, e.Value)
		}
	}
	return nil
}

// resume starts the deliveries of a persistent session. The caller has sent the CONNACK.
func (c *conn) resume() error {
	if c.persistent == nil {
		return nil
	}
	// After a failover a queue's own count begins again, while the client still has the earlier deliveries.
	c.channel.Deliveries.SetSharedPrefetch(int(c.window))
	c.repeatPubrels()
	for _, i := range slices.Backward(bothQueues[:]) { // Spec: 4.4. What the client has not acknowledged comes first
		if c.findQueue(c.queueName(i)) != nil {
			if err := c.consume(i); err != nil {
				return err
			}
		}
	}
	for _, s := range c.shares {
		if err := c.join(s); err != nil {
			return err
		}
	}
	return nil
}

// consume starts the consumer of one of the session's queues, unless it runs.
func (c *conn) consume(i queueIndex) error {
	if c.consumes[i] {
		return nil
	}
	o := protocol.ConsumeOptions{Tag: [...]string{"mqtt-qos0", "mqtt"}[i], NoAck: i == qos0Queue, Data: i}
	o.Supersedes = c.persistent != nil
	err := c.channel.Deliveries.Consume(c.queueName(i), o, func(*protocol.Consumer) {})
	c.consumes[i] = err == nil
	return err
}

// deleteSession deletes the stored session of the client id, if there is one.
func (c *conn) deleteSession() error {
	queues := c.storedQueues()
	if len(queues) == 0 {
		return nil
	}
	// Without the entries a group's queue only stays until it expires, so an error need not stop the client.
	entries, _ := state.Entries(queues[len(queues)-1])
	edit := c.Access().EditSession()
	var err error
	for _, q := range queues {
		err = cmp.Or(err, edit.Delete(q.Name()))
	}
	if err := cmp.Or(c.CommitEdit(edit), err); err != nil {
		return err
	}
	for _, s := range sharesOf(entries) {
		c.deleteIfAbandoned(s)
	}
	return nil
}

// endSession deletes the session, or lets its expiry begin. The channel is closed.
func (c *conn) endSession() {
	var err error
	changed := func() bool {
		return specOf(c.persistent).Expires != c.persistentQueue(c.persistent.Name()).Expires
	}
	switch {
	// An operator may have deleted the session.
	case c.persistent == nil, c.findQueue(c.persistent.Name()) != c.persistent:
		for _, s := range c.shares {
			c.deleteIfAbandoned(s)
		}
	case !c.left && changed(): // by a later connection, while this node was cut off
	case c.expiry == 0:
		err = c.deleteSession()
	case changed():
		err = c.declarePersistent()
		for _, s := range c.shares {
			err = cmp.Or(err, c.declareGroup(s))
		}
	}
	if err != nil {
		c.warn("a session keeps its earlier expiry interval", err)
	}
}
