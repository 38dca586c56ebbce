package node

import (
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/cluster/consensus"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/needs"
)

// Offsets return with the records that they count. They stay when the next start gives their stream another number.
func TestQuarantinedKafkaOffsets(t *testing.T) { bubble.Run(t, testQuarantinedKafkaOffsets) }

func testQuarantinedKafkaOffsets(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, addr := newRestartable(t), freeport.Addr()
	s.cfg.PortsOf("kafka").Listeners = []config.Listener{{Name: "test", Addr: addr}}
	s.restart()
	c := kafkarequest.Dial(t, addr)
	for _, topic := range []string{"discarded", "returned"} {
		c.CreateTopic(topic, 1)
		c.Produce(topic, 0, c.NewProducer(), 0, "a", "b")
		c.Commit("old", topic, 0, 1)
	}
	c.CreateTopic("empty", 1)
	c.Commit("old", "empty", 0, 0)
	s.restart(backingUp, removing(consensus.Folder))
	must(t, s.broker.Logs.DiscardQuarantined(s.broker.Logs.Quarantined()[0].ID))
	c = kafkarequest.Dial(t, addr)
	c.CreateTopic("discarded", 1)
	c.CreateTopic("returned", 1)
	c.CreateTopic("empty", 1)
	c.Commit("new", "returned", 0, 2)
	check := func() {
		t.Helper()
		c := kafkarequest.Dial(t, addr)
		got := []int64{
			c.Committed("old", "discarded", 0), c.Committed("old", "returned", 0), c.Committed("new", "returned", 0),
			c.Committed("old", "empty", 0),
		}
		if !slices.Equal(got, []int64{-1, 1, 2, 0}) {
			t.Errorf("the offsets are %v", got)
		}
	}
	check()
	s.restart(copyingMessages)
	check()
	s.restart(moving("before", "messages"), copyingMessages) // as after a crash in the last start
	check()
	s.restart(moving("before", "messages"), moving("backup", consensus.Folder))
	check()
}
