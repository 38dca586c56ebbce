package broker

import (
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/internal/observability/logging"
	"github.com/warrenmq/warren/mirror"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// Members is implemented by a Cluster of several nodes.
type Members interface {
	// SelfMember returns this node with its incarnation.
	SelfMember() mirror.Member
	// Member returns the latest incarnation of a node, and whether it has a lease. m is zero for an unknown node.
	Member(n mirror.NodeID) (m mirror.Member, up bool)
}

// runs is what a broker needs to tell whose connections have ended.
type runs struct {
	mu         sync.Mutex // guards the fields below
	start      uint64     // of system.Run; 0 until it is first needed
	connection uint64     // the last WillOwner.Connection
	silent     map[mirror.NodeID]bool
}

// run returns the present run of this node.
func (b *Broker) run() (r system.Run) {
	if members, ok := b.opt.Cluster.(Members); ok {
		r.Member = members.SelfMember().Number()
	}
	b.runs.mu.Lock()
	defer b.runs.mu.Unlock()
	if b.runs.start == 0 {
		b.runs.start = rand.Uint64() | 1
	}
	r.Start = b.runs.start
	return r
}

// setSilent records whether a node has lost its lease without counting as stopped yet.
func (r *runs) setSilent(n mirror.NodeID, silent bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.silent == nil {
		r.silent = map[mirror.NodeID]bool{}
	}
	r.silent[n] = silent
}

// Ended implements system.MQTTOwner. The clients of a silent node keep their wills as they keep their exclusive queues.
func (o mqttOwner) Ended(r system.Run) bool {
	b := o.vhost.broker
	members, clustered := b.opt.Cluster.(Members)
	own, was := b.run(), mirror.MemberOf(r.Member)
	if r.Start == own.Start || !clustered || was.Node == b.opt.Cluster.Self() {
		return r.Start != own.Start
	}
	switch is, up := members.Member(was.Node); {
	case is.Node == 0 || is.Boot != was.Boot:
		return is.Node == 0 || is.Boot > was.Boot
	case up:
		return false
	}
	b.runs.mu.Lock()
	defer b.runs.mu.Unlock()
	return !b.runs.silent[was.Node]
}

// closeMQTTClients closes the connections that may have had wills. The cluster has counted this node as stopped, and
// has published these wills. A client that stayed connected would count as gone, and would have no will any more.
func (b *Broker) closeMQTTClients() {
	for _, c := range b.Clients() {
		if v := b.find(c.VHost()); v != nil && v.HasMQTTStore() && c.Connection().Protocol.isMQTT() {
			c.Close("this node was cut off from its cluster, which has published the wills of its clients")
		}
	}
}

func (p Protocol) isMQTT() bool { return strings.Contains(p.Name, "MQTT") }

// A WillOwner is an MQTT connection of this node. The broker adds the node and its run.
type WillOwner struct {
	ClientID   string
	Connection uint64 // from Broker.NewWillOwner
}

// NewWillOwner returns the identity of a new connection, for its calls of Connect, CancelWill and TriggerWill.
// Call it when the CONNECT arrives: the order of the calls tells which of two connections is the earlier one.
func (b *Broker) NewWillOwner(clientID string) WillOwner {
	now := uint64(clock.Now().UnixMicro())
	b.runs.mu.Lock()
	defer b.runs.mu.Unlock()
	b.runs.connection = max(b.runs.connection+1, now)
	return WillOwner{clientID, b.runs.connection}
}

// write returns a write of o.
func (o WillOwner) write(b *Broker, op system.MQTTOperation) system.MQTTWrite {
	c := system.MQTTConnection{Run: b.run(), ID: o.Connection}
	return system.MQTTWrite{Operation: op, Key: o.ClientID, Connection: c}
}

// A Will is the message that is published when an MQTT connection ends without a DISCONNECT.
type Will struct {
	Message *amqp.Message // with its exchange, routing key and annotations; borrowed during the call
	Topic   string        // the MQTT topic
	Retain  bool          // the message becomes the retained message of Topic; an empty body clears that message
	Delay   int64         // milliseconds from the end of the connection
	Session *Queue        // a triggered will is published at once when this queue is deleted; may be nil
}

// A WillFinisher makes the last changes to the message of a will, at the time of publishing (Unix milliseconds). m is
// borrowed. The result has a reference of its own, and may be m. expires is as for Sender.Retain. The store's runner
// calls the function, on any node of the cluster, so the function must not block. See Options.FinishWill.
type WillFinisher func(m *amqp.Message, now int64) (finished *amqp.Message, expires int64)

// Connect settles the will of an earlier connection with o's client id, and registers will, which may be nil. The
// earlier will is published if it has no delay, or if cleanStart is true. Otherwise that will is cancelled. The answer
// comes after the earlier will is routed. So a client that waits for the answer cannot overtake its earlier will.
//
// The error is ACCESS_REFUSED if the user may not publish will. Connect works in a full vhost and during alarms,
// because consumers need to connect then. The store refuses a will with queue.TooMany at the vhost's budget of memory.
// After any negative answer the caller must call CancelWill. Connect costs nothing if will and from are nil and the
// vhost has no store: see HasMQTTStore.
func (s *Sender) Connect(o WillOwner, cleanStart bool, will *Will, from queue.Publisher, number uint64) error {
	if will == nil && from == nil && !s.vhost.HasMQTTStore() {
		return nil
	}
	settle := o.write(s.vhost.broker, system.SettleWills)
	settle.CleanStart = cleanStart
	if will == nil {
		return s.writeMQTT(&settle, nil, from, number)
	}
	register := o.write(s.vhost.broker, system.RegisterWill)
	register.Message = will.Message
	register.Will = system.WillOptions{Topic: will.Topic, Delay: max(will.Delay, 0), Retain: will.Retain}
	if user := s.access.User; user.IsOwn() {
		register.Will.User = user.UserName
	}
	if err := checkRetainedTopic(will.Topic); err != nil && will.Retain {
		return err
	}
	if err := s.access.mayPublishMessage(will.Message); err != nil {
		return err
	}
	if err := s.writeMQTT(&settle, nil, nil, 0); err != nil {
		return err
	}
	return s.writeMQTT(&register, will.Session, from, number)
}

// CancelWill removes the will of o, unless a later connection has settled it. After a negative answer the broker
// repeats the write until it is committed. The caller should wait for the answer before it closes the socket or
// completes a takeover. Otherwise the client's next Connect, on another node, may overtake the write and publish the
// will.
func (s *Sender) CancelWill(o WillOwner, from queue.Publisher, number uint64) error {
	return s.endWill(o, system.CancelWill, from, number)
}

// TriggerWill starts the delay of the will of o, unless a later connection has settled that will. The write is repeated
// like CancelWill. The store triggers a will by itself if the owner's node is down or has restarted.
//
// A will of one of the broker's own users is published only if the user may still publish it at that time. Other back
// ends cannot be asked without the client, so their answer to Connect holds.
func (s *Sender) TriggerWill(o WillOwner, from queue.Publisher, number uint64) error {
	return s.endWill(o, system.TriggerWill, from, number)
}

func (s *Sender) endWill(o WillOwner, op system.MQTTOperation, from queue.Publisher, number uint64) error {
	store, err := s.storeFor(op, from)
	if store == nil {
		return err
	}
	w := o.write(s.vhost.broker, op)
	return s.writeMQTT(&w, nil, &willWrite{store, o, op, from}, number)
}

// A willWrite repeats a CancelWill or a TriggerWill that has failed. Nobody else would end the will while this node
// runs.
type willWrite struct {
	store *Queue
	owner WillOwner
	op    system.MQTTOperation
	from  queue.Publisher // gets the first answer; may be nil
}

// willRetryDelay is the time after which a willWrite is repeated.
const willRetryDelay = time.Second

// Confirmed implements queue.Publisher.
func (w *willWrite) Confirmed(numbers []uint64, ok bool) {
	if w.from != nil {
		w.from.Confirmed(numbers, ok)
	}
	if ok {
		return
	}
	info := w.store.system.mqtt
	info.mu.Lock()
	defer info.mu.Unlock()
	w.from, info.retries = nil, append(info.retries, w)
	if len(info.retries) == 1 {
		w.store.vhost.broker.logState.background(w.store.retryWillWrites) // ends after the delay, or with Stop
	}
}

// retryWillWrites repeats the failed writes of the store q, after a delay.
func (q *Queue) retryWillWrites() {
	b, info := q.vhost.broker, q.system.mqtt
	select {
	case <-b.logState.stopped:
		return // the store triggers the wills, because their run has ended
	case <-time.After(willRetryDelay):
	}
	info.mu.Lock()
	list := info.retries
	info.retries = nil
	info.mu.Unlock()
	for _, w := range list {
		write := w.owner.write(b, w.op)
		m := write.Compose()
		q.Post(queue.Publish(m, w, 0))
		m.Release(1)
	}
}

// KnowsRoutes implements system.MQTTOwner, like FinishWill and Route.
func (o mqttOwner) KnowsRoutes() bool { return o.vhost.broker.KnowsRoutes() }

func (o mqttOwner) FinishWill(now int64, clientID, user string, m *amqp.Message) (*amqp.Message, int64) {
	if err := o.mayPublishWill(clientID, user, m); err != nil {
		o.warn("will not published", "", "client_id", logging.Clean(clientID), "reason", logging.Clean(err.Error()))
		return nil, 0
	}
	if finish := o.vhost.broker.opt.FinishWill; finish != nil {
		return finish(m, now)
	}
	m.Retain(1)
	return m, 0
}

// mayPublishWill returns an error if the will's exchange is gone, or if user, unless that is "", may not publish m.
func (o mqttOwner) mayPublishWill(clientID, user string, m *amqp.Message) error {
	if user == "" {
		_, err := o.vhost.Exchange(view(m.Exchange()))
		return err
	}
	session, ok := o.vhost.broker.Users().TrustedClient(user, clientID)
	if !ok {
		return amqp.Errorf(amqp.AccessRefused, "user '%s' does not exist any more", user)
	}
	return Access{VHost: o.vhost, User: session}.mayPublishMessage(m)
}

func (o mqttOwner) Route(m *amqp.Message, list []*queue.Queue) []*queue.Queue {
	msg := storedMsg(m)
	msg.Deduplicate = true
	return o.route(view(m.Exchange()), m, &msg, list)
}
