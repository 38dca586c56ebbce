package node

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/node/member"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// subscriber connects a client, which subscribes to the topic t unless qos is negative.
func subscriber(t *testing.T, n *Node, o mqttclient.Options, qos int) *mqttclient.Client {
	t.Helper()
	c, _, err := mqttclient.DialWith(bubble.Dialer(t), listener(t, n, "mqtt"), o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	if qos >= 0 {
		must(t, c.Subscribe(mqttclient.SubscriptionOptions(qos), nil, "t"))
		nextPacket(t, c, mqttclient.TypeSuback, "")
	}
	return c
}

func nextPacket(t *testing.T, c *mqttclient.Client, typ mqttclient.Type, payload string) *mqttclient.Reply {
	t.Helper()
	r, err := c.Next()
	if err != nil || r.Type != typ || r.Code().Failed() || string(r.Payload) != payload {
		t.Fatalf("got %+v, %v; want %v with %q", r, err, typ, payload)
	}
	return r
}

// Messages with QoS 0 reach a connected persistent session without a write on any node, and keep their place behind
// the stored messages.
func TestQoS0IsNotStored(t *testing.T) { bubble.Run(t, testQoS0IsNotStored) }

func testQoS0IsNotStored(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	nodes := several(t, 3, withMQTT)
	written := func() (messages uint64) {
		for _, n := range nodes {
			messages += n.store.Stats().Messages
		}
		return messages
	}
	publisher := subscriber(t, nodes[1], mqttclient.Options{}, -1)
	publish := func(qos uint8, payload string) {
		must(t, publisher.Publish(mqttclient.Publish{Topic: []byte("t"), QoS: qos, ID: 1, Payload: []byte(payload)}))
	}
	for qos := range 2 {
		device := subscriber(t, nodes[0], mqttclient.Options{ClientID: fmt.Sprint(qos), Resume: true, Expiry: 60}, qos)
		publish(1, "stored")
		publish(0, "behind")
		if r := nextPacket(t, device, mqttclient.TypePublish, "stored"); r.QoS > 0 {
			must(t, device.Ack(mqttclient.TypePuback, r.ID, mqttclient.Success))
		}
		nextPacket(t, device, mqttclient.TypePublish, "behind")
		nextPacket(t, publisher, mqttclient.TypePuback, "")

		before := written()
		for i := range 50 {
			publish(0, fmt.Sprint(i))
			nextPacket(t, device, mqttclient.TypePublish, fmt.Sprint(i))
		}
		if n := written() - before; n > 10 { // the last mirror may be late with the messages above
			t.Errorf("a subscription with QoS %d has made the nodes write %d messages", qos, n)
		}
		must(t, device.Unsubscribe("t"))
		nextPacket(t, device, mqttclient.TypeUnsuback, "")
	}
}

// A message for clean sessions crosses to their node once: no proxy of their queues sees it.
func TestBroadcastCrossesOnce(t *testing.T) { bubble.Run(t, testBroadcastCrossesOnce) }

func testBroadcastCrossesOnce(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	nodes := several(t, 3, withMQTT)
	var fleet []*mqttclient.Client
	for i := range 30 {
		fleet = append(fleet, subscriber(t, nodes[i%3], mqttclient.Options{ClientID: fmt.Sprint(i)}, i%2))
	}
	v, err := nodes[0].broker.VHost("/")
	must(t, err)
	for q := range v.QueueParts() {
		if q.Config().Exclusive && !q.Leads() {
			q.Stop()
		}
	}
	publisher := subscriber(t, nodes[0], mqttclient.Options{}, -1)
	for i := range 4 {
		m := mqttclient.Publish{Topic: []byte("t"), QoS: uint8(i % 2), ID: uint16(i), Payload: fmt.Append(nil, i)}
		must(t, publisher.Publish(m))
	}
	for i := range 4 {
		for _, c := range fleet {
			nextPacket(t, c, mqttclient.TypePublish, fmt.Sprint(i))
		}
	}
	nextPacket(t, publisher, mqttclient.TypePuback, "")
	nextPacket(t, publisher, mqttclient.TypePuback, "")
}

// The queue of a session is not moved for balance away from the node that has its client.
func TestSessionStaysWithClient(t *testing.T) { bubble.Run(t, testSessionStaysWithClient) }

func testSessionStaysWithClient(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	nodes, o := several(t, 3, withMQTT), mqttclient.Options{ClientID: "device", Resume: true, Expiry: 60}
	subscriber(t, nodes[0], o, 1)
	q, err := rootVHost(t, nodes[0]).Queue("mqtt-subscription-deviceqos1", nil)
	must(t, err)
	wait.Until(t, "the queue is in use", func() bool { return member.InUse(q) })
	subscriber(t, nodes[1], o, 1)
	wait.Until(t, "it is free with its client on another node", func() bool {
		return q.StatsSnapshot().Consumers == 1 && !member.InUse(q)
	})
}
