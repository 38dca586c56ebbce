package amqp10

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
)

// delivered returns m, which was published to exchange with key, as a receiver gets it.
func delivered(t *testing.T, m *amqp.Message, exchange, key string, to Receiver) *Message {
	t.Helper()
	m.Address = amqp.AppendAddress(nil, exchange, key)
	var got Message
	if err := got.ParseTransfer(AppendDelivery(nil, m, History{}, to)); err != nil {
		t.Fatal(err)
	}
	return &got
}

func foreign(p amqp.Properties, body string) *amqp.Message {
	return view(amqp.AppendHeader(nil, &p, uint64(len(body))), []byte(body))
}

func shown(s Scalar) string {
	v, _ := Decode(s.Raw())
	return fmt.Sprintf("%T %[1]v", v)
}

const absent = "<nil> <nil>"

// qpid-jms drops a message whose class is no byte, or does not fit the body.
func TestJMSClassFitsTheBody(t *testing.T) {
	encodedMap := string(sectionOf(sectionValue, Map{{"a", int32(1)}}))
	for _, tt := range []struct {
		class      any
		kind, body string
		want       string
	}{
		{int32(5), "", "text", "int8 5"},
		{"5", "", "text", "int8 5"},
		{5.0, "", "text", "int8 5"},
		{"5", "", "\xff", absent},
		{"3", "", "\xff", "int8 3"},
		{"2", amqp.EncodedType, encodedMap, "int8 2"},
		{"2", "", "no map any more", absent},
		{"4", amqp.EncodedType, encodedMap, absent},
		{"1", "", "no object any more", absent},
		{"0", "", "", "int8 0"},
		{"0", "", "a body", absent},
		{"text", "", "text", absent},
		{int64(261), "", "text", absent},
	} {
		p := withHeaders(jmsBodyAnnotation, tt.class, JMSDestinationAnnotation, "0", jmsReplyToAnnotation, "1",
			amqp.DeliveryTimeHeader, "7")
		p.Flags, p.Type = p.Flags|amqp.FlagType, tt.kind
		m := delivered(t, foreign(p, tt.body), "", "q", Receiver{JMS: true})
		got := fmt.Sprint(shown(m.Annotation(jmsBodyAnnotation)), ", ", shown(m.Annotation(JMSDestinationAnnotation)),
			", ", shown(m.Annotation(jmsReplyToAnnotation)), ", ", shown(m.Annotation(amqp.DeliveryTimeHeader)))
		if want := tt.want + ", int8 0, " + absent + ", int64 7"; got != want {
			t.Errorf("%#v with %q: got %s, want %s", tt.class, tt.body, got, want)
		}
	}
}

func TestJMSDestinations(t *testing.T) {
	jms := Receiver{JMS: true, Exchange: "own"}
	for _, tt := range []struct {
		exchange, key string
		to            Receiver
		want          string
	}{
		{amqp.TopicExchange, "a.b", jms, "string a.b, int8 1"},
		{amqp.TopicExchange, "amq.dyn-1", jms, "string /exchanges/amq.topic/amq.dyn-1, int8 3"},
		{"own", "k", jms, "string /exchanges/own/k, int8 1"},
		{"other", "k", jms, absent + ", " + absent},
		{"", "q", jms, absent + ", " + absent},
		{amqp.TopicExchange, "a.b", Receiver{}, absent + ", " + absent},
	} {
		for _, m := range []*amqp.Message{foreign(amqp.Properties{}, ""), store(t, encoded(data))} {
			d := delivered(t, m, tt.exchange, tt.key, tt.to)
			if got := shown(d.Property(To)) + ", " + shown(d.Annotation(JMSDestinationAnnotation)); got != tt.want {
				t.Errorf("%s with %s: got %s, want %s", tt.exchange, tt.key, got, tt.want)
			}
		}
	}
}

// Only JMS knows that the name in its reply-to is that of a topic.
func TestReplyTopicOfJMS(t *testing.T) {
	sent := append(sectionOf(sectionAnnotations, Map{{Symbol(jmsReplyToAnnotation), int8(1)}}),
		sectionOf(sectionProperties, []any{nil, nil, nil, nil, "answers"})...)
	stored := store(t, sent)
	p, _ := amqp.ParseProperties(stored.Header)
	p.Flags &^= amqp.FlagSections
	passedOn := store(t, AppendDelivery(nil, stored, History{}, Receiver{}))
	for _, m := range []*amqp.Message{stored, foreign(p, ""), passedOn} {
		for to, want := range map[Receiver]string{{JMS: true}: "answers", {}: "/exchanges/amq.topic/answers"} {
			d := delivered(t, m, "", "q", to)
			got, _ := d.Property(ReplyTo).Text()
			if kind, _ := d.Annotation(jmsReplyToAnnotation).Int(); string(got) != want || kind != 1 {
				t.Errorf("%+v gets %s of the kind %d", to, got, kind)
			}
		}
	}
}
