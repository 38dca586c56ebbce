package stream

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "stream")
	g.Constants("operations", opFiltered, opFollows, opStore, opBarrier, opBegin, opShares, opProduce, opDelete,
		opAbort, opCommit)
	g.Constants("verdicts", accepted, duplicate, NoRoomForName, NoRoomForTransaction, BrokenTransaction)
	g.Text("longest owner", ownerMax)
	formats.JSON[consumerCounters](g, "report")
	buf, items := amqp.NewBuffer(1), []byte("items")
	defer buf.Release(1)
	formats.Check(g, "command", command{op: opStore, number: 1, tracker: queue.Tracker{User: "user", Shares: true},
		reference: "name", items: items},
		func(c *command) []byte {
			return new(CommandEncoder).wrap(buf, c.op, c.number, c.tracker, c.reference, c.items).Address
		}, func(b []byte) (command, error) { return parseCommand(&amqp.Message{Address: b, Body: items}), nil })
}
