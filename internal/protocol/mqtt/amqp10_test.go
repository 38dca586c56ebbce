package mqtt_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	amqp10 "github.com/Azure/go-amqp"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/warrentest"
)

// session10 begins a session of AMQP 1.0. The context limits the test's calls.
func session10(t *testing.T, n *warrentest.Node) (context.Context, *amqp10.Session) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), wait.Limit)
	t.Cleanup(cancel)
	u, _ := url.Parse(n.URL())
	nc, err := bubble.Dial(t, u.Host)
	must(t, err)
	c, err := amqp10.NewConn(ctx, nc, &amqp10.ConnOptions{SASLType: amqp10.SASLTypePlain("guest", "guest")})
	must(t, err)
	t.Cleanup(func() { c.Close() })
	s, err := c.NewSession(ctx, nil)
	must(t, err)
	return ctx, s
}

var propertyNames = map[mqttclient.Property]string{
	mqttclient.PayloadFormat: "text", mqttclient.MessageExpiry: "expiry", mqttclient.ContentType: "type",
	mqttclient.ResponseTopic: "response", mqttclient.CorrelationData: "correlation",
}

// showProperties returns "NAME=VALUE" for each property.
func showProperties(r *mqttclient.Reply) (all []string) {
	for v := range r.Properties.All() {
		value := string(v.Data)
		if v.Number > 0 {
			value = fmt.Sprint(v.Number)
		}
		all = append(all, propertyNames[v.Property]+string(v.Name)+"="+value)
	}
	return all
}

func TestFromAMQP10(t *testing.T) { bubble.Run(t, testFromAMQP10) }

func testFromAMQP10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	n := warrentest.Start(bubble.Host{TB: t}).Node(0)
	d := connect(t, n, options{})
	d.subscribe(1, "a/+")
	ctx, s := session10(t, n)
	sender, err := s.NewSender(ctx, "/exchanges/amq.topic/a.b", nil)
	must(t, err)
	type properties = amqp10.MessageProperties
	with := func(p properties) amqp10.Message { return amqp10.Message{Properties: &p} }
	application := func(value any) amqp10.Message {
		return amqp10.Message{ApplicationProperties: map[string]any{"k": value}}
	}
	long := strings.Repeat("c", 300)
	for _, c := range []struct {
		sent amqp10.Message
		want string
	}{
		{amqp10.Message{Data: [][]byte{[]byte("x"), []byte("y")}}, "a/b=xy 0"},
		{amqp10.Message{Value: "grüße"}, "a/b=grüße 0 text=1"},
		{amqp10.Message{Value: true}, "a/b=\x00\x53\x77\x41 0 type=message/vnd.rabbitmq.amqp amqp.type=amqp-1.0"},
		{amqp10.Message{Header: &amqp10.MessageHeader{Durable: true, TTL: time.Hour}},
			"a/b= 1 expiry=3600 amqp.priority=0"},
		{with(properties{ContentType: new("text/x"), MessageID: "m"}), "a/b= 0 type=text/x amqp.message_id=m"},
		{with(properties{ReplyTo: new("/exchanges/amq.topic/re.p%20ly")}), "a/b= 0 response=re/p ly"},
		{with(properties{ReplyTo: new("/exchange/amq.topic/re.ply")}), "a/b= 0 response=re/ply"},
		{with(properties{ReplyTo: new("/topic/re.ply")}), "a/b= 0 response=re/ply"},
		{with(properties{ReplyTo: new("/exchanges/amq.topic/%23")}), "a/b= 0 amqp.reply_to=/exchanges/amq.topic/%23"},
		{with(properties{ReplyTo: new("/exchanges/amq.direct/re")}), "a/b= 0 amqp.reply_to=/exchanges/amq.direct/re"},
		{with(properties{ReplyTo: new("/queues/re")}), "a/b= 0 amqp.reply_to=re"},
		{with(properties{CorrelationID: "c"}), "a/b= 0 correlation=c"},
		{with(properties{CorrelationID: long}), "a/b= 0 correlation=" + long},
		{with(properties{CorrelationID: []byte{0xff, 0}}), "a/b= 0 correlation=\xff\x00"},
		{with(properties{CorrelationID: uint64(7)}), "a/b= 0 correlation=7"},
		{with(properties{CorrelationID: amqp10.UUID{1}}),
			"a/b= 0 correlation=urn:uuid:01000000-0000-0000-0000-000000000000"},
		{application("v"), "a/b= 0 k=v"},
		{application(int8(-3)), "a/b= 0 k=-3"},
		{application(uint64(5)), "a/b= 0 k=5"},
		{application(true), "a/b= 0 k=true"},
		{application(1.5), "a/b= 0 k=1.5"},
		{application(time.Unix(1700000000, 0)), "a/b= 0 k=1700000000"},
		{application(nil), "a/b= 0 k="},
		{application([]byte{0xff}), "a/b= 0"},
		{amqp10.Message{Annotations: amqp10.Annotations{"x-a": "v"}}, "a/b= 0 x-a=v"},
		{amqp10.Message{Annotations: amqp10.Annotations{"x-a": []any{"v"}}}, "a/b= 0"},
	} {
		if c.sent.Value == nil && c.sent.Data == nil {
			c.sent.Data = [][]byte{{}}
		}
		must(t, sender.Send(ctx, &c.sent, nil))
		r := d.receive()
		if got := strings.Join(append([]string{show(r)}, showProperties(r)...), " "); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

// A client of AMQP 1.0 answers to the reply-to and with the correlation-id that it has got.
func TestRequestsToAMQP10(t *testing.T) { bubble.Run(t, testRequestsToAMQP10) }

func testRequestsToAMQP10(t *testing.T) {
	needs.Protocols(t, needs.AMQP10)
	for _, exchange := range []string{"amq.topic", "devices"} {
		n := warrentest.Start(bubble.Host{TB: t}, warrentest.Settings("mqtt.exchange = "+exchange)).Node(0)
		api(t, n, "PUT", "exchanges/%2F/devices", `{"type": "topic"}`)
		d := connect(t, n, options{})
		d.subscribe(1, "re/p ly")
		ctx, s := session10(t, n)
		receiver, err := s.NewReceiver(ctx, "/exchanges/"+exchange+"/a.*", nil)
		must(t, err)
		for data, id := range map[string]any{
			"text": "text", "\xff\x00": []byte{0xff, 0}, strings.Repeat("c", 300): strings.Repeat("c", 300),
			"urn:uuid:01000000-0000-0000-0000-000000000000": amqp10.UUID{1},
		} {
			p := message("a/b", "question", 1)
			p.Properties = mqttclient.AppendData(mqttclient.AppendData(nil, mqttclient.CorrelationData, data),
				mqttclient.ResponseTopic, "re/p ly")
			p.Properties = mqttclient.AppendData(p.Properties, mqttclient.ContentType, "text/x")
			p.Properties = mqttclient.AppendNumber(p.Properties, mqttclient.MessageExpiry, 3600)
			for _, value := range []string{"first", "second"} {
				p.Properties = mqttclient.AppendUserProperty(p.Properties, []byte("k"), []byte(value))
			}
			d.publish(p)
			m, err := receiver.Receive(ctx, nil)
			must(t, err)
			must(t, receiver.AcceptMessage(ctx, m))
			equal(t, "the request",
				[]any{string(m.GetData()), m.Header.Durable, m.Header.TTL, m.Annotations["x-routing-key"],
					*m.Properties.ContentType, m.ApplicationProperties, *m.Properties.ReplyTo},
				[]any{"question", true, time.Hour, "a.b", "text/x", "map[k:first]",
					"/exchanges/" + exchange + "/re.p%20ly"})
			equal(t, "the correlation-id", fmt.Sprintf("%#v", m.Properties.CorrelationID), fmt.Sprintf("%#v", id))
			sender, err := s.NewSender(ctx, *m.Properties.ReplyTo, nil)
			must(t, err)
			answer := amqp10.NewMessage([]byte("answer"))
			answer.Properties = &amqp10.MessageProperties{CorrelationID: m.Properties.CorrelationID}
			must(t, sender.Send(ctx, answer, nil))
			r := d.receive()
			equal(t, "the answer", []any{show(r), showProperties(r)},
				[]any{"re/p ly=answer 0", []string{"correlation=" + data}})
		}
	}
}
