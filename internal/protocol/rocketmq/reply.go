package rocketmq

import (
	"context"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/recordbatch"
)

// The broker reaches a client on any node by direct reply-to. A request gets its connection's address in place of the
// client id, which a replier copies into its reply. So requesters and repliers may speak any protocol.

// addresses has the names under which a connection takes direct replies; "" until they are needed.
type addresses struct {
	replies string // any reader of a request learns it
	notices string // only the coordinator learns it
}

func (a *addresses) close(b *broker.Broker) {
	for _, name := range []string{a.replies, a.notices} {
		b.Replies.Close(name)
	}
}

func (c *conn) replyAddress() string {
	if c.addresses.replies == "" {
		c.addresses.replies = c.srv.Broker.Replies.Open((*requester)(c))
	}
	return c.addresses.replies
}

func (c *conn) noticeAddress() string {
	if c.addresses.notices == "" {
		c.addresses.notices = c.srv.Broker.Replies.Open((*groupMember)(c))
	}
	return c.addresses.notices
}

// reply publishes a reply to the address of its request, as a client of AMQP would.
func (c *conn) reply(r *command) error {
	var s sending
	defer s.release()
	if err := c.parseSend(r, &s); err != nil {
		return err
	}
	address := s.properties.get(replyToProperty)
	if address == "" || len(address) > amqp.ShortMax {
		return refusef(illegalMessage, "a reply needs the property %s of its request", replyToProperty)
	}
	var record recordbatch.Record
	if err := s.toRecord(&record, func([]byte) []byte { return nil }); err != nil {
		return err
	}
	m := composeFor(address, record)
	defer m.Release(1)
	ctx, cancel := context.WithTimeout(c.life, sendTimeout)
	defer cancel()
	c.flush()
	switch routed, err := c.Access().PublishMessage(ctx, m, c.Name()); {
	case err != nil:
		return err
	case !routed:
		return refusef(systemError, "nobody waits for the reply any more")
	}
	id := (&place{host: c.host}).appendID(nil)
	c.answer(r.call, success, nil, text("msgId", string(id)), number("queueId", 0), number("queueOffset", 0))
	return nil
}

// A requester is a connection as the reply.Replier for the replies to its requests.
type requester conn

// Reply implements reply.Replier.
func (c *requester) Reply(from *amqp.Message) {
	now := clock.Millis()
	m := messageOf(from, now)
	(*conn)(c).tell(pushReplyRequest, m.body,
		text("producerGroup", ""), text("topic", clusterName+replySuffix), text("defaultTopic", defaultTopic),
		number("defaultTopicQueueNums", 1), number("queueId", 0), number("sysFlag", 0), number("flag", int64(m.flag)),
		text("properties", string(m.properties)), number("reconsumeTimes", 0),
		text("bornHost", storeHost{}.String()), number("bornTimestamp", m.born),
		text("storeHost", c.host.String()), number("storeTimestamp", now))
}

// A groupMember is a connection as the reply.Replier for the coordinator: see groups.Member.
type groupMember conn

// Reply implements reply.Replier.
func (c *groupMember) Reply(from *amqp.Message) {
	id := amqp.Headers(from.Header).Text(amqp.TransactionHeader, nil)
	if len(id) == 0 {
		(*conn)(c).tell(groupChangedRequest, nil, text("consumerGroup", string(from.WholeBody())))
		return
	}
	now := clock.Millis()
	m := messageOf(from, now)
	at := place{
		topic: m.properties.get(realTopicProperty), index: int32(numberIn([]byte(m.properties.get(realQueueProperty)))),
		time: now, host: c.host,
	}
	(*conn)(c).tell(checkTransactionRequest, m.appendEncoded(nil, &at),
		text("topic", at.topic), text("transactionId", string(id)), text("msgId", string(id)),
		text("offsetMsgId", string(at.appendID(nil))), number("commitLogOffset", 0), number("tranStateTableOffset", 0))
}
