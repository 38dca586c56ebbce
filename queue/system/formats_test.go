package system

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "system")
	m := amqp.Compose("exchange", "key", &amqp.Properties{}, nil)
	defer m.Release(1)
	RestoreDelayed(m, 300, "queue")
	g.Bytes("restored delayed message", m.Annotations().Append(nil))
	due, only, _ := restoredAs(m)
	g.Equal("restored delayed message", []any{due, only}, []any{int64(300), "queue"})

	g.Bytes("key of a transaction", TransactionName{"owner", "id", false}.key().Append(nil))
	g.Bytes("key of an atomic commit", TransactionName{"owner", "id", true}.key().Append(nil))
	// The encoder of a whole checkpoint needs a running queue.
	b := position{4, 6}.append(append(position{1, 2}.append([]byte{byOwners, 1, 'o', 5}), 3))
	g.Bytes("checkpoint", b)
	g.Equal("checkpoint", parseCheckpoint(b).byOwner["o"], checkpoint{position{1, 2}, map[uint64]position{3: {4, 6}}})
}
