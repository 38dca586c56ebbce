package amqp_test

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "amqp")
	g.Constants("annotation types", amqp.AnnotationTrace, amqp.AnnotationUser, amqp.AnnotationIdempotencyKey,
		amqp.AnnotationBCC, amqp.AnnotationCommit, amqp.AnnotationSessionKey, amqp.AnnotationPacket,
		amqp.AnnotationRestored, amqp.AnnotationMQTT, amqp.AnnotationSTOMP, amqp.AnnotationPublished,
		amqp.AnnotationCheckQueue)
	m := amqp.Compose("exchange", "key", &amqp.Properties{}, nil)
	defer m.Release(1)
	m.SetTrace("trace")
	m.SetUser(amqp.NewUserID("user"))
	g.Bytes("address", m.Address)
	formats.Check(g, "annotations", m.Annotations().WithBCC([]string{"a", "b"}),
		func(a *amqp.Annotations) []byte { return a.Append(nil) }, amqp.ParseAnnotations)

	table := amqp.Table{{Name: "all", Value: amqp.Array{nil, true, int8(-1), uint8(2), int16(-3), uint16(4), int32(-5),
		uint32(6), int64(-7), float32(8), 9.0, "text", []byte("bytes"), amqp.Timestamp(10),
		amqp.Decimal{Scale: 11, Value: 12}, amqp.Table{{Name: "a", Value: "b"}}}}}
	formats.Check(g, "content header", amqp.Properties{Flags: 0xfffe, ContentType: "type", ContentEncoding: "encoding",
		Headers: table, DeliveryMode: 2, Priority: 3, CorrelationID: "correlation", ReplyTo: "reply", Expiration: "4",
		MessageID: "id", Timestamp: 5, Type: "kind", UserID: "user", AppID: "app", ClusterID: "cluster", Sections: "s"},
		func(p *amqp.Properties) []byte { return amqp.AppendHeader(nil, p, 6) }, amqp.ParseProperties)
}
