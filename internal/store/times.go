package store

import (
	"cmp"
	"math"
	"slices"
)

// Times returns the expiry times of the live messages that expire, in message order. It reads the footers of their
// files, so it should be called rarely, and not by the queue's runner. It waits while the disk returns errors.
func (q *Queue) Times() []Timed { return q.times(q.awaitEntries, (*entry).isOrdinary) }

func (e *entry) isOrdinary() bool { return e.timed().Kind == KindMessage }

// Timed returns the live changelog records and messages with FlagTimed, in order. It is as slow as Times.
func (q *Queue) Timed() []Timed { return q.times(q.awaitEntries, (*entry).isTimed) }

func (e *entry) isTimed() bool { return e.flags&FlagTimed != 0 }

// An entryReader is file.entries or Queue.awaitEntries.
type entryReader func(f *file, yield func(*entry)) error

// times lists the live records that expire or are no messages, and satisfy wanted, in order.
func (q *Queue) times(read entryReader, wanted func(*entry) bool) (out []Timed) {
	q.eachLiveEntry(read, func(e *entry) {
		if t := e.timed(); (t.Expires != 0 || t.Kind != KindMessage) && wanted(e) {
			out = append(out, t)
		}
	})
	slices.SortFunc(out, func(a, b Timed) int { return cmp.Compare(a.Seq, b.Seq) })
	return slices.Compact(out)
}

// Priorities calls yield for each live message, with the bytes of its content. The order is unspecified, and a message
// may be reported twice. It is as slow as Times.
func (q *Queue) Priorities(yield func(seq uint64, priority uint8, bytes int64)) {
	q.priorities(q.awaitEntries, yield)
}

func (q *Queue) priorities(read entryReader, yield func(seq uint64, priority uint8, bytes int64)) {
	q.eachLiveEntry(read, func(e *entry) {
		if e.flags&flagMark == 0 {
			yield(e.seq, e.priority, e.layout.content(e.size))
		}
	})
}

// WithoutMetadata returns the numbers of the live messages that a call of Times, Timed or Priorities has left out
// because a file was damaged, in order. A file without a valid footer has a message's time and priority only in the
// record.
func (q *Queue) WithoutMetadata() []uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.recovered
	if f == nil {
		return nil
	}
	settled := func(seq uint64) bool { return q.index.fileOf(seq) == nil }
	f.withoutMetadata = slices.DeleteFunc(f.withoutMetadata, settled)
	return slices.Clone(f.withoutMetadata)
}

// addWithoutMetadata records the live messages that are not in listed.
func (q *Queue) addWithoutMetadata(listed []uint64) {
	slices.Sort(listed)
	var bare []uint64
	for _, r := range q.Live() {
		for seq := r.From; seq <= r.To; seq++ {
			if _, ok := slices.BinarySearch(listed, seq); !ok {
				bare = append(bare, seq)
			}
		}
	}
	if len(bare) == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.ensureRecovered()
	f.withoutMetadata = slices.Compact(slices.Sorted(slices.Values(append(bare, f.withoutMetadata...))))
}

// eachLiveEntry calls yield with the entry of each live message, written or not, except for the messages in
// WithoutMetadata.
func (q *Queue) eachLiveEntry(read entryReader, yield func(e *entry)) {
	files := map[*file]bool{}
	var waiting []entry
	q.mu.Lock()
	for o := range q.unwritten(0, math.MaxUint64) {
		m := &o.m
		var h header
		e := entry{typ: typeMessage, queue: q.id, seq: m.Seq}
		h.describe(q.id, m, &e)
		e.size, e.layout = uint32(h.size()), h.layout(m)
		waiting = append(waiting, e)
	}
	for _, c := range q.index.chunks[q.index.head:] {
		switch {
		case c == nil:
		case c.slots != nil:
			files[c.file] = true
		default:
			for _, t := range c.page.parts {
				if t.n > 0 {
					files[t.file] = true
				}
			}
		}
	}
	for f := range files {
		f.pins.Add(1)
	}
	q.mu.Unlock()
	var listed []uint64
	damaged := false
	for i := range waiting {
		listed = append(listed, waiting[i].seq)
		yield(&waiting[i])
	}
	for f := range files {
		// The cleaner may have moved a message meanwhile: its record here is as good as the copy.
		err := read(f, func(e *entry) {
			damaged = damaged || e.typ == typeHole
			if e.typ == typeMessage && e.queue == q.id && q.has(e.seq) {
				listed = append(listed, e.seq)
				yield(e)
			}
		})
		damaged = damaged || err != nil
		q.s.unpin(f)
	}
	if damaged {
		q.addWithoutMetadata(listed)
	}
}

// has reports whether the index has seq live, in whichever file.
func (q *Queue) has(seq uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, ok := q.index.find(seq)
	return ok
}
