package store

import (
	"reflect"
	"slices"
	"testing"
)

// Footers and manifests survive a round trip.
func TestFooter(t *testing.T) {
	entries := []entry{
		{typ: typeMessage, queue: 7, seq: 1, size: 100, layout: 20},
		{typ: typeMessage, queue: 7, seq: 2, size: 101, layout: 20, expires: 1_700_000_000_000},
		{typ: typeHole, queue: 9, size: 48},
		{typ: typeHole, size: 512, fault: true},
		{typ: typeSettle, queue: 7, size: 72, pairs: []Range{{From: 1, To: 1}, {From: 5, To: 900}}},
		{typ: typeMessage, queue: 7, seq: 4, size: 41, priority: 9, flags: 3, deliveries: 12},
		{typ: typeCounts, queue: 1 << 40, size: 56, pairs: []Range{{From: 4, To: 2}}},
		{typ: typeDrop, queue: 1 << 40, size: 40},
	}
	var f footer
	off := uint32(dataStart)
	for i := range entries {
		entries[i].off = off
		f.add(&entries[i])
		off += uint32(padded(int(entries[i].size)))
	}
	var got []entry
	err := eachFooter(f.b, dataStart, func(e *entry) {
		c := *e
		c.pairs = slices.Clone(e.pairs)
		got = append(got, c)
	})
	if err != nil || !reflect.DeepEqual(got, entries) {
		t.Errorf("got %+v, %v\nwant %+v", got, err, entries)
	}
}

func TestManifest(t *testing.T) {
	runs := rangeSet{}.appendRun(0, Range{From: 1024, To: 1024}).appendRun(1024, Range{From: 1 << 20, To: 1<<20 + 900})
	want := manifest{gen: 4, lastID: 9, logStart: 8, extents: []extentState{
		{id: 3, live: runs, delivered: runs[:3], counts: []Range{{From: 1024, To: 2}}},
		{id: 1 << 40, all: true},
		{id: 5, live: runs, delivered: rangeSet{}},
	}, holes: []hole{{3, 8200, 64}}, checked: 7, closedBy: 1 << 33,
		files: []fileEnd{{3, 9000}, {8, 8192}}, queues: []queueState{
			{id: 1, lastSynced: syncedRecord{40, 8}, keepsLast: true, missing: rangeSet{}},
			{id: 2, missing: runs},
		}}
	var got manifest
	b := want.encode(nil)
	if err := got.decode(append(b, 1, 2, 3)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
	for i := range b {
		b[i] ^= 4
		var m manifest
		if m.decode(b) == nil {
			t.Errorf("a flip in byte %d goes unnoticed", i)
		}
		b[i] ^= 4
	}
}

// No input makes the decoders panic or run away.
func FuzzDecode(f *testing.F) {
	m := manifest{extents: []extentState{{id: 1, live: rangeSet{1, 2}}}}
	f.Add(m.encode(nil))
	f.Add([]byte{typeSettle, 1, 2, 1, 1, 40})
	f.Fuzz(func(t *testing.T, b []byte) {
		var m manifest
		if m.decode(b) == nil {
			for _, x := range m.extents {
				newCursor(x.live)
			}
		}
		_ = eachFooter(b, dataStart, func(*entry) {})
		var h fileHead
		h.parse(b)
		var r header
		if r.parse(b, 0) && r.typ&typeMask == typeMessage && len(b) >= r.size() {
			var msg Message
			r.message(b[recordHeader:r.size()], &msg)
		}
	})
}
