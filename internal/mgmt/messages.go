package mgmt

import (
	"encoding/base64"
	"errors"
	"math"
	"net/http"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/mgmt/view"
)

// publish publishes one message to an exchange.
func (r *request) publish() error {
	exchange := r.exchangeArg("exchange")
	if _, ok := r.vhost.Table().Exchange(exchange); !ok {
		return errNoExchange
	}
	b, err := r.body(r.srv.opt.API.MaxBody)
	if err != nil {
		return err
	}
	b.need("routing_key", "properties", "payload", "payload_encoding")
	key, p, payload := b.short("routing key", b.string("routing_key", "")), b.properties(), b.payload()
	if b.err != nil {
		return b.err
	}
	if reason, _ := r.srv.opt.Broker.Alarms.Reason(); reason != "" {
		return &fault{http.StatusServiceUnavailable, "blocked", "publishers are blocked: the broker is " + reason}
	}
	routed, err := r.access().Publish(exchange, key, p, payload, r.peer())
	var refused *amqp.Error
	switch {
	case errors.As(err, &refused):
		return badRequest("%d %s", refused.Code, refused.ReplyText())
	case errors.Is(err, broker.ErrQueueFull):
		if q, ok := r.access().VHost.Table().Queue(key); ok && exchange == "" && q.Subscription {
			return badRequest("rejected Queue '%s' is a subscription: publish to its stream instead.", key)
		}
		return badRequest("rejected Unable to publish message. Check queue limits.")
	case err != nil:
		return err
	}
	return r.object(func(e *view.Encoder) { e.Bool("routed", routed) })
}

// peer returns this client's name in the firehose.
func (r *request) peer() string { return "HTTP " + r.RemoteAddr }

// properties returns the member called properties as a message's properties. Unknown names are ignored, as in RabbitMQ.
func (b *body) properties() *amqp.Properties {
	p := &amqp.Properties{}
	in := &body{}
	switch v := b.members["properties"].(type) {
	case map[string]any:
		in.members = v
	case []any: // an empty list, as RabbitMQ itself writes it
		return p
	default:
		b.fail("properties is not an object")
		return p
	}
	has := func(flag uint16, name string) bool {
		if in.members[name] == nil {
			return false
		}
		p.Flags |= flag
		return true
	}
	for _, f := range []struct {
		flag uint16
		name string
		to   *string
	}{
		{amqp.FlagContentType, "content_type", &p.ContentType},
		{amqp.FlagContentEncoding, "content_encoding", &p.ContentEncoding},
		{amqp.FlagCorrelationID, "correlation_id", &p.CorrelationID}, {amqp.FlagReplyTo, "reply_to", &p.ReplyTo},
		{amqp.FlagExpiration, "expiration", &p.Expiration}, {amqp.FlagMessageID, "message_id", &p.MessageID},
		{amqp.FlagType, "type", &p.Type}, {amqp.FlagUserID, "user_id", &p.UserID}, {amqp.FlagAppID, "app_id", &p.AppID},
		{amqp.FlagClusterID, "cluster_id", &p.ClusterID},
	} {
		if has(f.flag, f.name) {
			*f.to = in.short(f.name, in.string(f.name, ""))
		}
	}
	if has(amqp.FlagHeaders, "headers") {
		p.Headers = in.table("headers")
	}
	if has(amqp.FlagDeliveryMode, "delivery_mode") {
		p.DeliveryMode = uint8(in.between("delivery_mode", math.MaxUint8))
	}
	if has(amqp.FlagPriority, "priority") {
		p.Priority = uint8(in.between("priority", math.MaxUint8))
	}
	if has(amqp.FlagTimestamp, "timestamp") {
		p.Timestamp = amqp.Timestamp(in.between("timestamp", math.MaxInt64))
	}
	b.also(in)
	return p
}

// between returns a whole number from 0 to most.
func (b *body) between(name string, most int64) int64 {
	n := b.int(name, 0)
	if n < 0 || n > most {
		b.fail("%s is not between 0 and %d", name, most)
	}
	return n
}

var fates = map[string]inspect.AckMode{
	"ack_requeue_false": inspect.Acked, "ack_requeue_true": inspect.Requeued,
	"reject_requeue_false": inspect.Rejected, "reject_requeue_true": inspect.Requeued,
}

// get returns the first messages of a queue, and settles them as specified by ackmode. If the answer cannot be
// written, the messages return to the queue.
func (r *request) get() error {
	q, err := r.queue()
	if err != nil {
		return errNoQueue
	}
	b, err := r.body(maxBody)
	if err != nil {
		return err
	}
	b.need("ackmode", "count", "encoding")
	count, cut := b.int("count", 0), b.int("truncate", math.MaxInt64)
	ackmode, encoding := b.string("ackmode", ""), b.string("encoding", "")
	fate, known := fates[ackmode]
	switch {
	case b.err != nil:
		return b.err
	case !known:
		return badRequest("ackmode '%s' is none of "+
			"ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false", ackmode)
	case encoding != "auto" && encoding != "base64":
		return badRequest("Unsupported encoding. Please use auto or base64.")
	case cut < 0:
		return badRequest("truncate is negative")
	}
	if count < 0 {
		count = math.MaxInt32 // all, as in RabbitMQ
	}
	taken, err := inspect.Take(r.access(), q, int(min(count, math.MaxInt32)), r.messageBytesMax(), r.peer())
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.NotImplemented {
		return badRequest("%d %s", e.Code, e.Text)
	}
	if err != nil {
		return err
	}
	defer taken.Close()
	if fate == inspect.Requeued { // consumers need not wait for this client
		taken.Settle(fate)
	}
	err = list(r, view.Source[inspect.Fetched]{Items: taken.Messages, Put: func(e *view.Encoder, t inspect.Fetched) {
		putMessage(e, t, encoding == "base64", cut)
	}})
	// The client sees the end of the answer only after this function has returned, and so after the settlement.
	if err == nil && fate != inspect.Requeued && r.sent() {
		taken.Settle(fate)
	}
	return err
}

// sent flushes the answer, and reports whether all of it was written to a client that is still there.
func (r *request) sent() bool {
	return http.NewResponseController(r.out).Flush() == nil && r.Context().Err() == nil
}

func putMessage(e *view.Encoder, t inspect.Fetched, encode bool, cut int64) {
	m := t.Message
	e.Int("payload_bytes", int64(m.Size))
	e.Bool("redelivered", t.Redelivered)
	e.String("exchange", string(m.Exchange()))
	e.String("routing_key", string(m.RoutingKey()))
	e.Int("message_count", int64(t.Left))
	putContent(e, m, encode, cut)
}

func putContent(e *view.Encoder, m *amqp.Message, encode bool, cut int64) {
	if p, err := amqp.ParseProperties(m.Header); err == nil && p.Flags != 0 {
		putProperties(e, &p)
	} else if e.Array("properties") { // a quirk of RabbitMQ's
		e.End()
	}
	payload := m.AppendBody(nil)
	encode = encode || !utf8.Valid(payload)
	putPayload(e, payload[:min(int64(len(payload)), cut)], encode)
}

// putPayload writes a body, or its beginning.
func putPayload(e *view.Encoder, payload []byte, encode bool) {
	text := payload
	// Ignore up to three bytes at the end, since the last character may have been truncated.
	for n := 0; n < utf8.UTFMax-1 && len(text) > 0 && !utf8.Valid(text); n++ {
		text = text[:len(text)-1]
	}
	if encode || !utf8.Valid(text) {
		e.String("payload", base64.StdEncoding.EncodeToString(payload))
		e.String("payload_encoding", "base64")
		return
	}
	e.String("payload", string(text))
	e.String("payload_encoding", "string")
}

func putProperties(e *view.Encoder, p *amqp.Properties) {
	if !e.Object("properties") {
		return
	}
	text := func(flag uint16, name, v string) {
		if p.Flags&flag != 0 {
			e.String(name, v)
		}
	}
	number := func(flag uint16, name string, v int64) {
		if p.Flags&flag != 0 {
			e.Int(name, v)
		}
	}
	text(amqp.FlagClusterID, "cluster_id", p.ClusterID)
	text(amqp.FlagAppID, "app_id", p.AppID)
	text(amqp.FlagUserID, "user_id", p.UserID)
	text(amqp.FlagType, "type", p.Type)
	number(amqp.FlagTimestamp, "timestamp", int64(p.Timestamp))
	text(amqp.FlagMessageID, "message_id", p.MessageID)
	text(amqp.FlagExpiration, "expiration", p.Expiration)
	text(amqp.FlagReplyTo, "reply_to", p.ReplyTo)
	text(amqp.FlagCorrelationID, "correlation_id", p.CorrelationID)
	number(amqp.FlagPriority, "priority", int64(p.Priority))
	number(amqp.FlagDeliveryMode, "delivery_mode", int64(p.DeliveryMode))
	if p.Flags&amqp.FlagHeaders != 0 {
		e.Table("headers", p.Headers)
	}
	text(amqp.FlagContentEncoding, "content_encoding", p.ContentEncoding)
	text(amqp.FlagContentType, "content_type", p.ContentType)
	e.End()
}
