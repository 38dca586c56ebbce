package queue

import (
	"encoding/binary"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/queue/chunk"
)

// A stream that has lost its end uses the offsets again. If it has grown back before a subscription looks, its length
// tells nothing, and the progress would settle messages that nobody has had. But these are younger than the lost ones.
// So the progress has a watermark, which is checked whenever the subscription starts or the stream's leader changes.
// The subscription does not wait for that: a late answer only repeats more messages.

// A watermark says that the messages of a stream below an offset were stored at a time or earlier. The zero watermark
// says nothing.
type watermark struct {
	next uint64
	time int64 // as in chunk.Head
}

// checkEvery is the least time between two checks of a subscription's watermarks, in milliseconds.
const checkEvery = 1000

// doubt asks for a check. Until its end the messages that are read may be those with reused offsets, which would move
// the newest watermark past the evidence. So the present one is kept too.
func (v *view) doubt() {
	if !v.doubts {
		v.doubts, v.trusted = true, v.newest
	}
	v.checkedAt = 0
}

// forgetFrom limits the watermarks to the offsets below next, because the progress beyond is gone.
func (v *view) forgetFrom(next uint64) {
	v.trusted.next, v.newest.next, v.surveyed = min(v.trusted.next, next), min(v.newest.next, next), 0
}

// appendWatermarks appends them to a record, in the form of an entry of owed for the number 0. No message has that
// number, so earlier versions can read the record.
func (v *view) appendWatermarks(b []byte) []byte {
	trusted := v.newest
	if v.doubts {
		trusted = v.trusted
	}
	var data []byte
	for _, l := range [...]watermark{trusted, v.newest} {
		data = binary.AppendUvarint(binary.AppendUvarint(data, l.next), uint64(l.time))
	}
	return append(binary.AppendUvarint(append(b, 0), uint64(len(data))), data...)
}

func (v *view) readWatermarks(data []byte) {
	r := amqp.Cursor{Rest: data}
	trusted, newest := watermark{r.Uvarint(), int64(r.Uvarint())}, watermark{r.Uvarint(), int64(r.Uvarint())}
	if !r.Bad {
		v.trusted, v.newest = trusted, newest
	}
}

// unmarked reports whether messages beyond the newest watermark are settled. They were never read, as in a purge.
func (v *view) unmarked() bool {
	return v.settled.next(max(v.newest.next, v.surveyed)+1, true) != noNumber
}

// check starts a check of the watermarks if one is due. It also brings a watermark for the end of the stream.
func (sub *subscription) check(now int64) {
	q, v := sub.q, sub.view
	v.checkAt = 0
	if v.checking || !v.doubts && !v.unmarked() {
		return
	}
	if at := v.checkedAt + checkEvery; !waited(now, at, checkEvery) {
		v.checkAt = at
		return
	}
	v.checking, v.checkedAt = true, now
	f, marks := v.follower, []watermark{v.newest}
	if v.doubts && v.trusted != v.newest {
		marks = append(marks, v.trusted)
	}
	before := f.feed.extent()
	go func() { // ends when the stream has answered, or has failed to
		found := f.stream.findReuse(marks)
		if found.reused {
			f.stream.do(inTurn, func(int64) { f.feed.forget(&before, &found.end) })
		}
		q.post(inTurn, func(now int64) {
			v.checking = false
			if sub.view == v && !q.state.halted && !q.state.closed() {
				sub.checked(now, &before, &found)
			}
		}, func() {})
	}()
}

// checked applies the result of a check. before is the feed as it was at the beginning.
func (sub *subscription) checked(now int64, before *feedExtent, found *reuse) {
	v := sub.view
	e, end := v.follower.feed.extent(), watermark{found.end.Next, found.end.Newest}
	switch {
	case found.reused:
		sub.q.owner.(StreamOwner).Reused(sub.q, found.from)
		kept := found.from
		if e.epoch != v.epoch {
			kept = min(kept, e.kept)
		}
		v.newest, v.doubts = end, false
		sub.restart(now, kept)
	case found.sure && e.epoch == before.epoch && e.leaders == before.leaders:
		if end.next > v.newest.next && found.end.First < end.next {
			if v.settled.next(v.newest.next+1, true) != noNumber {
				v.changed()
			}
			v.newest = end
		}
		v.doubts, v.surveyed = false, max(end.next, before.next)
	}
}

// reuse is the result of findReuse.
type reuse struct {
	reused bool
	from   uint64 // first offset that was used again
	sure   bool   // if none was found, there is none
	end    Extent // of the stream, according to the serving node
}

// findReuse looks for a message of the stream q that is younger than a watermark allows. It waits for the disk and for
// other nodes.
func (q *Queue) findReuse(marks []watermark) (r reuse) {
	var current bool // else this node's copy may still have the lost chunks
	q.do(inTurn, func(int64) {
		st := q.stream()
		_, copied := st.committedHere()
		current = q.away == nil || !copied || st.copies.Current()
	})
	stats, f, err := q.survey(true)
	if err != nil || stats.Away {
		return r
	}
	r.end, r.sure = stats.Stream, current
	for _, l := range marks {
		if l.next <= r.end.First || l.time >= r.end.Newest {
			continue
		}
		_, c, err := f.search(r.end.FirstChunk, r.end.LastChunk, func(h *chunk.Head) bool { return h.Time > l.time })
		if err != nil {
			r.sure = false
		} else if c.seq != 0 && c.Offset < l.next && (!r.reused || c.Offset < r.from) {
			r.reused, r.from = true, c.Offset
		}
	}
	return r
}
