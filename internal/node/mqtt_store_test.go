package node

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/mqttclient"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

// retain stores retained messages whose topics are their bodies.
func retain(t *testing.T, n *Node, topics ...string) {
	t.Helper()
	c, _, err := mqttclient.DialWith(bubble.Dialer(t), listener(t, n, "mqtt"), mqttclient.Options{})
	must(t, err)
	defer c.Close()
	for _, topic := range topics {
		must(t, c.Publish(mqttclient.Publish{Topic: []byte(topic), Payload: []byte(topic), QoS: 1, ID: 1,
			Retain: true}))
		if r, err := c.Next(); err != nil || r.Code().Failed() {
			t.Fatalf("%s is refused: %+v, %v", topic, r, err)
		}
	}
}

// retains waits until n can read the store, and compares all its messages.
func retains(t *testing.T, n *Node, want ...string) {
	t.Helper()
	var list struct{ Messages []struct{ Payload string } }
	wait.Until(t, "the store has a leader", func() bool {
		r, w := httptest.NewRequest("GET", "/api/retained-messages/%2F", nil), httptest.NewRecorder()
		r.RemoteAddr = "127.0.0.1:1"
		r.SetBasicAuth("guest", "guest")
		n.API().ServeHTTP(w, r)
		return w.Code == http.StatusOK && json.Unmarshal(w.Body.Bytes(), &list) == nil
	})
	var got []string
	for _, m := range list.Messages {
		got = append(got, m.Payload)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("%s retains %q, want %q", n.Name(), got, want)
	}
}

func withMQTT(cfg *config.Config) {
	cfg.PortsOf("mqtt").Listeners = []config.Listener{{Addr: "127.0.0.1:0"}}
}

// A store whose definition is lost returns with the first write, or at the operator's request.
func TestQuarantinedMQTTStore(t *testing.T) { bubble.Run(t, testQuarantinedMQTTStore) }

func testQuarantinedMQTTStore(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	s := newRestartable(t)
	withMQTT(s.cfg)
	s.restart()
	retain(t, s.Node, "a")
	s.restart(removing(consensus.Folder))
	awaitQuarantined(t, s.Node, 1)
	retain(t, s.Node, "b")
	retains(t, s.Node, "a", "b")

	s.restart(removing(consensus.Folder))
	fails(t, restore(t, s.Node, "mqtt", "q"), "only to the MQTT store")
	must(t, restore(t, s.Node, "mqtt", ""))
	retains(t, s.Node, "a", "b")
	awaitQuarantined(t, s.Node, 0)
}

// Each copy has lost another message. Whichever node leads next, it gets its message from the other nodes.
func TestDamagedMQTTStore(t *testing.T) { bubble.Run(t, testDamagedMQTTStore) }

func testDamagedMQTTStore(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	nodes := several(t, 3, withMQTT)
	topics := []string{"topic-zero", "topic-one", "topic-two"}
	retain(t, nodes[0], "first")
	awaitMirrors(t, nodes[0])
	retain(t, nodes[0], topics...)
	together(t, nodes, (*Node).StopApp)
	for i, n := range nodes {
		flipByte(t, n, topics[i])
	}
	together(t, nodes, (*Node).StartApp)
	for _, n := range nodes {
		retains(t, n, "first", "topic-one", "topic-two", "topic-zero")
	}
}

// The broker that reads the definitions of a stopped node knows the protocols' system queues too.
func TestOfflineBrokerKnowsMQTTStore(t *testing.T) { bubble.Run(t, testOfflineBrokerKnowsMQTTStore) }

func testOfflineBrokerKnowsMQTTStore(t *testing.T) {
	needs.Protocols(t, needs.MQTT)
	n := two(t, withMQTT)[0]
	retain(t, n, "a")
	must(t, n.StopApp())
	b := n.offlineBroker()
	defer b.Stop()
	_, err := consensus.ReadOffline(n.machine.Disk, n.cfg.DataDir, b.StateMachine())
	must(t, err)
	if v, err := b.VHost("/"); err != nil || v.QueueOfExchange("amq.mqtt") == nil {
		t.Errorf("there is no MQTT store: %v", err)
	}
}
