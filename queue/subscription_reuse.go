package queue

import (
	"encoding/binary"
	"slices"

	"github.com/warrenmq/warren/amqp"
	"github.com/warrenmq/warren/internal/machine/clock"
	"github.com/warrenmq/warren/queue/stream/chunk"
)

// A stream that has lost its end uses the offsets again. If the stream has grown back before a subscription looks, its
// length tells nothing, and the progress would settle messages that nobody has had. But the new messages are younger
// than the lost messages. So the progress has a watermark, which covers all offsets that the subscription knows of,
// read or not. Only a new leader can lack messages, so the watermark is checked whenever the subscription starts or the
// leader changes. The subscription does not wait for the check, because a late answer only repeats more messages.

// A Watermark says that the messages of a stream below an offset were stored at a time or earlier. The zero Watermark
// says nothing. A Watermark has nothing to do with the delivery watermark.
type Watermark struct {
	Next uint64
	Time int64 // as in chunk.Header
}

// Covers reports whether w is true of all messages of a chunk.
func (w Watermark) Covers(h *chunk.Header) bool {
	return h.End() <= w.Next && (h.Time <= w.Time || h.Count == 0)
}

// checkEvery is the least time between two checks of a subscription's watermarks, in milliseconds.
const checkEvery = 1000

// uncheckedMax limits the watermarks that wait for a check.
const uncheckedMax = 8

// scheduleCheck asks for a check of a watermark. The watermark is kept until then, because the newest watermark follows
// the stream, and so moves past the evidence.
func (v *subscriptionLog) scheduleCheck(w Watermark) {
	v.checkedAt = 0
	if w.Next == 0 || slices.Contains(v.unchecked, w) {
		return
	}
	if u := v.unchecked; len(u) >= uncheckedMax { // a stricter watermark replaces two: it can only repeat messages
		u[1] = Watermark{max(u[0].Next, u[1].Next), min(u[0].Time, u[1].Time)}
		v.unchecked = u[1:]
	}
	v.unchecked = append(v.unchecked, w)
}

// trustedTime returns the SubscriptionStats.Watermark.
func (v *subscriptionLog) trustedTime() int64 {
	at := v.newest.Time
	for _, w := range v.unchecked {
		at = min(at, w.Time)
	}
	return at
}

// forgetFrom limits the watermarks to the offsets below next, because the progress beyond is gone.
func (v *subscriptionLog) forgetFrom(next uint64) {
	v.newest.Next = min(v.newest.Next, next)
	for i := range v.unchecked {
		v.unchecked[i].Next = min(v.unchecked[i].Next, next)
	}
}

// appendWatermarks appends the watermarks to a record, the newest last, in the form of an entry of remaining for the
// number 0. No message has that number, so earlier versions can read the record.
func (v *subscriptionLog) appendWatermarks(b []byte) []byte {
	var data []byte
	for _, w := range append(slices.Clip(v.unchecked), v.newest) {
		data = binary.AppendUvarint(binary.AppendUvarint(data, w.Next), uint64(w.Time))
	}
	return append(binary.AppendUvarint(append(b, 0), uint64(len(data))), data...)
}

func (v *subscriptionLog) readWatermarks(data []byte) {
	var all []Watermark
	r := amqp.Cursor{Rest: data}
	for len(r.Rest) > 0 && !r.Bad {
		all = append(all, Watermark{r.Uvarint(), int64(r.Uvarint())})
	}
	if last := len(all) - 1; last >= 0 && !r.Bad {
		v.unchecked, v.newest = all[:last], all[last]
	}
}

// check starts a check of the watermarks if one is due.
func (sub *subscription) check(now int64) {
	q, v := sub.q, sub.log
	v.checkAt = 0
	if v.checking || len(v.unchecked) == 0 {
		return
	}
	if at := v.checkedAt + checkEvery; !clock.Elapsed(now, at, checkEvery) {
		v.checkAt = at
		return
	}
	v.checking, v.checkedAt = true, now
	tail, watermarks := v.tail, slices.Clone(v.unchecked)
	before := tail.State()
	go func() { // ends when the stream has answered, or has failed to
		reuse := tail.FindReuse(watermarks, before)
		q.post(inTurn, func(now int64) {
			v.checking = false
			if sub.log == v && !q.state.halted && !q.state.closed() {
				sub.checked(now, watermarks, &before, reuse)
			}
		}, func() {})
	}()
}

// checked applies the result of a check of watermarks. before is the state of the tail cache at the beginning.
func (sub *subscription) checked(now int64, watermarks []Watermark, before *TailState, reuse Reuse) {
	v := sub.log
	e := v.tail.State()
	switch {
	case reuse.Found:
		sub.q.owner.Options().Reused(sub.q, reuse.From)
		kept := reuse.From
		if e.Epoch != v.epoch {
			kept = min(kept, e.Kept)
		}
		sub.restart(now, kept)
	case reuse.Sure && e.Epoch == before.Epoch && e.LeaderChanges == before.LeaderChanges:
		v.unchecked = slices.DeleteFunc(v.unchecked, func(w Watermark) bool {
			return slices.Contains(watermarks, w)
		})
	}
}
