package node

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/protocol/mqtt/state"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/wait"
)

// storeAnswers gets the answers of the MQTT store.
type storeAnswers chan bool

func (a storeAnswers) Confirmed(_ []uint64, ok bool) { a <- ok }

// retain stores retained messages whose topics are their bodies.
func retain(t *testing.T, n *Node, topics ...string) {
	t.Helper()
	s, answers := newSender(n), make(storeAnswers, 1)
	for _, topic := range topics {
		w := state.Writer{Sender: s, From: answers, Number: 1}
		must(t, w.Retain(topic, s.Compose("amq.topic", topic, &amqp.Properties{}, []byte(topic)), 0))
		s.Flush()
		if !<-answers {
			t.Fatalf("%s is refused", topic)
		}
	}
}

func retains(t *testing.T, n *Node, want ...string) {
	t.Helper()
	var got []string
	must(t, state.EachRetained(t.Context(), accessOf(t, n, ""), "#", "", func(m state.Retained) bool {
		got = append(got, string(m.Message.Body))
		return true
	}))
	if !slices.Equal(got, want) {
		t.Fatalf("%s retains %q, want %q", n.Name(), got, want)
	}
}

// A store whose definition is lost returns with the first write, or at the operator's request.
func TestQuarantinedMQTTStore(t *testing.T) { bubble.Run(t, testQuarantinedMQTTStore) }

func testQuarantinedMQTTStore(t *testing.T) {
	s := newRestartable(t)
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
	nodes := several(t, 3)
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
		wait.Until(t, "the store has a leader", func() bool {
			_, err := state.AnySessionHas(rootVHost(t, n), "")
			return err == nil
		})
		retains(t, n, "first", "topic-one", "topic-two", "topic-zero")
	}
}

// The broker that reads the definitions of a stopped node knows the protocols' system queues too.
func TestOfflineBrokerKnowsMQTTStore(t *testing.T) { bubble.Run(t, testOfflineBrokerKnowsMQTTStore) }

func testOfflineBrokerKnowsMQTTStore(t *testing.T) {
	n := two(t)[0]
	retain(t, n, "a")
	must(t, n.StopApp())
	b := n.offlineBroker()
	defer b.Stop()
	_, err := consensus.ReadOffline(n.machine.Disk, n.cfg.DataDir, b.StateMachine())
	must(t, err)
	if v, err := b.VHost("/"); err != nil || !state.Exists(v) {
		t.Errorf("there is no MQTT store: %v", err)
	}
}
