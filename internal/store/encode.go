package store

import (
	"fmt"
	"hash/crc32"

	"github.com/warrenmq/warren/internal/machine"
)

const (
	// writeMax is the size limit of one write, in bytes, and writes are split at its multiples. The data is then still
	// in the CPU's cache when the kernel copies the data, and the page cache needs only a few large pages.
	writeMax = 256 << 10
	// largePart is the size in bytes from which a part of a message is written without a copy. A stream's chunks are
	// smaller: for them the copy costs less than unaligned writes.
	largePart = 128 << 10
)

// An encoder appends records to a segment, and adds them to a footer. It writes while it encodes, so its buffer does
// not grow with the size of a commit.
type encoder struct {
	f   *file
	buf []byte // the unwritten bytes
	at  int64  // file offset of buf
	off int64  // file offset of the next record
	err error  // of the first failed write; nothing more is written

	after  *slice // has to be written first; nil if it is, or if there is none
	footer *footer
	bodies *bodyTable // of f

	synced bool // no record is encoded yet, and the earlier records of f are synced
}

// encode writes the commit's records to f, from f.end, and sets f.off to their end. It does not sync. The result is
// the error of a write.
func (c *commit) encode(f *file, bodies *bodyTable) error {
	c.split(f.end)
	c.file, c.bodies = f, bodies
	c.inParallel(len(c.slices), (*commit).encodeSlice)
	c.file, c.bodies = nil, nil
	for i := range c.slices {
		sl := &c.slices[i]
		switch {
		case sl.err != nil:
			return sl.err
		case i == 0:
		case sl.start != f.off:
			panic("store: a slice of a commit does not have the planned size")
		default:
			f.footer.join(&sl.footer)
		}
		f.off = sl.end
	}
	return nil
}

// encodeSlice writes the records of c.slices[i], with the buffer of a worker.
func (c *commit) encodeSlice(i int, worker *commitWorker) {
	sl, f := &c.slices[i], c.file
	w := encoder{f: f, buf: worker.buf[:0], at: sl.start, off: sl.start, footer: &sl.footer, bodies: c.bodies}
	if i == 0 {
		w.footer, w.synced = &f.footer, f.synced.Load() == f.end
		w.drops(c.drops)
	} else {
		w.after = &c.slices[i-1]
		sl.footer.beginPart()
	}
	for at := sl.from; at != sl.to; at = (position{batch: at.batch + 1}) {
		t := &c.batches[at.batch]
		if at.batch == sl.to.batch {
			w.messages(t.q.id, t.ops[at.op:sl.to.op], c.shares)
			break
		}
		w.messages(t.q.id, t.ops[at.op:], c.shares)
		w.pairs(t.q.id, typeCounts, t.countUpdates)
		w.pairs(t.q.id, typeSettle, t.settles)
	}
	w.flush(len(w.buf))
	worker.buf, sl.end, sl.err = w.buf, w.off, w.err
	if sl.written != nil {
		close(sl.written)
	}
	if early, ok := f.f.(machine.EarlyWriter); ok && c.sync && w.err == nil && len(c.slices) > 1 {
		early.StartWriteback(sl.start, sl.end)
	}
}

// drops encodes the records of dropped queues.
func (w *encoder) drops(queues []uint64) {
	for _, id := range queues {
		w.buf = appendPairs(w.buf, w.f.salt, id, typeDrop, nil)
		w.flagFirst()
		w.endRecord(&entry{typ: typeDrop, queue: id}, recordHeader)
	}
}

// messages encodes the messages of a queue. shares is false if no message has a shared body.
func (w *encoder) messages(queue uint64, ops []op, shares bool) {
	for k := 0; shares && k < len(ops); k++ { // first, so that one read gets many bodies or many references
		if o := &ops[k]; !o.skip && o.m.BodyID != 0 {
			w.body(&o.m)
		}
	}
	for k := range ops {
		if o := &ops[k]; !o.skip {
			w.message(queue, o)
		}
	}
}

// message encodes the message of o, and records its position in o. A shared body must be in the segment already.
func (w *encoder) message(queue uint64, o *op) {
	m := &o.m
	var h header
	var e entry // filled field by field: a literal would be copied, which stalls the CPU
	h.describe(queue, m, &e)
	at := len(w.buf)
	b := h.appendPrefix(append(w.buf, zeros[:]...), &e, m.Origin)
	b = append(append(b, m.Address...), m.Props...)
	uncopied := false
	switch {
	case m.BodyID != 0:
		e.ref = (*w.bodies)[m.bodyKey()].ref
		b = e.ref.append(b, m.BodyID)
	case m.hasLargePart():
		uncopied = true
	default:
		b = m.AppendContent(b)
	}
	h.bodyCRC = crc32.Checksum(b[at+recordHeader:], castagnoli)
	if uncopied {
		h.bodyCRC = m.contentCRC(h.bodyCRC)
	}
	h.put(b[at:], w.f.salt)
	w.buf = b
	w.flagFirst()
	if uncopied {
		w.writeContent(m)
	}
	w.pad(h.size())

	o.off, o.layout = uint32(w.off), h.layout(m)
	e.typ, e.queue, e.seq, e.layout = typeMessage, queue, m.Seq, o.layout
	w.endRecord(&e, h.size())
	if m.Origin != (Origin{}) {
		moved := m.Origin.settlement()
		w.endRecord(&moved, 0)
	}
}

// body encodes the body record for m, unless the segment has that body already.
func (w *encoder) body(m *Message) {
	key := m.bodyKey()
	if (*w.bodies)[key].written() {
		return
	}
	ref := reference{off: uint32(w.off), size: key.size, crc: m.contentCRC(0)}
	w.bodies.set(key, bodyEntry{ref: ref})
	w.buf = appendBodyHeader(w.buf, ref.size, w.f.salt)
	w.flagFirst()
	if m.hasLargePart() {
		w.writeContent(m)
	} else {
		w.buf = m.AppendContent(w.buf)
	}
	w.pad(int(ref.size))
	w.off += w.f.addBody(w.footer, ref.size)
	w.flushFull()
}

// addBody accounts for a body record with size bytes of content, in f and in a footer of f. It returns the bytes of the
// record.
func (f *file) addBody(to *footer, size uint32) (bytes int64) {
	to.add(&entry{typ: typeBody, size: recordHeader + size})
	bytes = reference{size: size}.recordBytes()
	f.bodies.Add(bytes)
	return bytes
}

func (m *Message) hasLargePart() bool {
	large := len(m.Body) >= largePart
	for _, p := range m.More {
		large = large || len(p) >= largePart
	}
	return large
}

// AppendContent appends Body and More.
func (m *Message) AppendContent(b []byte) []byte {
	b = append(b, m.Body...)
	for _, p := range m.More {
		b = append(b, p...)
	}
	return b
}

// writeContent writes the buffer, and then m's body without a copy.
func (w *encoder) writeContent(m *Message) {
	w.flush(len(w.buf))
	w.write(m.Body)
	for _, p := range m.More {
		w.write(p)
	}
}

// pad appends the padding that follows size bytes.
func (w *encoder) pad(size int) { w.buf = append(w.buf, zeros[:padded(size)-size]...) }

var zeros [recordHeader]byte

// pairs encodes settlements or delivery counts.
func (w *encoder) pairs(queue uint64, typ uint8, all []Range) {
	for len(all) > 0 {
		n := min(len(all), pairsMax)
		w.buf = appendPairs(w.buf, w.f.salt, queue, typ, all[:n])
		w.flagFirst()
		w.endRecord(&entry{typ: typ, queue: queue, pairs: all[:n]}, recordHeader+16*n)
		all = all[n:]
	}
}

// flagFirst is called after each header is encoded. It sets afterSync in the commit's first header if all earlier
// records are synced.
func (w *encoder) flagFirst() {
	if w.synced {
		w.synced = false
		w.buf[32] |= afterSync
		setSalt(w.buf, w.f.salt)
	}
}

// endRecord ends a record of size bytes, and adds e to the footer.
func (w *encoder) endRecord(e *entry, size int) {
	e.off, e.size = uint32(w.off), uint32(size)
	w.footer.add(e)
	w.off += int64(padded(size))
	w.flushFull()
}

// flushFull writes the buffer up to the last multiple of writeMax, unless the write would have to wait.
func (w *encoder) flushFull() {
	if upTo := w.off - w.off%writeMax; upTo > w.at && w.after == nil {
		w.flush(int(upTo - w.at))
	}
}

// flush writes the first n bytes of the buffer, and removes them from it.
func (w *encoder) flush(n int) {
	w.write(w.buf[:n])
	w.buf = w.buf[:copy(w.buf, w.buf[n:])]
}

// write writes b at w.at, and advances that.
func (w *encoder) write(b []byte) {
	if w.after != nil {
		<-w.after.written
		w.err, w.after = w.after.err, nil
	}
	for len(b) > 0 {
		n := min(len(b), int(writeMax-w.at%writeMax))
		if w.err == nil {
			if _, err := w.f.f.WriteAt(b[:n], w.at); err != nil {
				w.err = fmt.Errorf("write %s: %w", w.f.name, err)
			}
		}
		b, w.at = b[n:], w.at+int64(n)
	}
}
