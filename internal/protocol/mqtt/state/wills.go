package state

import (
	"strings"
	"sync/atomic"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue"
)

// A WillOwner is a connection of this node.
type WillOwner struct {
	ClientID   string // may be followed by UserSeparator and a user, to keep that user's wills apart
	Connection uint64 // from ConnectionIDs.Next
}

// UserSeparator is in no client id. Spec: 1.5.4.
const UserSeparator = "\x00"

// ConnectionIDs numbers the connections of a node's incarnation. Any goroutine may use it.
type ConnectionIDs struct{ last atomic.Uint64 }

// Next returns the number of a new connection. The order of the calls tells which of two connections is the earlier.
func (ids *ConnectionIDs) Next() uint64 {
	for {
		last := ids.last.Load()
		if next := max(last+1, uint64(clock.Now().UnixMicro())); ids.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

// write returns a write of o.
func (o WillOwner) write(v *broker.VHost, op operation) write {
	return write{Operation: op, Key: o.ClientID, Connection: connectionID{v.Broker().Incarnation(), o.Connection}}
}

// A Will is the message that is published when a connection ends without a DISCONNECT.
type Will struct {
	Message *amqp.Message // with its exchange, routing key and annotations; borrowed during the call
	Topic   string
	Retain  bool          // the message becomes the retained message of Topic; an empty body clears that message
	Delay   int64         // milliseconds from the end of the connection
	Session *broker.Queue // a triggered will is published at once when this queue is deleted; may be nil
}

// Connect settles the will of an earlier connection with o's client id, and registers will, which may be nil. The
// earlier will is published if it has no delay, or if cleanStart is true. Otherwise that will is cancelled. The answer
// comes after the earlier will is routed. So a client that waits for the answer cannot overtake its earlier will.
//
// The error is ACCESS_REFUSED if the user may not publish will, and an *admission.Wait beyond the user's allowance.
// The store refuses a will with queue.TooMany at the vhost's budget of memory.
// After any negative answer the caller must call CancelWill. Without a will the call is needed only if a store Exists.
func (w Writer) Connect(o WillOwner, cleanStart bool, will *Will) error {
	a := w.Sender.Access()
	settle := o.write(a.VHost, opSettleWills)
	settle.CleanStart = cleanStart
	if will == nil {
		return w.submit(&settle, nil)
	}
	register := o.write(a.VHost, opRegisterWill)
	register.Message = will.Message
	register.Will = willOptions{Topic: will.Topic, Delay: max(will.Delay, 0), Retain: will.Retain}
	if a.User.IsOwn() {
		register.Will.User = a.User.UserName
	}
	if err := checkRetainedTopic(will.Topic); err != nil && will.Retain {
		return err
	}
	if err := a.MayPublishMessage(will.Message); err != nil {
		return err
	}
	// It is judged by the queues that it would reach now. A refusal leaves the earlier will as it is.
	queues := broker.Destinations(a.VHost.Table(), amqp.StringView(will.Message.Exchange()), will.Message)
	cost := admission.Cost{Messages: 1, Bytes: will.Message.Footprint(), Copies: max(len(queues), 1)}
	admitted, err := w.Sender.Admit(admission.Will, cost)
	if err != nil {
		return err
	}
	if err := (Writer{Sender: w.Sender}).submit(&settle, nil); err != nil {
		return err
	}
	return w.add(admitted, &register, will.Session)
}

// CancelWill removes the will of o, unless a later connection has settled it. After a negative answer the write is
// repeated until it is committed. The caller should wait for the answer before it closes the socket or completes a
// takeover. Otherwise the client's next Connect, on another node, may overtake the write and publish the will.
func (w Writer) CancelWill(o WillOwner) error { return w.endWill(o, opCancelWill) }

// TriggerWill starts the delay of the will of o, unless a later connection has settled that will. The write is repeated
// like CancelWill. The store triggers a will by itself if the owner's node is down or has restarted.
//
// A will of one of the broker's own users is published only if the user may still publish it at that time. Other back
// ends cannot be asked without the client, so their answer to Connect holds.
func (w Writer) TriggerWill(o WillOwner) error { return w.endWill(o, opTriggerWill) }

func (w Writer) endWill(o WillOwner, op operation) error {
	s, err := openStore(w.Sender.Access().VHost)
	if err != nil {
		return err
	}
	repeated := &willWrite{s, o.write(s.vhost, op), w.From}
	w.From = repeated
	return w.submit(&repeated.write, nil)
}

// A willWrite repeats a CancelWill or a TriggerWill that has failed. Nobody else would end the will before the end of
// this incarnation.
type willWrite struct {
	store *vhostStore
	write write
	from  queue.Publisher // gets the first answer; then nil
}

// Confirmed implements queue.Publisher.
func (w *willWrite) Confirmed(numbers []uint64, ok bool) {
	if w.from != nil {
		w.from.Confirmed(numbers, ok)
	}
	if ok {
		return
	}
	s := w.store
	s.mu.Lock()
	defer s.mu.Unlock()
	w.from, s.retries = nil, append(s.retries, w)
	if len(s.retries) == 1 {
		s.vhost.Broker().RetryLater(s.repeatWillWrites)
	}
}

func (s *vhostStore) repeatWillWrites() error {
	s.mu.Lock()
	list := s.retries
	s.retries = nil
	s.mu.Unlock()
	for _, w := range list {
		m := w.write.Compose()
		s.Queue.Post(queue.Publish(m, w, 0))
		m.Release(1)
	}
	return nil
}

// closeClients closes the connections that may have had wills. The cluster has counted this node as stopped, and has
// published these wills. A client that stayed connected would count as gone, and would have no will any more.
func closeClients(s *broker.SystemQueue) {
	v := s.Queue.VHost()
	for _, c := range v.Broker().Clients.All() {
		if c.VHost() == v.Name && c.Connection().Protocol.Label == Label {
			c.Close("this node was cut off from its cluster, which has published the wills of its clients")
		}
	}
}

// Label is the protocol's name in the metrics.
const Label = "mqtt"

// Ended implements storeOwner, like KnowsRoutes and FinishWill.
func (s *vhostStore) Ended(i broker.Incarnation) bool { return s.vhost.Broker().HasEnded(i) }

func (s *vhostStore) KnowsRoutes() bool { return s.vhost.Broker().KnowsRoutes() }

// FinishWill lets the expiry of a will begin when the will is published. Spec: 3.1.3.2.4.
func (s *vhostStore) FinishWill(now int64, clientID, user string, m *amqp.Message) (*amqp.Message, int64) {
	clientID, _, _ = strings.Cut(clientID, UserSeparator)
	if err := s.mayPublishWill(clientID, user, m); err != nil {
		s.warn("will not published", "", "client_id", clientID, "reason", err.Error())
		return nil, 0
	}
	if p, err := amqp.ParseProperties(m.Header); err == nil && p.Flags&amqp.FlagExpiration != 0 {
		p.Timestamp = amqp.Timestamp(now / 1000)
		if finished, err := m.Derive(m.Address, amqp.AppendHeader(nil, &p, uint64(m.Size))); err == nil {
			finished.SetAnnotations(m.Annotations())
			return finished, now + finished.Expiration
		}
	}
	m.Retain(1)
	return m, 0
}

// mayPublishWill returns an error if the will's exchange is gone, or if user, unless that is "", may not publish m.
func (s *vhostStore) mayPublishWill(clientID, user string, m *amqp.Message) error {
	if user == "" {
		_, err := s.vhost.Exchange(amqp.StringView(m.Exchange()))
		return err
	}
	session, ok := s.vhost.Broker().Users().TrustedClient(user, clientID)
	if !ok {
		return amqp.Errorf(amqp.AccessRefused, "user '%s' does not exist any more", user)
	}
	return broker.Access{VHost: s.vhost, User: session}.MayPublishMessage(m)
}
