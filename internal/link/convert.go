package link

import (
	"maps"
	"slices"
	"time"

	client "github.com/rabbitmq/amqp091-go"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/amqp/amqp10"
)

// Package amqp10 converts between the encodings of both protocols. This file only translates between the content
// header and the types of the client library.

// Decode returns a delivery of a Receiver as a consumer of AMQP 0-9-1 would get the message from Warren.
func Decode(d *client.Delivery) client.Delivery {
	var m amqp10.Message
	m.ParseTransfer(d.Body) // the Receiver has checked the message
	p, _ := amqp.ParseProperties(m.AppendStoredHeader(nil, nil))
	exchange, key := amqp.SplitAddress(m.AppendAddress(nil, ""))
	out := client.Delivery{
		Exchange: string(exchange), RoutingKey: string(key), DeliveryTag: d.DeliveryTag, Redelivered: d.Redelivered,
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, DeliveryMode: p.DeliveryMode,
		Priority: p.Priority, CorrelationId: p.CorrelationID, ReplyTo: p.ReplyTo, Expiration: p.Expiration,
		MessageId: p.MessageID, Type: p.Type, UserId: p.UserID, AppId: p.AppID,
		Body: m.AppendBody(make([]byte, 0, m.BodySize())),
	}
	if p.Flags&amqp.FlagTimestamp != 0 {
		out.Timestamp = time.Unix(int64(p.Timestamp), 0)
	}
	if len(p.Headers) > 0 {
		out.Headers = clientValue(p.Headers).(client.Table)
	}
	return out
}

// clientValue returns a field value with the types of the client library.
func clientValue(v any) any {
	switch v := v.(type) {
	case amqp.Table:
		t := make(client.Table, len(v))
		for _, f := range slices.Backward(v) { // the first field of a name counts
			t[f.Name] = clientValue(f.Value)
		}
		return t
	case amqp.Array:
		a := make([]any, len(v))
		for i := range v {
			a[i] = clientValue(v[i])
		}
		return a
	case amqp.Timestamp:
		return time.Unix(int64(v), 0)
	}
	return v
}

// Encode returns a delivery of AMQP 0-9-1 as a receiver of AMQP 1.0 would get the message from Warren.
func Encode(d *client.Delivery) []byte {
	p := amqp.Properties{
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, Headers: ownValue(d.Headers).(amqp.Table),
		DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationID: d.CorrelationId, ReplyTo: d.ReplyTo,
		Expiration: d.Expiration, MessageID: d.MessageId, Timestamp: amqp.Timestamp(d.Timestamp.Unix()), Type: d.Type,
		UserID: d.UserId, AppID: d.AppId,
	}
	for i, present := range [...]bool{ // in the order of the flags
		d.ContentType != "", d.ContentEncoding != "", len(d.Headers) > 0, d.DeliveryMode != 0, d.Priority != 0,
		d.CorrelationId != "", d.ReplyTo != "", d.Expiration != "", d.MessageId != "", !d.Timestamp.IsZero(),
		d.Type != "", d.UserId != "", d.AppId != "",
	} {
		if present {
			p.Flags |= amqp.FlagContentType >> i
		}
	}
	m := amqp.Message{
		Address: amqp.AppendAddress(nil, d.Exchange, d.RoutingKey),
		Header:  amqp.AppendHeader(nil, &p, uint64(len(d.Body))), Body: d.Body, Size: len(d.Body),
	}
	return amqp10.AppendDelivery(nil, &m, amqp10.History{}, amqp10.Receiver{})
}

// ownValue is the reverse of clientValue.
func ownValue(v any) any {
	switch v := v.(type) {
	case client.Table:
		t := make(amqp.Table, 0, len(v))
		for _, name := range slices.Sorted(maps.Keys(v)) {
			t = append(t, amqp.Field{Name: name, Value: ownValue(v[name])})
		}
		return t
	case []any:
		a := make(amqp.Array, len(v))
		for i := range v {
			a[i] = ownValue(v[i])
		}
		return a
	case time.Time:
		return amqp.Timestamp(v.Unix())
	case client.Decimal:
		return amqp.Decimal(v)
	}
	return v
}
