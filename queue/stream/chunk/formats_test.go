package chunk

import (
	"fmt"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "chunk")
	g.Constants("formats", AMQP091, Stream, Kafka, Compacted, PrefixChunk, Manifest)
	g.Text("limits", MaxCount)
	type head struct {
		Header
		producers []Producer
	}
	for _, h := range []Header{
		{Format: AMQP091}, {Format: Stream, Entries: 7, CRC: 8}, {Format: Kafka, Unpacked: 7},
		{Format: Compacted, Unpacked: 7}, {Format: PrefixChunk},
		{Format: Kafka, Extended: true, Transactions: Transactions{7, Aborted, 8, true, 9}},
		{Format: Manifest, Extended: true, RecordTime: 7, Start: 8, Cut: 9, Manifest: 10, Gap: 11},
	} {
		h.Offset, h.Count, h.Time, h.Position, h.Size, h.Before = 300, 2, 3, 4, 5, 6
		producers := []Producer{{ID: 12, Stored: seqset.Ranges{{From: 13, To: 14}, {From: 16, To: 18}}}}
		formats.Check(g, fmt.Sprintf("header %d", h.Format), head{h, producers},
			func(h *head) []byte { return AppendHeader(nil, &h.Header, h.producers) },
			func(b []byte) (h head, err error) {
				h.Header, b, err = ParseHeader(b)
				g.NoError(err)
				h.producers, err = ParseProducers(b)
				return h, err
			})
	}
	m := amqp.Compose("exchange", "key", &amqp.Properties{}, []byte("body"))
	defer m.Release(1)
	formats.Check(g, "entry", Entry{Address: m.Address, Header: m.Header, Body: m.Body},
		func(*Entry) []byte { return AppendEntry(nil, m) },
		func(b []byte) (e Entry, err error) {
			_, ok := e.Parse(b)
			return e, formats.OK(ok)
		})
	filter, header := NewFilter([]uint32{Hash([]byte("value")), Hash(nil)}), []byte{byte(AMQP091)}
	g.Text("size of an empty trailer", len(AppendTrailer(nil, header, &Trailer{})))
	formats.Check(g, "trailer", Trailer{Filter: filter, Back: 1, Tracking: []byte("tracking")},
		func(t *Trailer) []byte { return AppendTrailer(nil, header, t) },
		func(b []byte) (Trailer, error) { return ParseTrailer(header, b) })
	goldenTracking(g)

	formats.Check(g, "run", Run{Format: Kafka, Offset: 300, Count: 4, Time: 5, Cleaned: 6, Data: []byte("data")},
		func(r *Run) []byte { return AppendRun(nil, r, 7) },
		func(b []byte) (run Run, err error) {
			parseRuns(7, b, func(r Run) bool { run = r; return true })
			return run, nil
		})
	formats.Check(g, "base chunk", CompactedChunk{Number: 1, Format: Compacted, Filter: filter,
		Entries: []byte("runs")}, func(c *CompactedChunk) []byte { return AppendCompactedChunk(nil, c) },
		ParseCompactedChunk)
	formats.Check(g, "index", Index{Cut: 1, Position: 2, Clean: 3, DirtyBytes: 4, DirtySince: 5, Tombstones: 6,
		Chunks: []IndexEntry{{7, 8, 9}, {10, 20, 300}}},
		func(x *Index) []byte { return AppendIndex(nil, x) }, ParseIndex)
}

func goldenTracking(g *formats.Golden) {
	g.Constants("tracking kinds", Sequence, Offset, Begun, idempotentBatch, forwardedBatch, owned, transactionState)
	g.Constants("outcomes", Undecided, Committed, Aborted)
	formats.Check(g, "transaction record", TransactionRecord{1, Aborted, 3, 400, 5, 6},
		func(r *TransactionRecord) []byte { return AppendTransactionRecord(nil, r) },
		func(b []byte) (TransactionRecord, error) {
			r, _, ok := ParseTransactionRecord(b)
			return r, formats.OK(ok)
		})
	key := Key{Kind: Offset, Reference: "name", Owner: "user"}
	for _, r := range []TrackingRecord{{key, 300}, {Key{Kind: Sequence, Reference: "name"}, 300}} {
		formats.Check(g, "tracking record", r, func(r *TrackingRecord) []byte { return AppendTracking(nil, *r) },
			func(b []byte) (TrackingRecord, error) {
				r, _, ok := ParseTracking(b)
				return r, formats.OK(ok)
			})
	}
	formats.Check(g, "batch record", BatchRecord{Idempotent: true, ID: 1, Number: 2, Offset: 3, Owner: 4, Epoch: 5,
		Count: 6, Time: 700}, func(r *BatchRecord) []byte { return AppendBatchRecord(nil, r) },
		func(b []byte) (BatchRecord, error) {
			r, _, ok := ParseBatchRecord(b)
			return r, formats.OK(ok)
		})
}
