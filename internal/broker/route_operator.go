package broker

import (
	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/broker/connection"
)

// This file routes single messages that an operator moves or edits. Unlike a Sender, these functions do not submit the
// messages. So the caller can keep each message in its source queue until the destinations have confirmed the message.

// Compose checks a new message as if the user published it. It returns the message, with one reference, and its input
// for Route.
func (a Access) Compose(x, key string, p *amqp.Properties, body []byte) (*amqp.Message, *exchange.Msg, error) {
	given := amqp.Compose(x, key, p, body)
	defer given.Release(1)
	f, err := amqp.ParseRawProperties(given.Header)
	if err != nil {
		return nil, nil, err
	}
	msg := exchange.NewMsg(given, f, key, nil)
	m, err := a.accept(given, &f, msg, "")
	if err != nil {
		return nil, nil, err
	}
	if m == given {
		m.Retain(1)
		return m, msg, nil
	}
	f, err = amqp.ParseRawProperties(m.Header) // msg refers to the header of given
	return m, exchange.NewMsg(m, f, key, msg.ExtraKeys), err
}

// Route returns the queues to which the exchange called x routes a message of the user; none if the exchange does not
// exist. The error is for a missing permission. Unless dryRun is set, the message counts as published for
// recent-history exchanges and for the firehose. client is the connection name in the firehose.
func (a Access) Route(x string, msg *exchange.Msg, client string, dryRun bool) (queues []*Queue, err error) {
	v, t := a.VHost, a.VHost.Table()
	to, ok := t.Exchange(x)
	if !ok {
		return nil, nil
	}
	if err := a.MayPublish(to, []byte(msg.Key)); err != nil {
		return nil, err
	}
	if err := a.mayUseExtraKeys(to, msg); err != nil {
		return nil, err
	}
	r := routers.Get().(*exchange.Router)
	defer routers.Put(r)
	found := r.Route(t, to, msg, nil)
	v.warnOfRoute(r)
	if !dryRun && len(r.History) > 0 {
		v.history.Store(r.History, msg.Message)
	}
	if !dryRun && t.Traced() {
		v.TraceIn(connection.Tap{Connection: client, User: a.User.UserName}, msg.Message, msg, found)
	}
	for _, entry := range found {
		queues = append(queues, QueueOf(entry))
	}
	return queues, nil
}
