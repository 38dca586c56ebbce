package broker

import (
	"cmp"
	"context"
	"time"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/exchange"
	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/queue"
	"github.com/warrenmq/warren/queue/system"
)

// A RetainedMessage is the message that is stored for an MQTT topic. The receiver must release its Message.
type RetainedMessage = system.Retained

// ReleaseRetained releases the messages of a page.
func ReleaseRetained(page []RetainedMessage) { system.ReleaseRetained(page) }

// topicMax is the length of the longest topic of a retained message, in bytes.
const topicMax = 255

func checkRetainedTopic(topic string) error {
	if topic == "" || len(topic) > topicMax {
		return amqp.Errorf(amqp.PreconditionFailed, "the topic of a retained message must have 1 to %d bytes", topicMax)
	}
	return nil
}

// mayPublishMessage returns an error for the client unless m is valid, and the user may publish m.
func (a Access) mayPublishMessage(m *amqp.Message) error {
	if _, err := amqp.ParseRawProperties(m.Header); err != nil {
		return err
	}
	x, ok := a.VHost.Table().Exchange(view(m.Exchange()))
	if !ok {
		name := string(m.Exchange())
		return cmp.Or(a.MayWrite(auth.Exchange, name), a.VHost.errNoExchange(name))
	}
	return a.MayPublish(x, m.RoutingKey())
}

// Retain stores m as the retained message of topic, until expires (Unix milliseconds; 0: for ever). topic has at most
// 255 bytes. Retain checks that the user may publish m to its exchange with its routing key, and does not route m. The
// error is ErrVHostFull in a full vhost. The caller must hold the write back during an alarm, like a publish.
func (s *Sender) Retain(topic string, m *amqp.Message, expires int64, from queue.Publisher, number uint64) error {
	if err := cmp.Or(checkRetainedTopic(topic), s.access.mayPublishMessage(m)); err != nil {
		return err
	}
	if s.Storage.Full() {
		return s.vhost.RefuseFull()
	}
	w := system.MQTTWrite{Operation: system.SetRetained, Key: topic, Expires: expires, Message: m}
	if err := s.writeMQTT(&w, nil, from, number); err != nil {
		return err
	}
	s.CountStored(int64(m.Size))
	return nil
}

// CheckRetain returns an error for the client if the user may not publish m, or if a limit of the store would keep m
// from being retained now. It waits for the writes that have reached the store.
func (a Access) CheckRetain(topic string, m *amqp.Message) error {
	if err := cmp.Or(a.mayPublishMessage(m), a.VHost.broker.AwaitRoutes()); err != nil {
		return err
	}
	if _, err := a.VHost.openMQTTStore(); err != nil {
		return err
	}
	return a.VHost.readMQTT(func(s system.MQTTStore, late <-chan time.Time) error {
		if room, err := s.HasRoom(late, topic, m); room || err != nil {
			return err
		}
		return amqp.LimitErrorf(amqp.ResourceError, "vhost '%s' has no room for the retained message", a.VHost.Name)
	})
}

// ClearRetained removes the retained message of topic, if there is one. The caller must have checked that the user may
// publish to the topic. ClearRetained works in a full vhost and during alarms.
func (s *Sender) ClearRetained(topic string, from queue.Publisher, number uint64) error {
	if err := checkRetainedTopic(topic); err != nil {
		return err
	}
	return s.writeMQTT(&system.MQTTWrite{Operation: system.ClearRetained, Key: topic}, nil, from, number)
}

// Retained returns one page of the unexpired retained messages whose topics match an MQTT filter, in the order of
// their topics. The caller must have checked the filter's syntax, and that the user may subscribe to it. cursor is ""
// for the first page, and then the last result's next, or the topic with which to go on. next is "" after the last
// page; any page may be empty. A page ends once it has maxBytes, or 1 MiB. A cursor stays valid for ever, and holds no
// resources.
func (v *VHost) Retained(filter, cursor string, maxBytes int) (page []RetainedMessage, next string, err error) {
	err = v.readMQTT(func(s system.MQTTStore, late <-chan time.Time) (err error) {
		page, next, err = s.Retained(late, filter, cursor, maxBytes)
		return err
	})
	return page, next, err
}

// RetainedLimits implements system.MQTTOwner.
func (o mqttOwner) RetainedLimits() (messages int, bytes int64) {
	limits := o.vhost.broker.nodeLimits.Load()
	return limits.RetainedMessages, limits.RetainedBytes
}

// EachRetained calls f for the retained messages that match an MQTT filter, in the order of their topics and beginning
// at the topic from, until f returns false. It leaves out each message that the user could not get through a binding
// with the message's routing key. The messages are borrowed. The error is for the client.
func (a Access) EachRetained(ctx context.Context, filter, from string, f func(RetainedMessage) bool) error {
	if err := a.mayBrowse(); err != nil {
		return err
	}
	return a.VHost.eachPage(ctx, filter, from, func(page []RetainedMessage) (more bool, err error) {
		for _, r := range page {
			if a.maySee(r.Message) && !f(r) {
				return false, nil
			}
		}
		return true, nil
	})
}

// browsingQueue stands for a queue through which a user could get retained messages: see MayReceiveAll.
const browsingQueue = "amq.gen-browse"

func (a Access) mayBrowse() error {
	return cmp.Or(a.MayConfigure(auth.Queue, browsingQueue), a.MayRead(auth.Queue, browsingQueue))
}

// maySee reports whether a user who may browse could get the retained message m.
func (a Access) maySee(m *amqp.Message) bool {
	b := exchange.Binding{Source: view(m.Exchange()), Destination: browsingQueue, Key: view(m.RoutingKey())}
	return a.MayBind(b) == nil
}

// ClearRetained removes the retained messages that match an MQTT filter, and returns their number. It keeps the
// messages whose topics the user may not publish to. forbidden counts only those of them that EachRetained would show,
// or the count would reveal hidden topics. After an error, which is for the client, some messages may be removed
// already.
func (a Access) ClearRetained(ctx context.Context, filter string) (cleared, forbidden int, err error) {
	s := NewSender(a, Tap{User: a.User.UserName})
	s.Stop = ctx.Done()
	browses := a.mayBrowse() == nil
	err = a.VHost.eachPage(ctx, filter, "", func(page []RetainedMessage) (more bool, err error) {
		var topics []string
		for _, r := range page {
			if a.mayClear(r.Message) {
				topics = append(topics, r.Topic)
			} else if browses && a.maySee(r.Message) {
				forbidden++
			}
		}
		if err := s.clearAll(ctx, topics); err != nil {
			return false, err
		}
		cleared += len(topics)
		return true, nil
	})
	return cleared, forbidden, err
}

// mayClear reports whether the user may remove the retained message m. Its exchange may have been deleted.
func (a Access) mayClear(m *amqp.Message) bool {
	x := view(m.Exchange())
	return a.MayWrite(auth.Exchange, x) == nil &&
		a.User.CheckKey(auth.Write, a.VHost.Name, x, view(m.RoutingKey())) == nil
}

// clearAll removes the retained messages of topics, and waits for the commit.
func (s *Sender) clearAll(ctx context.Context, topics []string) error {
	if len(topics) == 0 {
		return nil
	}
	w := &confirmWaiter{left: len(topics), done: make(chan struct{})}
	for i, topic := range topics {
		if err := s.ClearRetained(topic, w, uint64(i)); err != nil {
			s.Flush()
			return err
		}
	}
	s.Flush()
	select {
	case <-w.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if w.refused {
		return amqp.Errorf(amqp.ResourceError, "the MQTT store of vhost '%s' cannot be written now", s.vhost.Name)
	}
	return nil
}

// eachPage passes the borrowed pages of Retained to f, until f returns false.
func (v *VHost) eachPage(ctx context.Context, filter, cursor string, f func([]RetainedMessage) (bool, error)) error {
	for ctx.Err() == nil {
		page, next, err := v.Retained(filter, cursor, system.PageBytesMax/4)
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
