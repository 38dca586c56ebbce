package backup_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/warrenmq/warren/internal/mgmt/client"
	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
	"github.com/warrenmq/warren/internal/test/kafkarequest"
	"github.com/warrenmq/warren/internal/test/needs"
	"github.com/warrenmq/warren/internal/test/wait"
)

func (s *site) kafka() *kafkarequest.Conn { return kafkarequest.Dial(s.t, s.KafkaAddr()) }

// A restore gives all streams new numbers, so the groups' offsets have to find their streams by name.
func TestKafkaTopicsAndGroups(t *testing.T) { bubble.Run(t, testKafkaTopicsAndGroups) }

func testKafkaTopicsAndGroups(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, r := start(t, 1), newRepo(t)
	c := s.kafka()
	c.CreateTopic("again", 1)
	c.CreateTopic("orders", 2, "retention.ms", "123456789")
	s.queues(`first "x-queue-type": "stream"`)
	producer := c.NewProducer()
	c.Produce("orders", 1, producer, 0, "a", "b")
	c.Produce("orders", 1, producer, 2, "c")
	c.Commit("billing", "orders", 0, 0)
	c.Commit("billing", "orders", 1, 1)
	c.Commit("billing", "orders", 1, 2)
	c.Commit("billing", "again", 0, 7)
	c.Commit("gone", "again", 0, 8)
	c.Commit("billing", "first", 0, 9)
	c.DeleteTopic("again")
	c.CreateTopic("again", 1)
	s.alter("first", `{"name": "second", "no_alias": true}`)
	s.queues(`first "x-queue-type": "stream"`)

	checkOffsets := func(t *testing.T, c *kafkarequest.Conn) {
		t.Helper()
		for _, o := range []struct {
			group, topic string
			partition    int32
			want         int64
		}{
			{"billing", "orders", 0, 0}, {"billing", "orders", 1, 2},
			{"billing", "again", 0, -1}, {"gone", "again", 0, -1},
			{"billing", "second", 0, 9}, {"billing", "first", 0, -1},
		} {
			if got := c.Committed(o.group, o.topic, o.partition); got != o.want {
				t.Errorf("%+v: the offset is %d", o, got)
			}
		}
	}
	checkOffsets(t, c)
	m := s.backUp(r)
	s.Kill()

	for _, nodes := range []int{1, 3} {
		bubble.Case(t, fmt.Sprintf("to %d nodes", nodes), func(t *testing.T) {
			other := start(t, nodes)
			other.queues("takes-a-number")
			other.restore(r, m, RestoreOptions{})
			c := other.kafka()
			checkOffsets(t, c)
			if got := c.Setting("orders", "retention.ms"); got != "123456789" {
				t.Errorf("retention.ms is %s", got)
			}
			repeat, next := c.Produce("orders", 1, producer, 2, "c"), c.Produce("orders", 1, producer, 3, "d")
			if repeat != 2 || next != 3 {
				t.Errorf("a repeated batch has the offset %d, and the next batch %d", repeat, next)
			}
			if got := c.Fetch("orders", 1, 4); !slices.Equal(got, []string{"0=a", "1=b", "2=c", "3=d"}) {
				t.Errorf("the records are %v", got)
			}

			c.Commit("billing", "orders", 0, 5)
			c.DeleteTopic("orders")
			c.CreateTopic("orders", 2)
			if nodes == 1 {
				other.Kill()
				other.Restart()
				c = other.kafka()
			}
			got := []int64{
				c.Committed("billing", "orders", 0), c.Committed("billing", "orders", 1),
				c.Committed("billing", "second", 0),
			}
			if !slices.Equal(got, []int64{-1, -1, 9}) {
				t.Errorf("after a restored topic was created again the offsets are %v", got)
			}
		})
	}
}

// A producer has created the topic before the restore. With the old offset, the group would skip its records.
func TestSkippedTopicGetsNoOffsets(t *testing.T) { bubble.Run(t, testSkippedTopicGetsNoOffsets) }

func testSkippedTopicGetsNoOffsets(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, other, r := start(t, 1), start(t, 1), newRepo(t)
	c := s.kafka()
	for _, topic := range []string{"skipped", "restored"} {
		c.CreateTopic(topic, 1)
		c.Commit("g", topic, 0, 8)
	}
	c = other.kafka()
	c.CreateTopic("skipped", 1)
	other.restore(r, s.backUp(r), RestoreOptions{SkipExisting: true})
	got := []int64{c.Committed("g", "skipped", 0), c.Committed("g", "restored", 0)}
	if !slices.Equal(got, []int64{-1, 8}) {
		t.Errorf("the offsets are %v", got)
	}
}

func TestCompactedTopic(t *testing.T) { bubble.Run(t, testCompactedTopic) }

func testCompactedTopic(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, r := start(t, 1), newRepo(t)
	c := s.kafka()
	c.CreateTopic("prices", 1, "cleanup.policy", "compact", "max.compaction.lag.ms", "50")
	awaitRecords := func(c *kafkarequest.Conn, want ...string) {
		t.Helper()
		wait.Until(t, fmt.Sprint(want), func() bool { return slices.Equal(c.Fetch("prices", 0, len(want)), want) })
	}
	producer := c.NewProducer()
	c.Produce("prices", 0, producer, 0, "a", "b", "c")
	c.Produce("prices", 0, producer, 3, "a")
	awaitRecords(c, "1=b", "2=c", "3=a")
	m := s.backUp(r)
	s.Kill()

	other := start(t, 3)
	other.restore(r, m, RestoreOptions{})
	c = other.kafka()
	awaitRecords(c, "1=b", "2=c", "3=a")
	c.Produce("prices", 0, producer, 4, "c")
	awaitRecords(c, "1=b", "3=a", "4=c")
}

// A restore has the committed transactions with their offsets, and aborts those that were open.
func TestKafkaTransactions(t *testing.T) { bubble.Run(t, testKafkaTransactions) }

func testKafkaTransactions(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	s, r := start(t, 1), newRepo(t)
	c := s.kafka()
	c.CreateTopic("t", 1)
	c.Transact("aborted", "t", 1, "a")(false)
	c.Transact("open", "t", 2, "b")
	c.Transact("committed", "t", 3, "c")(true)
	m := s.backUp(r)
	for name, options := range map[string]RestoreOptions{"all": {}, "the topic": {VHost: "/", Queues: []string{"t"}}} {
		bubble.Case(t, name, func(t *testing.T) {
			other := start(t, 1)
			other.restore(r, m, options)
			c := other.kafka()
			c.Transact("open", "t", 4, "d")(true)
			got := fmt.Sprint(c.Fetch("t", 0, 2), c.Committed("aborted", "t", 0), c.Committed("committed", "t", 0))
			if got != "[3=c 6=d] -1 3" && got != "[3=c 5=d] -1 3" { // d comes after or before the abort of b
				t.Errorf("the records and offsets are %s", got)
			}
		})
	}
}

// A client of Kafka cannot create such a topic, but can use it, also after a restore.
func TestTopicWithPercentSign(t *testing.T) { bubble.Run(t, testTopicWithPercentSign) }

func testTopicWithPercentSign(t *testing.T) {
	needs.Protocols(t, needs.Kafka)
	const name = "%DLQ%n%41|g"
	s, r := start(t, 1), newRepo(t)
	must(t, s.connect(0).Put(t.Context(), client.Path("topics", "/", name), map[string]any{}))
	c := s.kafka()
	c.Produce(name, 0, c.NewProducer(), 0, "a")
	other := start(t, 1)
	other.restore(r, s.backUp(r), RestoreOptions{})
	if got := other.kafka().Fetch(name, 0, 1); len(got) != 1 {
		t.Errorf("the topic has %q", got)
	}
}
