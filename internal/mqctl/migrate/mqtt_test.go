package migrate_test

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/linktest"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// A device is a client of MQTT.
type device struct {
	*mqttclient.Client
	site    *linktest.Site
	present bool
}

func connect(s *linktest.Site, o mqttclient.Options) device {
	s.T.Helper()
	o.User, o.Password = s.VHost+":guest", "guest"
	c, connack, err := mqttclient.Dial(s.MQTT, o)
	s.Must(err)
	s.T.Cleanup(func() { c.Close() })
	if connack.Code() != mqttclient.Success {
		s.T.Fatalf("%s is refused: %v", o.ClientID, connack.Code())
	}
	return device{c, s, connack.SessionPresent}
}

// answer returns the next packet, unless err, the result of a request, is an error.
func (d device) answer(err error) *mqttclient.Reply {
	d.site.T.Helper()
	d.site.Must(err)
	r, err := d.Next()
	d.site.Must(err)
	return r
}

func (d device) publish(topic string, retain bool, properties []byte) mqttclient.Code {
	p := mqttclient.Publish{Topic: []byte(topic), QoS: 1, ID: 1, Retain: retain, Properties: properties}
	p.Payload = []byte("x")
	return d.answer(d.Publish(p)).Code()
}

// gets requires the topic, the QoS, the flag and the properties of the next message.
func (d device) gets(want string) {
	d.site.T.Helper()
	r := d.answer(nil)
	var properties []string
	for v := range r.Properties.All() {
		if v.Property == mqttclient.SubscriptionID {
			properties = append(properties, fmt.Sprint(" ", v.Number))
		} else if string(v.Name) != "x-delivery-count" { // from a quorum queue
			properties = append(properties, fmt.Sprintf(" %s=%q", v.Name, v.Data))
		}
	}
	slices.Sort(properties)
	got := fmt.Sprintf("%s %d %v%s", r.Topic, r.QoS, r.Retain, strings.Join(properties, ""))
	if got != want {
		d.site.T.Errorf("a device gets %s, want %s", got, want)
	}
	if r.QoS > 0 {
		d.site.Must(d.Ack(mqttclient.TypePuback, r.ID, 0))
	}
}

// subscribeDurably makes or resumes a durable subscription of STOMP, and returns the first frame after CONNECTED.
func subscribeDurably(s *linktest.Site, further string) string {
	c, err := net.Dial("tcp", s.STOMP)
	s.Must(err)
	defer c.Close()
	c.SetDeadline(time.Now().Add(wait.Limit))
	in := bufio.NewReader(c)
	ask := func(frame string) string {
		fmt.Fprint(c, frame, "\n\x00")
		answer, err := in.ReadString(0)
		s.Must(err)
		return answer
	}
	ask("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\nhost:" + s.VHost + "\n")
	first := ask("SUBSCRIBE\ndestination:/topic/a.*\nid:app\ndurable:true\nauto-delete:false\n" + further)
	ask("DISCONNECT\nreceipt:1\n")
	return first
}

// sessions migrates the sessions of MQTT 3 and 5, and a durable subscription of STOMP.
func (b bench) sessions(t *testing.T) {
	needs.Protocols(t, needs.MQTT, needs.STOMP)
	if b.old.MQTT == "" {
		t.Skip("needs a RabbitMQ with MQTT and STOMP")
	}
	vhost := fmt.Sprint("devices", time.Now().UnixNano())
	old := b.old.In(t, vhost)
	mqtt, stomp := freeport.Addr(), freeport.Addr()
	here := linktest.Start(t, "here", "mqtt.listeners.tcp.1", mqtt, "stomp.listeners.tcp.1", stomp)
	here.MQTT, here.STOMP, here.VHost = mqtt, stomp, vhost
	five := mqttclient.Options{ClientID: "five", Resume: true, Expiry: 3600}
	three := mqttclient.Options{ClientID: "three", Resume: true, Version: mqttclient.V311}
	id := func(n uint32) []byte { return mqttclient.AppendNumber(nil, mqttclient.SubscriptionID, n) }

	withWill := five
	withWill.Will = &mqttclient.Publish{Topic: []byte("gone"),
		Properties: mqttclient.AppendNumber(nil, mqttclient.WillDelay, 3000)}
	d := connect(old, withWill)
	d.answer(d.Subscribe(1|mqttclient.NoLocal|mqttclient.RetainAsPublished|mqttclient.RetainedNever, id(300), "a/+"))
	d.answer(d.Subscribe(0, nil, "low/#", "$share/g/s"))
	d.answer(d.Subscribe(1, id(1<<20), "high"))
	d.Close()
	wait.Until(t, "the will waits", func() bool { return old.Ready("mqtt-will-five") == 1 })
	d = connect(old, three)
	d.answer(d.Subscribe(1, nil, "a/#"))
	old.Must(d.Disconnect(0, nil))
	subscribeDurably(old, "receipt:0\n")
	clean := connect(old, mqttclient.Options{ClientID: "clean"})
	clean.answer(clean.Subscribe(0, nil, "other"))
	request := mqttclient.AppendData(mqttclient.AppendData(nil, mqttclient.CorrelationData, "\xff"),
		mqttclient.ResponseTopic, "re/ply")
	clean.publish("a/b", false, mqttclient.AppendUserProperty(request, []byte("k"), []byte("v")))
	clean.publish("low/x", false, nil)

	m, said, end := ends{guestAt + address(old), old.Addr, guestAt + address(here), vhost}.migration()
	defer end()
	for range 2 {
		if err := m.From(t.Context()); err != nil {
			t.Fatalf("%v\n%s", err, said)
		}
	}
	for line, want := range map[string]bool{
		"subscription '$share.g.s' of MQTT client 'five'": true, "the retained messages of MQTT": true,
		"definitions: all are there": true, "subscription 'high' of MQTT client 'five'": !old.IsRabbitMQ4(),
	} {
		if strings.Contains(said.String(), line) != want {
			t.Errorf("the report has %q: %v\n%s", line, !want, said)
		}
	}
	if here.Ready("mqtt-will-five") >= 0 || here.Ready("mqtt-subscription-cleanqos0") >= 0 {
		t.Error("a will or a clean session has come along")
	}

	if got := subscribeDurably(here, ""); !strings.Contains(got, "\ndestination:/topic/a.b\n") {
		t.Errorf("the subscriber of STOMP gets %q", got)
	}
	d3, d5 := connect(here, three), connect(here, five)
	if !d3.present || !d5.present {
		t.Fatalf("sessions are present: %v %v", d3.present, d5.present)
	}
	d3.gets("a/b 1 false")
	d5.gets(`a/b 1 false 300 ="\xff" ="re/ply" k="v"`)
	d5.gets("low/x 0 false")
	d5.publish("a/own", false, nil)
	other := connect(here, mqttclient.Options{ClientID: "other"})
	other.publish("a/new", true, nil)
	d5.gets("a/new 1 true 300")
	d5.answer(d5.Unsubscribe("a/+", "high", "low/#"))
	var left []struct{ Source string }
	bindings := linktest.Path("queues", vhost, "mqtt-subscription-fiveqos1", "bindings")
	here.Must(here.API.Get(t.Context(), bindings, &left))
	if len(left) != 1 { // of the default exchange
		t.Errorf("after UNSUBSCRIBE there are the bindings %v", left)
	}
}
