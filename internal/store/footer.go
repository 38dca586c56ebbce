package store

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/warrenmq/warren/amqp"
)

// An entry is the metadata of a record, without the message's data.
type entry struct {
	typ        uint8 // type without the has* bits; typeMessage also for a record of typeReference
	queue, seq uint64
	off, size  uint32    // offset in the file, and size without padding
	layout     layout    // for messages only
	ref        reference // if the layout is shared
	id         EntryID   // this and the next five fields are as stored: see entry.decoded
	kind       Kind
	expires    int64
	priority   uint8
	flags      uint8
	deliveries uint32
	pairs      []Range // borrowed
	fault      bool    // of a hole: the data had been synced, so the hole is not a torn write
	hides      bool    // of a hole: the disk has failed to read it, so it may have intact messages
}

func (e *entry) hasID() bool { return e.kind != KindMessage || e.id.Epoch != 0 }

// settlement returns the entry that a message with origin o implies: a settlement of o, with no record of its own.
func (o Origin) settlement() entry {
	return entry{typ: typeSettle, queue: o.Queue, pairs: []Range{{From: o.Seq, To: o.Seq}}}
}

// A footer summarises the records of a file in order, in a few bytes each, so that recovery need not read the records.
// Each entry starts with a byte of type and flag bits. Varints follow, depending on the bits: the queue, the sequence
// number, further fields, and the record's size.
//
// An entry of typeID precedes a message that has another kind, epoch or distance between number and index than the
// message before. So a run of entries costs one such entry.
type footer struct {
	b     []byte
	queue uint64 // of the last entry
	seq   uint64 // of the last message
	run   run    // likewise
}

// A run is what consecutive messages in a footer have in common.
type run struct {
	kind  Kind
	epoch uint32
	shift uint64 // number minus index; 0 without an epoch
}

func (e *entry) run() run {
	if e.id.Epoch == 0 {
		return run{kind: e.kind}
	}
	return run{e.kind, e.id.Epoch, e.seq - e.id.Index}
}

const (
	entryTypeMask = 0x07
	sameQueue     = 0x08 // same queue as in the previous entry
	nextSeq       = 0x10 // the sequence number is that of the previous message plus one
	withExpiry    = 0x20
	withMeta      = 0x40 // priority and flags follow
	withCount     = 0x80 // deliveries follow
	isFault       = 0x40 // for a hole, in place of withMeta
	hides         = 0x80 // for a hole, in place of withCount
)

// beginPart empties f, for entries that join appends to another footer. The first entries of such a part must not refer
// to earlier entries. No queue and no message has the numbers that are set here.
func (f *footer) beginPart() { *f = footer{b: f.b[:0], queue: math.MaxUint64, seq: math.MaxUint64} }

// join appends the entries that part has got since beginPart.
func (f *footer) join(part *footer) {
	f.setRun(run{})
	f.b, f.queue, f.seq, f.run = append(f.b, part.b...), part.queue, part.seq, part.run
}

func (f *footer) setRun(r run) {
	if r != f.run {
		f.run, f.b = r, append(f.b, typeID, byte(r.kind))
		f.b = binary.AppendUvarint(binary.AppendUvarint(f.b, uint64(r.epoch)), r.shift)
	}
}

func (f *footer) add(e *entry) {
	if e.typ == typeMessage {
		f.setRun(e.run())
	}
	at := len(f.b)
	tag := e.typ
	f.b = append(f.b, 0)
	if e.queue == f.queue {
		tag |= sameQueue
	} else {
		f.b = binary.AppendUvarint(f.b, e.queue)
		f.queue = e.queue
	}
	switch e.typ {
	case typeHole:
		if e.fault {
			tag |= isFault
		}
		if e.hides {
			tag |= hides
		}
	case typeMessage:
		if tag&sameQueue != 0 && e.seq == f.seq+1 {
			tag |= nextSeq
		} else {
			f.b = binary.AppendUvarint(f.b, e.seq)
		}
		f.seq = e.seq
		if e.layout.isShared() {
			tag = tag&^entryTypeMask | typeReference
			f.b = binary.AppendUvarint(f.b, uint64(e.ref.off/recordAlign))
			f.b = binary.AppendUvarint(f.b, uint64(e.ref.size))
			f.b = binary.AppendUvarint(f.b, uint64(e.ref.crc))
		} else {
			f.b = binary.AppendUvarint(f.b, uint64(e.layout))
		}
		if e.expires != 0 {
			tag |= withExpiry
			f.b = binary.AppendUvarint(f.b, uint64(e.expires))
		}
		if e.priority != 0 || e.flags != 0 {
			tag |= withMeta
			f.b = append(f.b, e.priority, e.flags)
		}
		if e.deliveries != 0 {
			tag |= withCount
			f.b = binary.AppendUvarint(f.b, uint64(e.deliveries))
		}
	case typeSettle, typeCounts:
		f.b = binary.AppendUvarint(f.b, uint64(len(e.pairs)))
		for _, p := range e.pairs {
			f.b = binary.AppendUvarint(f.b, p.From)
			if e.typ == typeSettle {
				p.To -= p.From
			}
			f.b = binary.AppendUvarint(f.b, p.To)
		}
	}
	f.b = binary.AppendUvarint(f.b, uint64(e.size))
	f.b[at] = tag
}

var errFooter = errors.New("store: malformed footer")

// eachFooter calls yield for each entry of the footer b. off is the offset of the first record.
func eachFooter(b []byte, off uint32, yield func(*entry)) error {
	var e entry
	var ps []Range
	c := amqp.Cursor{Rest: b}
	at := uint64(off)
	var seq uint64
	var r run
	for len(c.Rest) > 0 {
		tag := c.Octet()
		if tag == typeID {
			r = run{Kind(c.Octet()), uint32(c.Uvarint()), c.Uvarint()}
			continue
		}
		e = entry{typ: tag & entryTypeMask, queue: e.queue}
		if tag&sameQueue == 0 {
			e.queue = c.Uvarint()
		}
		switch e.typ {
		case typeDrop, typeBody:
		case typeHole:
			e.fault, e.hides = tag&isFault != 0, tag&hides != 0
		case typeMessage, typeReference:
			if tag&nextSeq != 0 {
				seq++
			} else {
				seq = c.Uvarint()
			}
			e.seq, e.kind = seq, r.kind
			if r.epoch != 0 {
				e.id = EntryID{r.epoch, seq - r.shift}
			}
			e.readMessageFields(&c, tag)
		case typeSettle, typeCounts:
			n := c.Uvarint()
			if n > pairsMax {
				return errFooter
			}
			ps = ps[:0]
			for range n {
				p := Range{From: c.Uvarint(), To: c.Uvarint()}
				if e.typ == typeSettle {
					p.To += p.From
				}
				ps = append(ps, p)
			}
			e.pairs = ps
		default:
			return errFooter
		}
		size := c.Uvarint()
		if c.Bad || at+size > 1<<32-1 || e.layout.isShared() && size < recordHeader+referenceSize {
			return errFooter
		}
		e.off, e.size = uint32(at), uint32(size)
		at += uint64(padded(int(size)))
		yield(&e)
	}
	return nil
}

// readMessageFields reads the fields between the sequence number and the size of a message's entry.
func (e *entry) readMessageFields(c *amqp.Cursor, tag byte) {
	if e.typ == typeReference {
		e.ref = reference{uint32(c.Uvarint()) * recordAlign, uint32(c.Uvarint()), uint32(c.Uvarint())}
		e.typ, e.layout = typeMessage, sharedLayout(e.ref)
	} else {
		e.layout = layout(c.Uvarint())
	}
	if tag&withExpiry != 0 {
		e.expires = int64(c.Uvarint())
	}
	if tag&withMeta != 0 {
		e.priority, e.flags = c.Octet(), c.Octet()
	}
	if tag&withCount != 0 {
		e.deliveries = uint32(c.Uvarint())
	}
}
