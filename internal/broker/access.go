package broker

import (
	"cmp"
	"slices"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/queue"
)

// An Access lets a user work in a vhost, by AMQP or by HTTP. Each method checks the user's permissions and then calls
// the VHost's method of the same name. Errors are for the client. An Access belongs to one goroutine, like its User.
type Access struct {
	VHost *VHost
	User  *auth.Session
	Owner Owner // connection of the client, as the owner of exclusive queues; nil if there is none
}

// actor returns the source of a change, for events: the connection, or the user if there is none.
func (a Access) actor() Owner {
	if a.Owner == nil {
		return actor(a.User.UserName)
	}
	return a.Owner
}

// MayConfigure returns an error if the user may not declare or delete the queue or exchange called name.
func (a Access) MayConfigure(kind auth.Kind, name string) error {
	return a.check(auth.Configure, kind, a.realName(kind, name))
}

func (a Access) check(op auth.Operation, kind auth.Kind, name string) error {
	return a.User.Check(op, kind, a.VHost.Name, name)
}

// realName replaces the alias of a queue by the queue's name. Permissions match only that name, so that an alias is no
// way past them.
func (a Access) realName(kind auth.Kind, name string) string {
	if kind != auth.Queue {
		return name
	}
	return a.VHost.Table().RealName(name)
}

// MayWrite returns an error if the user may not publish to the exchange called name, or use the queue or exchange
// called name as the destination of a binding.
func (a Access) MayWrite(kind auth.Kind, name string) error {
	// A permission matches queues and exchanges alike. With an exchange that is named like its session, a device could
	// pass messages on with any key.
	if kind == auth.Exchange && strings.HasPrefix(name, SessionQueuePrefix) {
		return amqp.Errorf(amqp.AccessRefused, "exchange '%s' takes no messages: '%s*' is reserved for queues",
			name, SessionQueuePrefix)
	}
	return a.check(auth.Write, kind, a.realName(kind, name))
}

// MayRead returns an error if the user may not consume from the queue called name, or use the exchange called name as
// the source of a binding.
func (a Access) MayRead(kind auth.Kind, name string) error {
	name = a.realName(kind, name)
	if kind == auth.Queue {
		if err := mayReadUnfiltered(a.User, a.VHost, name); err != nil {
			return err
		}
	}
	return a.check(auth.Read, kind, name)
}

// mayReadUnfiltered completes the permission to read a queue. Only a session's own connection withholds the messages
// that its wildcards have brought from the topics of other users. Any goroutine may call mayReadUnfiltered.
func mayReadUnfiltered(user *auth.Session, v *VHost, queue string) error {
	if !strings.HasPrefix(queue, SessionQueuePrefix) {
		return nil
	}
	return user.CheckUnfiltered(v.Name, queue)
}

// MayBrowse returns an error if the user may not read q.
func (a Access) MayBrowse(q *Queue) error {
	if err := a.MayRead(auth.Queue, q.Config().Name); err != nil {
		return err
	}
	_, err := a.VHost.Queue(q.Config().Name, a.Owner)
	return err
}

// ReadableQueue returns the queue called name, if the user may read from it and no other connection owns it.
func (a Access) ReadableQueue(name string) (*Queue, error) {
	if err := a.MayRead(auth.Queue, name); err != nil {
		return nil, err
	}
	return a.VHost.Queue(name, a.Owner)
}

// Consume is the way in which a client begins to read from the queue called name, in any protocol. If the user may read
// from the queue, Consume calls start. start adds the consumer, and makes it visible to ConsumersOf.
//
// A review of the client's permissions may have missed the new consumer, so Consume then checks again. If Consume
// returns an error although start has succeeded, the caller must end the consumer.
func (a Access) Consume(name string, start func(*Queue) error) error {
	q, err := a.ReadableQueue(name)
	if err != nil {
		return err
	}
	err = start(q)
	if stream, _, _ := q.Successor(); err != nil && stream != nil {
		q, err = stream, start(stream)
	}
	if err != nil {
		return err
	}
	return a.MayRead(auth.Queue, q.Name())
}

// MayPublish returns an error if the user may not publish to x with the given routing key.
func (a Access) MayPublish(x *exchange.Exchange, key []byte) error {
	if err := a.MayPublishTo(x); err != nil {
		return err
	}
	return a.mayTopic(auth.Write, x, key)
}

// MayPublishTo is the part of MayPublish that does not depend on the key.
func (a Access) MayPublishTo(x *exchange.Exchange) error {
	if err := a.may(admission.Publish, x.Name); err != nil {
		return err
	}
	if x.Internal {
		return amqp.Errorf(amqp.AccessRefused, "cannot publish to internal exchange '%s' in vhost '%s'",
			x.Name, a.VHost.Name)
	}
	return nil
}

// mayUseExtraKeys returns an error if the user may not publish to x with one of the keys from the headers CC and BCC.
func (a Access) mayUseExtraKeys(x *exchange.Exchange, msg *exchange.Msg) error {
	for _, key := range msg.ExtraKeys {
		if err := a.mayTopic(auth.Write, x, []byte(key)); err != nil {
			return err
		}
	}
	return nil
}

func (a Access) mayTopic(op auth.Operation, x *exchange.Exchange, key []byte) error {
	if x.Name != "" && x.RoutingType() != "topic" {
		return nil
	}
	return a.User.CheckKey(op, a.VHost.Name, x.Name, amqp.StringView(key))
}

// mayForward checks a new queue or exchange with an argument that names another exchange to forward messages to. The
// user must be allowed to read from the new object, and to write to that exchange.
func (a Access) mayForward(kind auth.Kind, name string, args amqp.Table, argument string) error {
	v, _ := args.Lookup(argument)
	to, ok := v.(string)
	if !ok {
		return nil // absent, or of a wrong type, which the declaration refuses
	}
	if kind == auth.Queue && strings.HasPrefix(name, SessionQueuePrefix) { // it would outlast mayReadUnfiltered
		return amqp.Errorf(amqp.AccessRefused, "'%s' cannot have the argument '%s': use a policy", name, argument)
	}
	if err := a.MayRead(kind, name); err != nil {
		return err
	}
	return a.MayWrite(auth.Exchange, to)
}

// DeclareQueue declares a queue, and returns it with its statistics.
func (a Access) DeclareQueue(s QueueSpec) (*Queue, queue.Stats, error) {
	if err := a.mayDeclareQueue(s); err != nil {
		return nil, queue.Stats{}, err
	}
	return a.VHost.DeclareQueue(s, a.actor(), a.mayCreateQueue(s))
}

// Claim makes a name the Owner's in the vhost, on all nodes. The claim is an exclusive queue that keeps no message, so
// name should begin with "amq.". It needs no permission. The error is RESOURCE_LOCKED if another connection has it.
func (a Access) Claim(name string) (*Queue, error) {
	q, _, err := a.VHost.DeclareQueue(ClaimSpec(name), a.Owner, nil)
	return q, err
}

// ClaimSpec returns the declaration of an exclusive queue that only has to exist.
func ClaimSpec(name string) QueueSpec {
	args := amqp.Table{{Name: "x-max-length", Value: int32(0)}, {Name: "x-overflow", Value: "reject-publish"}}
	return QueueSpec{Name: name, Exclusive: true, Generated: true, Args: args}
}

func (a Access) mayDeclareQueue(s QueueSpec) error {
	if !s.Generated {
		if err := reserved("queue", s.Name); err != nil {
			return err
		}
	}
	return a.may(admission.DeclareQueue, s.Name)
}

func (a Access) mayCreateQueue(s QueueSpec) func() error {
	return func() error {
		dlx, _ := s.Args.Lookup("x-dead-letter-exchange")
		value, _ := s.Args.Lookup("x-dead-letter-routing-key")
		key, hasKey := value.(string)
		return cmp.Or(a.mayForward(auth.Queue, s.Name, s.Args, "x-dead-letter-exchange"),
			a.mayForwardKey(dlx, key, hasKey), a.maySubscribe(s.Args))
	}
}

// mayForwardKey checks the topic permission for messages that a queue or exchange forwards to an exchange, a name or
// nil. A user could otherwise publish there with any key. Unless they are given a key, the messages may have any.
func (a Access) mayForwardKey(destination any, key string, hasKey bool) error {
	to, named := destination.(string)
	x, ok := a.VHost.Table().Exchange(to)
	if !named || !ok {
		return nil
	}
	if !hasKey {
		key = "#"
	}
	return a.mayTopic(auth.Write, x, []byte(key))
}

// DeleteQueue deletes the queue called name. It returns the queue, and the number of messages that were ready. The
// error is NOT_FOUND if the queue does not exist, or if its nodes are down. If the queue does not exist, the returned
// queue is nil.
func (a Access) DeleteQueue(name string, ifUnused, ifEmpty bool) (*Queue, int, error) {
	if err := cmp.Or(a.may(admission.DeleteQueue, name), a.VHost.errAliasDeletion(name)); err != nil {
		return nil, 0, err
	}
	q, err := a.VHost.Queue(name, a.Owner)
	if err != nil {
		return nil, 0, err
	}
	n, err := a.VHost.DeleteQueue(q, ifUnused, ifEmpty, a.actor())
	return q, n, err
}

// NotDefault returns an error if one of the names is that of the default exchange.
func NotDefault(names ...string) error {
	if slices.Contains(names, "") {
		return amqp.Errorf(amqp.AccessRefused, "operation not permitted on the default exchange")
	}
	return nil
}

// DeclareExchange declares an exchange.
func (a Access) DeclareExchange(s exchange.Spec) error {
	if err := a.mayDeclareExchange(s); err != nil {
		return err
	}
	return a.VHost.DeclareExchange(s, a.actor(), a.mayCreateExchange(s))
}

func (a Access) mayDeclareExchange(s exchange.Spec) error {
	if err := cmp.Or(exchange.CheckType(s.Type), NotDefault(s.Name)); err != nil {
		return err
	}
	return a.may(admission.DeclareExchange, s.Name)
}

func (a Access) mayCreateExchange(s exchange.Spec) func() error {
	const argument = "alternate-exchange"
	to, _ := s.Args.Lookup(argument)
	return func() error {
		return cmp.Or(a.mayForward(auth.Exchange, s.Name, s.Args, argument), a.mayForwardKey(to, "", false))
	}
}

// DeleteExchange deletes the exchange called name. A missing exchange is not an error.
func (a Access) DeleteExchange(name string, ifUnused bool) error {
	if err := NotDefault(name); err != nil {
		return err
	}
	if amqp.IsReservedName(name) {
		return amqp.Errorf(amqp.AccessRefused, "deletion of system exchange '%s' in vhost '%s' not allowed",
			name, a.VHost.Name)
	}
	if err := a.may(admission.DeleteExchange, name); err != nil {
		return err
	}
	return a.VHost.DeleteExchange(name, ifUnused, a.actor())
}

// Bind adds a binding.
func (a Access) Bind(b exchange.Binding) error {
	if err := a.MayBind(b); err != nil {
		return err
	}
	return a.VHost.bind(a.newBind(b), a.actor())
}

// Unbind removes a binding. A missing binding is not an error.
func (a Access) Unbind(b exchange.Binding) error {
	if err := a.MayBind(b); err != nil {
		return err
	}
	return a.VHost.unbind((*unbind)(a.newBind(b)), a.actor())
}

// MayReceive returns an error unless the user could bind a server-named queue to an exchange with a key, and read it.
// The permission to read an exchange is not enough, because that permission alone gives a client no message.
func (a Access) MayReceive(source, key string) error {
	const name = "amq.gen-browse"
	return cmp.Or(
		a.MayBind(exchange.Binding{Source: source, Destination: name, Key: key}),
		a.MayConfigure(auth.Queue, name),
		a.MayRead(auth.Queue, name),
	)
}

// MayBind returns an error if the user may not add or remove the binding.
func (a Access) MayBind(b exchange.Binding) error {
	kind, to := auth.Queue, any(nil)
	if b.ToExchange {
		kind, to = auth.Exchange, b.Destination
	}
	if err := cmp.Or(a.MayWrite(kind, b.Destination), NotDefault(b.Destination, b.Source)); err != nil {
		return err
	}
	// Such a binding would carry nothing, and an export would contain the binding without its exchange.
	for _, t := range a.VHost.broker.opt.SystemQueues {
		if name := t.Name; b.Source == name || b.ToExchange && b.Destination == name {
			return amqp.Errorf(amqp.AccessRefused, "exchange '%s' in vhost '%s' cannot have bindings",
				name, a.VHost.Name)
		}
	}
	if err := cmp.Or(a.may(admission.Bind, b.Source), a.mayForwardKey(to, "", false)); err != nil {
		return err
	}
	if x, err := a.VHost.Exchange(b.Source); err == nil {
		return a.mayTopic(auth.Read, x, []byte(b.Key))
	}
	return nil
}

// MayPublishMessage returns an error for the client unless m is valid, and the user may publish m.
func (a Access) MayPublishMessage(m *amqp.Message) error {
	if _, err := amqp.ParseRawProperties(m.Header); err != nil {
		return err
	}
	x, ok := a.VHost.Table().Exchange(amqp.StringView(m.Exchange()))
	if !ok {
		name := string(m.Exchange())
		return cmp.Or(a.MayWrite(auth.Exchange, name), a.VHost.errNoExchange(name))
	}
	return a.MayPublish(x, m.RoutingKey())
}
