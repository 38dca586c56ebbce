package wire

import (
	"testing"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "backup-wire")
	g.Constants("marks", MarkTransient, MarkUnreadable, MarkEnd)
	g.Constants("kinds", catalog.KindQueue, catalog.KindStream, catalog.KindSubscription, catalog.KindDelayed,
		catalog.KindIDs, catalog.KindTransactions, KindMQTT, KindKafka, KindRocketMQ)
	g.Constants("steps", StepList, StepBegin, StepCut, StepEnd)
	formats.Check(g, "record", Header{Number: 1, Expires: 2, Kind: 3, Flags: 4, Priority: 5, Address: 6, Props: 7,
		Body: 8},
		func(h *Header) []byte { return h.Append(nil) },
		func(b []byte) (Header, error) { return ParseHeader(b), nil })
	formats.JSON[Contents](g, "contents")
	formats.JSON[State](g, "state")
	formats.JSON[Read](g, "read")
	formats.JSON[Restore](g, "restore")
	formats.JSON[Plan](g, "plan")
	formats.JSON[Seal](g, "seal")
	formats.JSON[Merge](g, "merge")
	formats.JSON[Merged](g, "merged")
	formats.JSON[Syncing](g, "syncing")
}
