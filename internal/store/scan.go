package store

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	"github.com/warrenmq/warren/internal/machine"
)

// A scanner walks the records of a file without a valid footer. It skips data that fails its checksum: by the record's
// length if the header is valid, otherwise by searching for the next header.
type scanner struct {
	f     machine.File
	salt  uint64
	from  int64 // offset of the first record; 0: dataStart
	limit int64 // upper bound of the records' end
	// synced is the offset before which the file is known to have been synced. Damage before synced is a fault of the
	// disk. Damage after synced may be a torn write. run raises synced when it finds a record with afterSync.
	synced int64

	// results of run
	end     int64    // end of the last entry
	damaged []damage // in file order; the parts from end on have no entry
	err     error    // the first read error
	bad     []int64  // offsets of the blocks that the disk has failed to read; they count as zeros

	buf []byte // file contents from offset at
	at  int64

	bodies *scanner           // a second window, for the content that references point to; nil before the first one
	intact map[reference]bool // results of hasContent
}

// damage is a part of a file that fails its checksum.
type damage struct {
	off, size int64
	header    header    // zero, unless the part is a single record with a valid header
	ref       reference // zero, unless the record itself is valid, and the content that it refers to is damaged
	fault     bool      // the part had been synced
	unread    bool      // the disk has failed to read some of it, so it may be intact
}

func (d *damage) isRecord() bool { return d.header.typ != 0 }

// indexable reports whether the header says all that the index needs of the damaged record. The message then stays in
// its queue as unreadable, and another node's copy can replace the record. For marks, changelog records and messages
// with FlagTimed, recovery also needs the expiry field, which is in the damaged body. Likewise the index needs a
// reference.
func (d *damage) indexable() bool {
	h := &d.header
	return d.fault && h.isMessage() && h.flags&(flagMark|FlagTimed) == 0 && h.isReference() == (d.ref != reference{})
}

// entry returns the footer's entry for the damaged part.
func (d *damage) entry() entry {
	h := &d.header
	if !d.indexable() {
		return entry{
			typ: typeHole, queue: h.queue, off: uint32(d.off), size: uint32(d.size), fault: d.fault,
			hides: d.unread && (!d.isRecord() || h.isMessage()),
		}
	}
	e := entry{
		typ: typeMessage, queue: h.queue, seq: h.seq, off: uint32(d.off), size: uint32(h.size()),
		priority: h.priority, flags: h.flags,
	}
	e.setLayout(h, d.ref)
	return e
}

// setLayout sets the layout of the entry for a message with header h. ref is ignored unless the record has a reference.
func (e *entry) setLayout(h *header, ref reference) {
	if h.isReference() {
		e.layout, e.ref = sharedLayout(ref), ref
	} else {
		e.layout = layout(h.head())
	}
}

const scanWindow = 1 << 20

// view returns n bytes at off, fewer at the end of the file. They are valid until the next call.
func (sc *scanner) view(off int64, n int) []byte {
	if off < sc.at || off+int64(n) > sc.at+int64(len(sc.buf)) {
		size := max(n, int(min(scanWindow, sc.limit-off)))
		if cap(sc.buf) < size {
			sc.buf = make([]byte, size)
		}
		got, err := sc.f.ReadAt(sc.buf[:size], off)
		if err != nil && err != io.EOF {
			got = readBlocks(sc.f, sc.buf[:size], off, sc.fail)
		}
		sc.at, sc.buf = off, sc.buf[:got]
	}
	b := sc.buf[off-sc.at:]
	return b[:min(n, len(b))]
}

// fail records a block that the disk has failed to read.
func (sc *scanner) fail(block int64, err error) {
	sc.err = cmp.Or(sc.err, err)
	if i, known := slices.BinarySearch(sc.bad, block); !known {
		sc.bad = slices.Insert(sc.bad, i, block)
	}
}

// run calls yield, in file order, for each valid record and for each damaged part, except for a torn write at the end.
func (sc *scanner) run(yield func(*entry)) {
	sc.end, sc.damaged = max(sc.from, dataStart), nil
	var ps []Range
	listed := 0 // damaged parts that have their entry
	listDamage := func(before int64) {
		for ; listed < len(sc.damaged) && sc.damaged[listed].off < before; listed++ {
			d := &sc.damaged[listed]
			d.unread = overlaps(sc.bad, d.off, d.off+d.size) ||
				d.ref.off != 0 && overlaps(sc.bad, d.ref.start(), d.ref.end())
			d.fault = d.off < sc.synced || d.unread
			e := d.entry()
			yield(&e)
			sc.end = d.off + d.size
		}
	}
	off := sc.end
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
		size := int64(padded(h.size()))
		rec, ref, ok := sc.record(&h, off)
		if !ok {
			sc.damaged = append(sc.damaged, damage{off: off, size: size, header: h, ref: ref})
			off += size
			continue
		}
		listDamage(off)
		ps = yieldRecord(&h, rec, ref, off, ps, yield)
		off += size
		sc.end = off
	}
	end := sc.synced
	if overlaps(sc.bad, sc.end, off+recordHeader) { // the last records may be intact, and may go on in such blocks
		end = max(end, off)
		for end < sc.limit && overlaps(sc.bad, end, end+recordHeader) {
			end = min(end&^(blockSize-1)+blockSize, sc.limit)
		}
	}
	if off < end {
		sc.damaged = append(sc.damaged, damage{off: off, size: end - off})
	} else if b := sc.view(off, 4); off < sc.limit && len(b) == 4 && binary.LittleEndian.Uint32(b) == uint32(sc.salt) {
		sc.damaged = append(sc.damaged, damage{off: off}) // a torn header
	}
	listDamage(end)
}

// record returns the record with header h at off, and its reference if the record is valid and has one. ok is false if
// the record or the content that it refers to is damaged. A body record is not read.
func (sc *scanner) record(h *header, off int64) (rec []byte, ref reference, ok bool) {
	if h.typ&typeMask == typeBody {
		return nil, ref, true
	}
	rec = sc.view(off, h.size())
	if len(rec) < h.size() || crc32.Checksum(rec[recordHeader:], castagnoli) != h.bodyCRC {
		return nil, ref, false
	}
	if !h.isReference() {
		return rec, ref, true
	}
	ref, _ = parseReference(rec)
	return rec, ref, ref.end() <= off && sc.hasContent(ref)
}

// hasContent reports whether the content that ref refers to is undamaged. Each body is read only once.
func (sc *scanner) hasContent(ref reference) bool {
	if ok, known := sc.intact[ref]; known {
		return ok
	}
	if sc.bodies == nil {
		sc.bodies, sc.intact = &scanner{f: sc.f, limit: sc.limit}, map[reference]bool{}
	}
	var crc uint32
	for at := ref.start(); at < ref.end(); at += scanWindow {
		crc = crc32.Update(crc, castagnoli, sc.bodies.view(at, int(min(scanWindow, ref.end()-at))))
	}
	for _, block := range sc.bodies.bad {
		sc.fail(block, sc.bodies.err)
	}
	sc.intact[ref] = crc == ref.crc
	return crc == ref.crc
}

// yieldRecord calls yield with the entry of the valid record at off, and with the settlement that the record's origin
// implies. rec and ref are the results of scanner.record. ps is scratch space, and is returned for reuse.
func yieldRecord(h *header, rec []byte, ref reference, off int64, ps []Range, yield func(*entry)) []Range {
	e := entry{typ: h.typ & typeMask, queue: h.queue, seq: h.seq, off: uint32(off), size: uint32(h.size())}
	var origin Origin
	switch e.typ {
	case typeMessage, typeReference:
		var m Message
		h.fields(rec[recordHeader:], &m)
		origin, e.typ = m.Origin, typeMessage
		e.setFields(&m)
		e.setLayout(h, ref)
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
