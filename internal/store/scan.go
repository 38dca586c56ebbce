package store

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
)

// A scanner walks the records of a file without a valid footer. It skips data that fails its checksum: by the record's
// length if the header is valid, otherwise by searching for the next header.
type scanner struct {
	f     File
	salt  uint64
	limit int64 // upper bound of the records' end
	// synced is the offset before which the file is known to have been synced. Damage before synced is a fault of the
	// disk. Damage after synced may be a torn write. run raises synced when it finds a record with afterSync.
	synced int64

	// results of run
	end     int64    // end of the last entry
	damaged []damage // in file order; the parts from end on have no entry
	err     error    // the first read error

	buf []byte // file contents from offset at
	at  int64
}

// damage is a part of a file that fails its checksum.
type damage struct {
	off, size int64
	header    header // zero, unless the part is a single record with a valid header
	fault     bool   // the part had been synced
}

func (d *damage) isRecord() bool  { return d.header.typ != 0 }
func (d *damage) isMessage() bool { return d.header.typ&typeMask == typeMessage }

// indexable reports whether the header says all that the index needs of the damaged record. The message then stays in
// its queue as unreadable, and another node's copy can replace the record. For marks, changelog records and messages
// with FlagTimed, recovery also needs the expiry field, which is in the damaged body.
func (d *damage) indexable() bool {
	return d.fault && d.isMessage() && d.header.flags&(FlagMark|FlagTimed) == 0
}

// entry returns the footer's entry for the damaged part.
func (d *damage) entry() entry {
	h := &d.header
	if !d.indexable() {
		return entry{typ: typeHole, queue: h.queue, off: uint32(d.off), size: uint32(d.size), fault: d.fault}
	}
	return entry{
		typ: typeMessage, queue: h.queue, seq: h.seq, off: uint32(d.off), size: uint32(h.size()),
		head: uint32(h.head()), priority: h.priority, flags: h.flags,
	}
}

const scanWindow = 1 << 20

// view returns n bytes at off, fewer at the end of the file. They are valid until the next call.
func (sc *scanner) view(off int64, n int) []byte {
	if off < sc.at || off+int64(n) > sc.at+int64(len(sc.buf)) {
		size := max(n, scanWindow)
		if cap(sc.buf) < size {
			sc.buf = make([]byte, size)
		}
		got, err := sc.f.ReadAt(sc.buf[:size], off)
		if err != nil && err != io.EOF && sc.err == nil {
			sc.err = err
		}
		sc.at, sc.buf = off, sc.buf[:got]
	}
	b := sc.buf[off-sc.at:]
	return b[:min(n, len(b))]
}

// run calls yield, in file order, for each valid record and for each damaged part, except for a torn write at the end.
func (sc *scanner) run(yield func(*entry)) {
	sc.end, sc.damaged = dataStart, nil
	var ps []Range
	listed := 0 // damaged parts that have their entry
	listDamage := func(before int64) {
		for ; listed < len(sc.damaged) && sc.damaged[listed].off < before; listed++ {
			d := &sc.damaged[listed]
			d.fault = d.off < sc.synced
			e := d.entry()
			yield(&e)
			sc.end = d.off + d.size
		}
	}
	off := int64(dataStart)
	for off+recordHeader <= sc.limit {
		var h header
		if !h.parse(sc.view(off, recordHeader), sc.salt) || off+int64(h.size()) > sc.limit {
			next := sc.find(off + recordAlign)
			if next < 0 {
				break
			}
			sc.damaged = append(sc.damaged, damage{off: off, size: next - off})
			off = next
			continue
		}
		if h.typ&afterSync != 0 {
			sc.synced = max(sc.synced, off)
		}
		size := h.size()
		rec := sc.view(off, size)
		if len(rec) < size || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC {
			sc.damaged = append(sc.damaged, damage{off: off, size: int64(padded(size)), header: h})
			off += int64(padded(size))
			continue
		}
		listDamage(off)
		ps = yieldRecord(&h, rec, off, ps, yield)
		off += int64(padded(size))
		sc.end = off
	}
	if off < sc.synced {
		sc.damaged = append(sc.damaged, damage{off: off, size: sc.synced - off})
	} else if b := sc.view(off, 4); off < sc.limit && len(b) == 4 && binary.LittleEndian.Uint32(b) == uint32(sc.salt) {
		sc.damaged = append(sc.damaged, damage{off: off}) // a torn header
	}
	listDamage(sc.synced)
}

// yieldRecord calls yield with the entry of the valid record rec at off, and with the settlement that the record's
// origin implies. ps is scratch space, and is returned for reuse.
func yieldRecord(h *header, rec []byte, off int64, ps []Range, yield func(*entry)) []Range {
	e := entry{typ: h.typ & typeMask, queue: h.queue, seq: h.seq, off: uint32(off), size: uint32(len(rec))}
	var origin Origin
	switch e.typ {
	case typeMessage:
		var m Message
		h.message(rec[recordHeader:], &m)
		origin = m.Origin
		e.head, e.priority, e.deliveries = uint32(h.head()), m.Priority, m.Deliveries
		e.expires, e.flags = m.storedExpiry()
	case typeSettle, typeCounts:
		ps = pairs(ps[:0], rec[recordHeader:])
		e.pairs = ps
	}
	yield(&e)
	if origin != (Origin{}) {
		moved := origin.settlement()
		moved.off = uint32(off + int64(padded(len(rec))))
		yield(&moved)
	}
	return ps
}

// find returns the offset of the next valid header at or after off, or -1 if there is none.
func (sc *scanner) find(off int64) int64 {
	var marker [4]byte
	binary.LittleEndian.PutUint32(marker[:], uint32(sc.salt))
	for off+recordHeader <= sc.limit {
		b := sc.view(off, int(min(scanWindow, sc.limit-off)))
		if len(b) < recordHeader {
			return -1
		}
		for i := 0; ; {
			n := bytes.Index(b[i:len(b)-recordHeader+4], marker[:])
			if n < 0 {
				break
			}
			i += n
			var h header
			if (off+int64(i))%recordAlign == 0 && h.parse(b[i:], sc.salt) && off+int64(i+h.size()) <= sc.limit {
				return off + int64(i)
			}
			i++
		}
		off += int64(len(b)-recordHeader+recordAlign) &^ (recordAlign - 1)
	}
	return -1
}
