package state

import (
	"cmp"
	"context"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/connection"
	"github.com/warrenmq/warren/internal/broker/dispatch"
	"github.com/warrenmq/warren/internal/protocol/mqtt/settings"
	"github.com/warrenmq/warren/queue"
)

// topicMax is the length of the longest topic of a retained message, in bytes.
const topicMax = 255

func checkRetainedTopic(topic string) error {
	if topic == "" || len(topic) > topicMax {
		return amqp.Errorf(amqp.PreconditionFailed, "the topic of a retained message must have 1 to %d bytes", topicMax)
	}
	return nil
}

// Retain stores m as the retained message of topic, until expires (Unix milliseconds; 0: for ever). topic has at most
// 255 bytes. Retain checks that the user may publish m to its exchange with its routing key, and does not route m. The
// publish of m must have been admitted.
func (w Writer) Retain(topic string, m *amqp.Message, expires int64) error {
	if err := cmp.Or(checkRetainedTopic(topic), w.Sender.Access().MayPublishMessage(m)); err != nil {
		return err
	}
	admitted, err := w.Sender.Admit(admission.Retain, admission.Cost{Messages: 1, Bytes: m.Size, Copies: 1})
	if err != nil {
		return err
	}
	return w.add(admitted, &write{Operation: opSetRetained, Key: topic, Expires: expires, Message: m}, nil)
}

// CheckRetain returns an error for the client if the user may not publish m, or if a limit of the store would keep m
// from being retained now. It waits for the writes that have reached the store.
func CheckRetain(a broker.Access, topic string, m *amqp.Message) error {
	if err := cmp.Or(a.MayPublishMessage(m), a.VHost.Broker().AwaitRoutes()); err != nil {
		return err
	}
	if _, err := openStore(a.VHost); err != nil {
		return err
	}
	// A refusal is counted and reported like that of a write.
	refusal, err := ask(a.VHost, askRoom, topic, "", uint64(len(appendMessageHead(nil, m))+m.Size))
	if err != nil || len(refusal.Rest) == 0 {
		return err
	}
	return amqp.LimitErrorf(amqp.ResourceError, "vhost '%s' has no room for the retained message", a.VHost.Name)
}

// ClearRetained removes the retained message of topic, if there is one. The caller must have checked that the user may
// publish to the topic. ClearRetained works in a full vhost and during alarms.
func (w Writer) ClearRetained(topic string) error {
	if err := checkRetainedTopic(topic); err != nil {
		return err
	}
	return w.submit(&write{Operation: opClearRetained, Key: topic}, nil)
}

// RetainNow is Retain, or ClearRetained if m has no body, for a caller without a Sender. It waits for the commit. The
// caller must have checked that the user may publish m.
func RetainNow(ctx context.Context, a broker.Access, topic string, m *amqp.Message) (err error) {
	answer := make(confirmation, 1)
	w := Writer{Sender: broker.NewSender(a, connection.Tap{User: a.User.UserName}), From: answer}
	defer w.Sender.Close()
	if m.Size == 0 {
		err = w.ClearRetained(topic)
	} else {
		err = w.Retain(topic, m, 0)
	}
	if wait, ok := err.(*admission.Wait); ok {
		return amqp.Errorf(amqp.ResourceError, "the message cannot be retained now: %v", wait)
	} else if err != nil {
		return err
	}
	w.Sender.Flush()
	select {
	case ok := <-answer:
		if !ok {
			return amqp.Errorf(amqp.ResourceError, "vhost '%s' has no room for the message, or no leader", a.VHost.Name)
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A confirmation gets the answer to one write.
type confirmation chan bool

// Confirmed implements queue.Publisher.
func (c confirmation) Confirmed(_ []uint64, ok bool) { c <- ok }

// RetainedPage returns one page of the unexpired retained messages whose topics match a filter, in the order of
// their topics. The caller must have checked the filter's syntax, and that the user may subscribe to it. cursor is ""
// for the first page, and then the last result's next, or the topic with which to go on. next is "" after the last
// page; any page may be empty. A page ends once it has maxBytes, or 1 MiB. A cursor stays valid for ever, and holds no
// resources.
func RetainedPage(v *broker.VHost, filter, cursor string, maxBytes int) (page []Retained, next string, err error) {
	c, err := ask(v, askRetained, filter, cursor, uint64(max(maxBytes, 0)))
	if err != nil {
		return nil, "", err
	}
	return parsePage(c)
}

// RetainedLimits implements storeOwner.
func (s *vhostStore) RetainedLimits() (messages int, bytes int64) {
	c := settings.Of(s.vhost.Broker().Settings())
	return c.MaxRetainedMessages, c.MaxRetainedBytes
}

// EachRetained calls f for the retained messages that match a filter, in the order of their topics and beginning
// at the topic from, until f returns false. It leaves out each message that the user could not get through a binding
// with the message's routing key. The messages are borrowed. The error is for the client.
func EachRetained(ctx context.Context, a broker.Access, filter, from string, f func(Retained) bool) error {
	if err := mayBrowse(a); err != nil {
		return err
	}
	return eachPage(ctx, a.VHost, filter, from, func(page []Retained) (more bool, err error) {
		for _, r := range page {
			if maySee(a, r.Message) && !f(r) {
				return false, nil
			}
		}
		return true, nil
	})
}

// browsingQueue stands for a queue through which a user could get retained messages: see MayReceive.
const browsingQueue = "amq.gen-browse"

func mayBrowse(a broker.Access) error {
	return cmp.Or(a.MayConfigure(auth.Queue, browsingQueue), a.MayRead(auth.Queue, browsingQueue))
}

// maySee reports whether a user who may browse could get the retained message m.
func maySee(a broker.Access, m *amqp.Message) bool {
	b := exchange.Binding{Source: amqp.StringView(m.Exchange()), Destination: browsingQueue,
		Key: amqp.StringView(m.RoutingKey())}
	return a.MayBind(b) == nil
}

// ClearMatching removes the retained messages that match a filter, and returns their number. It keeps the messages
// whose topics the user may not publish to. forbidden counts only those of them that EachRetained would show, or the
// count would reveal hidden topics. After an error some messages may be removed already.
func ClearMatching(ctx context.Context, a broker.Access, filter string) (cleared, forbidden int, err error) {
	browses := mayBrowse(a) == nil
	err = eachPage(ctx, a.VHost, filter, "", func(page []Retained) (more bool, err error) {
		var topics []string
		for _, r := range page {
			if mayClear(a, r.Message) {
				topics = append(topics, r.Topic)
			} else if browses && maySee(a, r.Message) {
				forbidden++
			}
		}
		if err := clearAll(ctx, a.VHost, topics); err != nil {
			return false, err
		}
		cleared += len(topics)
		return true, nil
	})
	return cleared, forbidden, err
}

// mayClear reports whether the user may remove the retained message m. Its exchange may have been deleted.
func mayClear(a broker.Access, m *amqp.Message) bool {
	x := amqp.StringView(m.Exchange())
	return a.MayWrite(auth.Exchange, x) == nil &&
		a.User.CheckKey(auth.Write, a.VHost.Name, x, amqp.StringView(m.RoutingKey())) == nil
}

// clearAll removes the retained messages of topics, and waits for the commit.
func clearAll(ctx context.Context, v *broker.VHost, topics []string) error {
	to, batch := storeOf(v), dispatch.New(len(topics))
	if to == nil { // the vhost is being deleted
		return nil
	}
	for i, topic := range topics {
		m := (&write{Operation: opClearRetained, Key: topic}).Compose()
		defer m.Release(1)
		batch.Add(to.Queue.Queue, i, queue.Publish(m, batch, uint64(i)))
	}
	if slices.ContainsFunc(batch.Run(ctx), dispatch.Result.Failed) {
		err := amqp.Errorf(amqp.ResourceError, "the %s cannot be written now", to.Queue.ReadableName())
		return cmp.Or[error](ctx.Err(), err)
	}
	return nil
}

// eachPage passes the borrowed pages of RetainedPage to f, until f returns false.
func eachPage(ctx context.Context, v *broker.VHost, filter, cursor string, f func([]Retained) (bool, error)) error {
	for ctx.Err() == nil {
		page, next, err := RetainedPage(v, filter, cursor, pageBytesMax/4)
		if err != nil {
			return err
		}
		more, err := f(page)
		ReleaseRetained(page)
		if !more || next == "" {
			return err
		}
		cursor = next
	}
	return ctx.Err()
}
