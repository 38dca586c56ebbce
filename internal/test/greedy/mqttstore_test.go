package greedy

import (
	"errors"
	"io"
	"strings"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/mqttclient"
)

// connectDevice opens an MQTT connection, and waits for the CONNACK. The result has failed after a refusal.
func (t *tenant) connectDevice(o mqttclient.Options) (*socket, *mqttclient.Client) {
	s := t.dial(t.mqtt)
	o.User, o.Password = "tenant:tenant", "tenant"
	s.out = o.Packet()
	if !s.flush() {
		return s, nil
	}
	c := mqttclient.New(s, mqttclient.V5)
	if connack, err := c.Next(); s.check(err) && connack.Code().Failed() {
		s.check(errors.New("refused"))
	}
	return s, c
}

// retainMessages retains a message for ever new topics.
func retainMessages(t *tenant) {
	t.repeat(func() bool {
		s, _ := t.connectDevice(mqttclient.Options{})
		s.discard()
		for s.flush() {
			for range 1000 {
				p := mqttclient.Publish{Topic: []byte("tenant/" + t.name()), Retain: true}
				s.out = append(p.AppendHead(s.out, mqttclient.V5, 200), make([]byte, 200)...)
			}
		}
		return false
	})
}

// leaveWills leaves large wills behind, which wait for a day.
func leaveWills(t *tenant) {
	const seconds = uint32(day / 1000)
	will := &mqttclient.Publish{Topic: []byte("will"), Payload: make([]byte, 60<<10)}
	will.Properties = mqttclient.AppendNumber(nil, mqttclient.WillDelay, seconds)
	t.repeat(func() bool {
		s, _ := t.connectDevice(mqttclient.Options{ClientID: t.name(), Expiry: seconds, Will: will})
		return !s.failed && s.Close() == nil
	})
}

// fanOutWills lets thousands of clients fail at once, whose wills each go to thousands of queues. The clients then
// return, which publishes their wills out of turn.
func fanOutWills(t *tenant) {
	t.wideFanout(3000, "fanout", nil)
	c := t.connect()
	c.send(1, &amqp.ExchangeBind{Destination: "x", Source: "amq.topic", RoutingKey: "#", NoWait: true})
	c.sync(1)
	will, clientIDs := &mqttclient.Publish{Topic: []byte("will"), QoS: 1}, t.names(2000)
	t.repeat(func() bool {
		var peers []mqttPeer
		for _, id := range clientIDs {
			peers = append(peers, t.connectMQTT(mqttclient.Options{ClientID: id, Will: will}))
		}
		for _, p := range peers {
			p.check(io.EOF)
		}
		return true
	})
}

// fillSessions gives ever new persistent sessions the same shared subscriptions, each of which is an entry.
func fillSessions(t *tenant) {
	var filters []string
	for _, name := range t.names(200) {
		filters = append(filters, "$share/"+name+"/"+strings.Repeat("f", 200))
	}
	t.repeat(func() bool {
		s, c := t.connectDevice(mqttclient.Options{ClientID: t.name(), Expiry: uint32(day / 1000)})
		if s.failed || !s.check(c.Subscribe(1, nil, filters...)) {
			return false
		}
		_, err := c.Next()
		return s.check(err) && s.Close() == nil
	})
}

var mqttStoreCases = []greedyCase{
	{"unreleased packet ids of MQTT", "", keepPacketIDs},
	{"retained messages", "warren.budget.retained", retainMessages},
	{"wills", "", leaveWills},
	{"entries of MQTT sessions", "", fillSessions},
}
