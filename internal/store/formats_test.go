package store

import (
	"fmt"
	"io"
	"slices"
	"testing"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/test/formats"
)

func TestFormats(t *testing.T) {
	g := formats.Open(t, "store")
	g.Constants("record types", typeHole, typeMessage, typeSettle, typeCounts, typeDrop, typeBody, typeReference,
		typeMask, hasExpiry, hasDeliveries, hasOrigin, afterSync)
	g.Constants("version 12", typeID, hasID, idSize, hides, KindLoss, KindMark)
	g.Constants("message kinds", KindMessage, KindDedup, KindProgress, kinds)
	g.Constants("message flags", FlagTransient, FlagTimed, FlagNoCache, flagMark)
	g.Constants("footer tags", entryTypeMask, sameQueue, nextSeq, withExpiry, withMeta, withCount, isFault)
	g.Text("files", kindSegment, kindExtent, blockSize, dataStart, manifestNames, fileSuffix)
	g.Text("records", recordHeader, recordAlign, maxProps, pairsMax, changelogHeadMax)
	goldenRecords(g)

	formats.Check(g, "file head", fileHead{kind: kindExtent, id: 3, salt: sampleSalt, end: 4, footerSize: 5,
		footerCRC: 6, bounds: []fileEnd{{7, 8}, {9, 10}}, prev: fileEnd{11, 12}, linked: true},
		func(h *fileHead) []byte {
			b := make([]byte, headSize+linkSize)
			h.put(b)
			return b
		}, func(b []byte) (h fileHead, err error) {
			err = formats.OK(h.parse(b))
			return h, err
		})

	ref := reference{off: 8192, size: 13, crc: 14}
	checkFooter(g, "footer", []entry{
		{typ: typeMessage, queue: 1, seq: 2, layout: 3, expires: 400, priority: 5, flags: 6, deliveries: 7},
		{typ: typeMessage, queue: 1, seq: 3, layout: sharedLayout(ref), ref: ref},
		{typ: typeSettle, queue: 8, pairs: []Range{{From: 9, To: 10}}},
		{typ: typeCounts, queue: 8, pairs: []Range{{From: 11, To: 12}}},
		{typ: typeDrop, queue: 8}, {typ: typeBody}, {typ: typeHole, fault: true},
	})
	checkFooter(g, "footer of version 12", []entry{
		{typ: typeMessage, queue: 1, seq: 2, id: EntryID{3, 4}},
		{typ: typeMessage, queue: 1, seq: 3, id: EntryID{3, 5}},
		{typ: typeMessage, queue: 1, seq: 4, kind: KindLoss, id: EntryID{3, 6}}, {typ: typeHole, hides: true},
	})

	runs := func(from uint64) rangeSet {
		return rangeSet{}.appendRun(0, Range{From: from, To: 200}).appendRun(200, Range{From: 300, To: 301})
	}
	formats.Check(g, "manifest", manifest{gen: 1, lastID: 2, logStart: 3, checked: 4, closedBy: 5,
		extents: []extentState{{id: 6, live: runs(7), delivered: runs(8), counts: []Range{{From: 9, To: 10}}},
			{id: 11, all: true}},
		queues: []queueState{{id: 12, lastSynced: syncedRecord{13, 14}, keepsLast: true, missing: runs(15)}},
		files:  []fileEnd{{16, 17}}, holes: []hole{{18, 19, 20}}, gaps: []gapState{{21, 22}}},
		func(m *manifest) []byte { return m.encode(nil) },
		func(b []byte) (m manifest, err error) {
			err = m.decode(b)
			return m, err
		})
}

const sampleSalt = 0x0102030405060708

func goldenRecords(g *formats.Golden) {
	g.Skip(Message{MayWait: true, Unawaited: true, NoLinger: true, More: [][]byte{}, Memory: new(amqp.Buffer),
		Err:      io.EOF,
		format11: true})
	check := func(name string, m Message) {
		formats.Check(g, name, m, func(m *Message) []byte {
			w := encoder{f: &file{salt: sampleSalt}, footer: new(footer), bodies: new(bodyTable), synced: true}
			w.bodies.set(m.bodyKey(), bodyEntry{ref: reference{8192, 9, 10}})
			o := op{m: *m}
			o.m.format11 = m.ID == EntryID{}
			w.message(11, &o)
			return w.buf
		}, func(b []byte) (m Message, err error) {
			var h header
			g.NoError(formats.OK(h.parse(b, sampleSalt) && h.queue == 11))
			h.message(b[recordHeader:h.size()], &m)
			return m, nil
		})
	}
	none, address, props, body := []byte{}, []byte("address"), []byte("props"), []byte("body")
	check("message", Message{Seq: 1, Expires: 200, Deliveries: 3, Priority: 4, Flags: 5, Origin: Origin{6, 7},
		Address: address, Props: props, Body: body})
	check("reference to a body", Message{Seq: 1, Address: address, Props: props, BodyID: 2})
	check("message like a changelog", Message{Seq: 1, Expires: 1, Flags: FlagTimed, Address: none, Props: none,
		Body: body})
	for kind := range kinds {
		check(fmt.Sprintf("record of kind %d", kind),
			Message{Seq: 1, Kind: kind, Address: none, Props: none, Body: body})
	}
	check("entry", Message{Seq: 1, Kind: KindLoss, ID: EntryID{2, 3}, Address: none, Props: none, Body: body})
	g.Bytes("header of a body", appendBodyHeader(nil, 300, sampleSalt))
	formats.Check(g, "settlement", []Range{{From: 1, To: 2}, {From: 3, To: 4}},
		func(list *[]Range) []byte { return appendPairs(nil, sampleSalt, 5, typeSettle, *list) },
		func(b []byte) ([]Range, error) {
			return pairs(nil, b[recordHeader:]), formats.OK(new(header).parse(b, sampleSalt))
		})
}

func checkFooter(g *formats.Golden, name string, entries []entry) {
	for i := range entries {
		entries[i].off, entries[i].size = uint32(dataStart+64*i), 61
	}
	formats.Check(g, name, entries, func(list *[]entry) []byte {
		var f footer
		for _, e := range *list {
			f.add(&e)
		}
		return f.b
	}, func(b []byte) (list []entry, err error) {
		err = eachFooter(b, dataStart, func(e *entry) {
			list = append(list, *e)
			list[len(list)-1].pairs = slices.Clone(e.pairs)
		})
		return list, err
	})
}
