package queue

import (
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
	"github.com/warrenmq/warren/queue/internal/seqset"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "queue")
	g.Constants("causes", Unavailable, NoExchange, NoRoute, TargetFull, Cycle, Invalid, Causes)
	g.Text("reasons", reasons)
	g.Constants("refusals", Unknown, WasCommitted, WasRolledBack, WasGivenUp, TooMany, NotDecider)
	g.Constants("progress records", progressDelta, progressSnapshot)
	g.Constants("overflows", DropHead, RejectPublish, RejectPublishDLX)
	g.Constants("starts", StartNext, StartFirst, StartLast, StartOffset, StartTime)
	g.Constants("verdicts", acked, rejected, failed, returned, released, interrupted, moved, unmoved, void)
	for _, typ := range types {
		g.Text("type "+typ.name, typ.replicated, typ.counts)
	}
	formats.JSON[Stats](g, "statistics")
	goldenChangelogs(g)
}

func goldenChangelogs(g *formats.Golden) {
	numbers := func(from uint64) (b seqset.Bitmap) {
		b.Add(from, 20)
		b.Add(300, 300)
		return b
	}
	formats.Check(g, "undelivered letters", undeliveredKey{reason: 1, cause: NoRoute, failed: "a", remaining: "b"},
		func(k *undeliveredKey) []byte { return appendUndelivered(nil, *k, new(numbers(3))) },
		func(b []byte) (undeliveredKey, error) {
			list, rest := parseUndelivered(nil, b)
			g.Equal("undelivered letters", list[0].seqs, numbers(3))
			return list[0].key, formats.OK(len(rest) == 0)
		})
	for _, kind := range []string{"delta", "snapshot"} {
		snapshot := kind == "snapshot"
		q := &Queue{state: state{set: &Settings{}, live: &live{disk: disk{committed: true}}}}
		q.state.annotations = &annotationTable{entries: map[uint64]annotationEntry{21: {[]byte("annotations"), true}}}
		q.state.annotations.changed.Add(21, 22)

		v := subscriptionLog{q: q, settled: numbers(1), recent: numbers(1), counts: map[uint64]uint32{23: 2, 26: 4},
			recounted: []uint64{23, 26}, delivered: 5, skipped: 6, unchecked: []Watermark{{7, 8}},
			newest: Watermark{9, 10}}
		if snapshot {
			v.setRemaining(27, "queues")
		}
		b := v.encode(nil, 0, snapshot)
		g.Bytes("subscription, "+kind, b)
		var read subscriptionLog
		read.replay(&amqp.Cursor{Rest: b}, snapshot)
		stored := func(v *subscriptionLog) []any {
			return []any{v.settled, v.counts, v.remaining, v.delivered, v.skipped, v.unchecked, v.newest}
		}
		g.Equal("subscription", stored(&read), stored(&v))
		g.Equal("annotations", read.loaded.annotations, map[uint64][]byte{21: []byte("annotations")})

		a := retainedMessages{s: &q.state, periods: []period{{begun: 100, ended: 200}}, recent: numbers(3),
			times: []arrivalTime{{4, 50}, {6, 70}}}
		b = a.encode(nil, 200, snapshot)
		g.Bytes("retained messages, "+kind, b)
		var kept retainedMessages
		kept.replay(&amqp.Cursor{Rest: b}, snapshot)
		g.Equal("retained messages", []any{kept.periods, kept.times}, []any{a.periods, a.times})
	}
}
