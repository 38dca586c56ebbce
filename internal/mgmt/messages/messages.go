package messages

import (
	"cmp"
	"encoding/base64"
	"errors"
	"math"
	"net/http"
	"unicode/utf8"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/admission"
	"github.com/warrenmq/warren/internal/broker/inspect"
	"github.com/warrenmq/warren/internal/broker/topic"
	"github.com/warrenmq/warren/internal/broker/totals"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/view"
	"github.com/warrenmq/warren/internal/observability/stats"
)

// publish publishes one message to an exchange.
func publish(r *rest.Request) error {
	exchange := r.ExchangeParam("exchange")
	if _, ok := r.VHost.Table().Exchange(exchange); !ok {
		return rest.ErrNoExchange
	}
	b := r.ReadLargeJSON()
	b.Require("routing_key", "properties", "payload", "payload_encoding")
	key, p, payload := b.ShortString("routing key", b.String("routing_key", "")), b.Properties(), PayloadMember(b)
	if b.Err != nil {
		return b.Err
	}
	m := amqp.Compose(exchange, key, p, payload)
	defer m.Release(1)
	return Publish(r, m)
}

// publishToTopic publishes one message with a key to a topic.
func publishToTopic(r *rest.Request, t *topic.Topic) error {
	b := r.ReadLargeJSON()
	b.Only("key", "properties", "payload", "payload_encoding")
	b.Require("properties", "payload", "payload_encoding")
	key, p, payload := b.ShortString("key", b.String("key", "")), b.Properties(), PayloadMember(b)
	if b.Err != nil {
		return b.Err
	}
	if key != "" {
		p.Flags, p.Headers = p.Flags|amqp.FlagHeaders, p.Headers.With(amqp.KeyHeader, key)
	}
	exchange := t.Name
	if !t.IsSuperStream() {
		exchange, key = "", t.Name
	}
	m := amqp.Compose(exchange, key, p, payload)
	defer m.Release(1)
	return Publish(r, m)
}

// Publish publishes the borrowed message m, waits for its confirm, and responds with whether it was routed.
func Publish(r *rest.Request, m *amqp.Message) error {
	routed, err := r.Access().PublishMessage(r.Context(), m, r.ClientName())
	if err == nil {
		r.VHost.Totals.SumFor(r.Broker().Totals.Protocol(totals.LabelHTTP), &stats.Values{stats.Publish: 1})
	}
	exchange, key := string(m.Exchange()), string(m.RoutingKey())
	var refused *amqp.Error
	switch wait, waits := err.(*admission.Wait); {
	case waits && wait.Alarm != "":
		return rest.NewError(http.StatusServiceUnavailable, "blocked",
			"publishers are blocked: the broker is "+wait.Alarm)
	case errors.As(err, &refused):
		return rest.BadRequest("%d %s", refused.Code, refused.ReplyText())
	case errors.Is(err, broker.ErrQueueFull):
		if q, ok := r.Access().VHost.Table().Queue(key); ok && exchange == "" && q.Subscription {
			return rest.BadRequest("rejected Queue '%s' is a subscription: publish to its stream instead.", key)
		}
		return rest.BadRequest("rejected Unable to publish message. Check queue limits.")
	case err != nil:
		return err
	}
	return r.WriteObject(func(e *view.Encoder) { e.Bool("routed", routed) })
}

var ackModes = map[string]inspect.AckMode{
	"ack_requeue_false": inspect.Acked, "ack_requeue_true": inspect.Requeued,
	"reject_requeue_false": inspect.Rejected, "reject_requeue_true": inspect.Requeued,
}

// getMessages returns the first messages of a queue, and settles the messages as specified by ackmode. If the response
// cannot be written, the messages return to the queue.
func getMessages(r *rest.Request) error {
	if _, err := r.Queue(); err != nil {
		return rest.ErrNoQueue
	}
	q, err := r.QueueOrPart()
	if err != nil {
		return err
	}
	b := r.ReadJSON()
	b.Require("ackmode", "count", "encoding")
	count, truncate := b.Int("count", 0), b.Int("truncate", math.MaxInt64)
	ackmode, encoding := b.String("ackmode", ""), b.String("encoding", "")
	mode, known := ackModes[ackmode]
	switch {
	case b.Err != nil:
		return b.Err
	case !known:
		return rest.BadRequest("ackmode '%s' is none of "+
			"ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false", ackmode)
	case encoding != "auto" && encoding != "base64":
		return rest.BadRequest("Unsupported encoding. Please use auto or base64.")
	case truncate < 0:
		return rest.BadRequest("truncate is negative")
	}
	if count < 0 {
		count = math.MaxInt32 // all, as in RabbitMQ
	}
	taken, err := take(r, q, int(min(count, math.MaxInt32)), mode)
	if e, ok := err.(*amqp.Error); ok && e.Code == amqp.NotImplemented {
		return rest.BadRequest("%d %s", e.Code, e.Text)
	}
	if err != nil {
		return err
	}
	defer taken.Close()
	if mode == inspect.Requeued { // consumers need not wait for this client
		taken.Settle(mode)
	}
	err = rest.WriteList(r, view.Source[inspect.Fetched]{
		Items: taken.Messages,
		Put: func(e *view.Encoder, t inspect.Fetched) {
			writeMessage(e, t, encoding == "base64", truncate)
		},
	})
	// The client sees the end of the response only after this function has returned, and so after the settlement.
	if err == nil && mode != inspect.Requeued && sent(r) {
		taken.Settle(mode)
	}
	return err
}

// take takes up to count messages from q. Messages that do not return to the queue count as deliveries for quotas.
func take(r *rest.Request, q *broker.Queue, count int, mode inspect.AckMode) (taken *inspect.Taken, err error) {
	get := func(most int) int {
		taken, err = inspect.Take(r.Access(), q, min(count, most), MessageBytesMax(r), r.ClientName())
		if err != nil {
			return 0
		}
		return len(taken.Messages)
	}
	if mode == inspect.Requeued {
		get(count)
	} else if !r.Access().PaceGet(r.Context().Done(), nil, q, get) {
		return nil, r.Context().Err()
	}
	return taken, err
}

func writeMessage(e *view.Encoder, t inspect.Fetched, encode bool, truncate int64) {
	m := t.Message
	e.Int("payload_bytes", int64(m.Size))
	e.Bool("redelivered", t.Redelivered)
	e.String("exchange", string(m.Exchange()))
	e.String("routing_key", string(m.RoutingKey()))
	e.Int("message_count", int64(t.Left))
	WriteContent(e, m, encode, truncate)
}

// sectionBytesMax limits each section of AMQP 1.0 that an answer shows.
const sectionBytesMax = 64 << 10

func WriteContent(e *view.Encoder, m *amqp.Message, encode bool, truncate int64) {
	if p, err := amqp.ParseProperties(m.Header); err == nil && p.Flags&^amqp.FlagSections != 0 {
		writeProperties(e, &p)
	} else {
		e.EmptyArrays("properties") // a quirk of RabbitMQ's
	}
	if sections := amqp10.Inspect(m.Header, sectionBytesMax); sections != nil { // Warren's own
		e.AMQP10("amqp10", sections)
	}
	payload := m.AppendBody(nil)
	encode = encode || !utf8.Valid(payload)
	writePayload(e, payload[:min(int64(len(payload)), truncate)], encode)
}

// writePayload writes a body, or its beginning.
func writePayload(e *view.Encoder, payload []byte, encode bool) {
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

func writeProperties(e *view.Encoder, p *amqp.Properties) {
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

// MessageBytesMax returns the limit for the messages in a response, in bytes. The message that exceeds the limit is
// still returned.
func MessageBytesMax(r *rest.Request) int64 {
	const most = 32 << 20
	return min(cmp.Or(r.Broker().Pools.Watermark()/32, most), most)
}

// PayloadMember parses a message's body.
func PayloadMember(b *rest.Body) []byte {
	payload := []byte(b.String("payload", ""))
	switch encoding := b.String("payload_encoding", ""); encoding {
	case "string":
	case "base64":
		decoded, err := base64.StdEncoding.DecodeString(string(payload))
		if err != nil {
			b.Fail("the payload is not base64")
		}
		return decoded
	default:
		b.Fail("payload_encoding '%s' is neither string nor base64", encoding)
	}
	return payload
}

// sent flushes the response, and reports whether the whole response was written to a client that is still there.
func sent(r *rest.Request) bool { return r.Flush() == nil && r.Context().Err() == nil }
