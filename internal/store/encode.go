package store

import (
	"fmt"
	"hash/crc32"
)

const (
	// writeMax is the size limit of one write, in bytes, and writes are split at its multiples. The data is then still
	// in the CPU's cache when the kernel copies the data, and the page cache needs only a few large pages.
	writeMax = 256 << 10
	// largePart is the size in bytes from which a part of a message is written without a copy. A stream's chunks are
	// smaller: for them the copy costs less than unaligned writes.
	largePart = 128 << 10
)

// An encoder appends records to a segment, and adds them to its footer. It writes while it encodes, so its buffer does
// not grow with the size of a commit.
type encoder struct {
	f   *file
	buf []byte // the unwritten bytes
	at  int64  // file offset of buf
	err error  // of the first failed write; nothing more is written

	synced bool // no record is encoded yet, and the earlier records of f are synced
}

// encode writes the commit's records to f, from f.end, and sets f.off to their end. It does not sync.
func (c *commit) encode(f *file) error {
	f.off = f.end
	w := encoder{f: f, buf: c.buf[:0], at: f.end, synced: f.synced.Load() == f.end}
	for _, id := range c.drops {
		w.buf = appendPairs(w.buf, f.salt, id, typeDrop, nil)
		w.flagFirst()
		w.endRecord(&entry{typ: typeDrop, queue: id}, recordHeader)
	}
	for i := range c.batches {
		t := &c.batches[i]
		for k := range t.ops {
			if o := &t.ops[k]; !o.skip {
				w.message(t.q.id, o)
			}
		}
		w.pairs(t.q.id, typeCounts, t.countUpdates)
		w.pairs(t.q.id, typeSettle, t.settles)
	}
	w.flush(len(w.buf))
	c.buf = w.buf
	return w.err
}

// message encodes the message of o, and records its position in o.
func (w *encoder) message(queue uint64, o *op) {
	m := &o.m
	var h header
	h.describe(queue, m)
	at := len(w.buf)
	b := h.appendPrefix(append(w.buf, zeros[:]...), m)
	b = append(append(b, m.Address...), m.Props...)
	o.off, o.head = uint32(w.f.off), uint32(len(b)-at-recordHeader)
	large := len(m.Body) >= largePart
	for _, p := range m.More {
		large = large || len(p) >= largePart
	}
	if !large {
		b = append(b, m.Body...)
		for _, p := range m.More {
			b = append(b, p...)
		}
	}
	h.bodyCRC = crc32.Checksum(b[at+recordHeader:], castagnoli)
	if large {
		h.bodyCRC = crc32.Update(h.bodyCRC, castagnoli, m.Body)
		for _, p := range m.More {
			h.bodyCRC = crc32.Update(h.bodyCRC, castagnoli, p)
		}
	}
	h.put(b[at:], w.f.salt)
	w.buf = b
	w.flagFirst()
	if large {
		w.flush(len(b))
		w.write(m.Body)
		for _, p := range m.More {
			w.write(p)
		}
	}
	w.buf = append(w.buf, zeros[:padded(h.size())-h.size()]...)

	var e entry // filled field by field: a literal would be copied, which stalls the CPU
	e.typ, e.queue, e.seq, e.head = typeMessage, queue, m.Seq, o.head
	e.priority, e.deliveries = m.Priority, m.Deliveries
	e.expires, e.flags = m.storedExpiry()
	w.endRecord(&e, h.size())
	if m.Origin != (Origin{}) {
		moved := m.Origin.settlement()
		w.endRecord(&moved, 0)
	}
}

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

// endRecord ends a record of size bytes: it adds e to the footer, and writes the buffer up to the last multiple of
// writeMax.
func (w *encoder) endRecord(e *entry, size int) {
	f := w.f
	e.off, e.size = uint32(f.off), uint32(size)
	f.footer.add(e)
	f.off += int64(padded(size))
	if upTo := f.off - f.off%writeMax; upTo > w.at {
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
