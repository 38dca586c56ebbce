package store

import (
	"encoding/binary"
	"hash/crc32"
	"sort"

	"github.com/warrenmq/warren/amqp"
)

// A page is a part of a deep queue's index whose locations are on disk, in the store's scratch file. Only the data
// needed for settling stays in memory: the live numbers, and the bytes that they use in each file. A paged message thus
// costs a tenth of a byte of memory, or two to four bytes if the numbers have gaps, and is settled without I/O.
//
// The copy on disk is only an optimisation: an unreadable page is rebuilt from the footers of the files.
type page struct {
	live   rangeSet
	last   uint64 // upper bound of the numbers in live
	parts  []part // in order of seq
	body   int64  // bytes of the messages' content; an estimate once some are settled
	shared int64  // the part of body that is in body records; likewise

	at   int64 // offset in the scratch file
	size int
	crc  uint32

	stale bool // the page's chunks changed while the page was being written
}

// A part counts the messages of a page that are in one file.
type part struct {
	file  *file
	last  uint64
	n     int
	bytes int64 // size of the records; an estimate once some are settled
}

// pageChunks is the number of chunks of a whole page. Only tests change it.
var pageChunks = 16

// part returns the part that contains seq.
func (p *page) part(seq uint64) *part {
	return &p.parts[sort.Search(len(p.parts)-1, func(i int) bool { return p.parts[i].last >= seq })]
}

// settlePage removes the messages in [from, to] from the page at position i. Their sizes are estimated from the
// average. The error is corrected when the page is loaded, or its last message is settled.
func (x *index) settlePage(i int, from, to uint64) (n int, emptied bool) {
	p := x.chunks[i].page
	p.live = p.live.without(from, to, func(r Range) {
		for r.From <= r.To {
			t := p.part(r.From)
			end := min(r.To, t.last)
			k := int(end - r.From + 1)
			bytes := t.bytes * int64(k) / int64(t.n)
			body := p.body * int64(k) / int64(p.n())
			shared := p.shared * int64(k) / int64(p.n())
			t.n -= k
			t.bytes -= bytes
			p.body -= body
			p.shared -= shared
			emptied = t.file.subtractLive(k, bytes) || emptied
			x.count -= k
			x.bytes -= bytes
			x.body -= body
			x.shared -= shared
			n += k
			r.From = end + 1
		}
	})
	if len(p.live) == 0 {
		x.freed = append(x.freed, p)
		x.chunks[i] = nil
		x.holes++
	}
	return n, emptied
}

func (p *page) n() (n int) {
	for i := range p.parts {
		n += p.parts[i].n
	}
	return n
}

// pageOf builds a page from consecutive chunks, and appends its encoded locations to buf.
func pageOf(chunks []*chunk, buf []byte) (*page, []byte) {
	p := &page{last: chunks[len(chunks)-1].last()}
	run, last := Range{}, uint64(0)
	seq, end := uint64(0), uint32(0)
	for _, c := range chunks {
		if n := len(p.parts); n == 0 || p.parts[n-1].file != c.file {
			p.parts = append(p.parts, part{file: c.file})
		}
		t := &p.parts[len(p.parts)-1]
		t.last = c.last()
		for k := range c.slots {
			if c.live&(1<<k) == 0 {
				continue
			}
			s := &c.slots[k]
			num := c.base + uint64(s.delta)
			if run.To+1 != num || run.From == 0 {
				if run.From != 0 {
					p.live = p.live.appendRun(last, run)
					last = run.To
				}
				run.From = num
			}
			run.To = num
			t.n++
			t.bytes += int64(padded(int(s.size)))
			p.body += s.content()
			p.shared += s.layout.shared()
			buf = binary.AppendUvarint(buf, num-seq)
			buf = binary.AppendVarint(buf, int64(s.off)-int64(end))
			buf = binary.AppendUvarint(buf, uint64(s.size))
			buf = binary.AppendUvarint(buf, uint64(s.layout))
			seq, end = num, s.off+uint32(padded(int(s.size)))
		}
	}
	p.live = p.live.appendRun(last, run)
	p.size, p.crc = len(buf), crc32.Checksum(buf, castagnoli)
	return p, buf
}

// entries calls yield for each message that was live when the page was built. b must have passed its checksum.
func (p *page) entries(b []byte, yield func(pageEntry)) {
	seq, end := uint64(0), uint32(0)
	c := amqp.Cursor{Rest: b}
	for len(c.Rest) > 0 && !c.Bad {
		seq += c.Uvarint()
		off := uint32(int64(end) + c.Varint())
		size, l := uint32(c.Uvarint()), layout(c.Uvarint())
		yield(pageEntry{seq, off, size, l})
		end = off + uint32(padded(int(size)))
	}
}
