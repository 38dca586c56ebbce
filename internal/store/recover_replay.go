package store

import (
	"errors"
	"slices"

	"github.com/warrenmq/warren/internal/container"
)

// segment replays a segment of the log.
func (r *recovery) segment(f *file) error {
	p := replay{recovery: r, f: f}
	if i := slices.IndexFunc(r.manifest.files, func(b fileEnd) bool { return b.id == f.id }); i >= 0 {
		p.checkpointedEnd = int64(r.manifest.files[i].end)
	}
	err := r.read(f, p.entry)
	for _, m := range p.tornCandidates {
		if r.heads[f].linked || f.end-m.torn <= r.s.tornWindow() {
			at := m.q.ensureRecovered()
			at.torn = append(at.torn, m.seq)
		}
	}
	for _, q := range p.gaps {
		if at := q.recovered; !r.heads[f].linked && f.end-at.gap.off > r.s.tornWindow() {
			at.gap = gap{}
		}
	}
	if errors.Is(err, errFooter) {
		r.reportFile(f.name, f.size, err)
		r.faults++
		return nil
	}
	return err
}

// A replay applies the entries of one segment.
type replay struct {
	*recovery
	f               *file
	checkpointedEnd int64    // end of f at the last checkpoint
	q               *Queue   // of the latest entry
	torn            int64    // offset of the latest torn write; 0: none
	gaps            []*Queue // queues that have a gap in f
	tornCandidates  []tornCandidate
}

// A tornCandidate is a message that follows a torn write: see Found.Torn.
type tornCandidate struct {
	q    *Queue
	seq  uint64
	torn int64
}

func (p *replay) entry(e *entry, d *damage) {
	if e.typ == typeHole {
		p.hole(e, d)
		return
	}
	q := p.queue(e.queue)
	if q == nil {
		return
	}
	switch e.typ {
	case typeMessage:
		if e.seq <= q.last {
			p.checkFork(q, e)
			return
		}
		p.skip(q, e.seq-1)
		if e.flags&flagMark != 0 || p.torn == 0 { // else another torn write may have taken the mark
			q.closeGap(p.f)
		}
		p.advance(q, e.seq)
		p.insert(q, p.f, e)
		if int64(e.off) >= p.checkpointedEnd && q.ensureRecovered().recent == 0 {
			q.recovered.recent = e.seq
		}
		if p.torn > 0 && e.flags&FlagTimed != 0 {
			p.tornCandidates = append(p.tornCandidates, tornCandidate{q, e.seq, p.torn})
		}
	case typeSettle:
		for _, r := range e.pairs {
			p.skip(q, r.To)
			if r.From == 0 {
				q.setDelivered(r.To)
				continue
			}
			p.settle(q, r)
			if len(q.counts) > 0 && r.From <= r.To {
				container.DeleteRange(q.counts, r.From, r.To)
			}
		}
	case typeCounts:
		for _, r := range e.pairs {
			q.recount(r.From, uint32(r.To))
		}
	case typeDrop:
		p.dropped[q.id] = true
		delete(p.s.queues, q.id)
		p.s.droppedChunks = append(p.s.droppedChunks, q.index.chunks[q.index.head:])
		p.q = nil
	}
}

// checkFork handles a record whose number has been used before. If the record is an unknown mark, an earlier segment
// is from a history that the node has left, when its disk came back from a snapshot. The records of that segment hide
// the real records. The mark and the end of the log count as missing, so that the copy is rebuilt.
func (p *replay) checkFork(q *Queue, e *entry) {
	if e.flags&flagMark == 0 || q.lastSynced.file == 0 || q.lastSynced.seq < e.seq {
		return
	}
	if !slices.Contains(q.ensureRecovered().marks, e.mark()) {
		p.settle(q, Range{From: e.seq, To: e.seq})
		q.addMissing(Range{From: e.seq, To: e.seq})
		q.recovered.forked = true
	}
}

// queue returns the queue with an id, or nil if the queue is dropped.
func (p *replay) queue(id uint64) *Queue {
	if p.q == nil || p.q.id != id {
		p.q = nil
		if !p.dropped[id] {
			p.q = p.s.queueLocked(id)
		}
	}
	return p.q
}

// hole handles a part of the segment without a valid record. If the header of the record is valid, no other queue is
// affected, and the record's number is not used again.
func (p *replay) hole(e *entry, d *damage) {
	if !e.fault {
		p.torn = int64(e.off)
	}
	if d == nil || !d.isRecord() {
		if p.isNewFault(p.f, e, d) {
			p.faults++
		}
		return
	}
	h := &d.header
	q := p.queue(h.queue)
	switch {
	case q == nil || !d.header.isMessage() || h.seq <= q.last:
	case e.fault:
		p.skip(q, h.seq-1)
		q.addMissing(Range{From: h.seq, To: h.seq})
		p.advance(q, h.seq)
	case h.flags&flagMark == 0:
		p.skip(q, h.seq)
	}
}

// skip passes over the numbers of q up to last, for which the segments have no records. Usually these messages were
// never written. After a fault or a torn write they may be missing.
func (p *replay) skip(q *Queue, last uint64) {
	if last <= q.last {
		return
	}
	if p.faults > 0 && p.passed[q] < p.faults {
		q.addMissing(Range{From: q.last + 1, To: last})
	}
	if p.torn > 0 && !q.ensureRecovered().gap.known {
		q.recovered.gap = gap{true, q.last, p.f.id, p.torn}
		p.gaps = append(p.gaps, q)
	}
	q.last = last
}

// advance notes the record of q's next message. Earlier faults cannot have hit q's later messages.
func (p *replay) advance(q *Queue, seq uint64) {
	q.last, q.lastSynced = seq, syncedRecord{seq, p.f.id}
	if p.faults > 0 {
		p.passed[q] = p.faults
	}
}
