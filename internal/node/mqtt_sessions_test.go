package node

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
	"github.com/warrenmq/warren/mirror"
)

// A persistent session begins while a node is down, moves between the nodes, and outlives the node where it began.
func TestMQTTSessionMovesBetweenNodes(t *testing.T) {
	bubble.Run(t, testMQTTSessionMovesBetweenNodes)
}

func testMQTTSessionMovesBetweenNodes(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	nodes := several(t, 3, withMQTT)
	connect := func(n *Node, o mqttclient.Options) *mqttclient.Client {
		t.Helper()
		c, connack, err := mqttclient.DialWith(bubble.Dialer(t), listener(t, n, "mqtt"), o)
		must(t, err)
		t.Cleanup(func() { c.Close() })
		if connack.Code() != mqttclient.Success {
			t.Fatalf("%s answers %+v", n.Name(), connack)
		}
		return c
	}
	expect := func(c *mqttclient.Client, typ mqttclient.Type, code mqttclient.Code, payload string) {
		t.Helper()
		if r, err := c.Next(); err != nil || r.Type != typ || r.Code() != code || string(r.Payload) != payload {
			t.Fatalf("got %+v, %v; want %v with %v and %q", r, err, typ, code, payload)
		}
	}
	device := mqttclient.Options{ClientID: "d", Resume: true, Expiry: 3600}

	must(t, nodes[2].StopApp())
	first := connect(nodes[0], device)
	must(t, first.Subscribe(1, nil, "t"))
	expect(first, mqttclient.TypeSuback, 1, "")
	publisher := connect(nodes[1], mqttclient.Options{})
	must(t, publisher.Publish(mqttclient.Publish{Topic: []byte("t"), QoS: 1, ID: 1, Payload: []byte("m")}))
	expect(publisher, mqttclient.TypePuback, mqttclient.Success, "")
	expect(first, mqttclient.TypePublish, mqttclient.Success, "m")

	must(t, nodes[2].StartApp())
	m := nodes[1].member.Load()
	v, err := nodes[1].broker.VHost("/")
	must(t, err)
	q, err := v.Queue("mqtt-subscription-dqos1", nil)
	must(t, err)
	wait.UntilNil(t, "the returned node has the queue", func() error {
		if d := m.Group.Decision(mirror.GroupID(q.Number())); len(d.InSync) < 3 {
			return fmt.Errorf("the queue is on %v", d.InSync)
		}
		return nil
	})
	second := connect(nodes[2], device)
	expect(first, mqttclient.TypeDisconnect, mqttclient.SessionTakenOver, "")
	expect(second, mqttclient.TypePublish, mqttclient.Success, "m")

	must(t, nodes[0].StopApp())
	expect(connect(nodes[1], device), mqttclient.TypePublish, mqttclient.Success, "m")
}
